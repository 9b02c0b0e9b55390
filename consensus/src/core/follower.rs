//! The receiving side of replication (Raft 5.3, figure 2 "AppendEntries RPC").

use super::Core;
use super::deferred::DeferredReply;
use super::role::Role;
use super::shared::Shared;
use crate::entries::Entries;
use crate::event::Cut;
use crate::fault::StopReason;
use crate::message::{Conflict, Message};
use crate::traits::Contact;
use crate::types::{Body, Index, LogId, MemberId, Term};

/// An append of the current term.
#[derive(Clone, Debug)]
pub(crate) struct Append<'a> {
    pub(crate) round: u64,
    pub(crate) prev: LogId,
    pub(crate) commit: Index,
    pub(crate) own_term: bool,
    pub(crate) entries: &'a Entries,
}

/// What an append turned out to be.
enum AppendOutcome {
    /// The log holds everything up to here, as the leader does.
    Matched(LogId),
    /// The entry before it is another one, or missing.
    Conflict(Conflict),
    /// Nothing may be said about it now.
    Silent,
}

impl Core {
    /// Contact with the leader of the current term.
    pub(crate) fn hear_leader(&mut self, leader: MemberId) {
        if !matches!(self.role, Role::Follower(_)) {
            self.become_follower();
        }
        let shared = &mut self.shared;
        shared.set_leader(Some(leader));
        shared.heard = Some(shared.now);
        let deadline = shared.election_deadline();
        if let Role::Follower(follower) = &mut self.role {
            follower.deadline = deadline;
        }
    }

    /// An append of the current term from its leader.
    pub(crate) fn on_append(&mut self, from: MemberId, append: Append<'_>) {
        if !append.is_well_formed(self.shared.term()) {
            self.shared.drop_with("malformed-append");
            return;
        }
        let greets = self.shared.leader != Some(from);
        self.hear_leader(from);
        let shared = &mut self.shared;
        shared.note_contact(from, append.commit, append.own_term);
        let verdict = match shared.take_append(&append, greets) {
            Ok(verdict) => verdict,
            Err(reason) => return shared.stop(reason),
        };
        match verdict {
            AppendOutcome::Silent => {}
            AppendOutcome::Conflict(conflict) => {
                let (term, round, seq) = (shared.term(), append.round, shared.hard_seq());
                shared.send_when_durable(
                    seq,
                    DeferredReply::Conflict { to: from, term, round, conflict },
                );
            }
            AppendOutcome::Matched(matched) => {
                // Only what this very message matched is known to be the leader's log.
                shared.commit_through(append.commit.min(matched.index));
                shared.acknowledge(from, append.round, matched, append.entries.is_empty());
            }
        }
    }

    /// Answers the leader of an older term, so that it learns of ours and steps down.
    ///
    /// Invariant: a reply names only a round of its own term. Rounds restart with each term, and the same member may
    /// lead ours too. It would take the old number for a response to a later round, and confirm a read with it.
    pub(crate) fn reject_append(&mut self, from: MemberId, prev: LogId) {
        let shared = &mut self.shared;
        let conflict = shared.conflict_at(prev);
        let (term, low) = (shared.term(), shared.low);
        let result = Err(conflict);
        shared.urgent(from, Message::AppendReply { term, round: 0, result, promise: 0, low });
    }
}

impl Append<'_> {
    fn is_well_formed(&self, term: Term) -> bool {
        let follows = self.entries.first().is_none_or(|first| {
            first.index == self.prev.index.next() && first.term >= self.prev.term
        });
        let lawful = self.entries.last().is_none_or(|last| last.term <= term);
        follows && lawful && self.prev.term <= term
    }

    /// The last entry of the message, or the one before it if it is empty.
    fn end(&self) -> LogId {
        self.entries.last().unwrap_or(self.prev)
    }
}

impl Shared {
    /// What the current leader itself said, since boot and since the last install.
    fn note_contact(&mut self, leader: MemberId, commit: Index, own_term: bool) {
        let term = self.term();
        let old = self.contact.filter(|c| c.leader == leader && c.term == term);
        // Messages may overtake one another: what the leader said once stays said.
        self.contact = Some(Contact {
            leader,
            term,
            commit: commit.max(old.map_or(Index(0), |c| c.commit)),
            own_term: own_term || old.is_some_and(|c| c.own_term),
            at: self.now,
        });
        if own_term {
            self.promises.settle(term);
        }
    }

    fn conflict_at(&self, prev: LogId) -> Conflict {
        let term = self.log.term_at(prev.index);
        let (last, first_of_term) = if term.is_some() {
            (self.log.last().index, self.log.first_of_term_at(prev.index))
        } else {
            // Behind the end, or behind what is known before a hole of unknown identity.
            let last = self.log.known_at_or_below(prev.index).index;
            (last, last.next())
        };
        Conflict { prev, last, term, first_of_term }
    }

    /// Compares an append with the log and takes what is new. The conflict is found before
    /// anything is cut, and only a real conflict cuts: a late, shorter append must not take back
    /// what was acknowledged. `greets` is true for the first append of a leader.
    fn take_append(
        &mut self,
        append: &Append<'_>,
        greets: bool,
    ) -> Result<AppendOutcome, StopReason> {
        let settled = self.commit();
        if append.prev.index < settled {
            // A prefix at or below the commit index is committed, so it matches by leader
            // completeness, compacted or not: skip it. A known contradiction is evidence.
            self.check_settled(append.prev)?;
            let below = append.entries.iter().take_while(|e| e.id.index <= settled);
            for entry in below {
                self.check_settled(entry.id)?;
            }
        } else if self.log.term_at(append.prev.index) != Some(append.prev.term) {
            if append.prev.index == settled {
                return Err(self.diverged(append.prev));
            }
            let takes_nothing = self.disk.poisoned() || self.disk_full;
            if takes_nothing && !append.entries.is_empty() && !greets {
                // The entries before these were not taken. A rejection would make the leader send
                // them again at once; its heartbeats find out where to go on. Only a new leader is
                // answered: until then it counts on this member's space.
                self.drop_with("append-while-nothing-is-taken");
                return Ok(AppendOutcome::Silent);
            }
            return Ok(AppendOutcome::Conflict(self.conflict_at(append.prev)));
        }
        let rest = append.entries.between(settled.next(), append.end().index);
        let news = rest
            .iter()
            .find(|e| !self.log.may_hold(e.id))
            .map(|e| self.log.known_at_or_below(e.id.index.prev()).index.next());
        // What lies between, of unknown identity and not confirmed by anything behind it, is cut
        // too: no log may end with it, and this very message replaces it.
        let Some(from) = news else { return Ok(AppendOutcome::Matched(append.end())) };
        if self.disk.poisoned() {
            // Nothing can be written until the log is reopened, and memory is no place to wait.
            self.drop_with("append-while-poisoned");
            return Ok(AppendOutcome::Silent);
        }
        let fresh = append.entries.starting_at(from);
        if self.disk_full && fresh.iter().any(|e| matches!(e.body, Body::Command(_))) {
            // An entry that finds no space would hold up the next vote behind it.
            self.drop_with("append-without-space");
            return Ok(AppendOutcome::Silent);
        }
        if from <= self.log.last().index {
            self.cut(from);
        }
        self.append(fresh);
        Ok(AppendOutcome::Matched(append.end()))
    }

    /// A committed entry may not be contradicted.
    fn check_settled(&self, id: LogId) -> Result<(), StopReason> {
        match self.log.term_at(id.index) {
            Some(term) if term != id.term => Err(self.diverged(id)),
            _ => Ok(()),
        }
    }

    /// A truncation at or below the commit index is never carried out: the replica stops with this
    /// evidence.
    fn diverged(&self, theirs: LogId) -> StopReason {
        let ours = self.log.term_at(theirs.index).map_or_else(|| "?".into(), |t| t.to_string());
        let detail = format!(
            "the leader of {} sent entry {theirs}, but {ours} is committed here (commit {})",
            self.term(),
            self.commit(),
        );
        StopReason::Diverged { at: theirs.index, detail }
    }

    /// Cuts a conflicting suffix.
    fn cut(&mut self, from: Index) {
        self.give_up_from(from, Cut::Replaced);
        self.disk.stage_truncate(self.log.last());
    }

    /// Acknowledges a match as far as it is durable, now or when it is. A heartbeat is answered at
    /// once with what is durable (a slow disk must not look like a dead member), and again when
    /// the rest is.
    fn acknowledge(&mut self, to: MemberId, round: u64, matched: LogId, heartbeat: bool) {
        let term = self.term();
        let ack = DeferredReply::Ack { to, term, round, matched };
        let covering = self.disk.covering(matched.index);
        if heartbeat && covering > self.disk.done() {
            self.send_when_durable(self.hard_seq(), ack.clone());
        }
        self.send_when_durable(covering.max(self.hard_seq()), ack);
    }
}
