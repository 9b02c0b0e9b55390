//! Before a member takes part again it hears what the others remember of it. One whose directory was put back
//! from an older copy has promised more than it knows, and cannot tell that from its own files.
//!
//! It waits for every other voter, and for an election timeout at most: a member that is away must not keep the
//! others from having a leader. A directory that was copied or moved has to have more patience. What somebody
//! remembers who comes later is compared as well ([`Past::forgotten_since`]); the member then stops at once, and is
//! held from its next start on.
//!
//! Keeps: whoever is known to have forgotten a promise neither votes, campaigns nor acknowledges. So no term has
//! two votes of one member, and no majority lacks an entry that it had acknowledged.

use super::inbox::Inbox;
use super::{Input, NodeError};
use crate::config::Config;
use crate::peer::{PeerEvent, Peers};
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::testimony::Past;
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{LogId, MemberId};
use holdfast_fsm::startup::Directory;
use holdfast_log::RealDisk;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a directory in a new place waits for the others.
const MOVED: Duration = Duration::from_secs(3);
/// How long one in a new place listens that knows of nobody else: longer than anybody pauses who dials it. It may
/// be older than the others.
pub(super) const ALONE: Duration = Duration::from_secs(1);

/// Why a member is held that has forgotten something, with what to do about it.
pub(super) fn with_remedy(why: String) -> String {
    why + ". The directory is an older copy, or its disk lost synced writes. Stop this node and \
        start it on the latest state of its directory. If that is not available, move everything \
        but the folder `data` out of this directory, start the node, and run `holdfast cluster \
        replace` with its name"
}

/// Hears the other voters. Returns false if the node was asked to stop meanwhile.
pub(super) fn serve_probation(
    directory: &mut Directory<RealDisk>,
    config: &Config,
    peers: &Peers,
    inbox: &Inbox,
    moved: bool,
) -> Result<bool, NodeError> {
    let recovered = directory.log().recovered();
    if recovered.held.is_some() || recovered.last == LogId::default() {
        return Ok(true);
    }
    let me = directory.identity().member;
    let voters = recovered.memberships.last().map(|(_, m)| [&m.voters[..], &m.outgoing].concat());
    let mut missing: BTreeSet<MemberId> = voters.unwrap_or_default().into_iter().collect();
    missing.remove(&me);
    let alone = missing.is_empty();
    let election = Duration::from_millis(config.timing.election_max_ms);
    let until = Instant::now()
        + match (alone, moved) {
            (true, false) => Duration::ZERO,
            (true, true) => ALONE,
            (false, false) => election,
            (false, true) => election.max(MOVED),
        };
    let past = Past::of(&recovered);
    while alone || !missing.is_empty() {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        match inbox.next(left) {
            Some(Input::Peer(PeerEvent::Hello(hello))) => {
                missing.remove(&hello.member);
            }
            Some(Input::Call(call)) => {
                if !call.reply.refuse(Refusal::NotLeader { hint: None }) {
                    tracing::debug!("a caller left before the node took part");
                }
            }
            Some(Input::Members(asked)) => asked.not_leader(),
            Some(Input::Stop) => return Ok(false),
            // Raft sends again what matters.
            Some(Input::Peer(_) | Input::Done(_) | Input::Damaged(_) | Input::Promise(_))
            | None => {}
        }
    }
    if let Some(why) =
        past.forgotten(&peers.told(), (recovered.hard, recovered.last)).map(with_remedy)
    {
        tracing::error!("{why}");
        directory.hold(&why)?;
    }
    Ok(true)
}
