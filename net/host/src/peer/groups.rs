//! Other groups than 0, on the connections that group 0 has.
//!
//! Each of them has queues of its own behind each peer, and room of its own for what comes in. So a group that
//! is slow, or sends much, fills what is its own, and neither the heartbeats of group 0 nor another group wait
//! for it. Who is dialled, and who may connect, is decided for group 0 alone: a member of another group is a
//! member id on a node of that name.

use super::fault::PeerFault;
use super::in_groups::about;
use super::queue::weight;
use super::remote::Peer;
use super::{Deliver, PEERS_MAX, PeerEvent, Peers, Shared};
use bytes::BytesMut;
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::testimony::PeerRecord;
use holdfast_consensus::wire::{Frame, FrameKind, decode_message, put_frame};
use holdfast_consensus::{ClusterId, MemberId, Membership};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use tokio::sync::{Notify, Semaphore};

/// Bytes that one group may have waiting for one peer and lane; above the core's window for one peer.
const QUEUE_BYTES: usize = 32 << 20;
/// Bytes of received messages that a group has not taken yet, for each lane. What comes beyond it is dropped:
/// not to read it would hold up the others.
const ROOM_BYTES: usize = 32 << 20;
/// About how much of one group is sent before it is the turn of the next.
const SHARE: usize = 64 << 10;
/// Most nodes whose members a group keeps in mind.
const NODES_MAX: usize = 1024;

/// One group of this node, as the transport serves it.
pub(crate) struct Port {
    group: u64,
    cluster: ClusterId,
    epoch: u64,
    member: MemberId,
    deliver: Deliver,
    /// On which node each member is.
    nodes: RwLock<BTreeMap<MemberId, String>>,
    rooms: [Arc<Semaphore>; 2],
    /// What others remember of this member, until the group has taken it.
    told: Mutex<Vec<PeerRecord>>,
}

/// A member of a group: its cluster, recovery epoch, group and id.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) cluster: ClusterId,
    pub(crate) epoch: u64,
    pub(crate) group: u64,
    pub(crate) member: MemberId,
}

fn lane_number(lane: SendLane) -> usize {
    match lane {
        SendLane::Urgent => 0,
        SendLane::Bulk => 1,
    }
}

impl Port {
    pub(crate) fn new(place: Place, deliver: Deliver) -> Arc<Self> {
        let Place { cluster, epoch, group, member } = place;
        let room = || Arc::new(Semaphore::new(ROOM_BYTES));
        let (nodes, rooms) = (RwLock::default(), [room(), room()]);
        Arc::new(Self {
            group,
            cluster,
            epoch,
            member,
            deliver,
            nodes,
            rooms,
            told: Mutex::default(),
        })
    }

    /// The members are these, on the nodes of those names.
    fn follow(&self, membership: &Membership) {
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        nodes.extend(membership.names.iter().map(|(member, name)| (*member, name.clone())));
    }

    /// What others remember of this member, and was not taken yet.
    pub(crate) fn told(&self) -> Vec<PeerRecord> {
        std::mem::take(&mut *self.told.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Keeps that for the group. True if there is anything to take.
    fn tell(&self, more: impl IntoIterator<Item = PeerRecord>) -> bool {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        told.extend(more);
        // The latest are as good as all of them.
        let surplus = told.len().saturating_sub(PEERS_MAX);
        told.drain(..surplus);
        !told.is_empty()
    }

    fn node_of(&self, member: MemberId) -> Option<String> {
        self.nodes.read().unwrap_or_else(PoisonError::into_inner).get(&member).cloned()
    }

    /// True if this member is on that node. Whoever was not heard of is believed: one that was taken in has no
    /// configuration yet, and has to answer.
    fn is_on(&self, member: MemberId, node: &str) -> bool {
        if let Some(known) = self.node_of(member) {
            return known == node;
        }
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        if nodes.len() < NODES_MAX {
            nodes.insert(member, node.to_owned());
        }
        true
    }

    fn frame_to(&self, to: MemberId) -> Frame {
        let Self { group, cluster, epoch, member: from, .. } = *self;
        Frame { kind: FrameKind::Message, cluster, epoch, group, from, to }
    }
}

/// What one group has waiting.
struct Waiting {
    port: Arc<Port>,
    bytes: usize,
    messages: VecDeque<(MemberId, Message)>,
}

#[derive(Default)]
struct Queues {
    up: bool,
    /// The group whose turn it is comes first. None of them is empty.
    groups: VecDeque<Waiting>,
}

/// What all other groups have waiting for one peer and lane.
#[derive(Default)]
pub(super) struct Guests {
    queues: Mutex<Queues>,
    filled: Notify,
}

impl Guests {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a message, or gives it back with the reason why it will not be sent.
    fn push(
        &self,
        port: &Arc<Port>,
        to: MemberId,
        message: Message,
    ) -> Result<(), (&'static str, Box<Message>)> {
        let mut queues = self.lock();
        if !queues.up {
            return Err(("peer_down", Box::new(message)));
        }
        let weight = weight(&message);
        let place = queues.groups.iter().position(|waiting| waiting.port.group == port.group);
        let waiting = match place {
            Some(place) => &mut queues.groups[place],
            None => {
                let (port, messages) = (Arc::clone(port), VecDeque::new());
                queues.groups.push_back(Waiting { port, bytes: 0, messages });
                queues.groups.back_mut().expect("it was just put there")
            }
        };
        if waiting.bytes + weight > QUEUE_BYTES && !waiting.messages.is_empty() {
            return Err(("peer_queue_full", Box::new(message)));
        }
        waiting.bytes += weight;
        waiting.messages.push_back((to, message));
        drop(queues);
        self.filled.notify_one();
        Ok(())
    }

    /// Opens or closes the queues; either way they start empty, and each group hears what was never sent.
    pub(super) fn set_up(&self, up: bool) {
        let before = std::mem::replace(&mut *self.lock(), Queues { up, ..Queues::default() });
        for Waiting { port, messages, .. } in before.groups {
            for (to, message) in messages {
                (port.deliver)(PeerEvent::Undelivered(to, Box::new(message)));
            }
        }
    }

    /// Waits until a group has something to send, and takes its share.
    pub(super) async fn take(&self) -> Share {
        loop {
            if let Some(share) = self.try_take() {
                return share;
            }
            self.filled.notified().await;
        }
    }

    fn try_take(&self) -> Option<Share> {
        let mut queues = self.lock();
        let mut waiting = queues.groups.pop_front()?;
        let (port, mut messages, mut sum) = (Arc::clone(&waiting.port), Vec::new(), 0);
        while sum < SHARE
            && let Some((to, message)) = waiting.messages.pop_front()
        {
            let weight = weight(&message);
            sum += weight;
            waiting.bytes -= weight;
            messages.push((to, message));
        }
        if !waiting.messages.is_empty() {
            queues.groups.push_back(waiting);
        }
        Some(Share { port, messages })
    }
}

/// Messages of one group that are sent together.
pub(super) struct Share {
    port: Arc<Port>,
    messages: Vec<(MemberId, Message)>,
}

impl Share {
    /// The frames of those messages that the other side understands; the others go back to the group. What
    /// exceeds the limits of a frame is dropped and counted.
    pub(super) fn encode(self, shared: &Shared, understands: &Capabilities) -> BytesMut {
        let (mut bytes, mut count) = (BytesMut::new(), 0);
        for (to, message) in self.messages {
            let message = match understands.pass(message) {
                Ok(message) => message,
                Err(unknown) => {
                    shared.metrics.dropped("peer_too_old");
                    (self.port.deliver)(PeerEvent::Undelivered(to, unknown));
                    continue;
                }
            };
            match put_frame(&mut bytes, &self.port.frame_to(to), &message) {
                Ok(()) => count += 1,
                Err(e) => {
                    shared.metrics.dropped("unencodable");
                    tracing::error!(group = self.port.group, "a message cannot be sent: {e}");
                }
            }
        }
        shared.metrics.sent(count, bytes.len());
        bytes
    }
}

/// The other groups of this node, by number.
#[derive(Default)]
pub(super) struct Ports(RwLock<BTreeMap<u64, Arc<Port>>>);

impl Ports {
    fn get(&self, group: u64) -> Option<Arc<Port>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&group).cloned()
    }

    fn all(&self) -> Vec<Arc<Port>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).values().map(Arc::clone).collect()
    }

    /// Gives each group what a peer remembers of its member here, ahead of any message on that connection.
    pub(super) fn tell(&self, peer: &Hello, told: &[(u64, PeerRecord)]) {
        for port in self.all() {
            if port.tell(about((port.group, port.member), told)) {
                (port.deliver)(PeerEvent::Hello(Box::new(peer.clone())));
            }
        }
    }

    /// Hands the message of another group to it. What does not belong there is dropped and counted: this node
    /// may not run that group, or not yet, and the connection carries others.
    pub(super) fn take(
        &self,
        shared: &Shared,
        peer: &Hello,
        frame: &Frame,
        body: &bytes::Bytes,
        lane: SendLane,
    ) -> Result<(), PeerFault> {
        let Some(port) = self.get(frame.group) else {
            shared.metrics.dropped("no_such_group");
            return Ok(());
        };
        let named = (frame.cluster, frame.epoch, frame.to);
        if named != (port.cluster, port.epoch, port.member) || !port.is_on(frame.from, &peer.name) {
            shared.metrics.dropped("wrong_member_of_group");
            return Ok(());
        }
        let message = Box::new(decode_message(body)?);
        shared.in_groups.heard(port.group, port.member, (frame.from, peer.boot), &message);
        let bytes = u32::try_from(body.len().max(1)).unwrap_or(u32::MAX);
        let room = Arc::clone(&port.rooms[lane_number(lane)]);
        let Ok(permit) = room.try_acquire_many_owned(bytes) else {
            shared.metrics.dropped("group_busy");
            return Ok(());
        };
        (port.deliver)(PeerEvent::Message { from: frame.from, message, permit });
        Ok(())
    }

    /// The process of a node is gone: evidence for an early pre-vote in each group.
    pub(super) fn reset(&self, node: &str) {
        for port in self.all() {
            let nodes = port.nodes.read().unwrap_or_else(PoisonError::into_inner).clone();
            for (member, _) in nodes.iter().filter(|(_, name)| *name == node) {
                (port.deliver)(PeerEvent::Reset(*member));
            }
        }
    }
}

impl Peer {
    /// What other groups have waiting for it.
    pub(super) fn guests(&self, lane: SendLane) -> &Guests {
        &self.guests[lane_number(lane)]
    }
}

impl Peers {
    /// Serves another group from now on.
    pub(crate) fn open_port(&self, port: &Arc<Port>) {
        let mut ports = self.shared.groups.0.write().unwrap_or_else(PoisonError::into_inner);
        ports.insert(port.group, Arc::clone(port));
        drop(ports);
        // A hello may have come while the group was opened.
        port.tell(self.shared.in_groups.of(port.group, port.member));
    }

    /// As [`Peers::follow`], of another group.
    pub(crate) fn follow_in(&self, port: &Port, membership: &Membership) {
        port.follow(membership);
        self.shared.in_groups.follow(port.group, membership);
    }

    /// Ceases to serve a group.
    pub(crate) fn close_port(&self, port: &Port) {
        let mut ports = self.shared.groups.0.write().unwrap_or_else(PoisonError::into_inner);
        ports.remove(&port.group);
    }

    /// As [`Peers::send`], from a member of another group to one of the same.
    pub(crate) fn send_in(
        &self,
        port: &Arc<Port>,
        to: MemberId,
        message: Message,
        lane: SendLane,
    ) -> Result<(), Box<Message>> {
        let peer = port.node_of(to).and_then(|node| self.shared.peer(&node));
        let pushed = match peer {
            Some(peer) => peer.guests(lane).push(port, to, message),
            None => Err(("peer_down", Box::new(message))),
        };
        pushed.map_err(|(reason, message)| {
            self.shared.metrics.dropped(reason);
            message
        })
    }
}

#[cfg(test)]
#[path = "groups_tests.rs"]
mod tests;
