//! Finds the processes that a command has started.
//!
//! A process group is not enough: at a terminal the command shares ours, and any process can leave
//! its group. This process becomes a subreaper instead. Orphans are then reparented to it, so every
//! process that the command started stays its descendant.

use rustix::process::{Pid, getpid};
use std::collections::HashMap;
use std::{fs, io};

/// A process, as `/proc/PID/stat` describes it.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) pid: Pid,
    pub(super) group: Option<Pid>,
}

/// All descendants of this process, parents first, except the subtrees of `excluded`.
///
/// The list includes zombies. A child stays listed until this process reaps it, so an empty list
/// proves that there is no descendant, even if processes fork during the scan.
pub(super) fn descendants(excluded: &[Pid]) -> io::Result<Vec<Process>> {
    let me = getpid();
    // The ids of another namespace would name unrelated processes.
    if fs::read_link("/proc/self")?.to_str() != Some(&me.as_raw_nonzero().to_string()) {
        return Err(io::Error::other("/proc belongs to another PID namespace"));
    }
    let mut children: HashMap<Pid, Vec<Process>> = HashMap::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry.file_name().to_str().and_then(parse_pid) else { continue };
        // It may have exited since the directory was read.
        let Ok(stat) = fs::read(entry.path().join("stat")) else { continue };
        if let Some((parent, group)) = parent_and_group(&stat)
            && !excluded.contains(&pid)
        {
            children.entry(parent).or_default().push(Process { pid, group });
        }
    }
    let (mut found, mut next) = (children.remove(&me).unwrap_or_default(), 0);
    while let Some(Process { pid, .. }) = found.get(next).copied() {
        found.extend(children.remove(&pid).unwrap_or_default());
        next += 1;
    }
    Ok(found)
}

fn parse_pid(text: &str) -> Option<Pid> {
    text.parse().ok().filter(|id| *id > 0).and_then(Pid::from_raw)
}

/// Parses `PID (NAME) STATE PARENT GROUP ...`. The name may contain any byte.
fn parent_and_group(stat: &[u8]) -> Option<(Pid, Option<Pid>)> {
    let after_name = stat.rsplit(|byte| *byte == b')').next()?;
    let mut fields = std::str::from_utf8(after_name).ok()?.split_ascii_whitespace().skip(1);
    Some((parse_pid(fields.next()?)?, parse_pid(fields.next()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_cannot_forge_the_parent() {
        let ids = parent_and_group(b"7 (a) S 1 1 \xff) R 42 43 0");
        assert_eq!(ids, Pid::from_raw(42).map(|parent| (parent, Pid::from_raw(43))));
    }
}
