//! Target `commands`: two replicas apply arbitrary log entries in different ways.
//!
//! Each input entry is a control byte, a length byte and a command. The length 255 stands for the
//! rest of the input. One replica applies all entries in one batch. The other applies them
//! individually, with restarts and snapshot restores. Neither may panic or fail, their responses and
//! states must be equal, and every cache must be correct.

mod history;
mod seeds;

pub use seeds::seeds;

use bytes::Bytes;
use holdfast_consensus::traits::{SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::{
    Body, ClusterId, Entries, Entry, Index, LogId, MemberId, Membership, Micros,
};
use holdfast_fsm::command::{Envelope, EnvelopeFault, kind};
use holdfast_fsm::view::{Cache, Family, LIST_MAX, Position};
use holdfast_fsm::{Metastore, Payload, ReadError, StoreOptions, View};
use holdfast_log::MemDisk;

type Machine = Metastore<MemDisk>;
pub(crate) type Failed = Box<dyn std::error::Error>;

pub(crate) const OPTIONS: StoreOptions = StoreOptions::small(ClusterId(7), 1);
const ENTRIES_MAX: usize = 48;
/// The log time before an entry, selected by the control byte's two lowest bits. The longest pause
/// expires a session.
const PAUSES: [Micros; 4] = [0, 1000, 3_600_000_000, 90_000_000_000];
/// Actions in the control byte's other bits. Both are slow, so few values select them.
const RESTART: u8 = 0x80;
const SNAPSHOT: u8 = 0x40;
/// Replaces the command by a configuration, whose only member is `n1`.
const CONFIGURE: u8 = 0xc0;
/// The names that are read through caches: those of the seeds.
const NAMES: [&str; 2] = ["a", "b"];

/// Runs one input.
///
/// # Panics
/// If the state machine violates an invariant.
pub fn check(data: &[u8]) {
    if let Err(why) = compare_replicas(&entries(data)) {
        panic!("a command has stopped a replica, or its reads: {why}");
    }
}

/// The entries of an input, each with the action that precedes it.
#[must_use]
pub fn entries(mut data: &[u8]) -> Vec<(u8, Entry)> {
    let (mut all, mut time) = (Vec::new(), 0);
    while let [before, length, rest @ ..] = data
        && all.len() < ENTRIES_MAX
    {
        let length = if *length == u8::MAX { rest.len() } else { usize::from(*length) };
        let command;
        (command, data) = rest.split_at(rest.len().min(length));
        // An unknown entry type deliberately stops a replica, and no leader writes one.
        if !matches!(Envelope::open(command), Err(EnvelopeFault::Unknown { .. })) {
            time += PAUSES[usize::from(before & 3)];
            let (id, command) = (LogId::new(1, all.len() as u64 + 1), command.to_vec());
            let body = match before & !3 {
                CONFIGURE => {
                    Body::Membership(Membership::of_voters([(MemberId(1), "n1".to_owned())]).into())
                }
                _ => Body::Command(command.into()),
            };
            all.push((before & !3, Entry { id, time, body }));
        }
    }
    all
}

/// Decodes and encodes a command.
fn encode_again(command: &[u8]) -> Option<Bytes> {
    let envelope = Envelope::open(command).ok().filter(|it| it.session.is_none())?;
    let request = envelope.request?;
    let again = match envelope.decode().ok()? {
        Payload::Command(it) => it.encode_unique(None, request),
        Payload::Once(it, _) => it.encode(request),
        Payload::Transaction(ticket, it) => it.encode(ticket, request),
        Payload::Expire(it) => it.encode(request),
        Payload::Topic(ticket, it)
            if it.needs_own_type() || envelope.kind == kind::CREATE_CHILD =>
        {
            it.encode(ticket, request)
        }
        // A command that uses nothing new is encoded as an older type.
        Payload::Topic(..) => return None,
        Payload::Reap(it) => it.encode(request),
        Payload::Stream(ticket, it) => it.encode(ticket, request),
        Payload::AssignToMember(it) => it.encode(request),
        Payload::Mvcc(it) => it.encode(request),
        Payload::Reassign(it) => it.encode(request),
        Payload::SkipRevisions(it) => it.encode(request),
    };
    Some(again.expect("a decoded value fits the limits"))
}

pub(crate) fn apply(
    machine: &mut Machine,
    entries: Vec<Entry>,
    responses: &mut Vec<(Index, Bytes)>,
) -> Result<(), Failed> {
    let entries = Entries::new(entries).ok_or("entries out of order")?;
    while entries.last().is_some_and(|last| last != machine.applied().last) {
        machine.apply(&entries, responses)?;
    }
    Ok(())
}

fn on_disk() -> Result<Machine, Failed> {
    Ok(Metastore::open(MemDisk::new(), OPTIONS)?)
}

/// Creates a store without a file, because creating one takes longer than most inputs.
fn in_memory() -> Result<Machine, Failed> {
    Ok(Metastore::look(MemDisk::new(), OPTIONS)?)
}

/// A new replica with the state of this one.
fn by_snapshot(machine: &mut Machine) -> Result<Machine, Failed> {
    let (meta, mut image) = machine.pin()?;
    let mut new = on_disk()?;
    let mut restored = new.restore(&meta)?;
    while let Some(chunk) = image.next_chunk()? {
        restored.put_chunk(restored.offset(), &chunk)?;
    }
    new.adopt(restored)?;
    Ok(new)
}

/// Reads a family's rows for a name.
fn read_family(view: &View, family: Family, name: &str) -> Result<String, ReadError> {
    Ok(match family {
        Family::Topics => format!("{:?}", view.schemas(name, 0, LIST_MAX)?.value),
        Family::Placements => format!("{:?}", view.assignments(name, None, LIST_MAX)?.value),
        Family::Links => format!("{:?}", view.link(name)?.value),
        _ => format!("{:?}", view.kv_get(name.as_bytes())?.value),
    })
}

fn caches(machine: &Machine) -> [(Family, Cache<String>); 4] {
    let families = [Family::Topics, Family::Placements, Family::Links, Family::Keys];
    families.map(|family| (family, Cache::new(machine.view(), family, NAMES.len())))
}

fn one_by_one(entries: &[(u8, Entry)]) -> Result<(Machine, Vec<(Index, Bytes)>), Failed> {
    let restarts = entries.iter().any(|(before, _)| *before == RESTART);
    let mut machine = if restarts { on_disk()? } else { in_memory()? };
    let mut responses = Vec::new();
    let mut cached = caches(&machine);
    for (before, entry) in entries {
        if *before == RESTART {
            machine.checkpoint()?;
            machine.reopen()?;
        } else if *before == SNAPSHOT && entry.id.index > Index(1) {
            machine = by_snapshot(&mut machine)?;
            cached = caches(&machine);
        }
        apply(&mut machine, vec![entry.clone()], &mut responses)?;
        for ((family, cache), view) in cached.iter_mut().zip(std::iter::repeat(machine.view())) {
            for name in NAMES {
                let kept = cache.get(name.as_bytes(), |view| read_family(view, *family, name))?;
                assert_eq!(
                    kept,
                    read_family(&view, *family, name)?,
                    "{family:?} after {}",
                    entry.id
                );
            }
        }
    }
    Ok((machine, responses))
}

fn compare_replicas(entries: &[(u8, Entry)]) -> Result<(), Failed> {
    let (mut batched, mut responses) = (in_memory()?, Vec::new());
    apply(&mut batched, entries.iter().map(|(_, entry)| entry.clone()).collect(), &mut responses)?;
    let (other, other_responses) = one_by_one(entries)?;
    let mut commands = Vec::new();
    for (_, entry) in entries {
        if let Body::Command(command) = &entry.body {
            assert!(encode_again(command).is_none_or(|again| again == command), "{}", entry.id);
            commands.push(entry.id.index);
        }
    }
    assert_eq!(responses.iter().map(|(index, _)| *index).collect::<Vec<_>>(), commands);
    assert_eq!(responses, other_responses);
    let view = other.view();
    assert_eq!(view.applied()?, batched.view().applied()?);
    view.verify_digest()?;
    view.kv_expiring(LIST_MAX)?;
    view.trim_due()?;
    history::check(&view)?;
    view.events(NAMES[0], &Position::Of(NAMES[1].to_owned()), LIST_MAX)?;
    // A deleted topic leaves no placements or links.
    let live = view.whole_topics(None, LIST_MAX)?.value;
    let lives = |stamp| live.iter().any(|whole| whole.topic.stamp == stamp);
    assert!(view.placements(None, LIST_MAX)?.value.into_iter().all(|row| lives(row.topic)));
    let links = view.links(None, LIST_MAX)?.value;
    assert!(links.into_iter().all(|link| lives(link.child) && lives(link.parent)));
    Ok(())
}
