//! A method of the store that hangs holds up only its own work. These tests need real threads and locks.

use crate::cluster::{Cluster, soon};
use crate::hooked::{Hooks, Member, sum};
use holdfast::{Builder, ErrorKind};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tokio::sync::Notify;

/// Makes a step hang until this value is dropped.
struct Hang {
    has_begun: Arc<Notify>,
    _release: mpsc::Sender<()>,
}

impl Hang {
    fn new(hooks: &Hooks, step: &'static str) -> Self {
        let (release, released) = mpsc::channel();
        let released = Mutex::new(released);
        let has_begun = Arc::new(Notify::new());
        let begins = Arc::clone(&has_begun);
        hooks.set(move |name| {
            if name == step {
                begins.notify_one();
                released.lock().expect("no panic").recv().expect_err("nothing is sent");
            }
            Ok(())
        });
        Self { has_begun, _release: release }
    }
}

/// Writes until an export hangs. The member must then still write, read and stop.
async fn serves_and_stops_during_an_export(adjust: fn(Builder) -> Builder) {
    let cluster = Cluster::new(1);
    let hooks = Hooks::default();
    let hang = Hang::new(&hooks, "export");
    let host: Member = hooks.start(&cluster, 1, adjust).await;
    let write = async {
        loop {
            host.execute(&0).await.expect("a quorum");
        }
    };
    tokio::select! {
        () = soon(hang.has_begun.notified()) => {}
        () = write => {}
    }
    for expected in 1..=20 {
        assert_eq!(host.execute(&1).await, Ok(expected));
        assert_eq!(sum(&host).await, Ok(expected));
    }
    assert_eq!(soon(host.stop()).await, Ok(()));
}

#[tokio::test]
async fn the_export_for_a_comparison_blocks_no_call_and_no_stop() {
    serves_and_stops_during_an_export(|it| it).await;
}

#[tokio::test]
async fn the_export_for_a_snapshot_blocks_no_call_and_no_stop() {
    serves_and_stops_during_an_export(|it| it.compare_states(Duration::MAX).snapshot_entries(4))
        .await;
}

#[tokio::test]
async fn the_export_for_a_backup_ends_its_call_at_a_stop() {
    let cluster = Cluster::new(1);
    let hooks = Hooks::default();
    let hang = Hang::new(&hooks, "export");
    let host: Member = hooks.start(&cluster, 1, |it| it.compare_states(Duration::MAX)).await;
    let stop = async {
        soon(hang.has_begun.notified()).await;
        soon(host.stop()).await
    };
    let (backup, stopped) =
        tokio::join!(soon(host.backup(cluster.root.path().join("backup"))), stop);
    assert_eq!((backup.map_err(|error| error.kind()), stopped), (Err(ErrorKind::Stopped), Ok(())));
}

#[test]
fn a_hung_command_holds_no_thread_of_a_read_and_bounds_a_stop() {
    const POOL_THREADS: usize = 2;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime =
        runtime.enable_all().max_blocking_threads(POOL_THREADS).build().expect("a runtime");
    runtime.block_on(async {
        let cluster = Cluster::new(1);
        let hooks = Hooks::default();
        let host: Member = hooks.start(&cluster, 1, |it| it).await;
        assert_eq!(host.execute(&1).await, Ok(1));
        let hang = Hang::new(&hooks, "apply");
        tokio::select! {
            () = soon(hang.has_begun.notified()) => {}
            result = host.execute(&1) => panic!("{result:?}"),
        }
        let hasty = host.with_timeout(Duration::from_millis(50));
        for _ in 0..2 * POOL_THREADS {
            let read = hasty.read_stale(|_| ()).await;
            assert_eq!(read.map_err(|error| error.kind()), Err(ErrorKind::Unavailable));
        }
        soon(tokio::task::spawn_blocking(|| ())).await.expect("the pool has a thread");
        let stopped = soon(hasty.stop()).await;
        assert_eq!(stopped.map_err(|error| error.kind()), Err(ErrorKind::Unknown));
        drop(hang);
        assert_eq!(soon(host.stop()).await, Ok(()));
    });
}
