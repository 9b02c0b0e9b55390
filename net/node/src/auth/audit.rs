//! The audit log: one JSON object per line, in two size-limited files in the data directory.
//!
//! Rejected requests have their own file, so that they cannot rotate completed changes out of the
//! log.

use super::token::masked;
use holdfast_env as env;
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_fsm::{Answer, Command};
use holdfast_host::internal::LogLimiter;
use serde::Serialize;
use std::borrow::Cow;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

const DONE_FILE: &str = "audit.jsonl";
const REJECTED_FILE: &str = "refused.jsonl";
/// The capacity of the write queue. Excess lines are dropped with a warning, so requests never wait
/// for the disk.
const LINES_MAX: usize = 4096;
/// Rejected requests may take this many of them, so that a client that is denied in a loop cannot displace other lines.
const REJECTIONS_MAX: usize = LINES_MAX / 2;
/// The size at which a file is rotated. One rotated file is kept.
const BYTES_MAX: u64 = 8 << 20;
/// The limit for caller-supplied text in one field, in bytes.
const TEXT_MAX: usize = 512;

/// An operation that a caller performed or attempted.
#[derive(Copy, Clone, Debug)]
pub struct AuditEvent<'a> {
    pub who: &'a str,
    pub from: Option<IpAddr>,
    /// The requested operation. It never includes a value, a condition or a secret.
    pub did: &'a str,
    /// Additional information, such as the roles that a user was given.
    pub detail: &'a str,
    /// `done`, or the code of the error.
    pub outcome: &'a str,
}

/// Describes a command if it is audited. Writes of ordinary keys are not, because they would flood
/// the log.
pub fn describe(command: &Command) -> Option<String> {
    let reserved = |key: &[u8]| key.starts_with(KV_RESERVED);
    Some(match command {
        Command::CreateTopic(c) => format!("create topic {}", c.name),
        Command::DeleteTopic(c) => format!("delete topic {}", c.name),
        Command::KvPut { key, .. } | Command::KvCas { key, .. } if reserved(key) => {
            format!("write key {}", String::from_utf8_lossy(key))
        }
        Command::KvDelete { key } if reserved(key) => {
            format!("delete key {}", String::from_utf8_lossy(key))
        }
        Command::SetTarget(c) => {
            format!("move {}/{} to {}", c.of.topic, c.of.partition, c.target.node)
        }
        Command::CompleteMove(c) => {
            let forced = if c.forced { " without the records of its owner" } else { "" };
            format!("complete the move of {}/{}{forced}", c.of.topic, c.of.partition)
        }
        Command::AttachChild(c) => format!("attach {} to {}", c.child, c.parent),
        Command::DetachChild(c) => format!("detach {}", c.child),
        Command::AbortMove(c) => format!("give up the move of {}/{}", c.of.topic, c.of.partition),
        _ => return None,
    })
}

/// Returns the audit outcome for a response of the state machine.
pub fn outcome(answer: &Answer) -> &'static str {
    match answer {
        Answer::TopicCreated { .. }
        | Answer::TopicDeleted { .. }
        | Answer::KvStored
        | Answer::KvDeleted
        | Answer::Attached { .. }
        | Answer::Detached { .. }
        | Answer::MoveStarted { .. }
        | Answer::MoveCompleted { .. }
        | Answer::MoveAborted { .. } => "done",
        Answer::TopicExists { .. } => "topic_exists",
        Answer::NotFound => "not_found",
        Answer::CasMissed { .. } => "cas_mismatch",
        _ => "refused",
    }
}

#[derive(Serialize)]
struct Line<'a> {
    at: &'a str,
    node: &'a str,
    who: &'a str,
    from: Option<IpAddr>,
    did: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    detail: &'a str,
    outcome: &'a str,
}

/// A node's audit log. A dedicated thread writes it, so that a stalled disk does not delay
/// requests.
pub(super) struct Audit {
    node: String,
    log_limiter: LogLimiter,
    dir: PathBuf,
    lines: SyncSender<(bool, Vec<u8>)>,
    /// The number of those lines that are about rejected requests.
    rejections: Arc<AtomicUsize>,
}

impl Audit {
    pub(super) fn new(node: &str, dir: &Path) -> io::Result<Self> {
        let done = AuditFile { path: dir.join(DONE_FILE), open: None };
        let rejected = AuditFile { path: dir.join(REJECTED_FILE), open: None };
        let (lines, written) = sync_channel(LINES_MAX);
        let rejections = Arc::new(AtomicUsize::new(0));
        let queued = Arc::clone(&rejections);
        let write = move || write_loop(&written, &queued, done, rejected);
        if env::has_threads() {
            std::thread::Builder::new().name("holdfast-audit".to_owned()).spawn(write)?;
        }
        Ok(Self {
            node: node.to_owned(),
            log_limiter: LogLimiter::default(),
            dir: dir.to_owned(),
            lines,
            rejections,
        })
    }

    /// Queues a line for a completed or rejected operation.
    pub(super) fn record(&self, event: &AuditEvent<'_>) {
        let at = crate::stderr::timestamp();
        let AuditEvent { who, from, did, detail, outcome } = *event;
        let (did, detail) = (masked(did), masked(detail));
        let (did, detail) = (&*sanitize(&did), &*sanitize(&detail));
        let line = Line { at: &at, node: &self.node, who, from, did, detail, outcome };
        // JSON escaping prevents a caller's text from injecting a line break.
        let mut line = serde_json::to_vec(&line).unwrap_or_default();
        line.push(b'\n');
        let was_done = matches!(outcome, "done" | "interrupted");
        if let Some(simulation) = env::simulation() {
            let file = if was_done { DONE_FILE } else { REJECTED_FILE };
            return simulation.append(&self.dir.join(file), &line);
        }
        let has_room = was_done || self.rejections.fetch_add(1, Ordering::Relaxed) < REJECTIONS_MAX;
        if has_room && self.lines.try_send((was_done, line)).is_ok() {
            return;
        }
        self.rejections.fetch_sub(usize::from(!was_done), Ordering::Relaxed);
        if self.log_limiter.is_due("audit log", "full") {
            tracing::warn!("dropped audit log lines because the disk is too slow");
        }
    }
}

/// Writes lines until the sender is dropped.
fn write_loop(
    lines: &Receiver<(bool, Vec<u8>)>,
    rejections: &AtomicUsize,
    mut done: AuditFile,
    mut rejected: AuditFile,
) {
    let log_limiter = LogLimiter::default();
    while let Ok((was_done, line)) = lines.recv() {
        rejections.fetch_sub(usize::from(!was_done), Ordering::Relaxed);
        let audit_file = if was_done { &mut done } else { &mut rejected };
        if let Err(e) = audit_file.append(&line) {
            audit_file.open = None;
            let path = audit_file.path.display().to_string();
            if log_limiter.is_due(&path, &e.to_string()) {
                let line = String::from_utf8_lossy(line.trim_ascii_end());
                tracing::warn!("cannot write to {path}: {e}; the first lost line was {line}");
            }
        }
    }
}

/// Truncates text and escapes non-ASCII characters. Some programs split lines at Unicode separators
/// that JSON does not escape.
fn sanitize(text: &str) -> Cow<'_, str> {
    let text = &text[..text.floor_char_boundary(TEXT_MAX)];
    if text.is_ascii() {
        return text.into();
    }
    let escape =
        |c: char| if c.is_ascii() { c.to_string() } else { c.escape_unicode().to_string() };
    text.chars().map(escape).collect::<String>().into()
}

/// An append-only file with rotation.
struct AuditFile {
    path: PathBuf,
    open: Option<(File, u64)>,
}

impl AuditFile {
    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        if self.open.as_ref().is_some_and(|(_, bytes)| *bytes >= BYTES_MAX) {
            self.open = None;
            fs::rename(&self.path, self.path.with_extension("old.jsonl"))?;
        }
        if self.open.is_none() {
            let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&self.path)?;
            let bytes = file.metadata()?.len();
            self.open = Some((file, bytes));
        }
        if let Some((file, bytes)) = &mut self.open {
            file.write_all(line)?;
            *bytes += line.len() as u64;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &Path) -> Vec<serde_json::Value> {
        let text = loop {
            match fs::read_to_string(path) {
                Ok(text) if text.ends_with('\n') => break text,
                _ => std::thread::yield_now(),
            }
        };
        text.lines().map(|line| serde_json::from_str(line).expect("one object a line")).collect()
    }

    #[test]
    fn caller_text_cannot_inject_lines() {
        let dir = tempfile::tempdir().expect("a directory");
        let audit = Audit::new("n1", dir.path()).expect("a thread");
        let forged = "a\"}\n{\"who\":\"alice\",\"did\":\"nothing\"}\r\u{2028}\u{1b}[2J";
        let event = AuditEvent { who: "bob", from: None, did: forged, detail: "", outcome: "done" };
        audit.record(&event);
        audit.record(&AuditEvent { outcome: "forbidden", ..event });
        for file in ["audit.jsonl", "refused.jsonl"] {
            let path = dir.path().join(file);
            let lines = lines(&path);
            assert_eq!((lines.len(), &lines[0]["who"]), (1, &"bob".into()), "{file}");
            let bytes = fs::read(&path).expect("written");
            let safe = |byte: &u8| byte.is_ascii_graphic() || matches!(byte, b' ' | b'\n');
            assert!(bytes.iter().all(safe), "{file}");
        }
    }

    #[test]
    fn rejections_leave_room_for_completed_requests() {
        let (lines, queued) = sync_channel(LINES_MAX);
        let (node, log_limiter) = ("n1".to_owned(), LogLimiter::default());
        let audit =
            Audit { node, log_limiter, dir: PathBuf::new(), lines, rejections: Arc::default() };
        let event =
            AuditEvent { who: "bob", from: None, did: "a", detail: "", outcome: "forbidden" };
        (0..LINES_MAX).for_each(|_| audit.record(&event));
        audit.record(&AuditEvent { outcome: "done", ..event });
        let queued: Vec<_> = queued.try_iter().map(|(was_done, _)| was_done).collect();
        assert_eq!((queued.len(), queued.last()), (REJECTIONS_MAX + 1, Some(&true)));
    }

    #[test]
    fn file_is_rotated_at_its_size_limit() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("audit.jsonl");
        let mut audit_file = AuditFile { path: path.clone(), open: None };
        let line = vec![b'x'; usize::try_from(BYTES_MAX / 2).expect("small")];
        for _ in 0..5 {
            audit_file.append(&line).expect("written");
        }
        let sizes = [&path, &path.with_extension("old.jsonl")]
            .map(|p| fs::metadata(p).expect("there").len());
        assert_eq!(sizes, [BYTES_MAX / 2, BYTES_MAX]);
    }
}
