//! Keeps a group beside the nodes of its cluster: whoever joins them and takes part is taken in, whoever has left
//! them goes.
//!
//! Level-triggered: each look goes by what group 0 and the group say now, so a change that one leader began goes on
//! under the next.

use super::GroupStatus;
use super::founding::{Founded, Here, Record, read, replace};
use super::runtime::Input;
use crate::clock;
use crate::node::Node;
use crate::peer::groups::Place;
use holdfast_consensus::Membership;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Pause between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs until the group ends here.
pub(super) async fn run(
    node: Arc<Node>,
    Place { group, epoch, .. }: Place,
    mut status: watch::Receiver<Arc<GroupStatus>>,
    inputs: mpsc::UnboundedSender<Input>,
) {
    loop {
        let ended = status.wait_for(|status| status.stopped.is_some());
        if tokio::time::timeout(LOOK_EVERY, ended).await.is_ok() {
            return;
        }
        let now = Arc::clone(&status.borrow());
        let nodes = node.published().replica.as_ref().map(|r| r.membership.clone());
        let Some(mut nodes) = nodes.filter(|nodes| nodes.outgoing.is_empty()) else { continue };
        let Some(known) = read(&node, group).await else { continue };
        let me = node.peers().me();
        let here = Here { node: me.member.0, member: now.replica.member.0 };
        let record = known.record.clone();
        let wanted = restored(&record, (&me.name, here), &now.replica.membership, epoch);
        if wanted != record {
            replace(&node, group, known, &wanted).await;
            continue;
        }
        if !now.leads() || !now.replica.membership.outgoing.is_empty() {
            continue;
        }
        let leaving = record.leaves_at(clock::wall_millis());
        nodes.learners.extend(nodes.voters.extract_if(.., |node| Some(*node) == leaving));
        let members = record.wanted(&nodes, &now.replica.membership);
        let differs = !members.voters.is_empty() && members != now.replica.membership;
        if differs && inputs.send(Input::Members(members)).is_err() {
            return;
        }
    }
}

/// The record with what this member knows for certain. Group 0 may have been taken back to a time before the group
/// was founded, which must not lead to a second founding.
fn restored(record: &Record, (name, me): (&str, Here), members: &Membership, epoch: u64) -> Record {
    let mut next = record.clone();
    next.here.insert(name.to_owned(), me);
    if next.founded.is_none() && !members.voters.is_empty() {
        let voters = members.voters.iter().map(|m| (members.name_of(*m), m.0)).collect();
        next.founded = Some(Founded { epoch, voters });
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::MemberId;

    #[test]
    fn a_member_restores_a_founding_that_group_0_has_forgotten() {
        let members = Membership::of_voters([(MemberId(11), "n1".to_owned())]);
        let me = ("n1", Here { node: 1, member: 11 });
        let restored_once = restored(&Record::default(), me, &members, 5);
        let founded = restored_once.founded.as_ref().expect("it was founded");
        assert_eq!((founded.epoch, founded.membership()), (5, members.clone()));
        assert_eq!(restored(&restored_once, me, &members, 6), restored_once);
        // A member that was not taken in yet knows no configuration.
        assert_eq!(restored(&Record::default(), me, &Membership::default(), 5).founded, None);
    }
}
