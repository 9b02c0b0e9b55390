//! Waits, subscriptions and terms of leadership.

use crate::cluster::{Cluster, Counter, eventually, soon, stop_all};
use crate::commands::Sink;
use holdfast::{App, ErrorKind, Host, Leadership};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

/// Makes this member the leader, whatever elections happen meanwhile.
async fn lead<A: App>(host: &Host<A>) -> Leadership<A> {
    eventually(async || {
        host.transfer(host.name()).await.expect("a quorum");
        tokio::time::timeout(std::time::Duration::from_secs(2), host.leadership()).await
    })
    .await
    .expect("the member runs")
}

#[tokio::test]
async fn a_subscription_continues_exactly_after_its_state() {
    let cluster = Cluster::new(3);
    let hosts = cluster.start_all::<Counter>().await;
    let writes = async {
        for amount in 1..=50_u64 {
            for host in &hosts[..2] {
                host.execute_once(u128::from(amount), &amount).await.unwrap();
            }
        }
    };
    let follow = async {
        hosts[2].wait_for(|counter| counter.0 >= 10).await.unwrap();
        let (mut total, mut commands) = hosts[2].subscribe(|counter| counter.0).await.unwrap();
        let mut index = 0;
        while total < 1275 {
            let applied = commands.next().await.unwrap();
            total += applied.command;
            assert!(applied.reply == total && applied.context.index() > index, "{applied:?}");
            index = applied.context.index();
        }
        commands
    };
    let ((), mut commands) = soon(async { tokio::join!(writes, follow) }).await;
    let (waited, ()) = tokio::join!(hosts[2].wait_for(|_| false), stop_all(&hosts));
    assert_eq!(waited.unwrap_err().kind(), ErrorKind::Stopped);
    assert_eq!(commands.next().await.unwrap_err().kind(), ErrorKind::Stopped);
}

#[tokio::test]
async fn a_slow_subscriber_is_told_and_a_snapshot_wakes_a_waiter() {
    let cluster = Cluster::new(1);
    let start = async |n| {
        cluster.start_with::<Sink>(n, cluster.builder(n).snapshot_entries(4)).await.unwrap()
    };
    let first = start(1).await;
    let ((), mut commands) = first.subscribe(|_| ()).await.unwrap();
    for _ in 0..80 {
        first.execute(&"x".repeat(512 << 10)).await.unwrap();
    }
    let mut received = 0;
    let error = loop {
        match soon(commands.next()).await {
            Ok(_) => received += 1,
            Err(error) => break error,
        }
    };
    assert_eq!((received, error.kind()), (31, ErrorKind::Lagged));

    let second = start(2).await;
    let joined = async { tokio::join!(second.wait_for(|sink| sink.0 == 80), first.join("n2")) };
    assert_eq!(soon(joined).await, (Ok(()), Ok(())));
    assert!(!second.metrics().contains("\nholdfast_first_log_index 1\n"), "n2 got a snapshot");
    stop_all(&[first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_a_leadership_never_commit_in_a_later_term() {
    let cluster = Cluster::new(3);
    let hosts = cluster.start_all::<Counter>().await;
    let old = lead(&hosts[0]).await;
    let task = old.run_until_lost(std::future::pending::<()>());
    let (ended, successor) = soon(async { tokio::join!(task, lead(&hosts[1])) }).await;
    assert!(ended.is_none() && successor.term() > old.term());
    assert_eq!(old.execute(&1).await.unwrap_err().kind(), ErrorKind::LeadershipLost);

    // Leading again does not revive the earlier term.
    let new = lead(&hosts[0]).await;
    assert_eq!(old.execute(&1).await.unwrap_err().kind(), ErrorKind::LeadershipLost);
    assert_eq!(old.run_until_lost(hosts[0].execute(&1)).await, None);

    // This task blocks, so it is not dropped in time. Only the term of its call can stop the command.
    let late = async {
        hosts[1].transfer("n2").await.unwrap();
        hosts[0].execute(&1).await.map_err(|error| error.kind())
    };
    let task = async { block_in_place(|| Handle::current().block_on(late)) };
    assert_eq!(new.run_until_lost(task).await, Some(Err(ErrorKind::LeadershipLost)));
    assert_eq!(hosts[0].execute_once("outside", &5).await, Ok(5));
    stop_all(&hosts).await;
}
