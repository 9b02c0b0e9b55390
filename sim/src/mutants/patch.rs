//! Applies unified diffs to text in memory.
//!
//! A hunk applies only where all of its context and removed lines match. It may have moved by any
//! number of lines, but it is rejected if several matches are equally near. A patch is never
//! partially applied.

use std::collections::BTreeMap;

/// One change within a file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hunk {
    /// First line in the old text, from 1.
    at: usize,
    old: Vec<String>,
    new: Vec<String>,
    /// Every line with its kind, in order.
    lines: Vec<(char, String)>,
}

/// A contiguous run of removed and added lines, with one line of context on each side.
#[derive(Default)]
struct Change<'a> {
    before: Option<&'a str>,
    old: Vec<&'a str>,
    new: Vec<&'a str>,
    after: Option<&'a str>,
}

/// A patch: hunks by file. Paths exclude the `b/` prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Patch {
    files: BTreeMap<String, Vec<Hunk>>,
    /// The text of each file that it creates.
    created: BTreeMap<String, String>,
}

/// The starts of the lines that precede a file's hunks, except for its new name.
const FILE_HEADERS: [&str; 4] = ["--- ", "diff --git ", "new file mode ", "index "];

impl Patch {
    /// Reads a unified diff (`--- a/PATH`, `+++ b/PATH`, hunks). It may create files, but not delete them.
    ///
    /// # Errors
    /// The line that is not understood, or a patch that changes nothing.
    pub fn read(text: &str) -> Result<Self, String> {
        let mut patch = Self::default();
        let mut path: Option<String> = None;
        let mut is_new = false;
        let mut new_paths = Vec::new();
        for line in text.lines() {
            if FILE_HEADERS.iter().any(|start| line.starts_with(start)) {
                path = None;
                is_new = line == "--- /dev/null";
            } else if let Some(name) = line.strip_prefix("+++ b/") {
                path = Some(name.trim_end().to_owned());
                new_paths.extend(path.clone().filter(|_| is_new));
            } else if line.starts_with("@@ ") {
                let path = path.clone().ok_or_else(|| format!("no file header before: {line}"))?;
                let at = old_start(line).ok_or_else(|| format!("no line number in: {line}"))?;
                let hunk = Hunk { at, old: Vec::new(), new: Vec::new(), lines: Vec::new() };
                patch.files.entry(path).or_default().push(hunk);
            } else {
                let hunks = path.as_ref().and_then(|path| patch.files.get_mut(path));
                let hunk = hunks.and_then(|hunks| hunks.last_mut());
                hunk.ok_or_else(|| format!("not in a hunk: {line}"))?.take(line)?;
            }
        }
        let changes = patch.files.values().flatten().any(|hunk| hunk.old != hunk.new);
        if !changes {
            return Err("the patch changes nothing".to_owned());
        }
        for path in new_paths {
            let hunks = patch.files.remove(&path).unwrap_or_default();
            let lines = hunks.iter().flat_map(|hunk| &hunk.new);
            patch.created.insert(path, lines.flat_map(|line| [line, "\n"]).collect());
        }
        Ok(patch)
    }

    /// Returns one patch with the effect of `base` followed by this one.
    ///
    /// # Errors
    /// This patch changes a file that `base` does not create, or a hunk does not match.
    pub fn after(&self, base: &Self) -> Result<Self, String> {
        let read = |path: &str| {
            let text = base.created.get(path).cloned();
            text.ok_or_else(|| format!("{path}: the base does not create this file"))
        };
        let mut both = base.clone();
        both.created.extend(self.apply(&read)?);
        Ok(both)
    }

    /// Files that it changes or creates.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.files.keys().chain(self.created.keys()).map(String::as_str)
    }

    /// Returns the patched text of each file. `read` supplies a file's current text.
    ///
    /// # Errors
    /// A file cannot be read, or a hunk does not match.
    pub fn apply(
        &self,
        read: &dyn Fn(&str) -> Result<String, String>,
    ) -> Result<BTreeMap<String, String>, String> {
        let mut changed = self.created.clone();
        for (path, hunks) in &self.files {
            let text = read(path)?;
            let mut lines: Vec<&str> = text.lines().collect();
            let mut moved = 0isize;
            for hunk in hunks {
                let at = hunk.locate(&lines, moved).map_err(|why| format!("{path}: {why}"))?;
                moved += hunk.new.len().cast_signed() - hunk.old.len().cast_signed();
                lines.splice(at..at + hunk.old.len(), hunk.new.iter().map(String::as_str));
            }
            changed.insert(path.clone(), lines.join("\n") + "\n");
        }
        Ok(changed)
    }

    /// Like [`Self::apply`], for files in which the context has changed. Each change is located by
    /// the lines that it removes or by an adjacent line, which must occur exactly once in the file.
    ///
    /// # Errors
    /// A file cannot be read, or a change has no unique match.
    pub fn transplant(
        &self,
        read: &dyn Fn(&str) -> Result<String, String>,
    ) -> Result<BTreeMap<String, String>, String> {
        let mut changed = self.created.clone();
        for (path, hunks) in &self.files {
            let text = read(path)?;
            let mut lines: Vec<&str> = text.lines().collect();
            for change in hunks.iter().flat_map(Hunk::changes) {
                let at = change.unique_match(&lines).ok_or_else(|| {
                    let line = change.old.first().or(change.new.first()).unwrap_or(&"");
                    format!("{path}: no unique match for: {}", line.trim())
                })?;
                lines.splice(at..at + change.old.len(), change.new.iter().copied());
            }
            changed.insert(path.clone(), lines.join("\n") + "\n");
        }
        Ok(changed)
    }
}

impl Change<'_> {
    /// Locates the removed lines, using as much of the context as still matches. Returns `None`
    /// unless the match is unique.
    fn unique_match(&self, lines: &[&str]) -> Option<usize> {
        let sides = [(true, true), (true, false), (false, true), (false, false)];
        for (with_before, with_after) in sides {
            let before = self.before.filter(|_| with_before);
            let after = self.after.filter(|_| with_after);
            let wanted: Vec<&str> =
                before.into_iter().chain(self.old.iter().copied()).chain(after).collect();
            // Punctuation alone does not identify a position.
            if !wanted.iter().any(|line| line.chars().any(char::is_alphanumeric)) {
                continue;
            }
            let mut places = (0..lines.len()).filter(|at| lines[*at..].starts_with(&wanted)).fuse();
            match (places.next(), places.next()) {
                (Some(at), None) => return Some(at + usize::from(before.is_some())),
                (Some(_), Some(_)) => return None,
                (None, _) => {}
            }
        }
        None
    }
}

impl Hunk {
    /// Splits the hunk into contiguous changes.
    fn changes(&self) -> Vec<Change<'_>> {
        let mut changes = Vec::new();
        let mut open: Option<Change<'_>> = None;
        let mut last = None;
        for (kind, line) in &self.lines {
            if *kind == ' ' {
                changes.extend(
                    open.take().map(|change| Change { after: Some(line.as_str()), ..change }),
                );
                last = Some(line.as_str());
                continue;
            }
            let change = open.get_or_insert_with(|| Change { before: last, ..Change::default() });
            if *kind == '-' { change.old.push(line) } else { change.new.push(line) }
        }
        changes.extend(open);
        changes
    }

    fn take(&mut self, line: &str) -> Result<(), String> {
        let (kind, rest) = line.split_at_checked(1).unwrap_or((" ", ""));
        self.lines.push((kind.chars().next().unwrap_or(' '), rest.to_owned()));
        match kind {
            " " => {
                self.old.push(rest.to_owned());
                self.new.push(rest.to_owned());
            }
            "-" => self.old.push(rest.to_owned()),
            "+" => self.new.push(rest.to_owned()),
            _ => return Err(format!("not a context, added or removed line: {line}")),
        }
        Ok(())
    }

    /// Finds the match of the old lines that is nearest to their stated position.
    fn locate(&self, lines: &[&str], moved: isize) -> Result<usize, String> {
        let stated = self.at.saturating_sub(1).saturating_add_signed(moved);
        let fits = |at: &usize| {
            let there = lines.get(*at..*at + self.old.len());
            there.is_some_and(|there| there.iter().zip(&self.old).all(|(a, b)| a == b))
        };
        let mut places: Vec<usize> = (0..=lines.len()).filter(fits).collect();
        places.sort_by_key(|at| at.abs_diff(stated));
        match places[..] {
            [] => Err(format!("the hunk at line {} does not match", self.at)),
            [a, b, ..] if a.abs_diff(stated) == b.abs_diff(stated) => {
                Err(format!("the hunk at line {} matches at both {} and {}", self.at, a + 1, b + 1))
            }
            [at, ..] => Ok(at),
        }
    }
}

/// The first old line of `@@ -12,7 +12,6 @@`.
fn old_start(line: &str) -> Option<usize> {
    let old = line.strip_prefix("@@ -")?;
    old.split([',', ' ']).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIFF: &str = "--- a/x.rs\n+++ b/x.rs\n@@ -2,3 +2,3 @@\n two\n-three\n+drei\n four\n";

    fn apply(diff: &str, text: &str) -> Result<String, String> {
        let patch = Patch::read(diff)?;
        assert_eq!(patch.paths().collect::<Vec<_>>(), ["x.rs"]);
        patch
            .apply(&|_| Ok(text.to_owned()))
            .map(|mut changed| changed.remove("x.rs").expect("the one file"))
    }

    #[test]
    fn hunk_applies_at_an_offset() {
        let changed = apply(DIFF, "one\ntwo\nthree\nfour\n");
        assert_eq!(changed.as_deref(), Ok("one\ntwo\ndrei\nfour\n"));
        let changed = apply(DIFF, "0\n0\n0\none\ntwo\nthree\nfour\n");
        assert_eq!(changed.as_deref(), Ok("0\n0\n0\none\ntwo\ndrei\nfour\n"));
    }

    #[test]
    fn mismatched_hunk_is_rejected() {
        assert!(apply(DIFF, "one\ntwo\n3\nfour\n").is_err());
        assert!(apply(DIFF, "").is_err());
    }

    #[test]
    fn nearest_match_wins_and_ties_are_rejected() {
        let twice = "two\nthree\nfour\ntwo\nthree\nfour\n";
        assert_eq!(apply(DIFF, twice).as_deref(), Ok("two\ndrei\nfour\ntwo\nthree\nfour\n"));
        let middle = DIFF.replace("-2,3", "-4,3");
        let twice = "two\nthree\nfour\nx\nx\nx\ntwo\nthree\nfour\n";
        assert!(apply(&middle, twice).is_err());
    }

    #[test]
    fn transplant_matches_removed_or_adjacent_lines() {
        let transplant = |diff: &str, text: &str| {
            let patch = Patch::read(diff).expect("a patch");
            patch.transplant(&|_| Ok(text.to_owned())).map(|mut all| all.remove("x.rs"))
        };
        let text = "2\nthree\n4\n";
        assert!(apply(DIFF, text).is_err(), "the lines around it are others");
        assert_eq!(transplant(DIFF, text), Ok(Some("2\ndrei\n4\n".to_owned())));
        assert!(transplant(DIFF, "2\nthree\n4\nthree\n").is_err(), "it may be either");
        assert!(transplant(DIFF, "2\n3\n4\n").is_err(), "what it takes out is gone");
        let more =
            "--- a/x.rs\n+++ b/x.rs\n@@ -1,3 +1,5 @@\n one\n+more\n two\n+and more\n three\n";
        let changed = transplant(more, "one\n2\nthree\n");
        assert_eq!(changed, Ok(Some("one\nmore\n2\nand more\nthree\n".to_owned())));
        assert!(transplant(more, "1\n2\nthree\n").is_err(), "nothing says where");
    }

    #[test]
    fn hunks_apply_in_sequence() {
        let diff =
            "--- a/x.rs\n+++ b/x.rs\n@@ -1,1 +1,3 @@\n+a\n+b\n one\n@@ -3,1 +5,0 @@\n-three\n";
        assert_eq!(apply(diff, "one\ntwo\nthree\n").as_deref(), Ok("a\nb\none\ntwo\n"));
    }

    #[test]
    fn invalid_or_empty_diff_is_rejected() {
        assert!(Patch::read("some words\n").is_err());
        assert!(Patch::read("--- a/x\n+++ b/x\n@@ -1,1 +1,1 @@\n same\n").is_err());
        assert!(Patch::read("@@ -1,1 +1,1 @@\n-a\n+b\n").is_err(), "no file");
    }
}
