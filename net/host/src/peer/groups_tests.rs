use super::*;
use bytes::Bytes;
use holdfast_consensus::{Term, Ticket};

fn port(group: u64, to: &Arc<Mutex<Vec<MemberId>>>) -> Arc<Port> {
    let heard = Arc::clone(to);
    let deliver: Deliver = Arc::new(move |event| {
        if let PeerEvent::Undelivered(member, _) = event {
            heard.lock().expect("unpoisoned").push(member);
        }
    });
    let place = Place { cluster: ClusterId(7), epoch: 3, group, member: MemberId(100 + group) };
    Port::new(place, deliver)
}

fn forward(len: usize) -> Message {
    let command = Bytes::from(vec![0; len]);
    Message::Forward { ticket: Ticket(1), term: Term(1), command, within: 1 }
}

#[test]
fn groups_take_turns_and_a_full_one_leaves_room_to_the_others() {
    let (guests, heard) = (Guests::default(), Arc::default());
    let (one, two) = (port(1, &heard), port(2, &heard));
    let to = MemberId(9);
    assert!(matches!(guests.push(&one, to, forward(1)), Err(("peer_down", _))));
    guests.set_up(true);
    let most = QUEUE_BYTES / (1 << 20);
    for _ in 0..most - 1 {
        assert!(guests.push(&one, to, forward(1 << 20)).is_ok());
    }
    assert!(matches!(guests.push(&one, to, forward(1 << 20)), Err(("peer_queue_full", _))));
    assert!(guests.push(&two, to, forward(1)).is_ok());
    // The small message of the second group waits for one share of the first, not for all of it.
    let turn = || guests.try_take().map(|share| (share.port.group, share.messages.len()));
    assert_eq!((turn(), turn(), turn()), (Some((1, 1)), Some((2, 1)), Some((1, 1))));
    // The connection ends: whoever waits for an answer hears of it.
    guests.set_up(false);
    assert_eq!(heard.lock().expect("unpoisoned").len(), most - 3);
    assert!(guests.try_take().is_none());
}

#[test]
fn a_member_is_on_one_node_and_a_newcomer_is_believed() {
    let port = port(1, &Arc::default());
    port.follow(&Membership::of_voters([(MemberId(1), "n1".to_owned())]));
    assert!(port.is_on(MemberId(1), "n1") && !port.is_on(MemberId(1), "n2"));
    assert!(port.is_on(MemberId(5), "n2") && !port.is_on(MemberId(5), "n1"));
    assert_eq!(port.node_of(MemberId(5)).as_deref(), Some("n2"));
    let frame = port.frame_to(MemberId(5));
    assert_eq!((frame.group, frame.from, frame.to), (1, MemberId(101), MemberId(5)));
}
