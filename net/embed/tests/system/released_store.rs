//! The directories and the backup of a `Store` from the releases since 0.1.5 work with this build. The `README.md`
//! beside each archive describes them.

use crate::accounts::example::{Accounts, Command};
use crate::bank::Bank;
use crate::cluster::{Cluster, stop_all};
use crate::released_disputes::{assert_settled, resolve};
use holdfast::store::Result;
use holdfast::{ErrorKind, Host, OnDisk};
use serde::Deserialize;
use std::fs;

/// Of 0.1.5 and 0.1.6.
const ARCHIVES: [&[u8]; 2] = [
    include_bytes!("../../../tests/fixtures/2a709471/store.tar.xz"),
    include_bytes!("../../../tests/fixtures/299a92fb/store.tar.xz"),
];
const DISPUTED: &[u8] = include_bytes!("../../../tests/fixtures/299a92fb/store-disputed.tar.xz");
const DATABASE: &str = "store/database-1";
const BACKUP_HEADER: &[u8] = b"HFAPPDAT\x01\0\0\0";
const KILLED: usize = 3;
const BACKED_UP: State = State { requests: 50, balances: [1, 624] };
const COMMITTED: State = State { requests: 55, balances: [108, 676] };

/// The balances of ada and bob after a number of requests.
struct State {
    requests: usize,
    balances: [u64; 2],
}

/// A request that the release has acknowledged.
#[derive(Deserialize)]
struct Request {
    id: String,
    command: Command,
    reply: Option<u64>,
}

fn balances(accounts: &Accounts) -> Result<[u64; 2]> {
    Ok([accounts.balance("ada")?, accounts.balance("bob")?])
}

/// Asserts that the cluster repeats the release's replies, that every member has `state`, and that it accepts a write.
async fn continues_from(
    state: &State,
    fixture: &Cluster,
    hosts: &[Host<OnDisk<Bank>>],
) -> Result<()> {
    let requests = fs::read(fixture.root.path().join("requests.json"))?;
    let requests: Vec<Request> = serde_json::from_slice(&requests)?;
    for host in hosts {
        assert_eq!(host.read(|bank| balances(&bank.0)).await??, state.balances);
    }
    for (request, host) in requests[..state.requests].iter().zip(hosts.iter().cycle()) {
        let reply = host.execute_once(&*request.id, &request.command).await?;
        assert_eq!(reply, request.reply, "{}", request.id);
    }
    let deposit = Command::Deposit { to: "eve".into(), amount: 1 };
    let reused = hosts[0].execute_once(&*requests[0].id, &deposit).await;
    assert_eq!(reused.map_err(|error| error.kind()), Err(ErrorKind::Conflict));
    assert_eq!(hosts[0].execute_once("new", &deposit).await?, Some(1));
    stop_all(hosts).await;
    Ok(())
}

#[tokio::test]
async fn the_directories_of_a_released_store_open_with_their_state_and_request_ids() -> Result<()> {
    for archive in ARCHIVES {
        let cluster = Cluster::unpacked(archive);
        // The second start reads what this build wrote during the first.
        for _ in 0..2 {
            continues_from(&COMMITTED, &cluster, &cluster.start_all().await).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_killed_store_of_a_release_recovers_the_entries_that_only_its_log_has() -> Result<()> {
    for archive in ARCHIVES {
        let copy = Cluster::unpacked(archive);
        let database = copy.directory(KILLED).join(DATABASE).join("accounts.redb");
        assert_ne!(balances(&Accounts(redb::Database::open(database)?))?, COMMITTED.balances);

        let cluster = Cluster::unpacked(archive);
        cluster.builder(KILLED).recover::<OnDisk<Bank>>().await?;
        continues_from(&COMMITTED, &cluster, &[cluster.start(KILLED).await]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_released_store_is_rebuilt_from_its_snapshot() -> Result<()> {
    for archive in ARCHIVES {
        let cluster = Cluster::unpacked(archive);
        fs::remove_dir_all(cluster.directory(2).join(DATABASE))?;
        continues_from(&COMMITTED, &cluster, &cluster.start_all().await).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_backup_of_a_released_store_is_restored() -> Result<()> {
    for archive in ARCHIVES {
        let old = Cluster::unpacked(archive);
        let backup = old.root.path().join("backup");
        assert!(fs::read(&backup)?.starts_with(BACKUP_HEADER));
        let new = Cluster::new(1);
        let host = new.start_with(1, new.builder(1).restore_from(backup)).await?;
        continues_from(&BACKED_UP, &old, &[host]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_disputed_store_of_0_1_6_is_rewritten_and_waits_for_a_majority() -> Result<()> {
    let cluster = Cluster::unpacked(DISPUTED);
    assert!(cluster.directory(1).join("store/rewrite").exists());
    continues_from(&COMMITTED, &cluster, &resolve(&cluster).await).await?;
    assert_settled(&cluster);
    Ok(())
}
