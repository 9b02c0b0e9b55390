//! The process that starts the command, and stops it when the lock may end.
//!
//! The holder, which renews the lock, can be killed or suspended, alone or with its process group. It then cannot stop
//! the command. So the command's parent is a second process, the keeper, which is outside that group and does no
//! network I/O. It stops the command when the holder's socket closes, or when the last confirmed renewal runs out. If the
//! keeper is killed instead, the holder inherits the command and stops it.
//!
//! The keeper's standard input is a socket to the holder, which carries:
//!
//! 1. To the keeper: one byte, with the descriptor of the command's standard input.
//! 2. To the keeper: the TTL, and then the time at which each confirmed request was sent, as 64-bit microseconds.
//! 3. To the holder: one [`Report`] as JSON.

use super::child::{Child, Group, track_descendants};
use crate::cli::{Failure, on_runtime};
use futures_util::FutureExt;
use holdfast_client::locking::Lease;
use holdfast_env::{clock, timeout};
use holdfast_node::stderr::say;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::process::{Pid, Signal, setsid};
use serde::{Deserialize, Serialize};
use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The keeper's name in place of the program's. `pkill holdfast` must not end both processes at once.
const NAME: &str = "lock-keeper";
/// Timers stop during system suspend, so the keeper reads the clock at least this often.
const WAKE_EVERY: Duration = Duration::from_millis(200);

/// How the command has ended.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    /// With this status, as a shell reports it.
    Exited(i32),
    NotStarted {
        status: u8,
        message: String,
    },
    /// The keeper has stopped it, because the holder asked for that or did not renew in time.
    Stopped,
}

/// The holder's side of a keeper.
pub(super) struct Keeper {
    process: Child,
    socket: UnixStream,
}

impl Keeper {
    /// Starts a keeper, which starts the command with the fencing token in its environment.
    pub(super) fn start(command: &[OsString], fence: u64, lease: Lease) -> io::Result<Self> {
        let inherited = track_descendants().unwrap_or_else(|e| {
            say(format_args!(
                "cannot track the command's processes: {e}; some may outlive the lock"
            ));
            Vec::new()
        });
        let (mut socket, keepers_end) = UnixStream::pair()?;
        send_standard_input(&socket)?;
        write_time(&mut socket, lease.ttl())?;
        write_time(&mut socket, lease.confirmed())?;
        // A suspended keeper must not block the renewals.
        socket.set_nonblocking(true)?;
        let mut keeper = Command::new(executable()?);
        keeper.arg0(NAME).args(command).stdin(OwnedFd::from(keepers_end));
        keeper.env("HOLDFAST_FENCE", fence.to_string());
        let process = Child::start(keeper, Group::for_input(&io::stdin()), inherited)?;
        Ok(Self { process, socket })
    }

    /// Tells the keeper of a renewal.
    pub(super) fn extend(&mut self, lease: Lease) {
        // A keeper that misses a renewal can only stop the command too early, and it reports that.
        drop(write_time(&mut self.socket, lease.confirmed()));
    }

    /// Forwards signals until the keeper has exited.
    pub(super) async fn exited(&mut self) {
        self.process.relay().await;
    }

    /// Asks the keeper to stop the command.
    pub(super) fn dismiss(&mut self) {
        // If this fails, the keeper has exited already.
        drop(self.socket.shutdown(Shutdown::Write));
        self.process.signal(Signal::CONT);
    }

    /// The report of a keeper that has exited. There is none if it was killed.
    pub(super) fn report(&self) -> Option<Report> {
        Report::deserialize(&mut serde_json::Deserializer::from_reader(&self.socket)).ok()
    }

    /// True if a signal has asked the job to stop.
    pub(super) fn is_interrupted(&self) -> bool {
        self.process.is_interrupted()
    }

    /// Stops the processes that the keeper has left behind. Returns those that cannot be killed.
    pub(super) async fn stop_orphans(&mut self, grace: Duration) -> Vec<Pid> {
        self.process.stop(grace).await
    }
}

/// The running executable, even if an upgrade has replaced its file while this process waited for the lock.
fn executable() -> io::Result<PathBuf> {
    let running = Path::new("/proc/self/exe");
    if running.exists() { Ok(running.to_owned()) } else { std::env::current_exe() }
}

fn write_time(socket: &mut UnixStream, time: Duration) -> io::Result<()> {
    socket.write_all(&u64::try_from(time.as_micros()).unwrap_or(u64::MAX).to_be_bytes())
}

async fn read_time(socket: &mut tokio::net::UnixStream) -> io::Result<Duration> {
    socket.read_u64().await.map(Duration::from_micros)
}

fn send_standard_input(socket: &UnixStream) -> io::Result<()> {
    let input = io::stdin();
    let descriptors = [input.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let fits = control.push(SendAncillaryMessage::ScmRights(&descriptors));
    assert!(fits, "the buffer has space for one descriptor");
    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    Ok(())
}

fn receive_standard_input(socket: &UnixStream) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let input = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    let input = input.ok_or(ErrorKind::UnexpectedEof)?;
    fcntl_setfd(&input, FdFlags::CLOEXEC)?;
    Ok(input)
}

/// Runs this process as a keeper, if it was started as one.
pub(in crate::cli) fn run_as_keeper() -> Option<ExitCode> {
    let mut words = std::env::args_os();
    if words.next()? != NAME {
        return None;
    }
    let program = words.next()?;
    let arguments: Vec<OsString> = words.collect();
    let keeping = keep(&program, &arguments)
        .map(|result| result.map_err(|e| Failure::environment(format!("{NAME}: {e}"))));
    let result = on_runtime(1, keeping.boxed_local()).now_or_never();
    Some(match result.expect("outside a simulation, a command blocks on its own runtime") {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            say(&failure);
            ExitCode::from(failure.status)
        }
    })
}

async fn keep(program: &OsStr, arguments: &[OsString]) -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let input = receive_standard_input(&socket)?;
    socket.set_nonblocking(true)?;
    let mut socket = tokio::net::UnixStream::from_std(socket)?;
    let ttl = read_time(&mut socket).await?;
    let mut lease = Lease::new(ttl, read_time(&mut socket).await?);
    // On a busy machine, the holder may have renewed the lock while this process started.
    while let Some(Ok(confirmed)) = read_time(&mut socket).now_or_never() {
        lease = Lease::new(ttl, confirmed);
    }
    let group = Group::for_input(&input);
    let mut command = Command::new(program);
    command.args(arguments).stdin(input);
    // The holder has reported it if this system cannot track them.
    let inherited = track_descendants().unwrap_or_default();
    let report = match lease.is_valid(now()).then(|| Child::start(command, group, inherited)) {
        None => Report::Stopped,
        Some(Err(e)) => Report::NotStarted {
            // The statuses that shells use.
            status: if e.kind() == ErrorKind::NotFound { 127 } else { 126 },
            message: format!("cannot run {}: {e}", program.to_string_lossy().escape_debug()),
        },
        Some(Ok(child)) => {
            if group == Group::Inherited {
                // The command stays in the holder's group, which may use the terminal.
                setsid()?;
            }
            supervise(child, &mut socket, lease).await
        }
    };
    match socket.write_all(&serde_json::to_vec(&report)?).await {
        // The holder was killed.
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

async fn supervise(mut child: Child, holder: &mut tokio::net::UnixStream, lease: Lease) -> Report {
    let lease = tokio::select! {
        biased;
        status = child.end() => return Report::Exited(status),
        last = follow_renewals(holder, lease) => last,
    };
    // The holder inherits the processes that cannot be killed, and reports them.
    child.stop(lease.grace(now())).await;
    Report::Stopped
}

/// Returns the last lease when it has run out, or when the holder has closed the socket.
async fn follow_renewals(holder: &mut tokio::net::UnixStream, mut lease: Lease) -> Lease {
    loop {
        let left = lease.deadline().saturating_sub(now());
        // Each time is one write, so a timeout never cuts one in half.
        match timeout(left.min(WAKE_EVERY), read_time(holder)).await {
            Ok(Ok(confirmed)) => lease = Lease::new(lease.ttl(), confirmed),
            Err(_) if lease.is_valid(now()) => {}
            Ok(Err(_)) | Err(_) => return lease,
        }
    }
}

/// The clock of the holder's lease. All processes of a machine share it.
fn now() -> Duration {
    Duration::from_micros(clock::now())
}
