//! Waiting to belong to a cluster: runs before there is a replica.

use super::inbox::Inbox;
use super::probation::ALONE;
use super::state::{Phase, State};
use super::{Input, Node, NodeError, reach, restored};
use crate::config::Config;
use crate::peer::PeerEvent;
use crate::said::Said;
use holdfast_consensus::bootstrap::{Forming, Step, first_epoch};
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::{ClusterId, Membership};
use holdfast_fsm::startup::Directory;
use holdfast_log::RealDisk;
use std::time::{Duration, Instant};

/// How often a node that waits looks whom it dials in vain.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Returns true once the directory belongs to a cluster, false if the node was asked to stop first.
pub(super) fn form(
    directory: &mut Directory<RealDisk>,
    node: &Node,
    inbox: &Inbox,
) -> Result<bool, NodeError> {
    let Node { config, peers, state, .. } = node;
    if directory.is_formed() {
        return restored::check(node).map(|()| true);
    }
    let member = directory.identity().member;
    let mut forming = Forming::new(&config.name, member, &config.forming());
    let mut step = forming.step();
    let said = Said::default();
    // A founder without company has nobody to ask. If it has founded before and lost its directory, those who joined
    // since still dial it, and it must not serve a second cluster at the address of theirs.
    let is_alone = matches!(step, Step::Found { .. });
    let listens_until = Instant::now() + if is_alone { ALONE } else { Duration::ZERO };
    loop {
        let listens = listens_until.checked_duration_since(Instant::now());
        match step {
            Step::Found { .. } if listens.is_some() => {}
            Step::Found { membership } => return found(directory, node, membership).map(|()| true),
            Step::Adopt { cluster, epoch } => {
                let first = forming.first_configuration();
                return join(directory, node, (cluster, epoch), first).map(|()| true);
            }
            Step::Wait { missing } => {
                let missed = reach::missed(&peers.missed());
                say(state, &said, waiting_text(config, &missing) + &missed, false);
            }
            // Who has no list of its own to form a cluster with waits for just this.
            Step::Refuse(text) => say(state, &said, text, !config.forming().is_empty()),
            Step::Stranger(text) => say(state, &said, text, true),
        }
        step = match inbox.next(listens.unwrap_or(LOOK_EVERY)) {
            Some(Input::Peer(PeerEvent::Hello(hello))) => forming.hello(&hello),
            Some(Input::Peer(PeerEvent::Gone(name))) => {
                forming.gone(&name);
                forming.step()
            }
            Some(Input::Call(call)) => {
                if !call.reply.refuse(Refusal::NotLeader { hint: None }) {
                    tracing::debug!("a caller left before the node had a cluster");
                }
                forming.step()
            }
            Some(Input::Members(asked)) => {
                asked.not_leader();
                forming.step()
            }
            Some(Input::Peer(_) | Input::Done(_) | Input::Damaged(_) | Input::Promise(_))
            | None => forming.step(),
            Some(Input::Stop) => return Ok(false),
        };
    }
}

fn found(
    directory: &mut Directory<RealDisk>,
    node: &Node,
    membership: Membership,
) -> Result<(), NodeError> {
    let mut id = [0; 16];
    crate::clock::fill_random(&mut id).map_err(NodeError::Random)?;
    let cluster = ClusterId(u128::from_le_bytes(id));
    let epoch = first_epoch(cluster, &membership);
    // Noted first: whom the new cluster lets in must not depend on when this node is killed.
    node.auth.founds();
    directory.found(cluster, epoch, membership.clone())?;
    tracing::info!(%cluster, "founded cluster {cluster}");
    present(node, (cluster, epoch), membership);
    Ok(())
}

fn join(
    directory: &mut Directory<RealDisk>,
    node: &Node,
    (cluster, epoch): (ClusterId, u64),
    first: Option<&Membership>,
) -> Result<(), NodeError> {
    // The cluster outlives its founder, and so must the word on whom it lets in.
    if first.is_some() {
        node.auth.founds();
    }
    directory.join(cluster, epoch, first)?;
    tracing::info!(%cluster, "joined cluster {cluster}");
    present(node, (cluster, epoch), first.cloned().unwrap_or_default());
    Ok(())
}

/// Tells the peers that this node has a cluster now.
fn present(node: &Node, (cluster, epoch): (ClusterId, u64), membership: Membership) {
    node.peers.present(true, |me| {
        (me.cluster, me.epoch, me.forming) = (cluster, epoch, None);
        me.membership = membership;
    });
}

fn waiting_text(config: &Config, missing: &[String]) -> String {
    if config.forming().is_empty() {
        return "this node is empty and is waiting to join a cluster (`holdfast cluster join`); if it had data before, stop it and put its directory back; to form a new cluster, start every member with cluster_state = \"new\"".to_owned();
    }
    let founder = config.members.first().map_or("", |m| m.name.as_str());
    if missing.is_empty() {
        format!("all members are here; waiting for {founder} to form the cluster")
    } else {
        format!("waiting for {} to form a cluster", missing.join(", "))
    }
}

/// Publishes why the node waits, and logs it when it changes.
fn say(state: &State, said: &Said, text: String, alarming: bool) {
    if said.is_news("waiting", &text) {
        match alarming {
            true => tracing::error!("{text}"),
            false => tracing::info!("{text}"),
        }
    }
    let waiting = Phase::Waiting(text);
    if state.get().phase != waiting {
        state.update(|p| p.phase = waiting);
    }
}
