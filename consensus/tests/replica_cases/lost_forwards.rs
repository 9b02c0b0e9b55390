//! A forwarded write survives a lost request or response, and takes effect at most once.

use crate::common::replica_cases::cluster;
use crate::world::{MS, SECOND, World, advance};
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::{Message, Outcome};

/// The world proposes an even value as an ordinary command, and an odd one as a unique command.
const VALUES: [u64; 2] = [2, 3];

fn is_command(message: &Message) -> bool {
    matches!(message, Message::Forward { command, .. } if !command.is_empty())
}

fn is_response(message: &Message) -> bool {
    matches!(message, Message::ForwardReply { .. })
}

/// Writes through a follower, and intercepts some messages during the first moments.
fn write_while_losing(value: u64, is_lost: fn(&Message) -> bool) -> (World, usize, usize) {
    let mut world = cluster(3);
    let leader = world.leader().expect("there is a leader");
    let follower = (leader + 1) % 3;
    world.intercept = Some(is_lost);
    world.submit(follower, Some(value), 10 * SECOND);
    advance(&mut world, 20 * MS);
    world.intercept = None;
    assert!(!world.intercepted.is_empty());
    (world, leader, follower)
}

#[test]
fn write_survives_a_lost_request_or_response() {
    for value in VALUES {
        for is_lost in [is_command, is_response] {
            let (mut world, ..) = write_while_losing(value, is_lost);
            advance(&mut world, 100 * MS);
            assert_eq!(world.acked, [value]);
            world.check_converged();
        }
    }
}

#[test]
fn request_that_arrives_after_its_inquiry_has_no_effect() {
    for value in VALUES {
        let (mut world, ..) = write_while_losing(value, is_command);
        advance(&mut world, SECOND);
        for (from, to, message) in std::mem::take(&mut world.intercepted) {
            world.deliver(from, to, message);
        }
        advance(&mut world, SECOND);
        assert_eq!(world.acked, [value]);
        world.check_converged();
    }
}

/// The restarted member does not know the ticket, and rejects the inquiry although the command has committed.
#[test]
fn inquiry_at_a_restarted_leader_causes_no_retry() {
    let (mut world, leader, _) = write_while_losing(VALUES[0], is_response);
    world.crash(leader);
    world.start(leader);
    advance(&mut world, 15 * SECOND);
    assert!(world.unknown.contains(&VALUES[0]), "{:?}", world.last_outcome);
    world.check_converged();
}

/// The sender finds its command among the entries that it applies.
#[test]
fn unique_write_needs_no_repeated_response() {
    let (mut world, ..) = write_while_losing(VALUES[1], is_response);
    world.intercept = Some(is_response);
    advance(&mut world, 100 * MS);
    assert_eq!(world.acked, [VALUES[1]]);
    world.check_converged();
}

#[test]
fn lost_rejection_during_a_transfer_is_retried() {
    let mut world = cluster(3);
    let leader = world.leader().expect("there is a leader");
    let target = (leader + 2) % 3;
    world.cuts.insert((leader, target));
    let transfer = world.call(leader, Call::Transfer { to: world.members[target].id });
    world.intercept = Some(is_response);
    world.submit((leader + 1) % 3, Some(VALUES[0]), 10 * SECOND);
    advance(&mut world, 200 * MS);
    world.intercept = None;
    advance(&mut world, 400 * MS);
    assert_eq!(world.outcomes[&transfer], Outcome::NotCommitted(Refusal::Busy));
    assert_eq!(world.acked, [VALUES[0]]);
}

#[test]
fn slow_commit_does_not_repeat_the_command() {
    let mut world = cluster(3);
    let follower = (world.leader().expect("there is a leader") + 1) % 3;
    world.faults.slow_log = 2 * SECOND;
    world.submit(follower, Some(VALUES[0]), 10 * SECOND);
    world.intercept = Some(is_command);
    advance(&mut world, 9 * SECOND);
    assert_eq!(world.acked, [VALUES[0]]);
    assert_eq!(world.intercepted, []);
    assert!(world.stats.get("repeated-forward") < 20, "{:?}", world.stats);
}

#[test]
fn write_does_not_wait_for_the_state_machine_of_the_leader() {
    for value in VALUES {
        let mut world = cluster(3);
        let leader = world.leader().expect("there is a leader");
        world.members[leader].machine.fail_writes(u32::MAX);
        world.submit((leader + 1) % 3, Some(value), 10 * SECOND);
        advance(&mut world, 200 * MS);
        assert_eq!((world.leader(), &world.acked[..]), (Some(leader), &[value][..]));
    }
}

/// A later leader could still put another entry at its index.
#[test]
fn uncommitted_entry_is_not_reported_as_committed() {
    let mut world = cluster(3);
    let leader = world.leader().expect("there is a leader");
    world.intercept = Some(|message| {
        matches!(message, Message::ForwardCommitted { .. })
            || matches!(message, Message::Append { entries, .. } if !entries.is_empty())
    });
    world.submit((leader + 1) % 3, Some(VALUES[0]), 10 * SECOND);
    advance(&mut world, 250 * MS);
    assert!(world.stats.get("repeated-forward") > 0, "{:?}", world.stats);
    let is_report = |message: &Message| matches!(message, Message::ForwardCommitted { .. });
    assert!(!world.intercepted.iter().any(|(.., message)| is_report(message)));
}
