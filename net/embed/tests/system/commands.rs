//! Commands, retries, reads and their errors.

use crate::cluster::{Cluster, Counter, eventually, soon, stop_all};
use holdfast::{App, Context, ErrorKind};
use std::time::Duration;

#[tokio::test]
async fn a_retry_on_any_member_returns_the_first_reply_even_after_a_restart() {
    let cluster = Cluster::new(3);
    for _ in 0..2 {
        let hosts = cluster.start_all::<Counter>().await;
        for host in &hosts {
            assert_eq!(host.execute_once("a", &5).await, Ok(5));
            assert_eq!(host.execute_once("b", &5).await, Ok(10));
        }
        let reused = hosts[0].execute_once("a", &6).await.unwrap_err();
        assert_eq!((reused.kind(), reused.is_safe_to_retry()), (ErrorKind::Conflict, false));
        assert_eq!(hosts[1].read(|counter| counter.0).await, Ok(10));
        stop_all(&hosts).await;
    }
}

#[tokio::test]
async fn calls_wait_for_the_cluster_and_say_why_they_fail() {
    let cluster = Cluster::new(2);
    let first = cluster.start::<Counter>(1).await;
    eventually(async || {
        let error = first.with_timeout(Duration::from_secs(1)).execute(&1).await.unwrap_err();
        assert_eq!((error.kind(), error.is_safe_to_retry()), (ErrorKind::Unavailable, true));
        error.to_string().contains("n2").ok_or(error)
    })
    .await;
    let (read, second) = tokio::join!(first.read(|counter| counter.0), cluster.start(2));
    assert_eq!(read, Ok(0));
    stop_all(&[first.clone(), second]).await;
    assert_eq!(first.execute(&1).await.unwrap_err().kind(), ErrorKind::Stopped);
    assert_eq!(first.read_stale(|_| ()).await.unwrap_err().kind(), ErrorKind::Stopped);
    let weak = cluster.start_with::<Counter>(1, cluster.builder(1).peer_token("short")).await;
    assert_eq!(weak.unwrap_err().kind(), ErrorKind::Invalid);
}

/// Counts its commands, and replies with their index and log time.
#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Sink(pub(crate) usize);

impl App for Sink {
    type Command = String;
    type Reply = (u64, Duration);

    fn apply(&mut self, _: String, context: &Context) -> Self::Reply {
        self.0 += 1;
        (context.index(), context.time())
    }
}

#[tokio::test]
async fn index_and_time_advance_and_an_oversized_command_is_invalid() {
    let cluster = Cluster::new(1);
    let host = cluster.start::<Sink>(1).await;
    let before = host.execute(&String::new()).await.unwrap();
    for bytes in [2 << 20, 80 << 20] {
        let error = host.execute(&"x".repeat(bytes)).await.unwrap_err();
        assert_eq!((error.kind(), error.is_safe_to_retry()), (ErrorKind::Invalid, false));
    }
    let after = host.execute(&String::new()).await.unwrap();
    assert!(before.0 < after.0 && before.1 < after.1, "{before:?} {after:?}");
    host.stop().await.unwrap();
}

/// Remembers a request id for four seconds.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Forgetful;

impl App for Forgetful {
    type Command = ();
    type Reply = ();
    const RETRY_WINDOW: Duration = Duration::from_secs(4);

    fn apply(&mut self, (): (), _: &Context) {}
}

#[tokio::test]
async fn an_unknown_outcome_is_safe_to_retry_only_while_its_id_is_remembered() {
    let cluster = Cluster::new(1);
    let host = cluster.start::<Forgetful>(1).await;
    host.execute(&()).await.unwrap();
    for (seconds, is_safe) in [(1, true), (3, false)] {
        // The reader keeps the command from being applied.
        let (release, released) = std::sync::mpsc::channel();
        let (enter, entered) = tokio::sync::oneshot::channel();
        let reader = host.read(move |_| enter.send(()).map(|()| released.recv()));
        let (_, error) = tokio::join!(reader, async {
            entered.await.unwrap();
            let hasty = host.with_timeout(Duration::from_secs(seconds));
            let result = hasty.execute_once(host.request_id(), &()).await;
            release.send(()).unwrap();
            result.unwrap_err()
        });
        assert_eq!((error.kind(), error.is_safe_to_retry()), (ErrorKind::Unknown, is_safe));
    }
    host.stop().await.unwrap();
}

/// The runtime has one worker, which must stay free to release the slow reader.
#[tokio::test]
async fn a_slow_reader_blocks_no_worker() {
    let cluster = Cluster::new(1);
    let host = cluster.start::<Counter>(1).await;
    let (release, released) = std::sync::mpsc::channel();
    let (enter, entered) = tokio::sync::oneshot::channel();
    let slow = host.read(move |_| enter.send(()).map(|()| released.recv()));
    let others = async {
        entered.await.unwrap();
        let pause = |millis| tokio::time::sleep(Duration::from_millis(millis));
        let read = async {
            pause(100).await;
            host.read_stale(|_| ()).await
        };
        tokio::join!(host.execute(&1), read, async {
            pause(300).await;
            release.send(())
        })
    };
    let results = soon(async { tokio::join!(slow, others) }).await;
    assert_eq!(results, (Ok(Ok(Ok(()))), (Ok(1), Ok(()), Ok(()))));
    host.stop().await.unwrap();
}

#[tokio::test]
async fn a_read_behind_a_slow_reader_times_out() {
    let cluster = Cluster::new(1);
    let host = cluster.start::<Counter>(1).await;
    host.execute_once("first", &1).await.unwrap();
    let ((starts, started), (release, released)) =
        (tokio::sync::oneshot::channel(), std::sync::mpsc::channel::<()>());
    let slow = host.read_stale(move |_| (starts.send(()), released.recv()));
    let impatient = async {
        started.await.unwrap();
        let host = host.with_timeout(std::time::Duration::from_millis(100));
        let error = crate::cluster::eventually(async || {
            host.execute(&1).await.unwrap_err();
            host.read_stale(|_| ()).await.err().ok_or("no command waits yet")
        });
        assert_eq!(error.await.kind(), ErrorKind::Unavailable);
        drop(release);
    };
    assert!(tokio::join!(slow, impatient).0.is_ok());
    stop_all(&[host]).await;
}
