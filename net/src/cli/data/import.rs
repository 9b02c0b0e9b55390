//! `holdfast kv import-etcd`. It succeeds only if the cluster's keys equal those of the dump, under the prefix that the
//! dump covers. It replaces or deletes a key only if a flag asks for that.

mod gateway;

use super::super::ask::{Ask, ask, expect_success};
use super::super::{ClientArgs, Failure, print_line};
use super::etcd_dump::{self, Item, RECORD_BYTES_MAX, Record};
use super::values::shown;
use gateway::{Gateway, OPERATIONS_MAX, Operation};
use holdfast_env::{self as env, process};
use holdfast_fsm::mvcc::{CHANGED_BYTES_MAX, KEY_MAX, REQUEST_BYTES_MAX, Rejection};
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_node::stderr::say;
use hyper::Method;
use serde::Serialize;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tokio::sync::{Semaphore, mpsc, oneshot};

/// The number of keys that are parsed ahead of the writes.
const READ_AHEAD: usize = 16;
/// A transaction may remove only so many bytes, and each old value may be as large as a request.
const REPLACED_MAX: usize = CHANGED_BYTES_MAX / REQUEST_BYTES_MAX;
/// How many keys are named for each kind of difference.
const NAMED_MAX: usize = 10;
const SOURCE: &str = r#"the output of `etcdctl get "" --prefix -w json`"#;

#[derive(clap::Args)]
pub(in super::super) struct ImportArgs {
    /// File with the output of etcdctl; - reads standard input
    #[arg(default_value = "-")]
    file: PathBuf,
    /// The prefix that was given to etcdctl [default: the dump covers all keys]
    #[arg(long, value_name = "PREFIX", required_if_eq("other_keys", "delete"))]
    prefix: Option<OsString>,
    /// Replace the values of keys that already exist [default: keep them, and fail if one differs]
    #[arg(long)]
    overwrite: bool,
    /// What to do with keys under the prefix that the dump lacks; delete needs --prefix, which may be "" [default: keep
    /// them, and fail]
    #[arg(long, value_name = "ACTION", value_enum)]
    other_keys: Option<OtherKeys>,
    /// Copy keys that have a lease as permanent keys [default: skip them, since nobody would release such a lock]
    #[arg(long)]
    include_leased: bool,
    /// Count the keys that would be imported or deleted, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Fail if revisions cannot continue above those of etcd. This is the default
    #[arg(long = "strict")]
    _strict: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

impl ImportArgs {
    /// A dump does not say which range it covers. Its first and last key are no substitute, because etcd may have
    /// deleted keys beyond them since an earlier import.
    fn prefix(&self) -> &[u8] {
        self.prefix.as_deref().unwrap_or_default().as_bytes()
    }
}

/// A key that the dump lacks may be left over from an earlier import, or may belong to another program. Only the user
/// knows which.
#[derive(Copy, Clone, clap::ValueEnum)]
enum OtherKeys {
    Keep,
    Delete,
}

/// The number of keys with each outcome.
#[derive(Default, Serialize)]
struct Counts {
    imported: usize,
    /// The cluster already had them, with the same value.
    existing: usize,
    /// The cluster keeps another value.
    different: usize,
    leased: usize,
    rejected: usize,
    /// The dump lacks them, and the cluster keeps them.
    other: usize,
    deleted: usize,
}

struct Import<'a> {
    args: &'a ImportArgs,
    gateway: Gateway<'a>,
    counts: Counts,
    /// The digests of the keys that the cluster should have. The pages of a dump may come in any order.
    dumped: BTreeSet<[u8; 32]>,
}

pub(super) async fn import(args: &ImportArgs) -> Result<(), Failure> {
    let gateway = Gateway(&args.client);
    let mut import = Import { args, gateway, counts: Counts::default(), dumped: BTreeSet::new() };
    let result = import.run().await;
    let counts = import.counts;
    if let Err(mut failure) = result {
        if counts.imported > 0 && !args.dry_run {
            failure.message += &format!(
                "; keys imported so far: {}; the command is safe to repeat",
                counts.imported
            );
        }
        return Err(failure);
    }
    print_line(&if args.client.json { json!(counts).to_string() } else { summary(&counts, args) });
    require_equal(&counts, args)
}

fn keys(count: usize) -> String {
    format!("{count} key{}", if count == 1 { "" } else { "s" })
}

fn summary(counts: &Counts, args: &ImportArgs) -> String {
    let [imported, skipped, kept, deleted] = if args.dry_run {
        ["would import", "would skip", "would keep", "would delete"]
    } else {
        ["imported", "skipped", "kept", "deleted"]
    };
    let mut text = format!("{imported} {}", keys(counts.imported));
    for (verb, count, which) in [
        (skipped, counts.existing, "that already had the same value"),
        (skipped, counts.leased, "with a lease (see --include-leased)"),
        (kept, counts.different, "with another value"),
        (kept, counts.other, "that the dump lacks"),
        (deleted, counts.deleted, "that the dump lacks"),
    ] {
        if count > 0 {
            text += &format!("\n{verb} {} {which}", keys(count));
        }
    }
    text
}

/// Fails unless the user has accepted every difference between the cluster and the dump.
fn require_equal(counts: &Counts, args: &ImportArgs) -> Result<(), Failure> {
    let mut differences = Vec::new();
    if counts.rejected > 0 {
        differences.push(format!("{} could not be imported.", keys(counts.rejected)));
    }
    if counts.different > 0 {
        differences.push(format!(
            "It has another value for {}; use --overwrite to take the values of the dump.",
            keys(counts.different)
        ));
    }
    if counts.other > 0 && args.other_keys.is_none() {
        differences.push(format!(
            "It has {} that the dump lacks. If the dump covers only a prefix, give that as --prefix. \
             Otherwise choose `--other-keys keep` or `--other-keys delete`.",
            keys(counts.other)
        ));
    }
    if differences.is_empty() {
        return Ok(());
    }
    Err(Failure::check(format!("the cluster differs from the dump. {}", differences.join(" "))))
}

impl Import<'_> {
    async fn run(&mut self) -> Result<(), Failure> {
        // Only a dump that was read to its end shows which keys it lacks.
        self.copy().await?;
        // A rejected key may mean a wrong prefix, under which every key would seem to be left over.
        if self.counts.rejected > 0 {
            return Ok(());
        }
        self.settle_other_keys().await
    }

    async fn copy(&mut self) -> Result<(), Failure> {
        let args = self.args;
        let mut revision = self.gateway.revision().await?;
        let file = args.file.clone();
        // A simulated thread must not block, so it reads everything at once.
        let read_ahead = if env::has_threads() { READ_AHEAD } else { Semaphore::MAX_PERMITS };
        let (sender, mut records) = mpsc::channel(read_ahead);
        let (report, outcome) = oneshot::channel();
        // Unlike a blocking task, a thread that waits for input does not delay the exit after a failed write.
        let reader = move || async move { drop(report.send(read(&file, &sender))) };
        env::thread("holdfast-input", reader)
            .map_err(|e| Failure::environment(format!("cannot start a thread: {e}")))?;
        let mut batch = Vec::<Record>::new();
        let mut bytes = 0;
        let mut has_values = false;
        let keys_max = if args.overwrite { REPLACED_MAX } else { OPERATIONS_MAX };
        while let Some(item) = records.recv().await {
            let record = match item {
                Item::Key(record) => record,
                Item::Revision(last) => {
                    if last > revision && !args.dry_run {
                        skip_revisions(args, last).await?;
                        revision = last;
                    }
                    continue;
                }
            };
            has_values |= !record.value.is_empty();
            // A comparison repeats the key.
            let size = record.value.len() + record.key.len() * if args.overwrite { 1 } else { 2 };
            if !self.admit(&record, size) {
                continue;
            }
            // Pages of a dump may overlap.
            let is_full = batch.len() == keys_max || bytes + size > REQUEST_BYTES_MAX;
            if is_full || batch.iter().any(|earlier| earlier.key == record.key) {
                self.write(&std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
            bytes += size;
            batch.push(record);
        }
        outcome.await.expect("the reader reports its end unless it panics")?;
        self.write(&batch).await?;
        if self.counts.imported > 0 && !has_values {
            say(format_args!(
                "all values are empty; if etcdctl had --keys-only, run it without, and import with --overwrite"
            ));
        }
        Ok(())
    }

    /// True if a key of the dump is to be written. Otherwise it is counted.
    fn admit(&mut self, record: &Record, size: usize) -> bool {
        if record.is_leased && !self.args.include_leased {
            self.counts.leased += 1;
            return false;
        }
        self.dumped.insert(Sha256::digest(&record.key).into());
        let why = match rejection(&record.key, size) {
            Some(rejection) => rejection.to_string(),
            None if record.key.starts_with(self.args.prefix()) => return true,
            None => "it does not start with --prefix".to_owned(),
        };
        say(format_args!("cannot import {:.200}: {why}", shown(&record.key, false)));
        self.counts.rejected += 1;
        false
    }

    /// Writes the keys in one transaction, and compares those that it has left as they were.
    async fn write(&mut self, batch: &[Record]) -> Result<(), Failure> {
        let operation = |record| match (self.args.overwrite, self.args.dry_run) {
            (true, false) => Operation::Put(record),
            (true, true) => Operation::Nothing,
            (false, false) => Operation::Create(record),
            (false, true) => Operation::IsAbsent(record),
        };
        let existing = self.gateway.failing(batch.iter().collect(), operation).await?;
        self.counts.imported += batch.len() - existing.len();
        let compared = existing.len();
        let different = self.gateway.failing(existing, Operation::HasValue).await?;
        self.counts.existing += compared - different.len();
        for record in different {
            count_and_name(&mut self.counts.different, &record.key, "has another value");
        }
        Ok(())
    }

    /// Finds the keys under the prefix that the dump lacks, and deletes them if that was requested.
    async fn settle_other_keys(&mut self) -> Result<(), Failure> {
        let mut after = None;
        loop {
            let mut page = self.gateway.page(self.args.prefix(), after.as_deref()).await?;
            // A key with a lease belongs to a client that is running, and expires by itself.
            let is_other = |record: &&Record| {
                let digest: [u8; 32] = Sha256::digest(&record.key).into();
                !record.is_leased && !self.dumped.contains(&digest)
            };
            let others: Vec<&Record> = page.records.iter().filter(is_other).collect();
            self.settle(&others).await?;
            match page.records.pop() {
                Some(last) if page.more => after = Some(last.key),
                _ => return Ok(()),
            }
        }
    }

    async fn settle(&mut self, others: &[&Record]) -> Result<(), Failure> {
        match self.args.other_keys {
            None => {
                for record in others {
                    count_and_name(&mut self.counts.other, &record.key, "is not in the dump");
                }
            }
            Some(OtherKeys::Keep) => self.counts.other += others.len(),
            Some(OtherKeys::Delete) => {
                for batch in others.chunks(REPLACED_MAX) {
                    if !self.args.dry_run {
                        self.gateway.failing(batch.to_vec(), Operation::Delete).await?;
                    }
                    self.counts.deleted += batch.len();
                }
            }
        }
        Ok(())
    }
}

fn count_and_name(count: &mut usize, key: &[u8], difference: &str) {
    *count += 1;
    if *count <= NAMED_MAX {
        say(format_args!("key {:.200} {difference}", shown(key, false)));
    }
}

/// That takes an administrator, and every member must support it. Otherwise the import must fail, because a watch that
/// resumed at a revision of etcd would miss every write below it.
async fn skip_revisions(args: &ImportArgs, last: u64) -> Result<(), Failure> {
    let path = format!("/v1/cluster/etcd?after_revision={last}");
    let request = Ask { method: Method::POST, path: &path, body: bytes::Bytes::new() };
    let Err(mut failure) = ask(&args.client, request).await.and_then(expect_success) else {
        return Ok(());
    };
    failure.message = format!("revisions cannot continue above {last}: {}", failure.message);
    if failure.status == 1 && failure.json()["code"] != "too_large" {
        failure.message += "; run the import as an administrator, after all members are upgraded";
    }
    Err(failure)
}

fn read(file: &Path, records: &mpsc::Sender<Item>) -> Result<(), Failure> {
    let is_stdin = file == Path::new("-");
    let name = if is_stdin { "standard input".into() } else { file.to_string_lossy() };
    let unreadable = |e: io::Error| Failure::environment(format!("cannot read {name}: {e}"));
    let input: Box<dyn Read> = match is_stdin {
        true if process::is_terminal(&io::stdin()) => {
            return Err(Failure::usage(format!("give a file or a pipe with {SOURCE}")));
        }
        true => process::stdin(),
        false => Box::new(File::open(file).map_err(unreadable)?),
    };
    let result = etcd_dump::read(input, |it| records.blocking_send(it).is_ok());
    result.map_err(|e| match e {
        e if e.io_error_kind() == Some(ErrorKind::FileTooLarge) => Failure::check(format!(
            "{name} has a record of more than {} MiB; a key with its value may have 1.5 MiB, so remove it from the dump",
            RECORD_BYTES_MAX >> 20
        )),
        e if e.is_io() => unreadable(e.into()),
        e if e.is_eof() => {
            Failure::check(format!("{name} is empty or truncated; check that etcdctl succeeded"))
        }
        // The parser quotes an unexpected string in full.
        e => Failure::check(format!("{name} is not {SOURCE}: {:.300}", e.to_string())),
    })
}

fn rejection(key: &[u8], size: usize) -> Option<Rejection> {
    match key.len() {
        0 => Some(Rejection::EmptyKey),
        _ if key.starts_with(KV_RESERVED) => Some(Rejection::ReservedKey),
        1..=KEY_MAX => (size > REQUEST_BYTES_MAX).then_some(Rejection::RequestTooLarge),
        _ => Some(Rejection::KeyTooLong),
    }
}
