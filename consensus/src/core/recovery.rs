//! Handles completed and failed log writes.
//!
//! Recovery from a failed write is a Holdfast extension, since Raft assumes reliable storage. A
//! failure *poisons* the log: it accepts no writes until the driver has reopened it. The core then
//! rewrites the missing entries from memory.

use super::Core;
use super::disk::Rewrite;
use super::role::Role;
use super::shared::Shared;
use crate::damage::CorruptEntry;
use crate::event::{Cut, Event, StepDown};
use crate::fault::{NEVER_OLDER, Problem, StopReason};
use crate::io::Effect;
use crate::marks::Dropped;
use crate::types::{HardState, LogId, Recovered, Seq};

impl Core {
    /// Records that every write up to `through` is durable, and sends the replies that waited for
    /// them.
    pub(crate) fn on_persisted(&mut self, through: Seq) {
        let shared = &mut self.shared;
        if shared.disk.poisoned() {
            // After a failed sync, a later one may succeed without the lost bytes. Only reopening
            // the log shows what is durable.
            return shared.drop_with(Dropped::CompletionOfAPoisonedLog);
        }
        let old = shared.durable();
        shared.disk.completed(through, shared.now);
        let durable = shared.durable();
        if durable != old {
            shared.observe(Event::Durable { through: durable });
        }
        shared.release();
        self.advance_campaign();
    }

    /// Handles a failed write. A candidate withdraws, because its vote will not become durable.
    ///
    /// A leader steps down, because followers may already have the entries that its log lost.
    /// Invariant (Log Matching): their terms and indexes are never reused for other entries.
    pub(crate) fn on_persist_failed(&mut self, at: Seq) {
        self.shared.disk.failed(at);
        self.shared.repair.forget_write();
        self.abandon_role(StepDown::WriteFailed);
    }

    /// Becomes a follower because the log cannot be written.
    fn abandon_role(&mut self, why: StepDown) {
        match self.role {
            Role::Leader(_) => self.step_down(why),
            Role::Candidate(_) | Role::PreCandidate(_) => self.become_follower(),
            Role::Follower(_) => {}
        }
    }

    /// Handles a write that ran out of space.
    ///
    /// Entries that do not fit would block every vote queued after them. The core therefore
    /// discards those that are neither durable nor known to be committed, as a crash would. It
    /// rewrites the rest after the hard state. Other members may still commit the discarded
    /// entries, so a leader steps down, and its clients wait to learn what is committed at those
    /// indexes.
    ///
    /// Invariant: a truncation takes effect together with its replacement entries or not at all.
    /// Otherwise the log could end before an acknowledged entry. If the old suffix is still on
    /// disk, it is restored in memory.
    pub(crate) fn on_no_space(&mut self, disk: &Recovered) {
        if self.shared.disk.poisoned() {
            return self.shared.drop_with(Dropped::NoSpaceWhilePoisoned);
        }
        self.shared.disk.failed(self.shared.disk.done().next());
        self.shared.repair.forget_write();
        self.abandon_role(StepDown::NoSpace);
        let shared = &mut self.shared;
        shared.disk_full = true;
        let kept = shared.disk.durable().index.max(shared.commit());
        if shared.log.last().index > kept && shared.log.id_at(kept).is_some() {
            shared.truncate_in_memory(kept.next(), Cut::NoSpace);
        }
        let suffix_on_disk = disk.last.index > kept && shared.disk.reset().is_none();
        if suffix_on_disk && shared.log.last() == shared.disk.durable() {
            shared.undo_truncate(disk);
        }
        let (log, now) = (&shared.log, shared.now);
        let end = log.last();
        let tail = |from| log.cached(from, end.index, usize::MAX);
        let (hard, writes) = shared.disk.no_space(disk.last, end, shared.hard(), now, tail);
        shared.issue_rewrites(writes);
        shared.rebind(hard);
        shared.release();
    }

    /// Handles a reopened log: rewrites the entries above the durable watermark from memory, with
    /// new sequence numbers.
    ///
    /// Invariant: the log still has everything that was reported as durable. Otherwise the replica
    /// stops.
    pub(crate) fn on_reopened(
        &mut self,
        last: LogId,
        hard: HardState,
        corrupt_entries: Vec<CorruptEntry>,
    ) {
        let shared = &mut self.shared;
        if !shared.disk.poisoned() {
            return shared.drop_with(Dropped::ReopenedWithoutAFault);
        }
        let durable = shared.disk.durable();
        let rolled_back = last.index < durable.index || hard.term < shared.disk.hard().term;
        if rolled_back {
            return shared.stop(StopReason::NeedsOperator(Problem::or_replace(format!(
                "the reopened log ends at {last} in {}, but {durable} in {} was durable and others \
                 rely on it; put the log back as it was, {NEVER_OLDER}",
                hard.term,
                shared.disk.hard().term,
            ))));
        }
        shared.log.set_corrupt_entries(corrupt_entries, durable.index);
        let term_differs = last.index == durable.index && last.term != durable.term;
        if term_differs || hard.term > shared.term() {
            let detail = format!(
                "the reopened log ends at {last} in {}; memory knows {durable} and {}",
                hard.term,
                shared.term(),
            );
            return shared.stop(StopReason::Diverged { at: last.index, detail });
        }
        let (log, now) = (&shared.log, shared.now);
        let end = log.last();
        let tail = |from| log.cached(from, end.index, usize::MAX);
        let writes = shared.disk.reopened(last, end, shared.hard(), now, tail);
        shared.issue_rewrites(writes);
        let newest = Seq(shared.disk.next().0 - 1);
        shared.rebind(newest);
    }
}

impl Shared {
    fn issue_rewrites(&mut self, writes: Vec<Rewrite>) {
        for write in writes {
            self.effects.push(match write {
                Rewrite::Persist(persist) => Effect::Persist(persist),
                Rewrite::Reset { seq, meta, last } => Effect::Reset { seq, meta, last },
            });
        }
    }
}
