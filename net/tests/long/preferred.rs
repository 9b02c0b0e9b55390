//! Preferred leaders.

use crate::common::streams::said;
use crate::common::{Cluster, Testbed, done, eventually, get_json, sleep};
use std::time::Duration;

/// The leaders of the metadata group and of the streams group, as a node knows them.
fn leaders(cluster: &Cluster, node: u16) -> [String; 2] {
    let status = get_json(cluster.port + node, "/v1/status?scope=local");
    let leaders = [&status["leader"], &status["groups"][0]["leader"]];
    leaders.map(|leader| leader.as_str().unwrap_or_default().to_owned())
}

fn prefer(cluster: &Cluster, names: &str) {
    cluster.cluster(0, &["rules", "--prefer-leaders", names]);
}

#[test]
fn preferred_leaders_lead_every_group_also_after_a_stop() {
    let _testbed = Testbed::start();
    // Without the preference, the member ids would select the same successor both times.
    for (heir, name) in [(0, "n1"), (1, "n2")] {
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        said(&trio, "create orders");
        for name in ["n1", "n3"] {
            prefer(&trio, name);
            eventually("it leads both groups", || (leaders(&trio, 0) == [name; 2]).then_some(()));
        }
        prefer(&trio, &format!("n3,{name}"));
        sleep(Duration::from_secs(2));
        trio.stop(2);
        assert_eq!(leaders(&trio, heir), [name; 2]);
    }
}

#[test]
fn a_preferred_member_on_a_flapping_link_gets_leadership_back_ever_more_rarely() {
    const FAILURES: usize = 16;
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    for node in [3, 4] {
        cluster.start_seeded(node, &[]);
        cluster.cluster(0, &["join", &Cluster::name(node)]);
    }
    done(&cluster.run_at(0, &["health", "--wait"]));
    prefer(&cluster, "n5");
    let mut returns = 0;
    for _ in 0..FAILURES {
        sleep(Duration::from_secs(6));
        returns += usize::from(leaders(&cluster, 0)[0] == "n5");
        (0..4).for_each(|other| cluster.set_apart(4, other, true));
        sleep(Duration::from_secs(2));
        (0..4).for_each(|other| cluster.set_apart(4, other, false));
    }
    // Pauses of 5, 10, 20 and 40 seconds fit into the time of the test.
    assert!((2..=5).contains(&returns), "n5 led before {returns} of {FAILURES} failures");
}
