//! `[memory]`: the node's memory budget, and its default.

use super::{ConfigError, size, wrong};
use holdfast_fsm::MemoryShares;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// An idle node with its threads and cached entries needs about a quarter of this.
pub(crate) const BUDGET_MIN: u64 = 128 << 20;

/// `[memory]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct MemoryTable {
    /// Memory that a large state may use, such as 512MiB, and at least 128MiB [default: half of the machine's memory or
    /// of the cgroup's limit, up to 4GiB]
    #[cfg_attr(feature = "clap", arg(
        id = "memory_budget",
        long = "memory-budget",
        env = "HOLDFAST_MEMORY_BUDGET",
        value_name = "SIZE",
        value_parser = size::bytes
    ))]
    #[serde(deserialize_with = "size::deserialize", skip_serializing_if = "Option::is_none")]
    pub budget: Option<u64>,
}

impl MemoryTable {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        match self.budget {
            Some(budget) if budget < BUDGET_MIN => Err(wrong(
                "memory.budget",
                format!(
                    "{budget} bytes are less than 128MiB; give a larger size with its unit, such as 512MiB"
                ),
            )),
            _ => Ok(()),
        }
    }
}

/// The memory of the machine, or the lowest limit of this process's cgroup and its ancestors. `None` if `root` has
/// neither.
pub(crate) fn available(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let kib = |line: &str| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok();
    let machine = read("proc/meminfo".as_ref()).lines().find_map(kib).map(|kib: u64| kib << 10);
    let mut limits = Vec::from_iter(machine);
    for line in read("proc/self/cgroup".as_ref()).lines() {
        let (mount, files, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..], group),
            _ => continue,
        };
        // A container may have its own cgroup at the mount point. A cgroup without a limit has "max".
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let paths = files.iter().map(|file| Path::new(mount).join(group).join(file));
            limits.extend(paths.flat_map(|path| read(&path).trim().parse::<u64>()));
        }
    }
    limits.into_iter().min()
}

/// The budget of a node that was given none. The other half is for the kernel's page cache and for child processes.
pub(crate) fn default_budget(available: Option<u64>) -> u64 {
    available.map_or(4 * BUDGET_MIN, |it| (it / 2).clamp(BUDGET_MIN, MemoryShares::LARGE_BUDGET))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget_mib(files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        default_budget(available(root.path())) >> 20
    }

    #[test]
    fn default_is_half_of_the_lowest_limit() {
        let machine = ("proc/meminfo", "MemTotal:        3145728 kB\nMemFree: 1 kB\n");
        let unified = ("proc/self/cgroup", "0::/a/b\n");
        let (own, parent) = ("sys/fs/cgroup/a/b/memory.max", "sys/fs/cgroup/a/memory.max");
        assert_eq!(budget_mib(&[]), 512);
        assert_eq!(budget_mib(&[("proc/meminfo", "MemTotal: 67108864 kB\n")]), 4096);
        assert_eq!(budget_mib(&[machine, unified, (own, "max\n")]), 1536);
        assert_eq!(budget_mib(&[machine, unified, (own, "max\n"), (parent, "1073741824\n")]), 512);
        assert_eq!(budget_mib(&[machine, unified, (own, "1000\n")]), 128);
        let high = ("sys/fs/cgroup/a/memory.high", "536870912\n");
        assert_eq!(budget_mib(&[machine, unified, (own, "1073741824\n"), high]), 256);
        let legacy = ("proc/self/cgroup", "5:cpu:/\n4:memory:/docker/1\n0::/\n");
        let container = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n");
        assert_eq!(budget_mib(&[machine, legacy, container]), 256);
    }

    #[test]
    fn budget_takes_a_unit_and_has_a_minimum() {
        let read = |text: &str| toml::from_str::<MemoryTable>(text).map_err(|e| e.to_string());
        for text in
            ["budget = 536870912", "budget = '512MiB'", "budget = '512 m'", "budget = '512Mi'"]
        {
            assert_eq!(read(text).unwrap().budget, Some(512 << 20), "{text}");
        }
        assert!(read("budget = 'much'").unwrap_err().contains("such as 512MiB"));
        assert_eq!(read("budget = 512").unwrap().check().unwrap_err().key, "memory.budget");
    }
}
