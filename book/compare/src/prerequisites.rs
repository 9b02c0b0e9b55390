//! Checks what the selected parts need, so that a long run does not fail halfway.

use crate::error::CompareError;
use crate::{Options, Part, Report, cluster, in_checkout, process};

/// Three parts share the tables `api` and `headlines`. Every other table comes from one part.
pub(crate) fn tables_are_whole(parts: &[Part]) -> bool {
    [Part::Ranges, Part::Large].iter().all(|it| parts.contains(it) == parts.contains(&Part::Api))
}

/// An estimate of the disk space that a part needs, in GiB, with this many builds of Holdfast.
const fn disk_gib(part: Part, builds: u64) -> u64 {
    match part {
        Part::Cores => 0,
        Part::Api | Part::Ranges | Part::Native => 3 + 4 * builds,
        Part::Kube | Part::Failover | Part::Log => 8,
        Part::Large => 4 + 12 * builds,
        Part::Huge => 20,
    }
}

/// Installs and builds what is missing, and checks the rest. Notes etcd's version in the report.
pub(crate) fn check(options: &Options, report: &mut Report) -> Result<(), CompareError> {
    let parts = options.parts();
    let unmet = |why: String| CompareError::peer("harness", "check the prerequisites", why);
    let run = |program: &std::path::Path, argument| {
        process::output(process::command(program).arg(argument), "run a required program")
    };
    if parts.iter().any(|part| !matches!(part, Part::Cores | Part::Log)) {
        cluster::require_free(options.port..options.port + 50)?;
        for program in options.baseline.as_deref().into_iter().chain([options.holdfast()?]) {
            if !run(program, "--version")?.starts_with("holdfast ") {
                return Err(unmet(format!("{} is not a holdfast binary", program.display())));
            }
        }
    }
    if parts.iter().any(|part| !matches!(part, Part::Huge | Part::Cores | Part::Log)) {
        let mut install = std::process::Command::new(in_checkout("net/scripts/etcd/install"));
        install.arg("etcdctl").args(parts.contains(&Part::Kube).then_some("kube"));
        // The script fails unless it leaves an etcd 3.5.
        process::output(&mut install, "install etcd and its clients")?;
        let version = run("etcd".as_ref(), "--version")?;
        report.etcd = version.lines().next().unwrap_or_default().replace(" Version:", "");
    }
    if parts.contains(&Part::Kube) {
        for program in ["kube-apiserver", "kubectl", "openssl", "python3", "setpriv"] {
            run(program.as_ref(), "--help")?;
        }
    }
    let disk = rustix::fs::statvfs(options.scratch()?.path())
        .map_err(|e| CompareError::disk("find the free space of", &options.dir, &e.into()))?;
    let free = (disk.f_bavail * disk.f_frsize) >> 30;
    let need = |part| (part, disk_gib(part, 1 + u64::from(options.baseline.is_some())));
    if let Some((part, gib)) = parts.into_iter().map(need).find(|it| it.1 > free) {
        let why = format!("{part:?} needs {gib} GiB, but {free} are free; choose another --dir");
        return Err(unmet(why));
    }
    Ok(())
}

#[test]
fn parts_that_share_a_table_are_written_together() {
    use Part::{Api, Huge, Large, Ranges};
    let selections = [&[Huge][..], &[Large, Ranges, Api], &[Api, Ranges], &[Large, Huge]];
    assert_eq!(selections.map(tables_are_whole), [true, true, false, false]);
}
