//! Reading, copying and corrupting data directories.

use crate::common::{eventually, flip, log_dump};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Every file below a directory, by path.
pub(crate) fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut dirs = vec![dir.to_path_buf()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).expect("a directory") {
            let path = entry.expect("it stays").path();
            if path.is_dir() {
                dirs.push(path);
            } else {
                let bytes = fs::read(&path).expect("a file");
                found.insert(path, bytes);
            }
        }
    }
    found
}

/// True if a file below `dir` contains `text`.
pub(crate) fn is_stored(dir: &Path, text: &str) -> bool {
    contents(dir).values().any(|file| file.windows(text.len()).any(|at| at == text.as_bytes()))
}

/// Copies like `cp -a`, so the files get new inodes.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("made");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let (kind, to) = (entry.file_type().expect("a type"), to.join(entry.file_name()));
        match kind.is_dir() {
            true => copy_dir(&entry.path(), &to),
            false => drop(fs::copy(entry.path(), to).expect("copied")),
        }
    }
}

/// Corrupts every third entry that holds a key, and returns how many.
pub(crate) fn damage_entries(data: &Path) -> usize {
    let (_, mut entries) = log_dump(data, &[]);
    entries.retain(|it| it["kind"] == "entry" && it["len"].as_u64() > Some(100));
    let hit = entries.iter().step_by(3);
    for entry in hit.clone() {
        let file = data.join(entry["file"].as_str().expect("a file"));
        flip(&file, &[entry["offset"].as_u64().expect("an offset") + 70]);
    }
    hit.count()
}

/// Corrupts both header copies of the newest segment, so the position of its records is unknown.
pub(crate) fn damage_headers(data: &Path) {
    let newest = fs::read_dir(data.join("log"))
        .expect("a log")
        .map(|entry| entry.expect("the directory stays").path())
        .filter(|path| path.file_name().is_some_and(|n| n.to_string_lossy().starts_with('0')))
        .max()
        .expect("a segment");
    flip(&newest, &[48, 4096 + 48]);
}

/// Waits until a log file contains `text`.
pub(crate) fn wait_for_log(file: &Path, text: &str) {
    eventually(text, || std::fs::read_to_string(file).ok().filter(|log| log.contains(text)));
}
