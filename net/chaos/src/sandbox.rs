//! Namespaces for one run: of networks, mounts and processes.
//!
//! The command starts itself again in there. Whatever it makes inside (hosts, bridges, file systems,
//! processes) is taken away by the kernel when it ends, however it ends. It ends when its standard input
//! does, so it never outlives the command that a person started.

use crate::failure::Failure;
use crate::tools::{command, find};
use std::ffi::OsString;
use std::io::Read;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// How long a run may take to put everything away after it was interrupted.
const GRACE: Duration = Duration::from_secs(20);

/// What `unshare` is asked for.
fn wishes() -> Vec<&'static str> {
    let mut wishes = vec!["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    if !rustix::process::geteuid().is_root() {
        // Root in there, and in there only.
        wishes.extend(["--user", "--map-root-user"]);
    }
    wishes
}

/// Says why there can be no sandbox.
pub(crate) async fn possible() -> Result<(), Failure> {
    let needed = [
        ("unshare", "util-linux"),
        ("nsenter", "util-linux"),
        ("ip", "iproute2"),
        ("nft", "nftables"),
    ];
    let lacking: Vec<_> = needed.iter().filter(|(program, _)| find(program).is_none()).collect();
    if let Some((program, package)) = lacking.first() {
        return Err(Failure::Environment(format!(
            "`{program}` is needed to create the nodes' network: install {package} (Debian's \
             name), or skip network faults with --loopback"
        )));
    }
    // What a node is to get, tried once.
    let tried =
        command("unshare").args(wishes()).args(["ip", "link", "add", "type", "bridge"]).output();
    let why = match tried.await {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(e) => e.to_string(),
    };
    Err(Failure::Environment(format!(
        "cannot create network namespaces ({why}): run as root, or skip network faults with --loopback"
    )))
}

/// Runs this command again with these arguments, inside, and returns its exit status.
pub(crate) async fn enter(args: Vec<OsString>, loopback: bool) -> Result<u8, Failure> {
    let environment = |e: std::io::Error| Failure::Environment(format!("cannot start again: {e}"));
    let this = std::env::current_exe().map_err(environment)?;
    let mut inner = if loopback { Command::new(&this) } else { command("unshare") };
    if !loopback {
        inner.args(wishes()).arg("--").arg(&this);
    }
    // Keys pressed in a terminal are for the outer process, which tells the inner one.
    let mut child =
        inner.args(args).stdin(Stdio::piped()).process_group(0).spawn().map_err(environment)?;
    // To wait for a child closes its standard input.
    let pipe = child.stdin.take();
    let (mut interrupt, mut end) = (
        signal(SignalKind::interrupt()).map_err(environment)?,
        signal(SignalKind::terminate()).map_err(environment)?,
    );
    tokio::select! {
        status = child.wait() => return ended(status),
        _ = interrupt.recv() => {}
        _ = end.recv() => {}
    }
    eprintln!("interrupted: everything has been cleaned up");
    drop(pipe);
    stop(&mut child).await
}

/// Waits for a run that was asked to end, and ends it if it takes too long.
async fn stop(child: &mut Child) -> Result<u8, Failure> {
    if let Ok(status) = tokio::time::timeout(GRACE, child.wait()).await {
        return ended(status);
    }
    let killed = child.kill().await;
    killed.map_err(|e| Failure::Environment(format!("cannot stop the run: {e}")))?;
    Err(Failure::Interrupted)
}

fn ended(status: std::io::Result<std::process::ExitStatus>) -> Result<u8, Failure> {
    let status = status.map_err(|e| Failure::Environment(format!("lost track of the run: {e}")))?;
    match status.code().and_then(|code| u8::try_from(code).ok()) {
        Some(code) => Ok(code),
        None => Err(Failure::Environment(format!("the run was ended from outside: {status}"))),
    }
}

/// Inside: becomes true when somebody asks for the end, or the outer process is gone.
pub(crate) fn asked_to_stop() -> watch::Receiver<bool> {
    let (told, stop) = watch::channel(false);
    std::thread::spawn(move || {
        // Nothing is ever written: this returns at the end of the pipe.
        drop(std::io::stdin().read(&mut [0]));
        told.send_replace(true);
    });
    stop
}
