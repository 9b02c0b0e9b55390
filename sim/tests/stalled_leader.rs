//! A leader with a stalled disk resigns only if a current voter has a faster one.

use crate::common::damage::{SECOND, put};
use crate::common::script::NAMES;
use holdfast_consensus::Micros;
use holdfast_consensus::job::{Call, Lane};
use holdfast_sim::profile::Setup;
use holdfast_sim::trace::Trace;
use holdfast_sim::world::World;

const HOLDS: &str = "every property holds";
/// Enough for a write and its acknowledgement.
const MOMENT: Micros = 10_000;

#[test]
fn leader_does_not_resign_for_the_disk_of_a_former_voter() {
    let mut script = World::scripted(1, &NAMES, Setup::quiet(3), Trace::default());
    script.start_all();
    script.run_until_serving().expect(HOLDS);
    script.run_for(2 * SECOND).expect(HOLDS);
    let leader = script.leader().expect("it serves");
    let slow = (leader + 1) % 3;
    let term = script.status(leader).expect("it runs").hard.term;

    script.stall_lane(slow, Lane::Log);
    script.ask_for_voters(&[leader, slow]).expect(HOLDS);
    script.run_for(MOMENT).expect(HOLDS);
    // Only the outgoing voter stores this write.
    script.stall_lane(leader, Lane::Log);
    let command = put(0).encode(None).expect("it encodes");
    script.call(leader, Call::Propose { command }, SECOND).expect(HOLDS);
    script.run_for(MOMENT).expect(HOLDS);
    // The slow voter stores the joint configuration and nothing more, which ends the joint phase.
    script.free_lane(slow, Lane::Log);
    script.run_for(1).expect(HOLDS);
    script.stall_lane(slow, Lane::Log);
    script.run_for(SECOND).expect(HOLDS);
    let status = script.status(leader).expect("it runs");
    assert_eq!(status.membership.members().len(), 2);
    assert_eq!(status.hard.term, term);
    assert_eq!(script.leader(), Some(leader));

    script.free_lane(slow, Lane::Log);
    script.run_for(5 * SECOND).expect(HOLDS);
    assert!(script.summary().marks.contains("event-stepped-down-write-stalled"));
}
