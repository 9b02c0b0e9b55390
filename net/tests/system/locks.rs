//! `holdfast lock` keeps its lock while nodes hang, and no process of the job outlives the lock.

use crate::common::proxy::{Proxy, Writes, hung};
use crate::common::{Dev, Process, binary, done, eventually, feed, http, kill, stderr};
use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, kill_process_group};
use std::os::unix::process::CommandExt;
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

/// Runs `script` under the lock `job`, in `dir` and in a new process group.
fn hold(dev: &Dev, dir: &Path, ttl: &str, at_terminal: bool, script: &str) -> Process {
    let mut command = binary();
    command.args(dev.args(0, &["lock", "job", "--ttl", ttl])).args(["--", "sh", "-c", script]);
    let terminal = || rustix::fs::open("/dev/ptmx", OFlags::RDWR | OFlags::NOCTTY, Mode::empty());
    let stdin = if at_terminal { terminal().expect("a terminal").into() } else { Stdio::null() };
    Process::of(command.current_dir(dir).process_group(0).stdin(stdin).spawn().expect("it runs"))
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

/// The processes that a scheduler or an operator sends a signal to.
#[derive(Copy, Clone, Debug)]
enum Target {
    Holder,
    HoldersGroup,
    Keeper,
}

#[test]
fn no_worker_runs_beside_the_next_holder_after_a_kill_or_a_suspension() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("dev"), 1, &[]);
    let worker = |file| format!("sh -c 'trap \"\" TERM; echo $$ >{file}; exec sleep 60'");
    let script =
        format!("echo $PPID >keeper; (setsid {} &); {}; true", worker("orphan"), worker("child"));
    let no_worker_exists = "! test -e /proc/$(cat child) && ! test -e /proc/$(cat orphan)";
    for (target, signal, status) in [
        (Target::Holder, Signal::KILL, None),
        (Target::HoldersGroup, Signal::KILL, None),
        (Target::HoldersGroup, Signal::STOP, Some(3)),
        (Target::Keeper, Signal::KILL, Some(3)),
    ] {
        for at_terminal in [true, false] {
            let case = format!("{signal:?} to {target:?}; terminal: {at_terminal}");
            let work = tempfile::tempdir().expect("a directory");
            let mut holder = hold(&dev, work.path(), "4s", at_terminal, &script);
            let group = Pid::from_child(&holder.child);
            let [keeper, ..] =
                ["keeper", "child", "orphan"].map(|file| process_in(&work.path().join(file)));
            let keeper = keeper.file_name().and_then(|id| id.to_str()?.parse().ok());
            match target {
                Target::Holder => kill(holder.pid(), signal),
                Target::HoldersGroup => kill_process_group(group, signal).expect("it exists"),
                Target::Keeper => kill(keeper.expect("a process id"), signal),
            }
            let mut next = hold(&dev, work.path(), "60s", false, no_worker_exists);
            assert_eq!(next.ended(), Some(0), "{case}");
            if signal == Signal::STOP {
                kill(holder.pid(), Signal::CONT);
            }
            assert_eq!(holder.ended(), status, "{case}");
        }
    }
    dev.stop();
}

#[test]
fn the_command_gets_standard_input_and_a_shells_exit_status() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let lock = || {
        let mut command = binary();
        command.args(dev.args(0, &["lock", "job"])).arg("--");
        command
    };
    assert_eq!(done(&feed(lock().arg("cat"), b"typed")), "typed");
    for (program, status) in [("no-such-program", 127), ("/", 126)] {
        let output = feed(lock().arg(program), b"");
        assert_eq!(output.status.code(), Some(status));
        assert!(stderr(&output).contains("cannot run") && !is_locked(&dev), "{}", stderr(&output));
    }
    dev.stop();
}
