//! The deadlines that release 0.2.0 has left pending fire under this build, and those that have fired do not repeat.
//! The `README.md` beside the archive describes it.

use crate::cluster::{Cluster, soon, stop_all};
use crate::reminders::Reminders;
use holdfast::Host;
use std::fs;

const ARCHIVE: &[u8] = include_bytes!("../../../tests/fixtures/1440af85/embedder.tar.xz");

/// A state that the release has read.
fn released_state(fixture: &Cluster, file: &str) -> Reminders {
    let state = fs::read(fixture.root.path().join(file)).expect("the fixture has it");
    serde_json::from_slice(&state).expect("JSON")
}

/// Asserts that the reminder `soon` fires once on every member, and that the rest of the release's state is unchanged.
async fn continues_from(released: &Reminders, hosts: &[Host<Reminders>]) {
    let mut expected = released.clone();
    let due = expected.pending.remove("soon").expect("the release has left it pending");
    expected.rounds += 1;
    for host in hosts {
        let has_fired = host.wait_for(|it| it.fired.iter().any(|fired| fired.name == "soon"));
        soon(has_fired).await.expect("the member runs");
        let mut state = host.read(Reminders::clone).await.expect("a quorum");
        let last = state.fired.pop().expect("it has fired");
        assert_eq!((last.name.as_str(), last.due), ("soon", due));
        assert!(last.at >= due, "{last:?}");
        assert_eq!(state, expected);
    }
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_pending_deadline_of_0_2_0_fires_once() {
    let cluster = Cluster::unpacked(ARCHIVE);
    let released = released_state(&cluster, "state.json");
    // n1 starts from its checkpoint, n2 from its snapshot, and n3 replays its log.
    fs::remove_file(cluster.directory(2).join("store/checkpoint")).expect("it exists");
    // The second start reads what this build wrote during the first.
    for _ in 0..2 {
        continues_from(&released, &cluster.start_all().await).await;
    }
}

#[tokio::test]
async fn a_killed_member_of_0_2_0_replays_its_deadlines_without_its_peers() {
    let cluster = Cluster::unpacked(ARCHIVE);
    cluster.builder(3).recover::<Reminders>().await.expect("recovered");
    continues_from(&released_state(&cluster, "state.json"), &[cluster.start(3).await]).await;
}

#[tokio::test]
async fn a_deadline_in_a_backup_of_0_2_0_fires_after_the_restore() {
    let old = Cluster::unpacked(ARCHIVE);
    let new = Cluster::new(1);
    let builder = new.builder(1).restore_from(old.root.path().join("backup"));
    let host = new.start_with(1, builder).await.expect("it starts");
    continues_from(&released_state(&old, "backup.json"), &[host]).await;
}
