//! Serves a client's watchers from the store of any replica, with the product's [`Watchers`].

use crate::generator::Draw;
use crate::model::{Mismatch, WatchClient};
use holdfast_fsm::View;
use holdfast_fsm::mvcc::{Head, Notification, WatchRequest, Watchers};
use std::collections::BTreeSet;

/// The name of the property that a wrong or missing notification violates.
pub(super) const PROPERTY: &str = "watch";
const WATCHERS_MAX: usize = 3;

/// Both ends of one stream.
#[derive(Default)]
pub(super) struct Watching {
    client: WatchClient,
    server: Watchers,
    /// The number of watchers that came from the previous connection. They have the first ids.
    resumed: usize,
    pub(super) marks: BTreeSet<&'static str>,
}

impl Watching {
    /// Continues on a new connection. Whatever the old one had queued is lost.
    pub(super) fn reconnect(&mut self, view: &View, head: &Head) -> Result<(), Mismatch> {
        (self.server, self.resumed) = (Watchers::default(), self.client.ids().len());
        self.client.resume().into_iter().try_for_each(|request| self.create(request, view, head))
    }

    fn create(&mut self, request: WatchRequest, view: &View, head: &Head) -> Result<(), Mismatch> {
        let resumed = view.resume_watch(request)?.value;
        self.server.create(resumed.map_err(|why| Mismatch::Differs(why.to_string()))?, head);
        Ok(())
    }

    /// Sends some requests, and then takes some or all notifications. The store has the state of
    /// the draw's model, and this head.
    pub(super) fn step(
        &mut self,
        draw: &mut Draw<'_>,
        view: &View,
        head: &Head,
    ) -> Result<(), Mismatch> {
        self.request(draw, view, head)?;
        for _ in 0..draw.one_of("pace", &[usize::MAX, usize::MAX, 0, 0, 1, 3]) {
            let notification = match (self.server.poll(head), self.server.wanted(head)) {
                (Some(queued), _) => Some(queued),
                (None, Some(wanted)) => {
                    // A page that streams share may start earlier.
                    let from = wanted.saturating_sub(draw.one_of("earlier", &[0, 0, 3]));
                    let revisions = from.max(head.trimmed + 1)..=head.revision;
                    let bytes =
                        if from < wanted { usize::MAX } else { draw.one_of("page", &[1, 900]) };
                    let page = view.key_events(revisions, bytes)?.value;
                    self.server.deliver(&page.map_err(|why| Mismatch::Differs(why.to_string()))?)
                }
                (None, None) => {
                    self.marks.extend(self.client.awaits_progress().then_some("progress-withheld"));
                    return self.client.check_complete(draw.model);
                }
            };
            if let Some(notification) = notification {
                self.client.check(draw.model, &notification)?;
                self.marks.extend(self.mark_of(&notification, head));
            }
        }
        Ok(())
    }

    fn request(&mut self, draw: &mut Draw<'_>, view: &View, head: &Head) -> Result<(), Mismatch> {
        let ids = self.client.ids();
        if ids.len() < WATCHERS_MAX && draw.choices.chance("watches", 400) {
            let request = draw.watch_request();
            self.client.on_create(request.clone());
            self.create(request, view, head)?;
        }
        if !ids.is_empty() && draw.choices.chance("cancels", 100) {
            let id = draw.one_of("canceled", &ids);
            self.client.on_cancel(id);
            self.server.cancel(id, head);
        }
        if draw.choices.chance("asks-progress", 400) {
            self.client.on_progress_request(head.revision);
            self.server.request_progress(head);
        }
        if draw.choices.chance("ticks", 200) {
            self.server.tick(head);
        }
        Ok(())
    }

    fn mark_of(&self, notification: &Notification, head: &Head) -> Option<&'static str> {
        Some(match notification {
            Notification::Events { id, events, .. } => match events.first()?.revision {
                first if first < head.floor => "watched-below-the-floor",
                first if first == head.floor => "watched-at-the-floor",
                _ if usize::try_from(*id).is_ok_and(|id| id < self.resumed) => "watch-resumed",
                _ => return None,
            },
            Notification::Progress { id: Some(_), .. } => "progress-notified",
            Notification::Progress { .. } if !self.client.ids().is_empty() => "progress-answered",
            Notification::Compacted { .. } => "watch-compacted",
            _ => return None,
        })
    }
}
