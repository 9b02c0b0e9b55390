//! What members remember of each other, so that one that comes back with less than it had is recognised: its
//! directory was put back from an older copy, its virtual machine was rolled back, or its disk forgot what it
//! had synced. Such a member would vote a second time in a term, or help elect a leader that lacks what it had
//! acknowledged, and nothing in its own files tells it so.
//!
//! What may never fall is the durable term, and within one term the vote, and what was acknowledged to that term's
//! leader. The end of the log may: another leader replaces what it finds there.
//!
//! A leader promises, too: it has voted for itself, and it counts its own log towards each commit. So it
//! acknowledges its entries to its followers, who would else know nothing of its disk.

use crate::handshake::Hello;
use crate::message::Message;
use crate::types::{HardState, LogId, MemberId, Recovered, Term};
use std::collections::BTreeMap;

/// How the reason begins why a member is held that has forgotten something. Its log is whole, so nothing of it is
/// to be repaired.
pub const FORGOTTEN: &str = "others remember more of this member than its directory";

/// What somebody remembers of a member.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Testimony {
    /// The member.
    pub of: MemberId,
    /// The number of its start in which it said so, or of a later one: what a member said in a start that goes on
    /// must never count as said before it.
    pub boot: u64,
    /// The highest term that was durable there.
    pub term: Term,
    /// For whom it voted in that term; zero if that is not known.
    pub voted_for: MemberId,
    /// The last entry that it acknowledged in that term.
    pub acked: LogId,
}

impl Testimony {
    /// What of it the member has forgotten whose directory holds this; `None` if it may have said all of it.
    #[must_use]
    pub fn forgotten(&self, hard: &HardState, last: LogId) -> Option<String> {
        let Self { term, voted_for, acked, .. } = *self;
        if hard.term > term {
            return None;
        }
        let came_to = |what: String| {
            Some(format!("it had {what}, and its directory knows only {} and {last}", hard.term))
        };
        if hard.term < term {
            return came_to(format!("reached {term}"));
        }
        let voted = voted_for != MemberId(0) && hard.voted_for != Some(voted_for);
        if voted {
            return came_to(format!("voted for member {voted_for} in {term}"));
        }
        let lacks = (acked.term, acked.index) > (last.term, last.index);
        if lacks { came_to(format!("acknowledged entry {acked} in {term}")) } else { None }
    }

    /// Adds what is known from elsewhere.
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

/// What the directory said of its member when it was opened.
#[derive(Copy, Clone, Debug, Default)]
pub struct Past {
    /// Number of this start.
    pub boot: u64,
    hard: HardState,
    last: LogId,
}

impl Past {
    /// By what recovery proved.
    #[must_use]
    pub const fn of(recovered: &Recovered) -> Self {
        Self { boot: recovered.boot, hard: recovered.hard, last: recovered.last }
    }

    /// Why this member is to be held, if it has forgotten anything. What others remember of earlier starts is
    /// compared with what the directory held at the beginning of this one. What they remember of this one, or of
    /// one that this directory knows nothing of, may include what was said since: it cannot go beyond what is there
    /// `now`.
    ///
    /// A later start than this one proves nothing by its number: it may be that of a stale copy, which was started
    /// more often than the directory that lacks nothing.
    #[must_use]
    pub fn forgotten(&self, told: &[Testimony], now: (HardState, LogId)) -> Option<String> {
        let what = told.iter().find_map(|told| match told.boot < self.boot {
            true => told.forgotten(&self.hard, self.last),
            false => told.forgotten(&now.0, now.1),
        })?;
        Some(format!("{FORGOTTEN}: {what}"))
    }

    /// As [`Past::forgotten`], of a member that has taken part since its start, and has named no entry beyond
    /// `highest` to anybody meanwhile ([`acknowledged`], and its hellos).
    ///
    /// A higher term then excuses no entry that this start has never had: the member could still help elect a leader
    /// that lacks it. Once it has a later entry, its log is that of a later leader, and nothing is left to prevent.
    #[must_use]
    pub fn forgotten_since(
        &self,
        told: &[Testimony],
        now: (HardState, LogId),
        highest: LogId,
    ) -> Option<String> {
        let had = self.last.max(now.1).max(highest);
        self.forgotten(told, now).or_else(|| {
            // What it acknowledged in a term before that of its start may have been replaced before the start.
            let mut since = told.iter().filter(|told| told.term >= self.hard.term);
            let Testimony { term, acked, .. } = since.find(|told| told.acked > had)?;
            Some(format!(
                "{FORGOTTEN}: it had acknowledged entry {acked} in {term}, and its directory knows only {}",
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

/// The memory of one member. Bounded by those whom it is told to keep.
#[derive(Clone, Debug, Default)]
pub struct Witness(BTreeMap<MemberId, Testimony>);

impl Witness {
    /// Somebody remembers this, maybe from an earlier start of this member.
    pub fn learn(&mut self, testimony: &Testimony) {
        let known =
            self.0.entry(testimony.of).or_insert(Testimony { of: testimony.of, ..*testimony });
        known.learn(testimony);
    }

    /// A member presented itself. `term` must be durable there.
    pub fn presented(&mut self, of: MemberId, boot: u64, term: Term) {
        self.learn(&Testimony { of, boot, term, ..Testimony::default() });
    }

    /// A member presented itself by a hello whose term is durable. Entries of that very term are replaced only in
    /// a later one, so they count as acknowledged.
    pub fn met(&mut self, hello: &Hello) {
        let Hello { member: of, boot, term, durable, .. } = *hello;
        let acked = if durable.term == term { durable } else { LogId::default() };
        self.learn(&Testimony { of, boot, term, voted_for: MemberId(0), acked });
    }

    /// A message came to `me` from the start `boot` of a member, or from an earlier one. Votes and
    /// acknowledgements leave a member only when they are durable.
    pub fn heard(&mut self, me: MemberId, (of, boot): (MemberId, u64), message: &Message) {
        let told = match *message {
            Message::VoteReply { pre: false, granted: true, asked, .. } => {
                Testimony { of, boot, term: asked, voted_for: me, acked: LogId::default() }
            }
            Message::Vote { pre: false, term, .. } | Message::Append { term, .. } => {
                Testimony { of, boot, term, voted_for: of, acked: LogId::default() }
            }
            Message::AppendReply { term, result: Ok(acked), .. } => {
                Testimony { of, boot, term, voted_for: MemberId(0), acked }
            }
            _ => return,
        };
        self.learn(&told);
    }

    /// Forgets everybody else: who is no member any more has nothing to come back to.
    pub fn keep_only(&mut self, members: &[MemberId]) {
        self.0.retain(|member, _| members.contains(member));
    }

    /// All that is remembered.
    pub fn all(&self) -> impl Iterator<Item = &Testimony> {
        self.0.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId(1);
    const OF: MemberId = MemberId(2);

    fn hard(term: u64, voted_for: Option<MemberId>) -> HardState {
        HardState { term: Term(term), voted_for }
    }

    /// What `ME` remembers after it was granted a vote in term 5 and then led in it.
    fn remembered() -> Testimony {
        let mut witness = Witness::default();
        witness.presented(OF, 3, Term(4));
        let vote =
            |granted| Message::VoteReply { term: Term(5), pre: false, asked: Term(5), granted };
        witness.heard(ME, (OF, 3), &vote(false));
        assert_eq!(witness.all().next().expect("one").term, Term(4), "a refusal promises nothing");
        witness.heard(ME, (OF, 3), &vote(true));
        for index in [9, 7] {
            let result = Ok(LogId::new(4, index));
            witness.heard(
                ME,
                (OF, 3),
                &Message::AppendReply { term: Term(5), round: 1, result, promise: 0, low: false },
            );
        }
        *witness.all().next().expect("one")
    }

    #[test]
    fn who_comes_back_with_all_that_it_said_is_trusted() {
        let told = remembered();
        assert_eq!((told.boot, told.voted_for, told.acked), (3, ME, LogId::new(4, 9)));
        let good = [
            (hard(5, Some(ME)), LogId::new(4, 9)),
            (hard(5, Some(ME)), LogId::new(5, 10)),
            // Another leader may have replaced the end of its log.
            (hard(6, None), LogId::new(5, 8)),
        ];
        for (hard, last) in good {
            assert_eq!(told.forgotten(&hard, last), None, "{hard:?} {last}");
        }
    }

    #[test]
    fn a_directory_from_before_a_promise_is_recognised() {
        let told = remembered();
        let cases = [
            (hard(4, None), LogId::new(4, 9), "reached"),
            (hard(5, None), LogId::new(4, 9), "voted for"),
            (hard(5, Some(MemberId(3))), LogId::new(4, 9), "voted for"),
            (hard(5, Some(ME)), LogId::new(4, 8), "acknowledged"),
        ];
        for (hard, last, what) in cases {
            let text = told.forgotten(&hard, last).expect("it has forgotten something");
            assert!(text.contains(what), "{text}");
        }
    }

    #[test]
    fn a_candidate_has_voted_for_itself_and_one_that_only_asks_has_not() {
        let asks =
            |pre| Message::Vote { term: Term(5), pre, last: LogId::new(4, 9), transfer: false };
        let mut witness = Witness::default();
        witness.heard(ME, (OF, 3), &asks(true));
        assert_eq!(witness.all().next(), None);
        witness.heard(ME, (OF, 3), &asks(false));
        let told = witness.all().next().expect("it is remembered");
        assert_eq!(told.forgotten(&hard(5, Some(OF)), LogId::new(4, 9)), None);
        assert!(told.forgotten(&hard(4, None), LogId::new(4, 9)).is_some());
    }

    #[test]
    fn what_was_said_since_the_start_is_compared_with_what_is_there_now() {
        let hard = |term| HardState { term: Term(term), voted_for: None };
        let past = Past { boot: 3, hard: hard(5), last: LogId::new(5, 9) };
        let told = |boot, term| {
            [Testimony { of: MemberId(1), boot, term: Term(term), ..Testimony::default() }]
        };
        let at_start = (hard(5), LogId::new(5, 9));
        let later = (hard(7), LogId::new(7, 12));
        let forgotten = |boot, term, now| past.forgotten(&told(boot, term), now).is_some();
        assert!(forgotten(2, 6, later), "nothing of this start is in it");
        assert!(
            forgotten(3, 6, at_start) && forgotten(4, 6, at_start),
            "a copy of a start that went on"
        );
        assert!(!forgotten(3, 7, later) && !forgotten(4, 7, later), "it said so itself");
        assert!(forgotten(4, 8, later));
    }

    #[test]
    fn a_higher_term_excuses_no_entry_that_this_start_has_never_had() {
        let past = Past { boot: 3, hard: hard(5, None), last: LogId::new(4, 9) };
        let (none, now) = (LogId::default(), (hard(7, None), LogId::new(4, 9)));
        let told = |boot, term, acked| {
            [Testimony { of: OF, boot, term: Term(term), voted_for: MemberId(0), acked }]
        };
        for boot in [3, 4] {
            let late = told(boot, 5, LogId::new(5, 10));
            assert_eq!(past.forgotten(&late, now), None, "the term hides it");
            let why = past.forgotten_since(&late, now, none).expect("it never had that entry");
            assert!(why.starts_with(FORGOTTEN) && why.contains("acknowledged"), "{why}");
            let replaced = past.forgotten_since(&late, now, LogId::new(5, 10));
            assert_eq!(replaced, None, "it said so itself, and a later leader cut its log");
            let caught_up = (hard(7, None), LogId::new(7, 10));
            assert_eq!(past.forgotten_since(&late, caught_up, none), None);
            let before = told(boot, 4, LogId::new(4, 12));
            assert_eq!(past.forgotten_since(&before, now, none), None, "cut before the start");
        }
        let stale_copy = told(9, 5, LogId::new(4, 9));
        assert_eq!(past.forgotten_since(&stale_copy, now, none), None, "it was started more often");
    }
}
