//! Peer records, which detect a member whose durable state was rolled back.
//!
//! A rollback happens when a directory is restored from an older copy, a virtual machine is
//! reverted, or a disk loses synced writes. The member could then vote twice in a term, or help
//! elect a leader that lacks entries it had acknowledged. Its own files cannot reveal this, so its
//! peers keep records.
//!
//! A member's durable term must never decrease. Within a term, it must not forget its vote or what
//! it acknowledged to that term's leader. The end of its log may move back, because a new leader
//! can replace entries.
//!
//! The same applies to a leader, which voted for itself and counts its own log towards each commit.
//! It therefore acknowledges its entries to its followers, which would otherwise know nothing about
//! its disk.

use crate::handshake::Hello;
use crate::message::{EARLY, Message};
use crate::types::{HardState, LogId, MemberId, Recovered, Term};
use std::collections::BTreeMap;

/// The prefix of the reason for fencing a member that was rolled back. Its log is intact, so there
/// is nothing to repair.
const FORGOTTEN: &str = "others remember more of this member than its directory";

/// True if a member is fenced because its directory was rolled back, and not because its log is corrupt. The reason is
/// stored as text, and every release has started it with the same words.
pub(crate) fn is_rollback(why: &str) -> bool {
    why.starts_with(FORGOTTEN)
}

/// A peer's record of a member's term, vote and acknowledgements.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerRecord {
    /// The member.
    pub of: MemberId,
    /// The member's boot counter when it reported this, or a later one. A report from the current
    /// boot must never be attributed to an earlier boot.
    pub boot: u64,
    /// The highest term that was durable there.
    pub term: Term,
    /// Its vote in that term, or zero if unknown.
    pub voted_for: MemberId,
    /// The last entry that it acknowledged in that term.
    pub acked: LogId,
}

impl PeerRecord {
    /// Describes what a member with this hard state and last entry has lost, compared with the
    /// record. Returns `None` if they are consistent.
    #[must_use]
    pub fn forgotten(&self, hard: &HardState, last: LogId) -> Option<String> {
        let Self { term, voted_for, acked, .. } = *self;
        if hard.term > term {
            return None;
        }
        let describe = |what: String| {
            Some(format!("it had {what}, but its directory has only {} and {last}", hard.term))
        };
        if hard.term < term {
            return describe(format!("reached {term}"));
        }
        let lost_vote = voted_for != MemberId(0) && hard.voted_for != Some(voted_for);
        if lost_vote {
            return describe(format!("voted for member {voted_for} in {term}"));
        }
        let lost_entries = (acked.term, acked.index) > (last.term, last.index);
        if lost_entries { describe(format!("acknowledged entry {acked} in {term}")) } else { None }
    }

    /// Merges another record of the same member.
    fn learn(&mut self, other: &Self) {
        self.boot = self.boot.max(other.boot);
        if other.term > self.term {
            (self.term, self.voted_for, self.acked) = (other.term, other.voted_for, other.acked);
        } else if other.term == self.term {
            self.voted_for = self.voted_for.max(other.voted_for);
            self.acked = self.acked.max(other.acked);
        }
    }
}

/// A member's durable state at the time its directory was opened.
#[derive(Copy, Clone, Debug, Default)]
pub struct StateAtOpen {
    /// The boot counter of this start.
    pub boot: u64,
    hard: HardState,
    last: LogId,
}

impl StateAtOpen {
    /// Creates it from the recovered log state.
    #[must_use]
    pub const fn of(recovered: &Recovered) -> Self {
        Self { boot: recovered.boot, hard: recovered.hard, last: recovered.last }
    }

    /// Returns the reason to fence this member, if the records show a rollback. Records from
    /// earlier boots are compared with the directory's state at startup. Records from this boot, or
    /// from a boot unknown to this directory, may include later activity, so they are compared with
    /// the state `now`.
    ///
    /// A higher boot counter alone proves nothing. It may come from a stale copy that was started
    /// more often than the intact directory.
    #[must_use]
    pub fn forgotten(&self, records: &[PeerRecord], now: (HardState, LogId)) -> Option<String> {
        let what = records.iter().find_map(|record| match record.boot < self.boot {
            true => record.forgotten(&self.hard, self.last),
            false => record.forgotten(&now.0, now.1),
        })?;
        Some(format!("{FORGOTTEN}: {what}"))
    }

    /// Like [`StateAtOpen::forgotten`], for a member that has taken part in Raft since it started.
    /// `highest` is the highest entry that it has reported since then, in acknowledgements
    /// ([`acknowledged`]) or hellos.
    ///
    /// A higher term does not excuse an entry that the member has lacked since startup, because it
    /// could still help elect a leader without that entry. Once it has a later entry, its log comes
    /// from a later leader and there is nothing left to prevent.
    #[must_use]
    pub fn forgotten_since(
        &self,
        records: &[PeerRecord],
        now: (HardState, LogId),
        highest: LogId,
    ) -> Option<String> {
        let highest_stored = self.last.max(now.1).max(highest);
        self.forgotten(records, now).or_else(|| {
            // Entries acknowledged in a term before the startup term may have been legitimately
            // replaced before startup.
            let mut since = records.iter().filter(|record| record.term >= self.hard.term);
            let PeerRecord { term, acked, .. } = since.find(|record| record.acked > highest_stored)?;
            Some(format!(
                "{FORGOTTEN}: it had acknowledged entry {acked} in {term}, but its directory has only {}",
                now.1
            ))
        })
    }
}

/// The entry that a message acknowledges, if it does.
#[must_use]
pub const fn acknowledged(message: &Message) -> Option<LogId> {
    match message {
        Message::AppendReply { result: Ok(acked), .. } => Some(*acked),
        _ => None,
    }
}

/// One member's records of its peers. The size is bounded by the members that the caller retains.
/// This is not a witness in the Raft sense of a voter without data.
#[derive(Clone, Debug, Default)]
pub struct PeerRecords(BTreeMap<MemberId, PeerRecord>);

impl PeerRecords {
    /// Merges a record from a peer or from an earlier boot of this member.
    pub fn learn(&mut self, record: &PeerRecord) {
        let known = self.0.entry(record.of).or_insert(PeerRecord { of: record.of, ..*record });
        known.learn(record);
    }

    /// Records a member's boot counter and term. `term` must be durable on that member.
    pub fn presented(&mut self, of: MemberId, boot: u64, term: Term) {
        self.learn(&PeerRecord { of, boot, term, ..PeerRecord::default() });
    }

    /// Records a hello whose term is durable. Entries of that term can only be replaced in a later
    /// term, so they count as acknowledged.
    pub fn met(&mut self, hello: &Hello) {
        let Hello { member: of, boot, term, durable, .. } = *hello;
        let acked = if durable.term == term { durable } else { LogId::default() };
        self.learn(&PeerRecord { of, boot, term, voted_for: MemberId(0), acked });
    }

    /// Records a message to `me` from a member's boot `boot` or an earlier one. A member sends
    /// votes and acknowledgements only once they are durable.
    pub fn heard(&mut self, me: MemberId, (of, boot): (MemberId, u64), message: &Message) {
        let record = match *message {
            Message::VoteReply { pre: false, granted: true, asked, .. } => {
                PeerRecord { of, boot, term: asked, voted_for: me, acked: LogId::default() }
            }
            Message::Vote { term: EARLY, .. } => return,
            Message::Vote { pre: false, term, .. } | Message::Append { term, .. } => {
                PeerRecord { of, boot, term, voted_for: of, acked: LogId::default() }
            }
            Message::AppendReply { term, result: Ok(acked), .. } => {
                PeerRecord { of, boot, term, voted_for: MemberId(0), acked }
            }
            Message::Vote { .. }
            | Message::VoteReply { .. }
            | Message::TimeoutNow { .. }
            | Message::AppendReply { .. }
            | Message::SnapshotOffer { .. }
            | Message::SnapshotChunk { .. }
            | Message::SnapshotAck { .. }
            | Message::Forward { .. }
            | Message::ForwardReply { .. }
            | Message::ForwardCommitted { .. }
            | Message::ReadIndex { .. }
            | Message::ReadIndexReply { .. }
            | Message::Confirm { .. }
            | Message::ConfirmReply { .. }
            | Message::Repair { .. }
            | Message::RepairReply { .. }
            | Message::Replicated { .. } => return,
        };
        self.learn(&record);
    }

    /// Drops the records of all other members, since a removed member cannot return.
    pub fn keep_only(&mut self, members: &[MemberId]) {
        self.0.retain(|member, _| members.contains(member));
    }

    /// Returns all records.
    pub fn all(&self) -> impl Iterator<Item = &PeerRecord> {
        self.0.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId(1);
    const PEER: MemberId = MemberId(2);

    fn hard(term: u64, voted_for: Option<MemberId>) -> HardState {
        HardState { term: Term(term), voted_for }
    }

    /// The record that `ME` has after receiving a vote in term 5 and leading that term.
    fn sample_record() -> PeerRecord {
        let mut records = PeerRecords::default();
        records.presented(PEER, 3, Term(4));
        let vote =
            |granted| Message::VoteReply { term: Term(5), pre: false, asked: Term(5), granted };
        records.heard(ME, (PEER, 3), &vote(false));
        assert_eq!(records.all().next().expect("one").term, Term(4), "a rejection is not recorded");
        records.heard(ME, (PEER, 3), &vote(true));
        for index in [9, 7] {
            let result = Ok(LogId::new(4, index));
            records.heard(
                ME,
                (PEER, 3),
                &Message::AppendReply { term: Term(5), round: 1, result, promise: 0, low: false },
            );
        }
        *records.all().next().expect("one")
    }

    #[test]
    fn intact_member_matches_its_record() {
        let record = sample_record();
        assert_eq!((record.boot, record.voted_for, record.acked), (3, ME, LogId::new(4, 9)));
        let good = [
            (hard(5, Some(ME)), LogId::new(4, 9)),
            (hard(5, Some(ME)), LogId::new(5, 10)),
            // Another leader may have replaced the end of its log.
            (hard(6, None), LogId::new(5, 8)),
        ];
        for (hard, last) in good {
            assert_eq!(record.forgotten(&hard, last), None, "{hard:?} {last}");
        }
    }

    #[test]
    fn lost_term_vote_or_ack_is_detected() {
        let record = sample_record();
        let cases = [
            (hard(4, None), LogId::new(4, 9), "reached"),
            (hard(5, None), LogId::new(4, 9), "voted for"),
            (hard(5, Some(MemberId(3))), LogId::new(4, 9), "voted for"),
            (hard(5, Some(ME)), LogId::new(4, 8), "acknowledged"),
        ];
        for (hard, last, what) in cases {
            let text = record.forgotten(&hard, last).expect("it has forgotten something");
            assert!(text.contains(what), "{text}");
        }
    }

    #[test]
    fn vote_request_records_self_vote_but_pre_vote_does_not() {
        let request =
            |pre| Message::Vote { term: Term(5), pre, last: LogId::new(4, 9), transfer: false };
        let mut records = PeerRecords::default();
        records.heard(ME, (PEER, 3), &request(true));
        assert_eq!(records.all().next(), None);
        records.heard(ME, (PEER, 3), &request(false));
        let record = records.all().next().expect("it is remembered");
        assert_eq!(record.forgotten(&hard(5, Some(PEER)), LogId::new(4, 9)), None);
        assert!(record.forgotten(&hard(4, None), LogId::new(4, 9)).is_some());
    }

    #[test]
    fn early_vote_request_is_not_recorded() {
        let last = LogId::new(4, 9);
        let request = Message::Vote { term: EARLY, pre: false, last, transfer: false };
        let mut records = PeerRecords::default();
        records.heard(ME, (PEER, 3), &request);
        assert_eq!(records.all().next(), None);
    }

    #[test]
    fn current_boot_records_are_compared_with_current_state() {
        let hard = |term| HardState { term: Term(term), voted_for: None };
        let at_open = StateAtOpen { boot: 3, hard: hard(5), last: LogId::new(5, 9) };
        let record = |boot, term| {
            [PeerRecord { of: MemberId(1), boot, term: Term(term), ..PeerRecord::default() }]
        };
        let at_start = (hard(5), LogId::new(5, 9));
        let later = (hard(7), LogId::new(7, 12));
        let forgotten = |boot, term, now| at_open.forgotten(&record(boot, term), now).is_some();
        assert!(forgotten(2, 6, later), "the record is from an earlier boot");
        assert!(
            forgotten(3, 6, at_start) && forgotten(4, 6, at_start),
            "the original ran on after the copy"
        );
        assert!(!forgotten(3, 7, later) && !forgotten(4, 7, later), "this boot reported the term");
        assert!(forgotten(4, 8, later));
    }

    #[test]
    fn higher_term_does_not_hide_entry_missing_since_startup() {
        let at_open = StateAtOpen { boot: 3, hard: hard(5, None), last: LogId::new(4, 9) };
        let (none, now) = (LogId::default(), (hard(7, None), LogId::new(4, 9)));
        let record = |boot, term, acked| {
            [PeerRecord { of: PEER, boot, term: Term(term), voted_for: MemberId(0), acked }]
        };
        for boot in [3, 4] {
            let late = record(boot, 5, LogId::new(5, 10));
            assert_eq!(at_open.forgotten(&late, now), None, "the term hides it");
            let why = at_open.forgotten_since(&late, now, none).expect("it never had that entry");
            assert!(why.starts_with(FORGOTTEN) && why.contains("acknowledged"), "{why}");
            let replaced = at_open.forgotten_since(&late, now, LogId::new(5, 10));
            assert_eq!(replaced, None, "a later leader truncated the entry");
            let caught_up = (hard(7, None), LogId::new(7, 10));
            assert_eq!(at_open.forgotten_since(&late, caught_up, none), None);
            let before = record(boot, 4, LogId::new(4, 12));
            assert_eq!(
                at_open.forgotten_since(&before, now, none),
                None,
                "truncated before startup"
            );
        }
        let stale_copy = record(9, 5, LogId::new(4, 9));
        assert_eq!(
            at_open.forgotten_since(&stale_copy, now, none),
            None,
            "it was started more often"
        );
    }
}
