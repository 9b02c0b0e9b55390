//! The group that keeps the streams of events, beside the metadata group: it has a log, a leader and a store of its
//! own, so that events hold up no metadata.
//!
//! There is none until somebody creates the first stream. An entry of the metadata group then names its number, and
//! every node that applies that entry opens the group.

use crate::clock;
use crate::group::{Group, GroupError, GroupStatus, open_store};
use crate::node::{Node, Phase, RealStore};
use crate::said::Said;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, Micros};
use holdfast_fsm::OnceAnswer;
use holdfast_fsm::streams::{REMOVED_MAX, StreamAnswer, StreamCommand};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Pause between two looks: an event is gone about so long behind its time.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Pause before a group is opened again that has stopped, or was refused.
const AGAIN: Duration = Duration::from_secs(5);
/// While events wait to expire, an idle leader writes an entry this often. A node that restarts counts log time from
/// its last entry, so this bounds the time that a restart can lose.
const ENTRY_EVERY: Micros = 60_000_000;
/// How long a trim may take before the next look.
const WITHIN: Duration = Duration::from_secs(5);

/// Where the group stands on this node.
#[derive(Clone)]
pub(crate) enum Standing {
    /// There is none that this node knows of.
    None,
    /// The one of this number does not run, and why.
    Away(u64, String),
    Runs(Group<RealStore>),
}

/// Who wants the group waits here.
pub(crate) struct Streams(watch::Sender<Standing>);

impl Default for Streams {
    fn default() -> Self {
        Self(watch::Sender::new(Standing::None))
    }
}

impl Streams {
    /// The group of this number if it runs here within this time, or else why it does not.
    pub(crate) async fn group(
        &self,
        number: u64,
        within: Duration,
    ) -> Result<Group<RealStore>, String> {
        let mut standing = self.0.subscribe();
        let runs = |it: &Standing| matches!(it, Standing::Runs(group) if group.number() == number);
        // What stands there afterwards says how that went.
        tokio::time::timeout(within, standing.wait_for(runs)).await.ok();
        match self.0.borrow().clone() {
            Standing::Runs(group) if group.number() == number => Ok(group),
            Standing::Away(away, why) if away == number => Err(why),
            _ => Err("it is starting".to_owned()),
        }
    }

    /// Its number, and why it does not run here, if it is not among these groups that do.
    pub(crate) fn missing(&self, running: &[Arc<GroupStatus>]) -> Option<(u64, String)> {
        match &*self.0.borrow() {
            Standing::Away(number, why) if running.iter().all(|it| it.group != *number) => {
                Some((*number, why.clone()))
            }
            _ => None,
        }
    }

    /// The number of the streams group, whether or not it runs here.
    pub(crate) fn number(&self) -> Option<u64> {
        match &*self.0.borrow() {
            Standing::None => None,
            Standing::Away(number, _) => Some(*number),
            Standing::Runs(group) => Some(group.number()),
        }
    }

    fn away(&self, number: u64, why: String) {
        self.0.send_replace(Standing::Away(number, why));
    }
}

fn ends(node: &Node) -> bool {
    matches!(node.published().phase, Phase::Stopping | Phase::Stopped(_))
}

/// The number of the group, as this node knows it.
struct Wanted {
    node: Arc<Node>,
    /// The count of changes at which it was read.
    seen: Option<u64>,
    number: Option<u64>,
}

impl Wanted {
    async fn look(&mut self) -> Option<u64> {
        let view = self.node.view()?.clone();
        let changes = Some(view.reserved_changes());
        // A closed store is opened again, and looked at next time.
        if changes != self.seen
            && let Ok(Ok(read)) = tokio::task::spawn_blocking(move || view.stream_group()).await
        {
            (self.seen, self.number) = (changes, read.value);
        }
        self.number
    }

    /// Waits until another one is wanted, or the node stops.
    async fn other_than(&mut self, number: Option<u64>) {
        while !ends(&self.node) && self.look().await == number {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (mut wanted, said) =
        (Wanted { node: Arc::clone(&node), seen: None, number: None }, Said::default());
    wanted.other_than(None).await;
    while let Some(number) = wanted.number.filter(|_| !ends(&node)) {
        let waits = "it is starting. Its first start waits for all voters";
        node.streams().away(number, waits.to_owned());
        // An open that is given up leaves nothing behind that the next one would mind.
        let opened = tokio::select! {
            opened = open_store(&node, number) => opened,
            () = wanted.other_than(Some(number)) => continue,
        };
        let why = match opened {
            Ok(group) => {
                node.streams().0.send_replace(Standing::Runs(group.clone()));
                tokio::select! {
                    why = trim(&node, &group) => why,
                    () = wanted.other_than(Some(number)) => {
                        group.stop().await;
                        continue;
                    }
                }
            }
            Err(GroupError::Stopping(_)) => break,
            Err(refusal) => refusal.to_string(),
        };
        if !ends(&node) && said.is_due("streams", &why) {
            tracing::error!("cannot serve streams on this node, will retry: {why}");
        }
        node.streams().away(number, why);
        tokio::time::timeout(AGAIN, wanted.other_than(Some(number))).await.ok();
    }
    // The handle of the group holds the node, which holds the handle.
    node.streams().0.send_replace(Standing::None);
}

/// As long as this node leads the group, has removed what is over. Returns why the group has stopped.
async fn trim(node: &Node, group: &Group<RealStore>) -> String {
    // An applied entry, its log time, when that was seen, and the log time from which on something is over.
    let (mut seen, mut due): ((Index, Micros, Micros), _) = (Default::default(), None);
    loop {
        let status = group.status();
        if let Some(why) = &status.stopped {
            return why.clone();
        }
        if status.replica.applied.last.index != seen.0 {
            let view = group.view().clone();
            if let Ok(Ok(read)) = tokio::task::spawn_blocking(move || view.trim_due()).await {
                (seen, due) = ((read.applied, read.value.0, clock::now()), read.value.1);
            }
        }
        let now = seen.1.saturating_add(clock::now().saturating_sub(seen.2));
        if status.leads()
            && due.is_some_and(|due| due.min(seen.1.saturating_add(ENTRY_EVERY)) <= now)
            && let Ok(command) = StreamCommand::Trim.encode(None, node.request_id())
        {
            match group.propose_unique(command, WITHIN).await {
                Outcome::Committed { result, .. } => {
                    seen.0 = Index(0);
                    if has_left_more(&result) {
                        continue;
                    }
                }
                // Whoever leads by then looks again.
                other => tracing::debug!("events that are over stay for a moment: {other:?}"),
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// True of the answer to a trim that has removed as much as one may.
fn has_left_more(result: &[u8]) -> bool {
    let Ok(OnceAnswer::Done(answer)) = OnceAnswer::decode(result) else { return false };
    matches!(StreamAnswer::decode(&answer), Ok(StreamAnswer::Trimmed(n)) if n as usize >= REMOVED_MAX)
}
