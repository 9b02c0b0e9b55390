//! Keeps a series of automatic replacements from replacing the whole cluster.

use crate::records::{self, Codec, Replaced};
use crate::{Context, Observation};
use bytes::Bytes;
use holdfast_consensus::{MemberId, Micros};
use holdfast_fsm::ReadError;

/// Replacements with shorter pauses form a series. One that reaches every voter points to a common
/// cause, such as volumes that are mounted late or a script that wipes directories.
const INTERVAL: Micros = 3_600_000_000;
/// A replacement that takes longer than this is recorded again, so that the interval does not count
/// from an attempt that failed.
const RECORD_VALID: Micros = 60_000_000;

/// What this process knows about the last automatic replacement.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The stored [`Replaced`] record.
    pub(super) stored: Option<Bytes>,
    /// When this process saw the record change, if it did.
    changed_at: Option<Micros>,
    first_read_at: Option<Micros>,
}

impl History {
    pub(super) fn observe(&mut self, cx: &Context<'_>) -> Result<(), ReadError> {
        let (stored, now) = (records::stored(cx.view, Replaced::KEY)?, cx.observed.now);
        if stored != self.stored {
            self.changed_at = self.first_read_at.map(|_| now);
            self.stored = stored;
        }
        self.first_read_at.get_or_insert(now);
        Ok(())
    }

    /// Returns the record and its age, or `None` if there is no valid record.
    fn last(&self, observed: &Observation) -> Option<(Replaced, Micros)> {
        let last = Replaced::decode(self.stored.as_ref()?).ok()?;
        // Wall clocks differ and jump, so the monotonic clock is used whenever possible. A record
        // that is dated in the future counts from the first read.
        let is_future = last.at_ms > observed.wall_ms;
        let age = match self.changed_at.or(self.first_read_at.filter(|_| is_future)) {
            Some(since) => observed.now.saturating_sub(since),
            None => observed.wall_ms.saturating_sub(last.at_ms).saturating_mul(1000),
        };
        Some((last, age))
    }

    /// True if a recent record names this member.
    pub(super) fn is_in_progress(&self, member: MemberId, observed: &Observation) -> bool {
        self.last(observed).is_some_and(|(last, age)| last.member == member.0 && age < RECORD_VALID)
    }

    /// Returns the record for a replacement of this member.
    pub(super) fn next(&self, member: MemberId, observed: &Observation) -> Replaced {
        let series = self.last(observed).filter(|(_, age)| *age < INTERVAL);
        let mut survivors = Vec::from_iter(observed.membership.voters.iter().map(|it| it.0));
        survivors.retain(|id| {
            *id != member.0 && series.as_ref().is_none_or(|(last, _)| last.survivors.contains(id))
        });
        Replaced { member: member.0, at_ms: observed.wall_ms, survivors }
    }

    /// True if this member may be replaced automatically. A series continues only if all other
    /// voters respond and one of them predates it. A replacement that has started may always
    /// continue. An invalid record blocks all replacements.
    pub(super) fn allows(
        &self,
        member: MemberId,
        others_keep_up: bool,
        observed: &Observation,
    ) -> bool {
        let Some((last, age)) = self.last(observed) else { return self.stored.is_none() };
        last.member == member.0
            || age >= INTERVAL
            || others_keep_up && !self.next(member, observed).survivors.is_empty()
    }
}
