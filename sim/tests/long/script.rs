//! A scripted restart with many amounts of free space.

use crate::common::script::{NAMES, write};
use holdfast_log::mem_disk::SECTOR;
use holdfast_sim::profile::{Limits, Setup};
use holdfast_sim::trace::Trace;
use holdfast_sim::world::World;
use holdfast_sim::world::script::Script;

/// A restart copies the entries after the last watermark into one reserved segment. The write with
/// which a follower catches up can be larger than that, so its watermark must not wait for space.
#[test]
fn follower_restarts_on_a_disk_that_filled_while_it_caught_up() {
    let leave = |script: &Script, node, bytes: u64| {
        let disk = script.disk(node);
        disk.set_budget(Some(disk.used() + bytes));
    };
    for free_kib in (128..640).step_by(32) {
        let limits = Limits { append_bytes: 100 << 10, ..Limits::USUAL };
        let setup = Setup { segment_bytes: 64 << 10, limits, ..Setup::quiet(3) };
        let mut script = World::scripted(free_kib, &NAMES, setup, Trace::default());
        script.start_all();
        script.run_until_serving().expect("a healthy cluster serves");
        let leader = script.leader().expect("serving");
        let follower = (leader + 1) % 3;
        leave(&script, follower, 0);
        (0..300).for_each(|_| write(&mut script, leader, "k", &"x".repeat(3_000)));
        leave(&script, follower, free_kib << 10);
        script.run_for(3_000_000).expect("every property holds");
        script.crash(follower, free_kib % 64 == 0);
        leave(&script, follower, SECTOR as u64);
        script.start(follower).expect("every property holds");
        assert!(script.is_running(follower), "it does not start after {free_kib} KiB were freed");
    }
}
