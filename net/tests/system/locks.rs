//! `holdfast lock` keeps its lock while nodes hang, and no process of the job outlives the lock.

use crate::common::proxy::{Proxy, Writes, hung};
use crate::common::{Dev, Process, binary, eventually, http, kill};
use rustix::fs::{Mode, OFlags};
use rustix::process::Signal;
use std::path::Path;
use std::process::Stdio;

#[test]
fn a_lock_is_renewed_while_other_endpoints_hang() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let ((_listener, silent), proxy) = (hung(), Proxy::start(dev.http, Writes::Forward));
    let mut command = binary();
    command.args(["lock", "job", "--ttl", "8s"]);
    command.args(["--endpoint", &proxy.url, "--endpoint", &silent, "--endpoint", &dev.url(0)]);
    command.args(["--", "sh", "-c", "echo started; exec sleep 9"]);
    let mut holder = Process::start(command);
    holder.wait_for_line("the command starts", |line| line == "started");
    // The endpoint in use still responds to probes, but to no write.
    proxy.rules().writes = Writes::Stall;
    assert_eq!(holder.ended(), Some(0), "{}", holder.text());
    dev.stop();
}

/// Runs `script` under the lock `job`, in `dir`.
fn hold(dev: &Dev, dir: &Path, ttl: &str, at_terminal: bool, script: &str) -> Process {
    let mut command = binary();
    command.args(dev.args(0, &["lock", "job", "--ttl", ttl])).args(["--", "sh", "-c", script]);
    let terminal = || rustix::fs::open("/dev/ptmx", OFlags::RDWR | OFlags::NOCTTY, Mode::empty());
    let stdin = if at_terminal { terminal().expect("a terminal").into() } else { Stdio::null() };
    Process::of(command.current_dir(dir).stdin(stdin).spawn().expect("it runs"))
}

/// The `/proc` directory of the process that writes its id into this file.
fn process_in(file: &Path) -> std::path::PathBuf {
    let id = eventually("a process id", || {
        std::fs::read_to_string(file).ok()?.strip_suffix('\n').map(str::to_owned)
    });
    Path::new("/proc").join(id)
}

fn is_locked(dev: &Dev) -> bool {
    http(dev.http, "GET", "/v1/kv/locks/job?level=linearizable", b"").0 == 200
}

#[test]
fn a_lost_lock_stops_every_descendant() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("dev"), 1, &[]);
    // Both workers ignore SIGTERM. The second is an orphan in a session of its own.
    let worker = |file| format!("sh -c 'trap \"\" TERM; echo $$ >{file}; exec sleep 30'");
    let script = format!("(setsid {} &); {}; true", worker("orphan"), worker("child"));
    for at_terminal in [true, false] {
        let work = tempfile::tempdir().expect("a directory");
        let mut holder = hold(&dev, work.path(), "4s", at_terminal, &script);
        let workers = ["child", "orphan"].map(|file| process_in(&work.path().join(file)));
        assert!(dev.run(&["kv", "delete", "locks/job"]).status.success());
        assert_eq!(holder.ended(), Some(3));
        for worker in workers {
            assert!(!worker.exists(), "{worker:?} outlived the lock; terminal: {at_terminal}");
        }
    }
    dev.stop();
}

#[test]
fn an_interrupted_job_holds_the_lock_until_its_workers_have_exited() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("dev"), 1, &[]);
    // The shell dies at SIGTERM. Its worker continues until the test removes the file.
    let script = "echo $$ >shell; sh -c 'trap \"\" TERM; echo $$ >worker; \
                  while [ -e worker ]; do sleep 0.05; done'; true";
    for at_terminal in [true, false] {
        let work = tempfile::tempdir().expect("a directory");
        let mut holder = hold(&dev, work.path(), "60s", at_terminal, script);
        let [shell, worker] = ["shell", "worker"].map(|file| process_in(&work.path().join(file)));
        kill(holder.pid(), Signal::TERM);
        eventually("the shell is reaped", || (!shell.exists()).then_some(()));
        let mut waiter = binary();
        waiter.args(dev.args(0, &["lock", "job", "--wait", "500ms"])).args(["--", "true"]);
        assert_eq!(Process::start(waiter).ended(), Some(1), "terminal: {at_terminal}");
        std::fs::remove_file(work.path().join("worker")).expect("it exists");
        assert_eq!(holder.ended(), Some(128 + 15));
        assert!(!worker.exists() && !is_locked(&dev));
    }

    // A command that exits normally may leave a daemon behind.
    let work = tempfile::tempdir().expect("a directory");
    let daemon = "touch run; (while [ -e run ]; do sleep 0.05; done) & echo $! >daemon";
    assert_eq!(hold(&dev, work.path(), "60s", false, daemon).ended(), Some(0));
    assert!(process_in(&work.path().join("daemon")).exists() && !is_locked(&dev));
    dev.stop();
}
