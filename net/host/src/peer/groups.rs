//! Multiplexes additional Raft groups over the connections of group 0.
//!
//! Each group has its own send queues per peer and its own receive budget. A slow or busy group
//! therefore delays neither group 0's heartbeats nor another group. Group 0 alone determines which
//! nodes are dialled and admitted. A member of an additional group is addressed by its member id
//! and the name of its node.

use super::fault::PeerFault;
use super::in_groups::records_about;
use super::queue::weight;
use super::remote::Peer;
use super::{Deliver, PEERS_MAX, PeerEvent, Peers, Shared};
use crate::metrics::labels::Dropped;
use bytes::BytesMut;
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::peer_records::PeerRecord;
use holdfast_consensus::wire::{Frame, FrameKind, Introduction, decode_message, put_frame};
use holdfast_consensus::{ClusterId, MemberId, Membership};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use tokio::sync::{Notify, Semaphore};

/// The limit of one group's send queue, per peer and lane. It exceeds the core's replication window
/// for one peer.
const QUEUE_BYTES: usize = 32 << 20;
/// The limit of a group's received but unprocessed messages, per lane. Excess messages are dropped,
/// because backpressure on the shared connection would block the other groups.
const INBOX_BYTES: usize = 32 << 20;
/// The approximate number of bytes that a group may send in one turn.
const BATCH_BYTES: usize = 64 << 10;
/// The maximum size of a group's map from members to nodes.
const NODES_MAX: usize = 1024;

/// An additional group's attachment to the transport.
pub(crate) struct Port {
    group: u64,
    cluster: ClusterId,
    epoch: u64,
    member: MemberId,
    deliver: Deliver,
    /// The node name of each member.
    nodes: RwLock<BTreeMap<MemberId, String>>,
    inboxes: [Arc<Semaphore>; 2],
    /// Peer records about the local member that the group has not taken yet.
    own_records: Mutex<Vec<PeerRecord>>,
}

/// A member of a group: its cluster, recovery epoch, group and id.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalMember {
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
    pub(crate) fn new(identity: LocalMember, deliver: Deliver) -> Arc<Self> {
        let LocalMember { cluster, epoch, group, member } = identity;
        let inbox = || Arc::new(Semaphore::new(INBOX_BYTES));
        let (nodes, inboxes) = (RwLock::default(), [inbox(), inbox()]);
        Arc::new(Self {
            group,
            cluster,
            epoch,
            member,
            deliver,
            nodes,
            inboxes,
            own_records: Mutex::default(),
        })
    }

    /// Records the node name of each member in `membership`.
    fn follow(&self, membership: &Membership) {
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        nodes.extend(membership.names.iter().map(|(member, name)| (*member, name.clone())));
    }

    /// Takes the records about the local member that peers have sent.
    pub(crate) fn take_records(&self) -> Vec<PeerRecord> {
        std::mem::take(&mut *self.own_records.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Queues records for the group. Returns true if any are waiting.
    fn add_records(&self, more: impl IntoIterator<Item = PeerRecord>) -> bool {
        let mut own_records = self.own_records.lock().unwrap_or_else(PoisonError::into_inner);
        own_records.extend(more);
        // The newest records are sufficient.
        let surplus = own_records.len().saturating_sub(PEERS_MAX);
        own_records.drain(..surplus);
        !own_records.is_empty()
    }

    fn node_of(&self, member: MemberId) -> Option<String> {
        self.nodes.read().unwrap_or_else(PoisonError::into_inner).get(&member).cloned()
    }

    /// True if `member` runs on `node`. An unknown member is trusted on first use, because a newly
    /// added replica has no configuration yet and must still respond.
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

/// One group's send queue.
struct GroupQueue {
    port: Arc<Port>,
    bytes: usize,
    messages: VecDeque<(MemberId, Message)>,
}

#[derive(Default)]
struct Queues {
    up: bool,
    /// The non-empty queues, in round-robin order.
    groups: VecDeque<GroupQueue>,
}

/// The send queues of all additional groups for one peer and lane.
#[derive(Default)]
pub(super) struct GroupQueues {
    queues: Mutex<Queues>,
    filled: Notify,
}

impl GroupQueues {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a message, or returns it with a drop reason.
    fn push(
        &self,
        port: &Arc<Port>,
        to: MemberId,
        message: Message,
    ) -> Result<(), (Dropped, Box<Message>)> {
        let mut queues = self.lock();
        if !queues.up {
            return Err((Dropped::PeerDown, Box::new(message)));
        }
        let weight = weight(&message);
        let position = queues.groups.iter().position(|queue| queue.port.group == port.group);
        let queue = match position {
            Some(position) => &mut queues.groups[position],
            None => {
                let (port, messages) = (Arc::clone(port), VecDeque::new());
                queues.groups.push_back(GroupQueue { port, bytes: 0, messages });
                queues.groups.back_mut().expect("a queue was just pushed")
            }
        };
        if queue.bytes + weight > QUEUE_BYTES && !queue.messages.is_empty() {
            return Err((Dropped::PeerQueueFull, Box::new(message)));
        }
        queue.bytes += weight;
        queue.messages.push_back((to, message));
        drop(queues);
        self.filled.notify_one();
        Ok(())
    }

    /// Opens or closes the queues and empties them. Unsent messages return to their groups.
    pub(super) fn set_up(&self, up: bool) {
        let before = std::mem::replace(&mut *self.lock(), Queues { up, ..Queues::default() });
        for GroupQueue { port, messages, .. } in before.groups {
            for (to, message) in messages {
                (port.deliver)(PeerEvent::Undelivered(to, Box::new(message)));
            }
        }
    }

    /// Waits until a group has messages, and takes one batch of them.
    pub(super) async fn take(&self) -> GroupBatch {
        loop {
            if let Some(batch) = self.try_take() {
                return batch;
            }
            self.filled.notified().await;
        }
    }

    fn try_take(&self) -> Option<GroupBatch> {
        let mut queues = self.lock();
        let mut queue = queues.groups.pop_front()?;
        let (port, mut messages, mut sum) = (Arc::clone(&queue.port), Vec::new(), 0);
        while sum < BATCH_BYTES
            && let Some((to, message)) = queue.messages.pop_front()
        {
            let weight = weight(&message);
            sum += weight;
            queue.bytes -= weight;
            messages.push((to, message));
        }
        if !queue.messages.is_empty() {
            queues.groups.push_back(queue);
        }
        Some(GroupBatch { port, messages })
    }
}

/// Messages of one group that are sent together.
pub(super) struct GroupBatch {
    port: Arc<Port>,
    messages: Vec<(MemberId, Message)>,
}

impl GroupBatch {
    /// Encodes the messages that the peer supports, and returns the others to the group. A message
    /// that exceeds the frame limit is dropped and counted.
    pub(super) fn encode(self, shared: &Shared, capabilities: &Capabilities) -> BytesMut {
        let (mut bytes, mut count) = (BytesMut::new(), 0);
        for (to, message) in self.messages {
            let message = match capabilities.pass(message) {
                Ok(message) => message,
                Err(unknown) => {
                    shared.metrics.dropped(Dropped::PeerTooOld.label());
                    (self.port.deliver)(PeerEvent::Undelivered(to, unknown));
                    continue;
                }
            };
            match put_frame(&mut bytes, &self.port.frame_to(to), &message) {
                Ok(()) => count += 1,
                Err(e) => {
                    shared.metrics.dropped(Dropped::Unencodable.label());
                    tracing::error!(group = self.port.group, "a message cannot be sent: {e}");
                }
            }
        }
        shared.metrics.sent(count, bytes.len());
        bytes
    }
}

/// This node's additional groups, by group number.
#[derive(Default)]
pub(super) struct Ports(RwLock<BTreeMap<u64, Arc<Port>>>);

impl Ports {
    fn get(&self, group: u64) -> Option<Arc<Port>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&group).cloned()
    }

    fn all(&self) -> Vec<Arc<Port>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).values().map(Arc::clone).collect()
    }

    /// Gives each group the peer's records about its local member, before any message from that
    /// connection.
    pub(super) fn add_records(&self, peer: &Hello, introduction: &Introduction) {
        for port in self.all() {
            if port.add_records(records_about((port.group, port.member), &introduction.in_groups)) {
                let is_witness = introduction.is_witness_in(port.group);
                (port.deliver)(PeerEvent::Hello { hello: Box::new(peer.clone()), is_witness });
            }
        }
    }

    /// Delivers a message to its group. A misaddressed message is dropped and counted, but is no
    /// error: this node may not run the group yet, and other groups share the connection.
    pub(super) fn receive(
        &self,
        shared: &Shared,
        peer: &Hello,
        frame: &Frame,
        body: &bytes::Bytes,
        lane: SendLane,
    ) -> Result<(), PeerFault> {
        let Some(port) = self.get(frame.group) else {
            shared.metrics.dropped(Dropped::NoSuchGroup.label());
            return Ok(());
        };
        let addressee = (frame.cluster, frame.epoch, frame.to);
        if addressee != (port.cluster, port.epoch, port.member)
            || !port.is_on(frame.from, &peer.name)
        {
            shared.metrics.dropped(Dropped::WrongMemberOfGroup.label());
            return Ok(());
        }
        let message = Box::new(decode_message(body)?);
        shared.in_groups.heard(port.group, port.member, (frame.from, peer.boot), &message);
        let bytes = u32::try_from(body.len().max(1)).unwrap_or(u32::MAX);
        let inbox = Arc::clone(&port.inboxes[lane_number(lane)]);
        let Ok(permit) = inbox.try_acquire_many_owned(bytes) else {
            shared.metrics.dropped(Dropped::GroupBusy.label());
            return Ok(());
        };
        (port.deliver)(PeerEvent::Message { from: frame.from, message, permit });
        Ok(())
    }

    /// Notifies each group that a node's process has died, which allows an early pre-vote.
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
    /// Returns the additional groups' send queues for this peer.
    pub(super) fn group_queues(&self, lane: SendLane) -> &GroupQueues {
        &self.group_queues[lane_number(lane)]
    }
}

impl Peers {
    /// Starts delivering messages to an additional group.
    pub(crate) fn open_port(&self, port: &Arc<Port>) {
        let mut ports = self.shared.groups.0.write().unwrap_or_else(PoisonError::into_inner);
        ports.insert(port.group, Arc::clone(port));
        drop(ports);
        // A hello may have arrived while the group was opening.
        port.add_records(self.shared.in_groups.of(port.group, port.member));
    }

    /// Like [`Peers::follow`], for an additional group.
    pub(crate) fn follow_in(&self, port: &Port, membership: &Membership) {
        port.follow(membership);
        self.shared.in_groups.follow(port.group, membership);
    }

    /// Stops delivering messages to a group.
    pub(crate) fn close_port(&self, port: &Port) {
        let mut ports = self.shared.groups.0.write().unwrap_or_else(PoisonError::into_inner);
        ports.remove(&port.group);
    }

    /// Like [`Peers::send`], within an additional group.
    pub(crate) fn send_in(
        &self,
        port: &Arc<Port>,
        to: MemberId,
        message: Message,
        lane: SendLane,
    ) -> Result<(), Box<Message>> {
        let peer = port.node_of(to).and_then(|node| self.shared.peer(&node));
        let pushed = match peer {
            Some(peer) => peer.group_queues(lane).push(port, to, message),
            None => Err((Dropped::PeerDown, Box::new(message))),
        };
        pushed.map_err(|(reason, message)| {
            self.shared.metrics.dropped(reason.label());
            message
        })
    }
}

#[cfg(test)]
#[path = "groups_tests.rs"]
mod tests;
