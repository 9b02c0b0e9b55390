//! Loads the patch files of the workspace.

use holdfast_log::disk::text::decode;
use holdfast_sim::mutants::Mutant;
use std::fs;
use std::path::{Path, PathBuf};

/// A mutant with its file.
pub(super) struct PatchFile {
    pub(super) mutant: Mutant,
    pub(super) path: PathBuf,
    /// The whole file: header and diff.
    pub(super) text: String,
}

impl PatchFile {
    fn read(path: PathBuf, hints: bool) -> Result<Self, String> {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let bytes = fs::read(&path).map_err(|e| format!("{}: {e}", path.display()))?;
        let text = decode(&bytes).map_err(|why| format!("{} {why}", path.display()))?.into_owned();
        let read = if hints { Mutant::read } else { Mutant::without_hints };
        let mutant = read(&name, &text).map_err(|e| format!("{name}: {e}"))?;
        Ok(Self { mutant, path, text })
    }

    /// True if its name starts with `prefix`.
    pub(super) fn is_named(&self, prefix: &str) -> bool {
        self.mutant.name.starts_with(prefix)
    }
}

/// Every mutant of a folder, by name. Without `hints`, the headers are ignored. The patch of a
/// mutant with a base includes that base.
pub(super) fn load(folder: &Path, hints: bool) -> Result<Vec<PatchFile>, String> {
    let failed = |e: std::io::Error| format!("{}: {e}", folder.display());
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.extension().is_some_and(|ending| ending == "patch") {
            all.push(PatchFile::read(path, hints)?);
        }
    }
    all.sort_by(|a, b| a.mutant.name.cmp(&b.mutant.name));
    for at in 0..all.len() {
        let Mutant { name, base: Some(base), patch, .. } = &all[at].mutant else { continue };
        let mut bases = all.iter().map(|file| &file.mutant).filter(|it| it.base.is_none());
        let found = bases.find(|it| it.name == *base);
        let found = found.ok_or_else(|| {
            format!("{name}: its base {base} must be in the same folder, and have no base itself")
        })?;
        all[at].mutant.patch = patch.after(&found.patch).map_err(|e| format!("{name}: {e}"))?;
    }
    Ok(all)
}
