//! The suite for [`StateMachine`], its images and restores.

use super::samples::{consecutive, entry, history, membership, term_in_history, time_at};
use super::{MachineFactory, Verdict, context, ensure, ensure_eq, run_case};
use crate::entries::Entries;
use crate::fault::StoreFault;
use crate::traits::{Applied, SNAPSHOT_CHUNK_MAX, SnapshotSink, SnapshotSource, StateMachine};
use crate::types::{Body, Index, LogId, SnapshotMeta};
use bytes::Bytes;

/// Runs every case for a state machine.
///
/// # Errors
/// The first contract violation.
pub fn state_machine<F: MachineFactory>(factory: &mut F) -> Verdict {
    run_case("fresh machine", || fresh(factory))?;
    run_case("replies", || replies(factory))?;
    run_case("replay", || replay(factory))?;
    run_case("gap", || gap(factory))?;
    run_case("rejections", || rejections(factory))?;
    run_case("unknown type", || unknown_type(factory))?;
    run_case("determinism", || determinism(factory))?;
    run_case("checkpoint", || checkpoint(factory))?;
    run_case("crash after apply", || crash_after_apply(factory))?;
    run_case("pin", || pin(factory))?;
    run_case("install", || install(factory))?;
    run_case("install of an older snapshot", || install_older(factory))?;
    run_case("install of corrupt content", || install_corrupt(factory))
}

type Replies = Vec<(Index, Bytes)>;

fn entries<F: MachineFactory>(factory: &F, last: u64) -> Entries {
    history(&|n| factory.command(n), last)
}

fn apply_in_batches<M: StateMachine>(
    machine: &mut M,
    all: &Entries,
    batch_size: usize,
) -> Result<Replies, String> {
    let (mut replies, mut left) = (Vec::new(), all.clone());
    while let Some(last) = left.take(batch_size).last() {
        context("apply", machine.apply(&left.take(batch_size), &mut replies))?;
        left = if left.len() > batch_size {
            left.starting_at(last.index.next())
        } else {
            Entries::empty()
        };
    }
    Ok(replies)
}

fn ensure_applied<M: StateMachine>(machine: &M, index: u64) -> Verdict {
    let want = LogId { term: term_in_history(index), index: Index(index) };
    ensure_eq!(machine.applied().last, want, "applied() names the last entry");
    Ok(())
}

fn fresh<F: MachineFactory>(factory: &mut F) -> Verdict {
    let applied = factory.create()?.applied();
    ensure_eq!(applied.last, LogId::default(), "an empty machine has applied nothing");
    ensure_eq!(applied.durable, LogId::default(), "an empty machine holds nothing durably");
    ensure_eq!(applied.skipped, 0, "an empty machine has skipped nothing");
    Ok(())
}

fn replies<F: MachineFactory>(factory: &mut F) -> Verdict {
    let mut machine = factory.create()?;
    let blank = entry(1, 3, Body::Blank);
    let all = consecutive(vec![
        entry(1, 1, Body::Membership(membership(3).into())),
        entry(1, 2, Body::Command(factory.command(2))),
        blank,
        entry(1, 4, Body::Command(factory.command(4))),
    ]);
    let mut replies = Vec::new();
    let applied = context("apply", machine.apply(&all, &mut replies))?;
    let indexes: Vec<_> = replies.iter().map(|(index, _)| *index).collect();
    ensure_eq!(indexes, [Index(2), Index(4)], "only commands get a reply, and exactly one");
    ensure_eq!(applied, machine.applied(), "apply() agrees with applied()");
    ensure_eq!(applied.last, LogId::new(1, 4), "configurations and blanks move the index");
    Ok(())
}

fn replay<F: MachineFactory>(factory: &mut F) -> Verdict {
    let mut machine = factory.create()?;
    let all = entries(factory, 40);
    apply_in_batches(&mut machine, &all.take(20), 20)?;
    let before = machine.applied();
    let again = apply_in_batches(&mut machine, &all.take(20), 7)?;
    let after = machine.applied();
    ensure!(again.is_empty(), "an already applied entry gets no second reply");
    ensure_eq!(after.skipped, before.skipped + 20, "skipped entries are counted");
    ensure_eq!((after.last, after.digest), (before.last, before.digest), "replay changes nothing");
    let replies = apply_in_batches(&mut machine, &all, 40)?;
    ensure_eq!(
        replies.first().map(|r| r.0),
        Some(Index(21)),
        "an overlapping batch resumes after the applied index"
    );
    ensure_applied(&machine, 40)?;
    let mut reference = factory.create()?;
    apply_in_batches(&mut reference, &all, 40)?;
    ensure_eq!(
        machine.applied().digest,
        reference.applied().digest,
        "replay applies nothing twice"
    );
    Ok(())
}

fn gap<F: MachineFactory>(factory: &mut F) -> Verdict {
    let mut machine = factory.create()?;
    let all = entries(factory, 20);
    apply_in_batches(&mut machine, &all.take(10), 10)?;
    let before = machine.applied();
    let rejected = machine.apply(&all.starting_at(Index(12)), &mut Vec::new());
    ensure!(matches!(rejected, Err(StoreFault::Untrusted(_))), "a gap is rejected as untrusted");
    ensure_eq!(machine.applied().last, before.last, "a rejected batch has no effect");
    Ok(())
}

fn rejections<F: MachineFactory>(factory: &mut F) -> Verdict {
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &entries(factory, 5), 5)?;
    let mut torn = factory.command(6).to_vec();
    torn.truncate(2);
    torn.extend([0xff; 5]);
    let more = consecutive(vec![
        entry(1, 6, Body::Command(factory.refused())),
        entry(1, 7, Body::Command(torn.into())),
    ]);
    let mut replies = Vec::new();
    let applied = context(
        "a rejected command yields a reply, not an error",
        machine.apply(&more, &mut replies),
    )?;
    ensure_eq!(applied.last, LogId::new(1, 7), "rejected commands move the index");
    ensure_eq!(replies.len(), 2, "rejected and undecodable commands get replies");
    Ok(())
}

fn unknown_type<F: MachineFactory>(factory: &mut F) -> Verdict {
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &entries(factory, 5), 5)?;
    let before = machine.applied();
    let newest = context("pin", machine.pin())?.0.newest_type;
    let more = consecutive(vec![
        entry(1, 6, Body::Command(factory.command(6))),
        entry(1, 7, Body::Command(factory.unknown())),
    ]);
    let rejected = machine.apply(&more, &mut Vec::new());
    let Err(StoreFault::UnknownType { at, kind }) = rejected else {
        return Err(format!("an unknown type stops the batch, but: {rejected:?}"));
    };
    ensure_eq!(at, Index(7), "the fault names the entry");
    let after = machine.applied();
    let same = (after.last, after.digest) == (before.last, before.digest);
    ensure!(same, "nothing of a batch with an unknown type takes effect");
    // An older build uses `newest_type` to reject a snapshot that it would misread.
    ensure!(
        newest > 0 || kind == 1,
        "the metadata of a snapshot holds the newest entry type that was applied, but newest_type is 0 \
         (if 0 is the only type of this machine, let the factory's unknown command be of type 1)"
    );
    Ok(())
}

fn determinism<F: MachineFactory>(factory: &mut F) -> Verdict {
    let all = entries(factory, 60);
    let mut digests = Vec::new();
    let mut replies = Vec::new();
    for batch_size in [1, 7, 60] {
        let mut machine = factory.create()?;
        replies.push(apply_in_batches(&mut machine, &all, batch_size)?);
        digests.push(machine.applied().digest);
    }
    ensure!(digests.windows(2).all(|d| d[0] == d[1]), "batching does not affect the digest");
    ensure!(replies.windows(2).all(|a| a[0] == a[1]), "batching does not affect the replies");
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &all.take(59), 59)?;
    ensure!(machine.applied().digest != digests[0], "a change of the state shows in the digest");
    Ok(())
}

fn checkpoint<F: MachineFactory>(factory: &mut F) -> Verdict {
    let all = entries(factory, 60);
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &all.take(30), 30)?;
    let applied = context("checkpoint", machine.checkpoint())?;
    ensure_eq!(applied.durable, applied.last, "a checkpoint makes everything durable");
    let early = applied;
    apply_in_batches(&mut machine, &all, 60)?;
    let full = machine.applied();
    if F::Machine::applies_in_memory(&machine.view()) {
        ensure_eq!(full.durable, early.last, "an apply alone makes nothing durable");
    }
    ensure!((early.last..=full.last).contains(&full.durable), "an apply keeps what is durable");
    let check_recovery = |machine: &mut F::Machine, how: &str| {
        let found: Applied = machine.applied();
        ensure!(found.last >= early.last, "checkpointed entries survive {how}");
        ensure_eq!(found.durable, found.last, "the state after {how} is durable");
        apply_in_batches(machine, &all, 9)?;
        let (digest, last) = (machine.applied().digest, machine.applied().last);
        ensure_eq!((digest, last), (full.digest, full.last), "replay after {how} converges");
        Ok(())
    };
    context("reopen", machine.reopen())?;
    check_recovery(&mut machine, "a reopen")?;
    let mut machine = factory.crash(machine)?;
    check_recovery(&mut machine, "a crash")
}

/// A machine may commit in `apply`, unless it tells the driver that it does not.
fn crash_after_apply<F: MachineFactory>(factory: &mut F) -> Verdict {
    let all = entries(factory, 20);
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &all.take(10), 10)?;
    context("checkpoint", machine.checkpoint())?;
    apply_in_batches(&mut machine, &all, 3)?;
    let before = machine.applied();
    let machine = factory.crash(machine)?;
    let found = machine.applied();
    ensure!(found.last >= before.durable, "entries that were reported as durable survive a crash");
    ensure!(
        found.last == before.durable || !F::Machine::applies_in_memory(&machine.view()),
        "`applies_in_memory` is true, but entries after the checkpoint have survived a crash"
    );
    let mut reference = factory.create()?;
    apply_in_batches(&mut reference, &entries(factory, found.last.index.0), 20)?;
    ensure_eq!(found.digest, reference.applied().digest, "the state belongs to the applied index");
    Ok(())
}

fn drain<I: SnapshotSource>(mut image: I) -> Result<Vec<Bytes>, String> {
    let mut chunks = Vec::new();
    while let Some(chunk) = context("next_chunk", image.next_chunk())? {
        let fits = !chunk.is_empty() && chunk.len() <= SNAPSHOT_CHUNK_MAX;
        ensure!(fits, "a chunk of {} bytes is empty or too large", chunk.len());
        chunks.push(chunk);
    }
    Ok(chunks)
}

fn pin<F: MachineFactory>(factory: &mut F) -> Verdict {
    let all = entries(factory, 60);
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &all.take(40), 40)?;
    let applied = machine.applied();
    let (meta, image) = context("pin", machine.pin())?;
    ensure_eq!(meta.last, applied.last, "the metadata names the last applied entry");
    ensure_eq!(meta.digest, applied.digest, "the metadata holds the digest at that entry");
    ensure_eq!(meta.time, time_at(40), "the metadata holds the log time of that entry");
    ensure_eq!(
        meta.membership,
        membership(3),
        "the metadata holds the configuration at that entry"
    );
    ensure_eq!(meta.membership_index, Index(1), "the metadata names the configuration's entry");
    ensure_eq!(meta.bytes, 0, "the length is not known before publication");
    apply_in_batches(&mut machine, &all, 60)?;
    let content = drain(image)?.concat();

    let mut reference = factory.create()?;
    apply_in_batches(&mut reference, &all.take(40), 3)?;
    let (pinned_meta, image) = context("pin", reference.pin())?;
    ensure_eq!(pinned_meta, meta, "equal states have equal metadata");
    let same = drain(image)?.concat() == content;
    ensure!(same, "equal states have equal images, byte for byte, whatever is applied meanwhile");
    let (later, image) = context("pin", machine.pin())?;
    ensure_eq!(later.last.index, Index(60), "a second pin sees what was applied since");
    ensure!(drain(image)?.concat() != content, "different states have different images");
    Ok(())
}

/// A snapshot of a machine that has applied `last` entries.
fn snapshot<F: MachineFactory>(
    factory: &mut F,
    last: u64,
) -> Result<(SnapshotMeta, Vec<Bytes>), String> {
    let all = entries(factory, last);
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &all, 13)?;
    let (mut meta, image) = context("pin", machine.pin())?;
    let chunks = drain(image)?;
    meta.bytes = chunks.iter().map(|c| c.len() as u64).sum();
    Ok((meta, chunks))
}

fn restore<M: StateMachine>(
    machine: &mut M,
    meta: &SnapshotMeta,
    chunks: &[Bytes],
) -> Result<M::Restore, String> {
    let mut sink = context("restore", machine.restore(meta))?;
    for chunk in chunks {
        context("put_chunk", sink.put_chunk(sink.offset(), chunk))?;
    }
    Ok(sink)
}

fn install<F: MachineFactory>(factory: &mut F) -> Verdict {
    let all = entries(factory, 60);
    let (meta, chunks) = snapshot(factory, 40)?;
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &all.take(10), 10)?;
    let sink = restore(&mut machine, &meta, &chunks)?;
    ensure_applied(&machine, 10)?;
    let applied = context("adopt", machine.adopt(sink))?;
    ensure_eq!(applied.last, meta.last, "an adopted state is at the snapshot's last entry");
    ensure_eq!(applied.digest, meta.digest, "an adopted state has the snapshot's digest");
    ensure_eq!(applied.durable, meta.last, "an adopted state is durable");
    let mut machine = factory.crash(machine)?;
    ensure_applied(&machine, 40)?;
    let (pinned_meta, image) = context("pin", machine.pin())?;
    ensure_eq!(pinned_meta, SnapshotMeta { bytes: 0, ..meta }, "the metadata survives an install");
    ensure_eq!(drain(image)?.concat(), chunks.concat(), "the image survives an install");
    apply_in_batches(&mut machine, &all, 60)?;
    let mut reference = factory.create()?;
    apply_in_batches(&mut reference, &all, 60)?;
    ensure_eq!(
        machine.applied().digest,
        reference.applied().digest,
        "applying continues after an install"
    );
    Ok(())
}

fn install_older<F: MachineFactory>(factory: &mut F) -> Verdict {
    let (meta, chunks) = snapshot(factory, 20)?;
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &entries(factory, 40), 40)?;
    let before = machine.applied();
    let sink = restore(&mut machine, &meta, &chunks)?;
    let after = context("an older snapshot is no error", machine.adopt(sink))?;
    let same = (after.last, after.digest) == (before.last, before.digest);
    ensure!(same, "an older snapshot is ignored");
    Ok(())
}

fn install_corrupt<F: MachineFactory>(factory: &mut F) -> Verdict {
    let (meta, chunks) = snapshot(factory, 40)?;
    let mut machine = factory.create()?;
    apply_in_batches(&mut machine, &entries(factory, 10), 10)?;
    let before = machine.applied();
    let mut sink = context("restore", machine.restore(&meta))?;
    ensure!(sink.put_chunk(1, b"x").is_err(), "a chunk at the wrong offset is rejected");
    drop(sink);
    let intact = chunks.concat();
    let mut short = intact.clone();
    short.truncate(intact.len() / 2);
    let wrong = SnapshotMeta { digest: meta.digest ^ 1, ..meta.clone() };
    for (what, claimed, content) in
        [("a short", &meta, short), ("a wrongly labelled", &wrong, intact)]
    {
        let mut sink = context("restore", machine.restore(claimed))?;
        // Either `put_chunk` or `adopt` may detect this. Neither may change the live state.
        let piece = content.len().clamp(1, SNAPSHOT_CHUNK_MAX);
        let fed = content.chunks(piece).try_for_each(|c| sink.put_chunk(sink.offset(), c));
        let detected = fed.is_err() || machine.adopt(sink).is_err();
        ensure!(detected, "{what} content is rejected");
        let after = machine.applied();
        let same = (after.last, after.digest) == (before.last, before.digest);
        ensure!(same, "{what} content leaves the live state alone");
    }
    let sink = restore(&mut machine, &meta, &chunks)?;
    context("a good snapshot after a bad one", machine.adopt(sink))?;
    ensure_applied(&machine, 40)
}
