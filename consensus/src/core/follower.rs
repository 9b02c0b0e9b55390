//! The follower's side of log replication: the AppendEntries receiver (Raft 5.3 and figure 2).
//!
//! | rule of figure 2 | function |
//! |---|---|
//! | 1. Reject a request from an older term. | `reject_stale_append` |
//! | 2. Reject it if the log lacks the previous entry. | `try_append` |
//! | 3. Delete a conflicting entry and all that follow it. | `try_append` |
//! | 4. Append the entries that are new. | `try_append` |
//! | 5. Advance the commit index. | `on_append` |
//!
//! `Shared` is the state that all roles have. Unlike in the paper, disk writes are asynchronous:
//! the log changes in memory first, and each write has an increasing sequence number.
//! `send_when_durable` delays a reply until a given write has completed. `hard_seq` is the write
//! that contains the current term and vote. `drop_with` only reports why a message was ignored.
//!
//! Holdfast also keeps running with corrupt entries in its log while it repairs them. The term of
//! such an entry may be unknown. `term_at` then returns `None`, as it does for an entry that is
//! missing or compacted.
//!
//! A reply can grant the leader a *read lease*: for some time, this member will not acknowledge a
//! later leader's entries. Grants from a quorum let the leader serve reads without a heartbeat.

use super::Core;
use super::deferred::DeferredReply;
use super::role::{Follower, Role};
use super::shared::Shared;
use crate::entries::Entries;
use crate::event::Cut;
use crate::fault::StopReason;
use crate::marks::Dropped;
use crate::message::{Conflict, Message};
use crate::traits::Contact;
use crate::types::{Body, Index, LogId, MemberId, Term};

/// The arguments of an AppendEntries request of the current term (Raft figure 2).
#[derive(Clone, Debug)]
pub(crate) struct Append<'a> {
    /// The request's sequence number within the term. The reply echoes it, which lets the leader
    /// confirm reads (dissertation 6.4) and ignore stale rejections.
    pub(crate) round: u64,
    /// The paper's `prevLogTerm` and `prevLogIndex`.
    pub(crate) prev: LogId,
    /// The paper's `leaderCommit`.
    pub(crate) commit: Index,
    /// True if the leader has committed an entry of its own term. Only then does `commit` cover all
    /// earlier commits (Raft section 8).
    pub(crate) own_term: bool,
    /// The entries after `prev`. A heartbeat has none.
    pub(crate) entries: &'a Entries,
    /// False for a commit notice. A reply to one would tell the leader nothing new.
    pub(crate) wants_reply: bool,
}

/// The result of applying a request to the log.
enum AppendOutcome {
    /// The log matches the leader's log up to this entry.
    Matched(LogId),
    /// The entry at `prev` is missing or has a different term.
    Conflict(Conflict),
    /// The disk cannot store the entries now, and no reply is sent.
    Dropped,
}

impl Append<'_> {
    /// True if the entries directly follow `prev`, and no term exceeds the request's `term`. A
    /// correct leader sends nothing else.
    fn is_well_formed(&self, term: Term) -> bool {
        let follows_prev = self.entries.first().is_none_or(|first| {
            first.index == self.prev.index.next() && first.term >= self.prev.term
        });
        let terms_valid = self.entries.last().is_none_or(|last| last.term <= term);
        follows_prev && terms_valid && self.prev.term <= term
    }

    /// The request's last entry, or `prev` for a heartbeat.
    fn end(&self) -> LogId {
        self.entries.last().unwrap_or(self.prev)
    }
}

// Part 1: the AppendEntries receiver of the Raft paper.

impl Core {
    /// Handles AppendEntries from the leader of the current term. The caller has already adopted a
    /// higher term or rejected an older one.
    pub(crate) fn on_append(&mut self, from: MemberId, append: Append<'_>) {
        if !append.is_well_formed(self.shared.term()) {
            self.shared.drop_with(Dropped::MalformedAppend);
            return;
        }
        let new_leader = self.shared.leader != Some(from);
        if append.own_term {
            self.shared.timeouts.on_term_committed();
        }
        self.follow_leader(from);
        let shared = &mut self.shared;
        shared.record_contact(from, append.commit, append.own_term);
        let outcome = match shared.try_append(&append, new_leader) {
            Ok(outcome) => outcome,
            Err(reason) => return shared.stop(reason),
        };
        match outcome {
            AppendOutcome::Dropped => {}
            // Without a round, the leader could not tell whether this rejection is stale.
            AppendOutcome::Conflict(_) if !append.wants_reply => {}
            AppendOutcome::Conflict(conflict) => {
                // The leader relies on the term in this reply, so that term must be durable first.
                let (term, round, seq) = (shared.term(), append.round, shared.hard_seq());
                shared.send_when_durable(
                    seq,
                    DeferredReply::Conflict { to: from, term, round, conflict },
                );
            }
            AppendOutcome::Matched(matched) => {
                // Rule 5. Invariant (State Machine Safety): commit only entries that this request
                // matched. Later entries in this log may differ from the leader's.
                shared.commit_through(append.commit.min(matched.index));
                if append.wants_reply {
                    shared.acknowledge(from, append.round, matched, append.entries.is_empty());
                }
            }
        }
    }

    /// Recognises the sender as the leader of the current term and resets the election timer. A
    /// candidate becomes a follower (Raft 5.2).
    pub(crate) fn follow_leader(&mut self, leader: MemberId) {
        if !matches!(self.role, Role::Follower(_)) {
            self.become_follower();
        }
        let shared = &mut self.shared;
        shared.set_leader(Some(leader));
        shared.timeouts.follow_commit_time(shared.now, 0);
        shared.leader_seen_at = Some(shared.now);
        shared.backoff_until = 0;
        let deadline = shared.election_deadline();
        if let Role::Follower(follower) = &mut self.role {
            *follower = Follower::until(deadline);
        }
    }

    /// Rule 1: rejects a request from an older term. The reply carries the current term, which
    /// makes the sender step down (Raft 5.1).
    ///
    /// Invariant: a reply never echoes a round of another term, so this one has round 0. Rounds
    /// restart in each term, and the sender may have become the leader of the current term too. It
    /// would mistake the old number for a reply to a recent request, and confirm a read with it.
    pub(crate) fn reject_stale_append(&mut self, from: MemberId, prev: LogId) {
        let shared = &mut self.shared;
        let conflict = shared.conflict_hint(prev);
        let (term, low) = (shared.term(), shared.low_disk);
        let result = Err(conflict);
        // `promise` is the read lease granted to the leader. A rejection grants none.
        shared.send_urgent(from, Message::AppendReply { term, round: 0, result, promise: 0, low });
    }
}

impl Shared {
    /// Applies rules 2 to 4 to the log. `new_leader` is true for the first request from a leader.
    ///
    /// Invariant (Log Matching): entries are appended only after an entry that matches the
    /// leader's.
    ///
    /// Invariant: only an actual conflict truncates the log. A delayed, shorter request must not
    /// remove entries that were already acknowledged.
    fn try_append(
        &mut self,
        append: &Append<'_>,
        new_leader: bool,
    ) -> Result<AppendOutcome, StopReason> {
        // Rule 2: the log must contain the previous entry.
        if !self.matches_prev(append)? {
            if self.drop_rejection_if_unwritable(append, new_leader) {
                return Ok(AppendOutcome::Dropped);
            }
            return Ok(AppendOutcome::Conflict(self.conflict_hint(append.prev)));
        }
        let Some(from) = self.first_new_index(append) else {
            return Ok(AppendOutcome::Matched(append.end()));
        };
        let new_entries = append.entries.starting_at(from);
        if self.drop_entries_if_unwritable(&new_entries) {
            return Ok(AppendOutcome::Dropped);
        }
        // Rule 3: delete a conflicting entry and all that follow it.
        if from <= self.log.last().index {
            self.truncate_conflict(from);
        }
        // Rule 4: append the entries that are not in the log.
        self.append(new_entries);
        Ok(AppendOutcome::Matched(append.end()))
    }

    /// The consistency check (Raft 5.3): true if the log has an entry with the index and term of
    /// `prev`. Fails if the request contradicts a committed entry.
    fn matches_prev(&self, append: &Append<'_>) -> Result<bool, StopReason> {
        let commit = self.commit();
        if append.prev.index < commit {
            // Committed entries match by Leader Completeness, even if they have been compacted.
            // Verify those whose terms are still known.
            self.check_committed_entry(append.prev)?;
            let committed = append.entries.iter().take_while(|e| e.id.index <= commit);
            for entry in committed {
                self.check_committed_entry(entry.id)?;
            }
        } else if self.log.term_at(append.prev.index) != Some(append.prev.term) {
            if append.prev.index == commit {
                return Err(self.diverged(append.prev));
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Returns the index of the request's first entry that is missing from the log or conflicts
    /// with it. Returns `None` if the log already has all the entries.
    fn first_new_index(&self, append: &Append<'_>) -> Option<Index> {
        let uncommitted = append.entries.between(self.commit().next(), append.end().index);
        let first_new = uncommitted.iter().find(|e| !self.log.may_contain(e.id))?;
        // In an intact log, the result is the index of `first_new`. `may_contain` also accepts a
        // corrupt entry of unknown term if `e`'s term lies between the known terms around it.
        // Such entries directly before `first_new` are replaced too: no later match confirms them,
        // and the truncated log must end with a known term.
        Some(self.log.known_at_or_below(first_new.id.index.prev()).index.next())
    }

    /// Deletes the entries from `from` onwards, in memory and on disk.
    fn truncate_conflict(&mut self, from: Index) {
        self.truncate_in_memory(from, Cut::Replaced);
        self.disk.stage_truncate(self.log.last());
    }

    /// Builds the rejection for `prev`. It names the conflicting term and its first index, so that
    /// the leader can skip that entire term (the optimisation at the end of Raft 5.3).
    fn conflict_hint(&self, prev: LogId) -> Conflict {
        let term = self.log.term_at(prev.index);
        let (last, first_of_term) = if term.is_some() {
            (self.log.last().index, self.log.first_of_term_at(prev.index))
        } else {
            // `prev` is past the end of the log, or its term was lost to corruption. Report the
            // last entry before it whose term is known.
            let last = self.log.known_at_or_below(prev.index).index;
            (last, last.next())
        };
        Conflict { prev, last, term, first_of_term }
    }

    /// Replies with success once the term and the matched entries are durable.
    ///
    /// Invariant: a reply reports only entries that are durable when it is sent, because the leader
    /// counts them towards a commit (Raft figure 2, persistent state).
    ///
    /// Holdfast extension: a heartbeat does not wait for pending entries, so that a slow disk does
    /// not look like a dead member. It gets one reply for the durable prefix, and a second one when
    /// the rest is durable.
    fn acknowledge(&mut self, to: MemberId, round: u64, matched: LogId, heartbeat: bool) {
        let term = self.term();
        let ack = DeferredReply::Ack { to, term, round, matched };
        let entries_seq = self.disk.seq_covering(matched.index);
        if heartbeat && entries_seq > self.disk.done() {
            // When an `Ack` is sent, its `matched` is capped at the last durable entry.
            self.send_when_durable(self.hard_seq(), ack.clone());
        }
        self.send_when_durable(entries_seq.max(self.hard_seq()), ack);
    }
}

// Part 2: Holdfast extensions for failed or full disks, diverged logs and stale replicas.

impl Shared {
    /// Reports a drop and returns true if the disk cannot store these entries. The leader sends
    /// them again later, as it would after a lost message.
    fn drop_entries_if_unwritable(&mut self, entries: &Entries) -> bool {
        if self.disk.poisoned() {
            // A write has failed, and the log accepts no other until it is reopened. Entries must
            // not pile up in memory meanwhile.
            self.drop_with(Dropped::AppendWhilePoisoned);
            return true;
        }
        if self.disk_full && entries.iter().any(|e| matches!(e.body, Body::Command(_))) {
            // Writes complete in order, so a command that does not fit would block the next vote.
            // Other entries are accepted, because they may use the log's reserved space.
            self.drop_with(Dropped::AppendWithoutSpace);
            return true;
        }
        false
    }

    /// Reports a drop and returns true if a failed consistency check should get no reply.
    ///
    /// After this member has dropped entries, the requests that follow them fail the check.
    /// Rejecting those would make the leader resend immediately, in a busy loop. Heartbeats still
    /// get a reply, so the leader finds where to resume. So does a new leader, which assumes that
    /// this member has disk space until a reply says otherwise.
    fn drop_rejection_if_unwritable(&mut self, append: &Append<'_>, new_leader: bool) -> bool {
        let unwritable = self.disk.poisoned() || self.disk_full;
        let dropped = unwritable && !append.entries.is_empty() && !new_leader;
        if dropped {
            self.drop_with(Dropped::AppendWhileNothingIsTaken);
        }
        dropped
    }

    /// Fails if the leader's entry contradicts the committed entry at the same index.
    fn check_committed_entry(&self, id: LogId) -> Result<(), StopReason> {
        match self.log.term_at(id.index) {
            Some(term) if term != id.term => Err(self.diverged(id)),
            _ => Ok(()),
        }
    }

    /// Describes a conflict with a committed entry. Raft rules that out (5.4.3), so a disk has lost
    /// data or there is a bug. The replica stops instead of truncating committed entries.
    fn diverged(&self, theirs: LogId) -> StopReason {
        let ours = self.log.term_at(theirs.index).map_or_else(|| "?".into(), |t| t.to_string());
        let detail = format!(
            "the leader of {} sent entry {theirs}, but {ours} is committed here (commit {})",
            self.term(),
            self.commit(),
        );
        StopReason::Diverged { at: theirs.index, detail }
    }

    /// Records the leader's commit index and the time of this request. The application uses them to
    /// tell whether this replica is stale. A restart or a snapshot install clears the record.
    fn record_contact(&mut self, leader: MemberId, commit: Index, own_term: bool) {
        let term = self.term();
        let old = self.contact.filter(|c| c.leader == leader && c.term == term);
        // Requests may be reordered, so the recorded values never decrease within a term.
        self.contact = Some(Contact {
            leader,
            term,
            commit: commit.max(old.map_or(Index(0), |c| c.commit)),
            own_term: own_term || old.is_some_and(|c| c.own_term),
            at: self.now,
        });
        if own_term {
            // This leader has committed an entry, so the read leases of earlier leaders have ended.
            // This member no longer has to delay its acknowledgements for them.
            self.lease_grants.release_before(term);
        }
    }
}
