//! Joins, removals, leadership transfer and additional groups.

use crate::cluster::{Cluster, Command, INITIAL, List, TIMEOUT, accepted, finish, retry};
use holdfast_host::{GroupError, MembershipRequest, Unfulfilled};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_joins_after_compaction_gets_a_snapshot() {
    let mut cluster = Cluster::new();
    for name in INITIAL {
        cluster.start_with(name, |builder| builder.snapshot_entries(4)).await;
    }
    cluster.ready().await;
    // The log is compacted in whole segments, so the commands must fill one.
    let mut expected = Vec::new();
    retry(async || {
        let value = u32::try_from(expected.len()).unwrap();
        let command = Command::PushPadded(value, "x".repeat(512 << 10));
        accepted(async || cluster.host("n1").execute(&command, TIMEOUT).await).await;
        expected.push(value);
        let first = INITIAL.map(|name| cluster.host(name).status().replica.clone().unwrap().first);
        first
            .iter()
            .all(|first| first.0 > 1)
            .then_some(())
            .ok_or(format!("logs start at {first:?}"))
    })
    .await;

    // With the default interval, n4 takes no snapshot of its own.
    cluster.start("n4").await;
    cluster.change_members(MembershipRequest::Join { name: "n4".into(), votes: false }).await;
    cluster.ready().await;
    assert_eq!(cluster.list("n4").await, expected);
    assert!(cluster.host("n4").status().replica.as_ref().unwrap().snapshot.0 > 1);
    assert_eq!(cluster.members("n4").await, [&INITIAL[..], &["n4"]]);

    cluster.stop("n4").await;
    cluster.start("n4").await;
    cluster.ready().await;
    assert_eq!(cluster.list("n4").await, expected);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_to_each_member_in_turn() {
    let cluster = Cluster::of_three().await;
    for (name, value) in INITIAL.into_iter().zip(1..) {
        cluster.transfer(name).await;
        assert_eq!(cluster.push("n1", value).await, value as usize);
    }
    assert_eq!(cluster.list("n2").await, [1, 2, 3]);
    let unknown = cluster.host("n3").transfer("n9", TIMEOUT).await;
    assert!(matches!(unknown, Err(Unfulfilled::NoMember { .. })), "{unknown:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_stops_and_the_others_continue() {
    let cluster = Cluster::of_three().await;
    cluster.push("n3", 1).await;
    for (removed, remaining) in [("n3", &["n1", "n2"][..]), ("n2", &["n1"])] {
        // The first member to leave is a follower, and the second is the leader.
        cluster.transfer("n2").await;
        cluster
            .change_members(MembershipRequest::Leave { name: removed.into(), lost: false })
            .await;
        finish("the removed member to stop", cluster.host(removed).stopped()).await.unwrap();
        assert_eq!(cluster.members("n1").await, [remaining, &[]]);
    }
    cluster.push("n1", 2).await;
    assert_eq!(cluster.list("n1").await, [1, 2]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_group_has_its_own_state_and_follows_a_join() {
    let mut cluster = Cluster::of_three().await;
    let [a, b, c] = INITIAL.map(|name| cluster.host(name).open_app::<List>(7));
    let (first, ..) = finish("the group", async { tokio::try_join!(a, b, c) }).await.unwrap();
    assert!(matches!(cluster.host("n1").open_app::<List>(7).await, Err(GroupError::Open(7))));
    cluster.push("n1", 1).await;
    accepted(async || first.execute(&Command::Push(70), TIMEOUT).await).await;

    cluster.start("n4").await;
    cluster.change_members(MembershipRequest::Join { name: "n4".into(), votes: true }).await;
    let fourth = finish("the group on n4", cluster.host("n4").open_app::<List>(7)).await.unwrap();
    retry(async || match fourth.view().membership() {
        membership if membership.voters.len() == 4 => Ok(()),
        membership => Err(format!("{membership:?}")),
    })
    .await;
    accepted(async || fourth.execute(&Command::Push(71), TIMEOUT).await).await;
    for group in [first, fourth] {
        assert_eq!(
            accepted(async || group.read(|list| list.0.clone(), TIMEOUT).await).await,
            [70, 71]
        );
    }
    assert_eq!(cluster.list("n4").await, [1]);
    cluster.stop_all().await;
}
