//! Unsynced directory operations, and the result of keeping any subset of them.
//!
//! An operation records the paths at the time it ran. As on a real file system, it belongs to a
//! directory and not to a path. If it survives a crash but an earlier rename of that directory does
//! not, it applies under the directory's old name.

use super::image::Node;
use crate::disk::parent;
use std::collections::BTreeMap;

/// A directory operation that has not been synced.
#[derive(Clone, Debug)]
pub(super) enum NameOp {
    Create(String, Node),
    Unlink(String),
    /// A file.
    Rename(String, String),
    /// A directory, with everything beneath it.
    Move(String, String),
    /// An empty directory.
    RemoveDir(String),
}

/// Returns `path` after the directory `from` is renamed to `to`, or `None` if it is outside `from`.
fn relocated(path: &str, from: &str, to: &str) -> Option<String> {
    let rest = path.strip_prefix(from)?;
    rest.starts_with('/').then(|| format!("{to}{rest}"))
}

impl NameOp {
    /// The names it changes.
    pub(super) fn names(&self) -> [&str; 2] {
        match self {
            Self::Create(path, _) | Self::Unlink(path) | Self::RemoveDir(path) => [path, path],
            Self::Rename(from, to) | Self::Move(from, to) => [from, to],
        }
    }

    /// For traces.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Create(path, _) => format!("create {path}"),
            Self::Unlink(path) => format!("unlink {path}"),
            Self::Rename(from, to) | Self::Move(from, to) => format!("rename {from} {to}"),
            Self::RemoveDir(path) => format!("remove directory {path}"),
        }
    }

    pub(super) fn apply(&self, names: &mut BTreeMap<String, Node>) {
        match self {
            Self::Create(path, node) => {
                names.insert(path.clone(), *node);
            }
            Self::Unlink(path) => {
                names.remove(path);
            }
            // Also remove children whose own removal was not synced.
            Self::RemoveDir(path) => beneath(names, path).iter().for_each(|path| {
                names.remove(path);
            }),
            Self::Rename(from, to) => {
                if let Some(node) = names.remove(from) {
                    names.insert(to.clone(), node);
                }
            }
            Self::Move(from, to) => move_names(names, from, to),
        }
    }

    /// With each of its paths changed by `change`.
    fn map(&self, change: impl Fn(&str) -> String) -> Self {
        match self {
            Self::Create(path, node) => Self::Create(change(path), *node),
            Self::Unlink(path) => Self::Unlink(change(path)),
            Self::Rename(from, to) => Self::Rename(change(from), change(to)),
            Self::Move(from, to) => Self::Move(change(from), change(to)),
            Self::RemoveDir(path) => Self::RemoveDir(change(path)),
        }
    }

    /// Rewrites the paths as if these earlier directory renames had not happened.
    fn without(&self, undone: &[(&str, &str)]) -> Self {
        self.map(|path| {
            undone.iter().rev().fold(path.to_owned(), |path, (from, to)| {
                relocated(&path, to, from).unwrap_or(path)
            })
        })
    }
}

/// A directory and everything beneath it.
fn beneath(names: &BTreeMap<String, Node>, dir: &str) -> Vec<String> {
    let from_here = names.range(dir.to_owned()..).take_while(|(path, _)| path.starts_with(dir));
    from_here
        .filter(|(path, _)| path.len() == dir.len() || path[dir.len()..].starts_with('/'))
        .map(|(path, _)| path.clone())
        .collect()
}

/// Moves a directory and everything beneath it.
pub(super) fn move_names(names: &mut BTreeMap<String, Node>, from: &str, to: &str) {
    for path in beneath(names, from) {
        if let Some(node) = names.remove(&path) {
            names.insert(format!("{to}{}", &path[from.len()..]), node);
        }
    }
}

/// Returns `path` after the directory renames in `ops`.
fn after_moves(path: &str, ops: &[NameOp]) -> String {
    ops.iter().fold(path.to_owned(), |path, op| match op {
        NameOp::Move(from, to) => relocated(&path, from, to).unwrap_or(path),
        _ => path,
    })
}

/// True if `ops[later]` changes a name that `ops[earlier]` made, moved or removed.
pub(super) fn depends_on(ops: &[NameOp], later: usize, earlier: usize) -> bool {
    let theirs = ops[earlier].names().map(|name| after_moves(name, &ops[earlier + 1..later]));
    // A name beneath a removed directory belongs to a new one, which the removal must not empty.
    let is_removal = matches!(ops[earlier], NameOp::RemoveDir(_));
    let follows = |name: &str, other: &str| {
        other == name || is_removal && relocated(name, other, "").is_some()
    };
    ops[later].names().iter().any(|name| theirs.iter().any(|other| follows(name, other)))
}

/// True if `ops[at]` changed the directory that is now called `dir`.
pub(super) fn changes(ops: &[NameOp], at: usize, dir: &str) -> bool {
    ops[at].names().iter().any(|name| {
        let then = parent(name);
        // One level deeper, so that the moves of the directory itself are followed too.
        let now = after_moves(&format!("{then}/x"), &ops[at + 1..]);
        parent(now.trim_prefix('/')) == dir
    })
}

/// Applies the `kept` operations to `names`. Returns the others, with their paths updated.
pub(super) fn replay(
    ops: &[NameOp],
    kept: &[bool],
    names: &mut BTreeMap<String, Node>,
) -> Vec<NameOp> {
    let mut undone: Vec<(&str, &str)> = Vec::new();
    let mut rest: Vec<NameOp> = Vec::new();
    for (op, kept) in ops.iter().zip(kept) {
        if *kept {
            let applied = op.without(&undone);
            applied.apply(names);
            for moved in [op, &applied] {
                if let NameOp::Move(from, to) = moved {
                    for later in &mut rest {
                        *later = later.map(|path| {
                            relocated(path, from, to).unwrap_or_else(|| path.to_owned())
                        });
                    }
                }
            }
            continue;
        }
        if let NameOp::Move(from, to) = op {
            undone.push((from, to));
        }
        rest.push(op.clone());
    }
    rest
}
