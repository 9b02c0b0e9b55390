//! The client's side of a stream of watchers, which checks every notification against the model.

use super::{History, covers};
use crate::model::mismatch::{Compared, same};
use crate::model::{Mismatch, Model};
use holdfast_fsm::mvcc::{Event, Notification, WatchRejection, WatchRequest};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

#[derive(Debug)]
struct Watch {
    request: WatchRequest,
    /// The revision from which a client resumes: the one after the last header that it has seen.
    next: u64,
}

impl Watch {
    fn owed(&self, history: &History, through: u64) -> Vec<Arc<Event>> {
        let WatchRequest { keys, puts, deletes, .. } = &self.request;
        let within = history.events(self.next, through).filter(|it| covers(keys, &it.key));
        within.filter(|it| if it.current.is_some() { *puts } else { *deletes }).cloned().collect()
    }

    /// The node claims that these are all the remaining events up to a revision.
    fn advance(&mut self, history: &History, through: u64, events: &[Arc<Event>]) -> Compared {
        let (next, latest) = (self.next, history.latest().number);
        if through + 1 < next || through > latest {
            return differs(format!(
                "a watcher that waits for revision {next} is moved to {through}, of {latest}"
            ));
        }
        let owed = self.owed(history, through);
        self.next = through + 1;
        same(format_args!("what a watcher gets for {next}..={through}"), events, &owed)
    }
}

const fn differs(why: String) -> Compared {
    Err(Mismatch::Differs(why))
}

fn history(model: &Model) -> Result<&History, Mismatch> {
    model.enabled().map_err(|_| Mismatch::Differs("a watch is served without history".to_owned()))
}

/// The watchers of a client that has the right to read everything. They outlive its connections.
#[derive(Debug, Default)]
pub struct WatchClient {
    /// The requests without a response, in order.
    requested: VecDeque<WatchRequest>,
    open: BTreeMap<i64, Watch>,
    canceled: Vec<i64>,
    /// The revision that progress must still reach.
    awaited: Option<u64>,
}

impl WatchClient {
    /// The client asks for a watcher.
    pub fn on_create(&mut self, request: WatchRequest) {
        self.requested.push_back(request);
    }

    /// The client cancels a watcher.
    pub fn on_cancel(&mut self, id: i64) {
        self.canceled.push(id);
    }

    /// The client asks a node that has applied this revision for progress.
    pub const fn on_progress_request(&mut self, revision: u64) {
        self.awaited = Some(revision);
    }

    /// True until progress has reached the revision of the last request.
    #[must_use]
    pub const fn awaits_progress(&self) -> bool {
        self.awaited.is_some()
    }

    /// The watchers that exist, as far as the client knows.
    #[must_use]
    pub fn ids(&self) -> Vec<i64> {
        self.open.keys().copied().collect()
    }

    /// The connection has ended. Returns the requests to send on the next one.
    pub fn resume(&mut self) -> Vec<WatchRequest> {
        let Self { requested, open, .. } = std::mem::take(self);
        let resumed = |it: Watch| WatchRequest { id: None, start: Some(it.next), ..it.request };
        self.requested = open.into_values().map(resumed).chain(requested).collect();
        self.requested.clone().into()
    }

    /// Takes the next notification. The model must be at least as new as the node.
    ///
    /// # Errors
    /// It skips, repeats or alters an event, or has no reason.
    pub fn check(&mut self, model: &Model, notification: &Notification) -> Result<(), Mismatch> {
        let history = history(model)?;
        let unfounded = || Mismatch::Differs(format!("{notification:?} has no reason"));
        match *notification {
            Notification::Created { id, revision } => {
                let request = self.respond(None)?;
                same("the id of a new watcher", id, request.id.unwrap_or(id))?;
                let watch = Watch { next: request.start.unwrap_or(revision + 1), request };
                self.open.insert(id, watch).map_or(Ok(()), |_| Err(unfounded()))
            }
            Notification::Rejected { why, .. } => self.respond(Some(why)).map(drop),
            Notification::Events { id, revision, ref events, with_previous, .. } => {
                let watch = self.open.get_mut(&id).ok_or_else(unfounded)?;
                same("the flag for previous values", with_previous, watch.request.with_previous)?;
                watch.advance(history, revision, events)
            }
            Notification::Progress { id: Some(id), revision } => {
                let watch = self.open.get_mut(&id).filter(|it| it.request.progress);
                watch.ok_or_else(unfounded)?.advance(history, revision, &[])
            }
            Notification::Progress { id: None, revision } => {
                self.awaited.take_if(|awaited| *awaited <= revision);
                self.open.values_mut().try_for_each(|it| it.advance(history, revision, &[]))
            }
            Notification::Compacted { id, floor } => {
                let is_below = |it: &Watch| it.next < floor && floor <= history.floor;
                self.open.remove(&id).filter(is_below).map(drop).ok_or_else(unfounded)
            }
            Notification::Canceled { id, .. } if self.canceled.contains(&id) => {
                self.open.remove(&id).map(drop).ok_or_else(unfounded)
            }
            Notification::Canceled { .. } | Notification::Revoked { .. } => Err(unfounded()),
        }
    }

    /// Takes the oldest request, which the node has accepted or rejected.
    fn respond(&mut self, rejection: Option<WatchRejection>) -> Result<WatchRequest, Mismatch> {
        let unasked = || Mismatch::Differs("a watcher was never requested".to_owned());
        let request = self.requested.pop_front().ok_or_else(unasked)?;
        let reasons = [
            (!covers(&request.keys, &request.keys.start), WatchRejection::EmptyRange),
            (request.keys.start.len() > 4096, WatchRejection::KeyTooLong),
            (request.id.is_some_and(|id| self.open.contains_key(&id)), WatchRejection::DuplicateId),
        ];
        let expected = reasons.into_iter().find_map(|(holds, why)| holds.then_some(why));
        same(format_args!("the rejection of {request:?}"), rejection, expected)?;
        Ok(request)
    }

    /// A node with the model's state has nothing more to send.
    ///
    /// # Errors
    /// It owes a response or an event. Only a watcher that starts in the future may delay progress.
    pub fn check_complete(&self, model: &Model) -> Result<(), Mismatch> {
        let history = history(model)?;
        let latest = history.latest().number;
        same("an unanswered request", self.requested.front(), None)?;
        let mut owed = self.open.values().flat_map(|it| it.owed(history, latest));
        same("an event that is never sent", owed.next(), None)?;
        if self.awaits_progress() && self.open.values().all(|it| it.next <= latest + 1) {
            return differs(format!("all watchers have reached {latest}, but get no progress"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::{Body, Entry, LogId};
    use holdfast_fsm::mvcc::{KeyRange, MvccCommand, Op, Put, Txn};

    #[test]
    fn skipped_repeated_and_missing_notifications_are_detected() {
        let (mut model, put) = (Model::default(), Txn::of(Op::Put(Put::new("k", "v"))));
        for (index, command) in (1..).zip([MvccCommand::Enable, MvccCommand::Txn(put)]) {
            let body = Body::Command(command.encode(0).expect("encodes"));
            model.apply(&Entry { id: LogId::new(1, index), time: 0, body }).expect("specified");
        }
        let accepts = |start, notifications: &[&Notification]| {
            let (mut client, all) =
                (WatchClient::default(), WatchRequest::of(KeyRange::prefix("")));
            client.on_create(WatchRequest { start: Some(start), ..all });
            client.on_progress_request(2);
            client.check(&model, &Notification::Created { id: 0, revision: 2 }).expect("asked for");
            notifications.iter().all(|it| client.check(&model, it).is_ok())
                && client.check_complete(&model).is_ok()
        };
        let events = history(&model).expect("enabled").latest().events.clone();
        let (id, revision) = (0, 2);
        let event =
            &Notification::Events { id, revision, events, with_previous: false, fragment: false };
        let progress = &Notification::Progress { id: None, revision };
        assert!(accepts(1, &[event, progress]) && accepts(3, &[progress]) && accepts(4, &[]));
        assert!(!accepts(1, &[progress]), "progress overtakes an event");
        assert!(!accepts(1, &[event, event, progress]), "an event is repeated");
        assert!(!accepts(3, &[]), "an idle watcher gets no progress");
        assert!(!accepts(4, &[progress]), "progress precedes the start");
        assert!(
            !accepts(1, &[&Notification::Compacted { id, floor: 1 }, progress]),
            "at the floor"
        );
    }
}
