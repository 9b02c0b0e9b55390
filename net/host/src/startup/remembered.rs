//! The `peers` file: each member's last known address and peer record. With it a host finds its
//! peers without `initial_members`, and recognises one whose directory was rolled back.
//!
//! The file also stores each member's entry types. Addresses are only hints, because the handshake
//! establishes identity. A directory without the file opens, and older builds ignore it.
//!
//! The file names its own inode and birth time. In a copy, addresses and entry types are ignored,
//! so that a copied directory does not reach the original cluster by surprise. Peer records stay
//! valid in a copy, within the cluster and recovery epoch that the file names.
//!
//! A copy waits for its peers without a time limit. A directory without the file is not known to be
//! one, so an operator removes the file to consent to a start without them.
//!
//! Invariant: only that removal is consent. A file that cannot be read fails the start, and one that is damaged counts as
//! a copy.

use crate::clock;
use crate::handle::state::Phase;
use crate::host_core::Builds;
use crate::host_core::HostCore;
use crate::log_limiter::LogLimiter;
use crate::peer::{PeerAddress, Peers};
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::peer_records::PeerRecord;
use holdfast_consensus::{LogId, MemberId, Term};
use holdfast_env as env;
use holdfast_log::disk::tree::remove_file;
use holdfast_log::layout::GROUPS;
use holdfast_log::{Disk, DiskFile, Mode, RealDisk, disk::atomic_file};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const FILE: &str = "peers";
const TEMP_FILE: &str = "peers.new";
/// The line of a member that has served clients.
const SERVED: &str = "served";
/// The interval is short because a node may be killed soon after it first connects to its peers.
const POLL_EVERY: Duration = Duration::from_millis(200);
/// How often the file is rewritten if only acknowledgements have changed.
const WRITE_EVERY: Duration = Duration::from_secs(10);
/// The size limit for reading the file, far above what any cluster needs.
const BYTES_MAX: u64 = 256 << 10;

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// Each peer's last known address.
    pub(super) addresses: Vec<PeerAddress>,
    /// The peer records of group 0, which reveal a member that returns with older state.
    records: Vec<PeerRecord>,
    /// The peer records of additional groups.
    in_groups: Vec<(u64, PeerRecord)>,
    /// The cluster and recovery epoch of the records. Earlier builds did not write it.
    history: Option<String>,
    /// Which build each member ran.
    pub(super) builds: Builds,
    /// See [`CopiedGroups`](crate::copies::CopiedGroups).
    pub(super) copied_groups: BTreeSet<u64>,
    /// See [`Served::has_served`](holdfast_consensus::rivals::Served::has_served).
    has_served: bool,
}

fn history(me: &Hello) -> String {
    format!("{} {}", me.cluster, me.epoch)
}

impl Contents {
    fn of(host: &HostCore) -> Self {
        let peers = &host.peers;
        let has_served = peers.rivals().served().has_served();
        Self {
            builds: host
                .member_builds()
                .into_iter()
                .filter_map(|it| Some((it.member, it.runs?)))
                .collect(),
            addresses: peers.last_known(),
            records: peers.memories(),
            in_groups: peers.group_records(),
            history: Some(history(&peers.me())),
            copied_groups: host.copied_groups.additional(),
            has_served,
        }
    }

    /// Returns all peer records, each with its group.
    fn all_records(&self) -> impl Iterator<Item = (u64, PeerRecord)> {
        self.records.iter().map(|record| (0, *record)).chain(self.in_groups.iter().copied())
    }

    /// True if the difference from `written` must be persisted immediately. Acknowledgements change
    /// constantly, so they do not count.
    fn differs_urgently_from(&self, written: &Self) -> bool {
        let vote_state =
            |(group, record): (u64, PeerRecord)| (group, record.of, record.term, record.voted_for);
        (&self.addresses, &self.history) != (&written.addresses, &written.history)
            || self.builds != written.builds
            || self.has_served != written.has_served
            || self.copied_groups != written.copied_groups
            || !self.all_records().map(vote_state).eq(written.all_records().map(vote_state))
    }
}

/// The attributes that distinguish a file from its copies.
#[derive(Copy, Clone)]
struct FileId {
    /// Not enough alone: a file that is restored in place of a removed one often gets the same number.
    inode: u64,
    /// In nanoseconds. `None` if the file system does not record it.
    born: Option<u128>,
}

impl FileId {
    fn of(disk: &RealDisk, name: &str) -> io::Result<Self> {
        let born = disk.birth_time(name)?.map(|time| time.as_nanos());
        Ok(Self { inode: disk.inode(name)?, born })
    }

    /// True if `text` names this file. Earlier builds wrote no birth time.
    fn is_named_in(self, text: &str) -> bool {
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        let births = field("born=").zip(self.born);
        field("inode=").is_some_and(|named| named == self.inode.to_string())
            && births.is_none_or(|(named, born)| named == born.to_string())
    }
}

/// The result of reading the file at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PeersFile {
    /// The file is a copy, and so is the rest of the directory. A damaged file may be one.
    pub(super) is_copy: bool,
    pub(super) is_damaged: bool,
    pub(super) contents: Contents,
}

impl PeersFile {
    /// True if the records belong to this member's cluster and recovery epoch.
    fn belongs_to(&self, me: &Hello) -> bool {
        self.contents.history.as_ref().map_or(!self.is_copy, |named| *named == history(me))
    }

    /// Restores the peer records. Call it once the transport's hello has the member's identity.
    pub(super) fn restore_records(&self, peers: &Peers) {
        if self.belongs_to(&peers.me()) {
            peers.restore_records(&self.contents.records);
            peers.restore_group_records(&self.contents.in_groups);
            if self.contents.has_served {
                peers.rivals().recall_service();
            }
        }
    }

    /// The additional groups whose folders are known to be copies.
    pub(super) fn copied_groups(&self, disk: &RealDisk) -> io::Result<BTreeSet<u64>> {
        if !self.is_copy {
            return Ok(self.contents.copied_groups.clone());
        }
        match disk.list(GROUPS) {
            Ok(names) => Ok(names.iter().filter_map(|name| name.parse().ok()).collect()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
            Err(e) => Err(e),
        }
    }

    /// Logs why the directory counts as a copy, if it does.
    pub(super) fn report(&self) {
        if self.is_damaged {
            tracing::warn!("`{FILE}` is damaged, so this data directory counts as a copy");
        } else if self.is_copy {
            tracing::info!(
                "this data directory is a copy; ignoring the peer addresses and versions stored in it"
            );
        }
    }

    /// Reads a damaged file again, because the disk may have returned wrong bytes only for a while. Returns it if it now
    /// shows that the directory is the original.
    pub(super) fn read_again(&self, dir: &Path) -> Option<Self> {
        let file = self.is_damaged.then(|| read(dir))?;
        let file = file.inspect_err(|why| tracing::debug!("{why}")).ok()?;
        (!file.is_copy && file.contents.history.is_some()).then_some(file)
    }

    /// Returns the contents if the file does not have to be rewritten.
    pub(super) fn written(&self) -> Option<Contents> {
        (!self.is_copy).then(|| self.contents.clone())
    }
}

/// Reads the file. A missing file counts as empty.
pub(super) fn read(dir: &Path) -> io::Result<PeersFile> {
    let disk = env::open_disk(dir)?;
    let read = || {
        let Some(bytes) = atomic_file::read(&disk, FILE, BYTES_MAX)? else {
            return Ok(PeersFile::default());
        };
        Ok(parse(FileId::of(&disk, FILE)?, &String::from_utf8_lossy(&bytes)))
    };
    read().map_err(|e: io::Error| {
        let why = format!(
            "cannot read `{FILE}`, which shows whether this directory is an older copy: {e}. Check the disk and the \
             file's permissions"
        );
        io::Error::new(e.kind(), why)
    })
}

fn parse(file: FileId, text: &str) -> PeersFile {
    let is_damaged = !text.ends_with('\n') || text.contains(['\0', char::REPLACEMENT_CHARACTER]);
    let is_copy = is_damaged || !file.is_named_in(text);
    // The last line may have lost some digits.
    let text = text.rfind('\n').map_or("", |end| &text[..end]);
    let entry = |line: &str| {
        let (name, address) = line.split_once(" is at ").filter(|_| !is_copy)?;
        Some(PeerAddress { name: name.to_owned(), address: address.to_owned() })
    };
    let in_group = |line: &str| {
        let (group, record) = line.strip_prefix("group ")?.split_once(' ')?;
        Some((group.parse().ok()?, parse_record(record)?))
    };
    let contents = Contents {
        addresses: text.lines().filter_map(entry).collect(),
        records: text.lines().filter_map(parse_record).collect(),
        in_groups: text.lines().filter_map(in_group).collect(),
        history: text.lines().find_map(|line| line.strip_prefix("history=")).map(str::to_owned),
        builds: text.lines().filter(|_| !is_copy).filter_map(build).collect(),
        copied_groups: text.lines().filter_map(copied_group).collect(),
        has_served: text.lines().any(|line| line == SERVED),
    };
    PeersFile { is_copy, is_damaged, contents }
}

/// `copied group 7`.
fn copied_group(line: &str) -> Option<u64> {
    line.strip_prefix("copied group ")?.parse().ok()
}

/// `member 2 knows type 1020 in build 0.1.0`.
fn build(line: &str) -> Option<(MemberId, (String, u16))> {
    let (member, rest) = line.strip_prefix("member ")?.split_once(" knows type ")?;
    let (newest, build) = rest.split_once(" in build ")?;
    Some((MemberId(member.parse().ok()?), (build.to_owned(), newest.parse().ok()?)))
}

/// `member 2 in start 3 had term 5 vote 1 entry 4 9`, in decimal.
fn parse_record(line: &str) -> Option<PeerRecord> {
    let words: Vec<&str> = line.split(' ').collect();
    let [
        "member",
        of,
        "in",
        "start",
        boot,
        "had",
        "term",
        term,
        "vote",
        vote,
        "entry",
        in_term,
        at,
    ] = words.as_slice()
    else {
        return None;
    };
    let number = |text: &str| text.parse::<u64>().ok();
    Some(PeerRecord {
        of: MemberId(number(of)?),
        boot: number(boot)?,
        term: Term(number(term)?),
        voted_for: MemberId(number(vote)?),
        acked: LogId::new(number(in_term)?, number(at)?),
    })
}

fn render(FileId { inode, born }: FileId, contents: &Contents) -> String {
    let mut text = format!(
        "# Where the other members were last met, and what they had promised.\ninode={inode}\n"
    );
    text.extend(born.map(|born| format!("born={born}\n")));
    text.extend(contents.history.iter().map(|history| format!("history={history}\n")));
    text.extend(contents.copied_groups.iter().map(|group| format!("copied group {group}\n")));
    text.extend(contents.has_served.then(|| format!("{SERVED}\n")));
    for PeerAddress { name, address } in &contents.addresses {
        // Writing to a string cannot fail.
        if writeln!(text, "{name} is at {address}").is_err() {}
    }
    for (group, PeerRecord { of, boot, term, voted_for, acked }) in contents.all_records() {
        let group = if group == 0 { String::new() } else { format!("group {group} ") };
        let (of, vote, in_term, at) = (of.0, voted_for.0, acked.term.0, acked.index.0);
        let line = format!(
            "{group}member {of} in start {boot} had term {} vote {vote} entry {in_term} {at}\n",
            term.0
        );
        text.push_str(&line);
    }
    for (member, (build, newest)) in &contents.builds {
        // The text comes from a peer, and must not look like another kind of line.
        let build = build.replace(|c: char| !c.is_ascii_graphic(), "_");
        text.push_str(&format!("member {} knows type {newest} in build {build}\n", member.0));
    }
    text
}

/// Replaces the file atomically.
fn write(dir: &Path, contents: &Contents) -> io::Result<()> {
    let disk = env::open_disk(dir)?;
    remove_file(&disk, TEMP_FILE)?;
    let file = disk.open(TEMP_FILE, Mode::CreateNew)?;
    file.write_at(0, render(FileId::of(&disk, TEMP_FILE)?, contents).as_bytes())?;
    file.sync()?;
    disk.rename(TEMP_FILE, FILE)?;
    disk.sync_dir("")
}

/// Persists the current state, and returns it.
fn persist(host: &HostCore) -> io::Result<Contents> {
    // Shutdown can race with the background writer. Reading the state under the lock ensures that
    // the last write has the newest state.
    static WRITE_LOCK: Mutex<()> = Mutex::new(());
    let _guard = WRITE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let contents = Contents::of(host);
    write(&host.settings.data_dir, &contents).map(|()| contents)
}

/// True until a copy has stored its vote floor. A new file would hide the copy from the next start.
fn must_remain_a_copy(host: &HostCore) -> bool {
    host.copied_groups.contains(0)
}

/// Persists the last changes during a graceful shutdown.
pub(super) fn write_at_shutdown(host: &HostCore) {
    if !must_remain_a_copy(host)
        && read(&host.settings.data_dir).ok().and_then(|it| it.written())
            != Some(Contents::of(host))
        && let Err(e) = persist(host)
    {
        tracing::warn!("failed to persist the peers file: {e}");
    }
}

/// Keeps the file up to date until the node stops. A fenced member does not modify its directory.
pub(super) async fn write_loop(host: Arc<HostCore>, mut written: Option<Contents>) {
    const SUBJECT: &str = "remembered addresses";
    let log_limiter = LogLimiter::default();
    let mut written_at = clock::instant();
    loop {
        env::sleep(POLL_EVERY).await;
        let published = host.primary.state.get();
        match published.phase {
            Phase::Running => {}
            Phase::Stopping | Phase::Stopped(_) => return,
            Phase::Starting | Phase::Waiting(_) => continue,
        }
        let contents = Contents::of(&host);
        let is_fenced = published.replica.as_ref().is_none_or(|replica| replica.fenced.is_some());
        let due = clock::since(written_at) >= WRITE_EVERY && written.as_ref() != Some(&contents);
        let is_urgent =
            written.as_ref().is_none_or(|written| contents.differs_urgently_from(written));
        if is_fenced || must_remain_a_copy(&host) || !due && !is_urgent {
            continue;
        }
        written_at = clock::instant();
        let writer = Arc::clone(&host);
        let done = env::blocking(move || persist(&writer)).await;
        match done {
            Ok(Ok(contents)) => written = Some(contents),
            Ok(Err(e)) if log_limiter.is_due(SUBJECT, &e.to_string()) => {
                tracing::warn!("failed to persist the peers file: {e}");
            }
            Ok(Err(_)) => {}
            Err(e) => return tracing::error!("the task that persists the peers file failed: {e}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::known_peer;
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    fn sample(port: u16) -> Contents {
        let at = |name: &str| PeerAddress { name: name.into(), address: format!("h:{port}") };
        let (of, boot, term) = (MemberId(u64::MAX), 3, Term(5));
        let record = PeerRecord { of, boot, term, voted_for: MemberId(1), acked: LogId::new(4, 9) };
        Contents {
            addresses: vec![at("n2"), at("n3")],
            records: vec![record],
            in_groups: vec![(7, record)],
            history: Some(history(&member(9, 0))),
            builds: [(of, ("0.1.0".to_owned(), 1020))].into(),
            copied_groups: [7].into(),
            has_served: true,
        }
    }

    fn member(cluster: u128, epoch: u64) -> Hello {
        Hello { epoch, ..known_peer("n1", 1, cluster).hello }
    }

    #[test]
    fn file_round_trips_and_a_copy_keeps_only_records() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(
            read(dir.path()).expect("it is readable"),
            PeersFile::default(),
            "an older directory has none"
        );
        for port in [1, 2] {
            write(dir.path(), &sample(port)).expect("written");
            assert_eq!(
                read(dir.path()).expect("it is readable"),
                PeersFile { is_copy: false, is_damaged: false, contents: sample(port) }
            );
        }
        let copy = tempfile::tempdir().expect("a directory");
        fs::copy(dir.path().join(FILE), copy.path().join(FILE)).expect("copied");
        let contents = Contents { addresses: Vec::new(), builds: Builds::new(), ..sample(2) };
        assert_eq!(
            read(copy.path()).expect("it is readable"),
            PeersFile { is_copy: true, is_damaged: false, contents }
        );
    }

    /// ext4 reuses the inode numbers of a removed directory, so a restored file can get its old number.
    #[test]
    fn a_copy_with_the_inode_number_of_the_original_is_recognised() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(FILE);
        let inode = || format!("inode={}\n", fs::metadata(&path).expect("it exists").ino());
        write(dir.path(), &sample(1)).expect("written");
        let (backup, original) = (fs::read_to_string(&path).expect("read"), inode());
        assert!(backup.contains(&original), "{backup}");
        // Timestamps of files advance only with the kernel's timer tick.
        std::thread::sleep(Duration::from_millis(30));
        fs::remove_file(&path).expect("removed");
        fs::write(&path, "").expect("created");
        fs::write(&path, backup.replace(&original, &inode())).expect("restored");
        assert!(read(dir.path()).expect("it is readable").is_copy);
    }

    #[test]
    fn file_without_birth_time_is_identified_by_inode() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(FILE);
        write(dir.path(), &sample(1)).expect("written");
        let text = fs::read_to_string(&path).expect("read");
        let released = text.split_inclusive('\n').filter(|line| !line.starts_with("born="));
        fs::write(&path, released.collect::<String>()).expect("written");
        assert_eq!(
            read(dir.path()).expect("it is readable"),
            PeersFile { is_copy: false, is_damaged: false, contents: sample(1) }
        );
    }

    #[test]
    fn a_damaged_file_counts_as_a_copy() {
        let file = FileId { inode: 1234, born: Some(5678) };
        let text = render(file, &sample(1));
        assert!(!parse(file, &text).is_copy);
        let header = text.split_inclusive('\n').next().expect("it has lines");
        let zeroed = text.replace("copied", "\0\0\0\0\0\0");
        for damaged in ["", "\0\0", header, text.trim_end(), &zeroed] {
            assert!(parse(file, damaged).is_copy, "{damaged:?}");
        }
    }

    #[test]
    fn records_apply_only_to_their_cluster_and_epoch() {
        for is_copy in [false, true] {
            let found = PeersFile { is_copy, is_damaged: false, contents: sample(1) };
            assert!(found.belongs_to(&member(9, 0)));
            assert!(!found.belongs_to(&member(8, 0)) && !found.belongs_to(&member(9, 1)));
            let unnamed = PeersFile {
                is_copy,
                is_damaged: false,
                contents: Contents { history: None, ..sample(1) },
            };
            assert_eq!(unnamed.belongs_to(&member(9, 0)), !is_copy, "as an earlier build wrote it");
        }
    }

    #[test]
    fn an_unreadable_file_is_an_error() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join(FILE)).expect("made");
        let error = read(dir.path()).expect_err("it is not absent");
        assert!(error.to_string().contains("Check the disk"), "{error}");
    }
}
