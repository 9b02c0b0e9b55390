//! Tracks membership requests from one attempt to the next.

use super::MembershipRequest;
use crate::{MemberId, Micros};

/// A request that is repeated within this time continues where it left off.
const REPEATED_WITHIN: Micros = 5_000_000;

/// The progress of a request.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// When the request was first made.
    pub(super) since: Micros,
    changed: bool,
    /// The member that the request removes, once a change has started.
    pub(super) removes: Option<MemberId>,
    has_turn: bool,
}

impl Progress {
    /// Records that a configuration change has started. `removes` is the member that the request removes in the end.
    pub const fn started(&mut self, removes: Option<MemberId>) {
        (self.changed, self.removes, self.has_turn) = (true, removes, false);
    }

    /// True if the request has started a configuration change.
    #[must_use]
    pub const fn has_changed(&self) -> bool {
        self.changed
    }
}

/// The unfinished requests, each with the time of its last attempt.
#[derive(Debug, Default)]
pub struct PendingRequests(Vec<(MembershipRequest, Progress, Micros)>);

impl PendingRequests {
    /// The progress of a request, which is new unless it was attempted recently.
    pub fn resume(&mut self, request: &MembershipRequest, now: Micros) -> Progress {
        self.0.retain(|(_, _, at)| now < at + REPEATED_WITHIN);
        let known = self.0.iter().find(|(pending_request, ..)| pending_request == request);
        known.map_or(Progress { since: now, ..Progress::default() }, |(_, progress, _)| *progress)
    }

    /// Records an attempt that has not finished the request.
    pub fn save(&mut self, request: &MembershipRequest, progress: Progress, now: Micros) {
        self.finish(request);
        self.0.push((request.clone(), progress, now));
    }

    /// Only one member at a time gives up its votes in the additional groups. Returns false if another request has
    /// that turn. A request keeps it until its removal starts or it is no longer repeated.
    pub fn take_turn(
        &mut self,
        request: &MembershipRequest,
        progress: &mut Progress,
        now: Micros,
    ) -> bool {
        let is_recent = |at: &Micros| now < at + REPEATED_WITHIN;
        if self
            .0
            .iter()
            .any(|(other, saved, at)| other != request && saved.has_turn && is_recent(at))
        {
            return false;
        }
        progress.has_turn = !request.removes_lost_member();
        self.save(request, *progress, now);
        true
    }

    /// Forgets a request.
    pub fn finish(&mut self, request: &MembershipRequest) {
        self.0.retain(|(pending_request, ..)| pending_request != request);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_request_keeps_age_until_finished() {
        let leave = |name: &str| MembershipRequest::Leave { name: name.to_owned(), lost: true };
        let since = |pending: &mut PendingRequests, name, now| {
            let progress = pending.resume(&leave(name), now);
            pending.save(&leave(name), progress, now);
            progress.since
        };
        let pending = &mut PendingRequests::default();
        assert_eq!(since(pending, "n2", 10), 10);
        assert_eq!(since(pending, "n2", 1_000_000), 10);
        assert_eq!(since(pending, "n3", 2_000_000), 2_000_000, "another request");
        assert_eq!(since(pending, "n2", 5_999_999), 10);
        assert_eq!(since(pending, "n3", 7_000_000), 7_000_000, "not repeated in time");
        pending.finish(&leave("n3"));
        assert_eq!(since(pending, "n3", 7_000_001), 7_000_001);
        assert_eq!(since(pending, "n2", 7_000_001), 10);
    }

    #[test]
    fn a_departure_keeps_its_turn_while_it_is_repeated_and_has_not_started() {
        let leave = |name: &str, lost| MembershipRequest::Leave { name: name.to_owned(), lost };
        // The first request is for n2 at time 10.
        for (is_lost, has_started, second, now, gets_turn) in [
            (false, false, "n3", 5_000_009, false),
            (false, false, "n3", 5_000_010, true),
            (false, false, "n2", 10, true),
            (false, true, "n3", 10, true),
            (true, false, "n3", 10, true),
        ] {
            let mut pending = PendingRequests::default();
            let mut progress = Progress::default();
            assert!(pending.take_turn(&leave("n2", is_lost), &mut progress, 10));
            if has_started {
                progress.started(None);
                pending.save(&leave("n2", is_lost), progress, 10);
            }
            assert_eq!(progress.has_changed(), has_started);
            let turn = pending.take_turn(&leave(second, false), &mut Progress::default(), now);
            assert_eq!(turn, gets_turn, "{is_lost} {has_started} {second} {now}");
        }
    }
}
