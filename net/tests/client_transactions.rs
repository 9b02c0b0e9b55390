//! Transactions, TTLs and locks of the Rust client.

use crate::common::{Dev, PATIENCE, Testbed, binary, kill, patient_options};
use crate::logins::{secured, token};
use holdfast_client::{Client, Compare, Error, Level, LockLost, Operation, Outcome, Transaction};
use holdfast_env as env;
use holdfast_env::{sleep, timeout};
use rustix::process::Signal;
use std::assert_matches;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(600);

fn connect(dev: &Dev) -> Client {
    Client::with((0..dev.nodes).map(|node| dev.url(node)), patient_options()).expect("endpoints")
}

fn put(key: &str, value: impl Into<bytes::Bytes>) -> Operation {
    Operation::Put { key: key.to_owned().into(), value: value.into(), ttl_ms: None }
}

fn only(then: Vec<Operation>) -> Transaction {
    Transaction { then, ..Transaction::default() }
}

#[test]
fn transactions_apply_exactly_once_while_the_leader_is_killed() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let (client, (_, leader, _)) = (connect(&dev), dev.leader());
        let mut workers = Vec::new();
        for worker in 0..8 {
            let (client, key) = (client.clone(), format!("counter/{worker}"));
            workers.push(env::spawn(async move {
                let mut index = client.transact(&only(vec![put(&key, "0")])).await?.index;
                for n in 1..=20 {
                    if (worker, n) == (0, 10) {
                        kill(leader, Signal::KILL);
                    }
                    // A second execution would fail this comparison.
                    let compare = vec![Compare::Modified { key: key.clone().into(), index }];
                    let step = Transaction { compare, ..only(vec![put(&key, n.to_string())]) };
                    let result = client.transact(&step).await?;
                    assert_eq!(
                        (result.succeeded, &result.outcomes[..]),
                        (true, &[Outcome::Stored][..])
                    );
                    index = result.index;
                }
                Ok::<_, Error>(())
            }));
        }
        assert_eq!(env::join_all(workers).await, vec![Ok(()); 8]);
    });
}

#[test]
fn transactions_are_authorized_and_bounded() {
    Testbed::run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let dev = secured(dir.path());
        let user = |name, grants| {
            Client::with_token([dev.url(0)], patient_options(), token(dir.path(), name, grants))
                .expect("a client")
        };
        let (admin, bob) = (user("alice", &[]), user("bob", &["write:keys:app/*"]));
        let get = |key: &'static str| Operation::Get { key: key.into() };
        let allowed = only(vec![put("app/a", "1")]);
        for (client, transaction) in [
            (&bob, only(vec![put("app/a", "1"), put("b", "1")])),
            (&bob, Transaction { otherwise: vec![get("b")], ..allowed.clone() }),
            (&bob, Transaction { compare: vec![Compare::Absent { key: "b".into() }], ..allowed }),
            (&admin, only(vec![put("_holdfast/access/state", "{}")])),
        ] {
            let error = client.transact(&transaction).await.expect_err("not allowed");
            assert_matches!(&error, Error::Refused { code, .. } if code == "forbidden");
        }
        assert_eq!(admin.keys("", None, 9, Level::Linearizable).await, Ok(Vec::new()));

        let large = |count| only(vec![put("app/large", vec![7; 64 << 10]); count]);
        assert_matches!(bob.transact(&large(12)).await, Err(Error::Invalid(_)));
        let modified = bob.transact(&large(11)).await.expect("it fits").index;
        // Together these exceed what one connection may have in flight, so some are retried.
        let read = Transaction {
            compare: vec![Compare::Absent { key: "app/large".into() }],
            then: Vec::new(),
            otherwise: vec![get("app/large"); 16],
        };
        let results = futures_util::future::join_all((0..20).map(|_| bob.transact(&read))).await;
        let expected = vec![Outcome::Value { modified, value: vec![7; 64 << 10].into() }; 16];
        for result in results {
            let result = result.expect("a result");
            assert!(!result.succeeded && result.outcomes == expected);
        }
        dev.stop();
    });
}

#[test]
fn a_key_expires_and_only_its_own_write_renews_it() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = connect(&dev);
        let index = client.put_with_ttl("k", "v", LONG).await.expect("stored");
        let left = dev.json(&["kv", "get", "k", "--json"])["ttl_ms"].as_u64();
        assert!(left.is_some_and(|left| (300_000..=600_000).contains(&left)), "{left:?}");
        assert_eq!(client.renew("k", index + 1, LONG).await, Ok(false));
        assert_eq!(client.renew("k", index, Duration::from_micros(1)).await, Ok(true));
        let expired = async {
            while client.get("k", Level::Linearizable).await.expect("read").is_some() {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, expired).await.expect("the key expires");
        assert_eq!(client.renew("k", index, LONG).await, Ok(false));
        assert_matches!(
            client.put_with_ttl("k", "v", Duration::ZERO).await,
            Err(Error::Invalid(_))
        );
        dev.stop();
    });
}

#[test]
fn a_lock_excludes_clients_and_the_command_and_fences_its_last_holder() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = connect(&dev);
        let first = client.lock("job", LONG).await.expect("it is free");
        assert!(client.try_lock("job", LONG).await.expect("a response").is_none());
        let mut command = binary();
        command.args(dev.args(0, &["lock", "job", "--wait", "0s"])).args(["--", "true"]);
        assert_eq!(command.output().expect("it runs").status.code(), Some(1));
        let guarded = Transaction { compare: vec![first.guard()], ..only(vec![put("k", "v")]) };
        assert!(client.transact(&guarded).await.expect("a result").succeeded);

        let fence = first.fence();
        let (second, released) =
            tokio::join!(client.lock("job", Duration::from_secs(4)), first.release());
        let second = released.and(second).expect("the lock passes on");
        assert!(second.fence() > fence);
        assert!(!client.transact(&guarded).await.expect("a result").succeeded);

        client.delete("locks/job").await.expect("deleted");
        let third = client.try_lock("job", LONG).await.expect("a response").expect("it is free");
        assert_eq!(timeout(PATIENCE, second.lost()).await, Ok(LockLost::Removed));
        assert!(!second.is_held());
        second.release().await.expect("a response");
        assert!(
            third.is_held() && client.try_lock("job", LONG).await.expect("a response").is_none()
        );

        drop(client.lock("dropped", Duration::from_secs(2)).await.expect("it is free"));
        timeout(PATIENCE, client.lock("dropped", LONG))
            .await
            .expect("it expires")
            .expect("acquired");
        assert_matches!(client.lock("", LONG).await, Err(Error::Invalid(_)));
        dev.stop();
    });
}

#[test]
fn a_lock_survives_a_hung_leader_and_is_lost_without_a_quorum() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let (client, (_, leader, position), ttl) =
            (connect(&dev), dev.leader(), Duration::from_secs(9));
        let follower = dev.status()["members"][usize::from(position + 1) % 3]["pid"].as_u64();
        let lock = client.lock("job", ttl).await.expect("it is free");
        kill(leader, Signal::STOP);
        let lost = timeout(ttl, lock.lost()).await;
        kill(leader, Signal::KILL);
        assert!(lost.is_err() && lock.is_held(), "{lost:?}");
        kill(follower.expect("a process id"), Signal::KILL);
        let lost = timeout(PATIENCE, lock.lost()).await;
        assert!(matches!(lost, Ok(LockLost::NotRenewed { .. })) && !lock.is_held(), "{lost:?}");
    });
}

mod front_page {
    include!("../client/src/example.rs");

    #[test]
    fn the_example_runs() {
        let _testbed = crate::common::Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let dev = crate::common::Dev::start(dir.path(), 1, &[]);
        assert_eq!(crate::common::block_on(example(&[dev.url(0)])), Ok(()));
        dev.stop();
    }
}
