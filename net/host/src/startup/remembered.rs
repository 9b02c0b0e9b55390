//! The `peers` file: the last known address of each member, and what it had promised. With it a host finds its peers
//! without `initial_members`, and recognises one whose directory was rolled back.
//!
//! The file also stores each member's entry types. Addresses are only hints, because the handshake establishes
//! identity. A directory without the file opens, and older builds ignore it.
//!
//! The file names its own inode and birth time. In a copy, addresses and entry types are ignored, so that a copied
//! directory does not reach the original cluster by surprise. Promises stay valid in a copy, within the cluster and
//! recovery epoch that the file names.

use crate::clock;
use crate::handle::state::Phase;
use crate::host_core::Builds;
use crate::host_core::HostCore;
use crate::peer::{PeerAddress, Peers};
use crate::said::Said;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::testimony::PeerRecord;
use holdfast_consensus::{LogId, MemberId, Term};
use holdfast_env as env;
use holdfast_log::{Disk, DiskFile, Mode, RealDisk, whole};
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const FILE: &str = "peers";
const FRESH: &str = "peers.new";
/// A node may be killed soon after it first met the others.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// What peers acknowledge is written down this often.
const WRITE_EVERY: Duration = Duration::from_secs(10);
/// More than any cluster has.
const BYTES_MAX: u64 = 256 << 10;

/// What is kept between two starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Memory {
    /// Where others were last met.
    pub(super) addresses: Vec<PeerAddress>,
    /// What they had promised: one that comes back with less is recognised.
    testimonies: Vec<PeerRecord>,
    /// The same of the members of further groups.
    in_groups: Vec<(u64, PeerRecord)>,
    /// In which cluster and recovery epoch; earlier builds did not say.
    history: Option<String>,
    /// Which build each member ran.
    pub(super) builds: Builds,
}

fn history(me: &Hello) -> String {
    format!("{} {}", me.cluster, me.epoch)
}

impl Memory {
    fn of(host: &HostCore) -> Self {
        let peers = &host.peers;
        Self {
            builds: host
                .member_builds()
                .into_iter()
                .filter_map(|it| Some((it.member, it.runs?)))
                .collect(),
            addresses: peers.last_known(),
            testimonies: peers.memories(),
            in_groups: peers.memories_in_groups(),
            history: Some(history(&peers.me())),
        }
    }

    /// All testimonies, each with its group.
    fn told(&self) -> impl Iterator<Item = (u64, PeerRecord)> {
        self.testimonies.iter().map(|told| (0, *told)).chain(self.in_groups.iter().copied())
    }

    /// True if this is worth writing down at once: acknowledgements come all the time.
    fn is_news_to(&self, written: &Self) -> bool {
        let promised =
            |(group, told): (u64, PeerRecord)| (group, told.of, told.term, told.voted_for);
        (&self.addresses, &self.history) != (&written.addresses, &written.history)
            || self.builds != written.builds
            || !self.told().map(promised).eq(written.told().map(promised))
    }
}

/// What distinguishes a file from its copies.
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

    /// True if `text` was written to this very file. Earlier builds wrote no birth time.
    fn is_named_in(self, text: &str) -> bool {
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        let births = field("born=").zip(self.born);
        field("inode=") == Some(&self.inode.to_string())
            && births.is_none_or(|(named, born)| named == born.to_string())
    }
}

/// What a start finds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// There is no such file, or it is a copy. Then the directory may be one, too.
    pub(super) moved: bool,
    pub(super) memory: Memory,
}

impl Found {
    /// True if the promises were made in the history of this member.
    fn is_of(&self, me: &Hello) -> bool {
        self.memory.history.as_ref().map_or(!self.moved, |named| *named == history(me))
    }

    /// Goes on with what others had promised, once the transport knows which member it speaks for.
    pub(super) fn recall(&self, peers: &Peers) {
        if self.is_of(&peers.me()) {
            peers.remember(&self.memory.testimonies);
            peers.remember_in_groups(&self.memory.in_groups);
        }
    }

    /// What needs no writing down any more.
    pub(super) fn written(&self) -> Option<Memory> {
        (!self.moved).then(|| self.memory.clone())
    }
}

/// What was remembered.
pub(super) fn read(dir: &Path) -> Found {
    let path = dir.join(FILE);
    let read = || -> io::Result<(FileId, String)> {
        let disk = env::open_disk(dir)?;
        let file = FileId::of(&disk, FILE)?;
        let bytes = whole::read(&disk, FILE, BYTES_MAX)?.ok_or(io::ErrorKind::NotFound)?;
        Ok((file, String::from_utf8(bytes).map_err(io::Error::other)?))
    };
    match read() {
        Ok((file, text)) => return parse(file, &text),
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => {
            tracing::warn!(
                "{}: {e}; the file is not needed if initial_members lists all members",
                path.display()
            );
        }
    }
    Found { moved: true, memory: Memory::default() }
}

fn parse(file: FileId, text: &str) -> Found {
    let moved = !file.is_named_in(text);
    if moved {
        tracing::info!(
            "this data directory is a copy; ignoring the peer addresses and versions stored in it"
        );
    }
    let entry = |line: &str| {
        let (name, address) = line.split_once(" is at ").filter(|_| !moved)?;
        Some(PeerAddress { name: name.to_owned(), address: address.to_owned() })
    };
    let in_group = |line: &str| {
        let (group, told) = line.strip_prefix("group ")?.split_once(' ')?;
        Some((group.parse().ok()?, testimony(told)?))
    };
    let memory = Memory {
        addresses: text.lines().filter_map(entry).collect(),
        testimonies: text.lines().filter_map(testimony).collect(),
        in_groups: text.lines().filter_map(in_group).collect(),
        history: text.lines().find_map(|line| line.strip_prefix("history=")).map(str::to_owned),
        builds: text.lines().filter(|_| !moved).filter_map(build).collect(),
    };
    Found { moved, memory }
}

/// `member 2 knows type 1020 in build 0.1.0`.
fn build(line: &str) -> Option<(MemberId, (String, u16))> {
    let (member, rest) = line.strip_prefix("member ")?.split_once(" knows type ")?;
    let (newest, build) = rest.split_once(" in build ")?;
    Some((MemberId(member.parse().ok()?), (build.to_owned(), newest.parse().ok()?)))
}

/// `member 2 in start 3 had term 5 vote 1 entry 4 9`, in decimal.
fn testimony(line: &str) -> Option<PeerRecord> {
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

fn render(FileId { inode, born }: FileId, memory: &Memory) -> String {
    let mut text = format!(
        "# Where the other members were last met, and what they had promised. It may be removed.\ninode={inode}\n"
    );
    text.extend(born.map(|born| format!("born={born}\n")));
    text.extend(memory.history.iter().map(|history| format!("history={history}\n")));
    for PeerAddress { name, address } in &memory.addresses {
        // Writing to a string cannot fail.
        if writeln!(text, "{name} is at {address}").is_err() {}
    }
    for (group, PeerRecord { of, boot, term, voted_for, acked }) in memory.told() {
        let group = if group == 0 { String::new() } else { format!("group {group} ") };
        let (of, vote, in_term, at) = (of.0, voted_for.0, acked.term.0, acked.index.0);
        let line = format!(
            "{group}member {of} in start {boot} had term {} vote {vote} entry {in_term} {at}\n",
            term.0
        );
        text.push_str(&line);
    }
    for (member, (build, newest)) in &memory.builds {
        // The text comes from a peer, and must not look like another kind of line.
        let build = build.replace(|c: char| !c.is_ascii_graphic(), "_");
        text.push_str(&format!("member {} knows type {newest} in build {build}\n", member.0));
    }
    text
}

/// Replaces the file whole: a crash leaves the old one or the new one.
fn write(dir: &Path, memory: &Memory) -> io::Result<()> {
    let disk = env::open_disk(dir)?;
    match disk.unlink(FRESH) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let file = disk.open(FRESH, Mode::CreateNew)?;
    file.write_at(0, render(FileId::of(&disk, FRESH)?, memory).as_bytes())?;
    file.sync()?;
    disk.rename(FRESH, FILE)?;
    disk.sync_dir("")
}

/// Writes down what is remembered now, and returns it.
fn write_down(host: &HostCore) -> io::Result<Memory> {
    // The node's end may come while the keeper writes: whoever writes last has looked last.
    static ONE: Mutex<()> = Mutex::new(());
    let _one = ONE.lock().unwrap_or_else(PoisonError::into_inner);
    let memory = Memory::of(host);
    write(&host.settings.data_dir, &memory).map(|()| memory)
}

/// An orderly end: what the last moments brought is not lost.
pub(super) fn at_end(host: &HostCore) {
    if read(&host.settings.data_dir).written() != Some(Memory::of(host))
        && let Err(e) = write_down(host)
    {
        tracing::warn!("failed to persist the peers file: {e}");
    }
}

/// Keeps the file up to date until the node stops. A fenced member does not modify its directory.
pub(super) async fn keep(host: Arc<HostCore>, mut written: Option<Memory>) {
    const SUBJECT: &str = "remembered addresses";
    let said = Said::default();
    let mut written_at = clock::instant();
    loop {
        env::sleep(LOOK_EVERY).await;
        let published = host.primary.state.get();
        match published.phase {
            Phase::Running => {}
            Phase::Stopping | Phase::Stopped(_) => return,
            Phase::Starting | Phase::Waiting(_) => continue,
        }
        let memory = Memory::of(&host);
        let held = published.replica.as_ref().is_none_or(|replica| replica.held.is_some());
        let due = clock::since(written_at) >= WRITE_EVERY && written.as_ref() != Some(&memory);
        let is_news = written.as_ref().is_none_or(|written| memory.is_news_to(written));
        if held || !due && !is_news {
            continue;
        }
        written_at = clock::instant();
        let keeper = Arc::clone(&host);
        let done = env::blocking(move || write_down(&keeper)).await;
        match done {
            Ok(Ok(memory)) => written = Some(memory),
            Ok(Err(e)) if said.is_due(SUBJECT, &e.to_string()) => {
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
    use crate::peer::acquaintance;
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    fn known(port: u16) -> Memory {
        let at = |name: &str| PeerAddress { name: name.into(), address: format!("h:{port}") };
        let (of, boot, term) = (MemberId(u64::MAX), 3, Term(5));
        let told = PeerRecord { of, boot, term, voted_for: MemberId(1), acked: LogId::new(4, 9) };
        Memory {
            addresses: vec![at("n2"), at("n3")],
            testimonies: vec![told],
            in_groups: vec![(7, told)],
            history: Some(history(&member(9, 0))),
            builds: [(of, ("0.1.0".to_owned(), 1020))].into(),
        }
    }

    fn member(cluster: u128, epoch: u64) -> Hello {
        Hello { epoch, ..acquaintance("n1", 1, cluster).hello }
    }

    fn nothing() -> Found {
        Found { moved: true, memory: Memory::default() }
    }

    #[test]
    fn all_is_read_again_and_of_a_copy_all_but_the_addresses() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(read(dir.path()), nothing(), "an older directory has none");
        for port in [1, 2] {
            write(dir.path(), &known(port)).expect("written");
            assert_eq!(read(dir.path()), Found { moved: false, memory: known(port) });
        }
        let copy = tempfile::tempdir().expect("a directory");
        fs::copy(dir.path().join(FILE), copy.path().join(FILE)).expect("copied");
        let memory = Memory { addresses: Vec::new(), builds: Builds::new(), ..known(2) };
        assert_eq!(read(copy.path()), Found { moved: true, memory });
    }

    /// ext4 reuses the inode numbers of a removed directory, so a restored file can get its old number.
    #[test]
    fn a_copy_with_the_inode_number_of_the_original_is_recognised() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(FILE);
        let inode = || format!("inode={}\n", fs::metadata(&path).expect("it exists").ino());
        write(dir.path(), &known(1)).expect("written");
        let (backup, original) = (fs::read_to_string(&path).expect("read"), inode());
        assert!(backup.contains(&original), "{backup}");
        // Timestamps of files advance only with the kernel's timer tick.
        std::thread::sleep(Duration::from_millis(30));
        fs::remove_file(&path).expect("removed");
        fs::write(&path, "").expect("created");
        fs::write(&path, backup.replace(&original, &inode())).expect("restored");
        assert!(read(dir.path()).moved);
    }

    #[test]
    fn a_file_without_a_birth_time_is_judged_by_its_inode_number() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(FILE);
        write(dir.path(), &known(1)).expect("written");
        let text = fs::read_to_string(&path).expect("read");
        let released = text.split_inclusive('\n').filter(|line| !line.starts_with("born="));
        fs::write(&path, released.collect::<String>()).expect("written");
        assert_eq!(read(dir.path()), Found { moved: false, memory: known(1) });
    }

    #[test]
    fn promises_count_in_the_history_in_which_they_were_made() {
        for moved in [false, true] {
            let found = Found { moved, memory: known(1) };
            assert!(found.is_of(&member(9, 0)));
            assert!(!found.is_of(&member(8, 0)) && !found.is_of(&member(9, 1)));
            let unnamed = Found { moved, memory: Memory { history: None, ..known(1) } };
            assert_eq!(unnamed.is_of(&member(9, 0)), !moved, "as an earlier build wrote it");
        }
    }

    #[test]
    fn a_file_that_is_none_keeps_nobody_from_starting() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(FILE), [0xff, 0, 7]).expect("written");
        assert_eq!(read(dir.path()), nothing());
        fs::remove_file(dir.path().join(FILE)).expect("removed");
        fs::create_dir(dir.path().join(FILE)).expect("made");
        assert_eq!(read(dir.path()), nothing());
    }
}
