use super::*;
use crate::metrics::labels::Dropped;
use bytes::Bytes;
use holdfast_consensus::{Term, Ticket};
use std::assert_matches;

fn port(group: u64, to: &Arc<Mutex<Vec<MemberId>>>) -> Arc<Port> {
    let undelivered = Arc::clone(to);
    let deliver: Deliver = Arc::new(move |event| {
        if let PeerEvent::Undelivered(member, _) = event {
            undelivered.lock().expect("unpoisoned").push(member);
        }
    });
    let identity =
        LocalMember { cluster: ClusterId(7), epoch: 3, group, member: MemberId(100 + group) };
    Port::new(identity, deliver)
}

fn forward(len: usize) -> Message {
    let command = Bytes::from(vec![0; len]);
    Message::Forward { ticket: Ticket(1), term: Term(1), command, within: 1 }
}

#[test]
fn groups_take_turns_and_have_separate_limits() {
    let (group_queues, undelivered) = (GroupQueues::default(), Arc::default());
    let (one, two) = (port(1, &undelivered), port(2, &undelivered));
    let to = MemberId(9);
    assert_matches!(group_queues.push(&one, to, forward(1)), Err((Dropped::PeerDown, _)));
    group_queues.set_up(true);
    let capacity = QUEUE_BYTES / (1 << 20);
    for _ in 0..capacity - 1 {
        assert!(group_queues.push(&one, to, forward(1 << 20)).is_ok());
    }
    assert_matches!(
        group_queues.push(&one, to, forward(1 << 20)),
        Err((Dropped::PeerQueueFull, _))
    );
    assert!(group_queues.push(&two, to, forward(1)).is_ok());
    // The second group's small message waits for only one batch of the first group.
    let turn = || group_queues.try_take().map(|batch| (batch.port.group, batch.messages.len()));
    assert_eq!((turn(), turn(), turn()), (Some((1, 1)), Some((2, 1)), Some((1, 1))));
    // When the connection ends, the unsent messages are reported as undelivered.
    group_queues.set_up(false);
    assert_eq!(undelivered.lock().expect("unpoisoned").len(), capacity - 3);
    assert!(group_queues.try_take().is_none());
}

#[test]
fn member_is_bound_to_its_node_on_first_use() {
    let port = port(1, &Arc::default());
    port.follow(&Membership::of_voters([(MemberId(1), "n1".to_owned())]));
    assert!(port.is_on(MemberId(1), "n1") && !port.is_on(MemberId(1), "n2"));
    assert!(port.is_on(MemberId(5), "n2") && !port.is_on(MemberId(5), "n1"));
    assert_eq!(port.node_of(MemberId(5)).as_deref(), Some("n2"));
    let frame = port.frame_to(MemberId(5));
    assert_eq!((frame.group, frame.from, frame.to), (1, MemberId(101), MemberId(5)));
}
