//! The alarm for disks and links that are slower than the election timeouts.

use crate::common::nodes::led_by_n1;
use crate::common::status::labelled;
use crate::common::{Cluster, Testbed, done, eventually, get_json, http, sleep, stdout};
use holdfast_sim_node::testbed::links;
use std::time::Duration;

/// Writes until a node has the alarm, or no longer has it.
fn write_until_alarm(cluster: &Cluster, node: u16, is_raised: bool) {
    eventually(&format!("the alarm is {is_raised}"), || {
        http(cluster.port, "PUT", "/v1/kv/k", b"v");
        let alarm = labelled(cluster.port + node, "holdfast_alarm", "short_timers");
        (alarm == Some(is_raised.into())).then_some(())
    });
}

#[test]
fn a_disk_that_is_slower_than_the_timers_raises_an_alarm_until_it_recovers() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path(), &[]);
    trio.delay_syncs(2, Duration::from_millis(400));
    write_until_alarm(&trio, 2, true);
    let report = stdout(&trio.run_at(0, &["health"]));
    for part in ["alarm on n3: its log writes take at least 40", "election_min_ms (150)"] {
        assert!(report.contains(part), "{part}: {report}");
    }
    trio.delay_syncs(2, Duration::ZERO);
    write_until_alarm(&trio, 2, false);
    done(&trio.run_at(0, &["health", "--strict", "--wait"]));
}

#[test]
fn a_slow_disk_raises_the_alarm_through_any_group_and_any_group_ends_it() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path(), &[]);
    done(&trio.run(&["stream", "create", "orders", "--timeout", "60"]));
    sleep(Duration::from_secs(2));
    trio.delay_syncs(2, Duration::from_millis(400));
    eventually("the alarm", || {
        trio.run_at(0, &["stream", "append", "orders", "a"]);
        (labelled(trio.port + 2, "holdfast_alarm", "short_timers") == Some(1)).then_some(())
    });
    trio.delay_syncs(2, Duration::ZERO);
    write_until_alarm(&trio, 2, false);
}

#[test]
fn links_that_are_slower_than_the_timers_raise_an_alarm() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = led_by_n1(dir.path(), &[]);
    links::set_delay(Duration::from_millis(90));
    let alarm = eventually("the alarm", || {
        Some(get_json(trio.port, "/v1/status")["alarms"][0].as_str()?.to_owned())
    });
    assert!(alarm.contains("round trips to n") && alarm.contains("raise"), "{alarm}");
    links::set_delay(Duration::ZERO);
    done(&trio.run_at(0, &["health", "--strict", "--wait"]));
}
