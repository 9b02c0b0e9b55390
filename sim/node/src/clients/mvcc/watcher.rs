//! Streams of watchers of revisions.

use super::txns::range_right;
use super::{Response, stay, was_read};
use crate::check::ensure;
use crate::check::rights::{Level, Right};
use crate::clients::arguments::{check_denial, generate};
use crate::clients::request::Request;
use crate::clients::waiting::{due, patiently};
use crate::clients::watcher::check_delivery;
use crate::slots::Slot;
use crate::world::{MILLISECOND, sleep};
use futures_util::{StreamExt, stream};
use holdfast_consensus::Micros;
use holdfast_service::mvcc::{
    Failure, KeyRange, Notification, Rejection, WatchCommand, WatchRejection, WatchRequest,
};
use holdfast_sim::model::WatchClient;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

/// Adds rights to the model's client.
#[derive(Default)]
struct Client {
    model: WatchClient,
    requested: VecDeque<WatchRequest>,
    rights: BTreeMap<i64, Right>,
    /// When it sent its last command.
    sent: Micros,
}

pub(super) async fn watch(request: &Request, slot: &Slot) -> Result<(), String> {
    let commands = generate(request, slot, |draw| {
        let command = |_| {
            let command = match draw.choices.pick("command", 6) {
                0 => WatchCommand::Cancel(draw.one_of("id", &[0, 0, 1, 2, 7])),
                1 | 2 => WatchCommand::Progress,
                _ => WatchCommand::Create(draw.watch_request()),
            };
            (draw.one_of("pause", &[0, 0, 20, 400]) * MILLISECOND, command)
        };
        (0..=slot.draw("commands") % 10).map(command).collect()
    });
    // The longest stay reaches the periodic progress.
    let (ms, pace) =
        (slot.pick("stay", &[300, 1_500, 1_500, 7_000]), slot.pick("pace", &[0, 0, 100]));
    let response = follow(request, commands, (ms, pace * MILLISECOND), u64::MAX).await;
    was_read(request, (Right::All(Vec::new()), request.applied), &response, |model, found| {
        *found == Err(Rejection::Disabled) && model.revision().is_none()
    })
}

/// The node reports everything from the floor on, and then progress to the committed revision.
pub(super) async fn catches_up(request: &Request) -> Result<(), String> {
    let head = request.world.ledger.borrow().metadata.latest().head().ok_or("history is off")?;
    let watch = |prefix| WatchRequest {
        start: Some(head.floor),
        ..WatchRequest::of(KeyRange::prefix(prefix))
    };
    let [all, none] = ["", "unused/"].map(watch).map(WatchCommand::Create);
    let commands = vec![(0, all), (0, none), (0, WatchCommand::Progress)];
    let response = follow(request, commands, (1_000, 0), head.revision).await;
    ensure!(matches!(response, Ok(Ok(()))), "a watch does not reach {head:?}: {response:?}");
    Ok(())
}

/// Sends each command after its pause, and checks the notifications until progress reaches the revision `until`.
async fn follow(
    request: &Request,
    commands: Vec<(Micros, WatchCommand)>,
    (ms, pace): (u64, Micros),
    until: u64,
) -> Response<()> {
    let (client, own) = (RefCell::new(Client::default()), request.clone());
    let follow = stay(request, ms, async move |service, cx| {
        let commands = stream::iter(commands).then(async |(pause, command)| {
            sleep(pause).await;
            let Client { model, requested, sent, .. } = &mut *client.borrow_mut();
            match &command {
                WatchCommand::Create(it) => requested.push_back(it.clone()),
                WatchCommand::Cancel(id) => model.on_cancel(*id),
                WatchCommand::Progress => model.on_progress_request(0),
            }
            *sent = own.world.now();
            command
        });
        let (mut stream, mut pulled) =
            (Box::pin(service.watch_revisions(cx, Box::pin(commands))?), own.begun);
        loop {
            let next = patiently(&own, stream.next(), |log, _| {
                let Client { model, requested, sent, .. } = &*client.borrow();
                let Some(index) = due(&own, pulled.max(*sent)) else { return Ok(()) };
                ensure!(requested.is_empty(), "{requested:?} get no response");
                model.check_complete(log.model(index)).map_err(|why| why.to_string())
            });
            let next = next.await.ok_or(Failure::SessionExpired)??;
            own.world.check("watch", client.borrow_mut().receive(&own, next.clone(), pulled));
            if matches!(next, Notification::Progress { id: None, revision } if revision >= until) {
                return Ok(());
            }
            sleep(pace).await;
            pulled = own.world.now();
        }
    });
    follow.await
}

impl Client {
    fn receive(
        &mut self,
        request: &Request,
        mut next: Notification,
        pulled: Micros,
    ) -> Result<(), String> {
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let right = |id| self.rights.get(&id).cloned().ok_or("the watcher does not exist");
        match next {
            Notification::Created { revision, .. } | Notification::Rejected { revision, .. } => {
                let asked = self.requested.pop_front().ok_or("no watcher was requested")?;
                let right = range_right(Level::Read, &asked.keys);
                let known = log.model(request.applied).revision()..=log.latest().revision();
                ensure!(known.contains(&Some(revision)), "{next:?} is outside {known:?}");
                if let Notification::Rejected { why: WatchRejection::Forbidden, .. } = next {
                    check_denial(request, right, "the watcher was rejected");
                    return Ok(());
                } else if let Notification::Created { id, .. } = next {
                    check_delivery(request, right.clone(), request.applied, request.begun);
                    request.succeeded();
                    self.rights.insert(id, right);
                }
                self.model.on_create(asked);
            }
            Notification::Events { id, ref events, .. } => {
                world.mark("revision-watched");
                let last = events.last().ok_or("a notification has no events")?;
                check_delivery(request, right(id)?, last.revision, pulled);
            }
            Notification::Revoked { id, revision } => {
                check_denial(request, right(id)?, "the watcher was revoked");
                self.model.on_cancel(id);
                next = Notification::Canceled { id, revision };
            }
            Notification::Progress { .. } => world.mark("revision-progress"),
            Notification::Compacted { .. } => world.mark("revision-compacted"),
            Notification::Canceled { .. } => {}
        }
        self.model.check(log.latest(), &next).map_err(|why| why.to_string())
    }
}
