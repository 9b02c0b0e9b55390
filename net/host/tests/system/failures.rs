//! Panics in the application, and corrupt or outdated directories.

use crate::cluster::{Cluster, Command, INITIAL, List, TIMEOUT, accepted, finish, retry};
use holdfast_host::{Builder, CallError};
use std::assert_matches;
use std::fs;
use std::path::Path;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

async fn single_member() -> Cluster {
    let mut cluster = Cluster::new();
    start_alone(&mut cluster).await;
    cluster
}

async fn start_alone(cluster: &mut Cluster) {
    let members = [("n1", cluster.addresses["n1"])];
    cluster.start_with("n1", |builder| builder.initial_members(members)).await;
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_apply_stops_the_replica_with_its_message() {
    let mut cluster = single_member().await;
    let host = cluster.host("n1").clone();
    cluster.push("n1", 1).await;
    // The entry is committed, so the host must not report that it had no effect.
    let result = host.execute(&Command::PushAndPanic, TIMEOUT).await;
    assert_matches!(result, Err(CallError::Unknown(_)));

    let reason = cluster.failure("n1").await;
    assert!(reason.contains("a bug in the application"), "{reason}");
    assert!(host.status().not_ready().unwrap().contains("a bug in the application"));
    assert!(host.read(|list| list.0.len(), TIMEOUT).await.is_err());
    assert!(host.view().try_read(|list| list.0.len()).is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_an_additional_group_stops_only_that_group() {
    let cluster = single_member().await;
    let group = finish("the group", cluster.host("n1").open_app::<List>(1)).await.unwrap();
    accepted(async || group.execute(&Command::Push(1), TIMEOUT).await).await;
    let result = group.execute(&Command::PushAndPanic, TIMEOUT).await;
    assert_matches!(result, Err(CallError::Unknown(_)));

    let reason = retry(async || group.status().stopped.clone().ok_or("it runs".into())).await;
    assert!(reason.contains("a bug in the application"), "{reason}");
    assert_eq!(cluster.push("n1", 2).await, 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_checkpoint_is_rejected_and_its_remedy_works() {
    let mut cluster = single_member().await;
    cluster.push("n1", 1).await;
    cluster.stop("n1").await;
    let checkpoint = cluster.dir("n1").join("store/checkpoint");
    let mut bytes = fs::read(&checkpoint).unwrap();
    bytes[20] ^= 1;
    fs::write(&checkpoint, bytes).unwrap();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let started = Builder::new("n1", cluster.dir("n1")).start_app::<List>(listener).await;
    let error = started.err().unwrap().to_string();
    assert!(error.contains("store/checkpoint is corrupt"), "{error}");

    fs::remove_file(checkpoint).unwrap();
    start_alone(&mut cluster).await;
    assert_eq!(cluster.list("n1").await, [1]);
    cluster.stop_all().await;
}

#[tokio::test]
async fn the_host_keeps_running_while_the_runtime_of_the_application_is_blocked() {
    let cluster = Cluster::of_three().await;
    // A cluster's first command awaits a barrier and the initial state. Later ones await nothing before they are submitted.
    cluster.push("n1", 0).await;
    let deadline = Instant::now() + TIMEOUT;
    while !cluster.host("n2").view().try_read(|list| list.0.contains(&1)).unwrap() {
        assert!(Instant::now() < deadline, "the write was not replicated");
        // One poll submits the call, and lets no other task of this runtime run.
        let write = std::pin::pin!(cluster.host("n1").execute(&Command::Push(1), TIMEOUT));
        drop(write.poll(&mut Context::from_waker(Waker::noop())));
        std::thread::sleep(Duration::from_millis(100));
    }
    cluster.stop_all().await;
}

#[test]
fn a_host_closes_its_peer_port_when_the_runtime_of_the_application_ends() {
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime().block_on(single_member());
    let bind = async || TcpListener::bind(cluster.addresses["n1"]).await.map_err(|e| e.to_string());
    runtime().block_on(retry(bind));
    // The task that reports the result has ended with the runtime.
    assert!(runtime().block_on(cluster.host("n1").stop()).is_err());
}

fn copy_dir(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_restored_from_an_older_copy_is_fenced() {
    let mut cluster = Cluster::of_three().await;
    let (dir, backup) = (cluster.dir("n3"), cluster.dir("backup"));
    cluster.stop("n3").await;
    copy_dir(&dir, &backup).unwrap();
    cluster.start("n3").await;
    cluster.ready().await;

    // Without n2, this write commits only after n1 has recorded n3's acknowledgement.
    cluster.transfer("n1").await;
    cluster.stop("n2").await;
    cluster.push("n1", 1).await;
    cluster.stop("n3").await;
    fs::remove_dir_all(&dir).unwrap();
    fs::rename(backup, dir).unwrap();

    for name in &INITIAL[1..] {
        cluster.start(name).await;
    }
    let error = finish("the verdict", cluster.host("n3").ready()).await.unwrap_err().to_string();
    assert!(error.contains("fenced") && error.contains("older copy"), "{error}");
    assert_eq!(cluster.list("n2").await, [1]);
    cluster.stop_all().await;
}
