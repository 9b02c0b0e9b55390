//! Runs the example job queue as three processes.

#[path = "../../examples/queue.rs"]
mod example;

use crate::cluster::eventually;
use crate::processes::{Servers, with_servers};
use std::fs;

const VERSION_1: &[(&str, &str)] = &[("VERSION", "1")];
const LEADER: &str = "leader: Some(\"n";

fn numbers(reply: &str) -> Vec<u64> {
    reply.split(|c: char| !c.is_ascii_digit()).filter_map(|word| word.parse().ok()).collect()
}

/// Asserts that every member lists exactly these jobs as ready, in this order.
async fn assert_ready(servers: &Servers, expected: &[impl AsRef<str>]) {
    for n in 1..=3 {
        let list = servers.ask(n, "list").await;
        let ready = list.split_once("leased").expect("a queue").0;
        let texts: Vec<_> = ready.split('"').skip(1).step_by(2).collect();
        assert_eq!(texts, expected.iter().map(AsRef::as_ref).collect::<Vec<_>>(), "on n{n}");
    }
}

async fn wipe(servers: &mut Servers, n: usize) {
    servers.kill(n).await;
    let directory = servers.peers.root.path().join(format!("queue-data/n{n}"));
    fs::remove_dir_all(directory).expect("it exists");
}

#[test]
fn retries_run_once_and_leases_expire_across_killed_leaders() {
    with_servers("QUEUE", example::main, async |mut servers| {
        servers.bootstrap(&[]);
        let mut jobs = Vec::new();
        for round in 0..3 {
            let leader = servers.leader(1, LEADER).await;
            let lines: Vec<_> = (0..40).map(|n| format!("push {round}-{n} {round}-{n}")).collect();
            let send = |(line, n): (&String, usize)| tokio::spawn(servers.send(n % 3 + 1, line));
            let mut attempts: Vec<_> = lines.iter().zip(0..).map(send).collect();
            // The leader dies after one reply, while other requests are in flight.
            let mut replies = vec![attempts.remove(0).await.unwrap()];
            servers.kill(leader).await;
            for attempt in attempts {
                replies.push(attempt.await.unwrap());
            }
            for (line, first) in lines.iter().zip(replies) {
                let retry = servers.ask(leader % 3 + 1, line).await;
                assert!(first.as_ref().map_or(true, |it| *it == retry), "{first:?}, then {retry}");
                jobs.push((numbers(&retry)[0], line.rsplit(' ').next().unwrap().to_owned()));
            }
            servers.start(leader, &[]);
        }
        jobs.sort();
        let texts: Vec<_> = jobs.into_iter().map(|(_, text)| text).collect();
        assert_ready(&servers, &texts).await;

        // The timer of the next leader returns the job, and the first worker is fenced.
        let leader = servers.leader(1, LEADER).await;
        let (other, expired) = (leader % 3 + 1, numbers(&servers.ask(1, "claim a 1000").await));
        servers.kill(leader).await;
        eventually(async || {
            let list = servers.ask(other, "list").await;
            list.contains("leased: {}").ok_or(list)
        })
        .await;
        let held = numbers(&servers.ask(other, "claim b 600000").await);
        assert!(held[0] == expired[0] && held[1] > expired[1], "{expired:?}, then {held:?}");
        for (key, claim, reply) in [("c", &expired, "NotFound"), ("d", &held, "Done")] {
            let line = format!("complete {key} {} {}", claim[0], claim[1]);
            assert_eq!(servers.ask(other, &line).await, reply);
        }
        servers.start(leader, &[]);
        assert_ready(&servers, &texts[1..]).await;
    });
}

#[test]
fn a_rolling_upgrade_adds_a_command() {
    with_servers("QUEUE", example::main, async |mut servers| {
        servers.bootstrap(VERSION_1);
        let cancel = format!("cancel c {}", numbers(&servers.ask(1, "push a first").await)[0]);
        for n in 1..=3 {
            servers.kill(n).await;
            servers.start(n, &[]);
            servers.ask(n, &format!("push {n} after n{n}")).await;
            if n < 3 {
                let expected = format!("n{} runs version 1, but version 2 is needed", n + 1);
                eventually(async || {
                    let error = servers.send(1, &cancel).await.expect_err("a member is older");
                    error.contains(&expected).ok_or(error)
                })
                .await;
            }
        }
        assert_eq!(servers.ask(1, &cancel).await, "Done");
        assert_ready(&servers, &["after n1", "after n2", "after n3"]).await;

        servers.kill(3).await;
        let error = servers.run(3, VERSION_1).await.unwrap_err();
        assert!(error.contains("needs version 2 of the application"), "{error}");
        servers.start(3, &[]);
        assert_ready(&servers, &["after n1", "after n2", "after n3"]).await;
    });
}

#[test]
fn a_survivor_recovers_and_a_backup_restores() {
    with_servers("QUEUE", example::main, async |mut servers| {
        servers.bootstrap(&[]);
        let saved = servers.ask(1, "push a saved").await;
        servers.ask(2, "backup").await;

        // The survivor is part of the last quorum, so it has every command.
        wipe(&mut servers, 3).await;
        servers.ask(1, "push b recovered").await;
        wipe(&mut servers, 2).await;
        servers.kill(1).await;
        assert!(servers.run(1, &[("RECOVER", "1")]).await.unwrap().contains("recovered through"));
        (1..=3).for_each(|n| servers.start(n, &[]));
        for line in ["join n2", "join n3", "push c later"] {
            servers.ask(1, line).await;
        }
        assert_ready(&servers, &["saved", "recovered", "later"]).await;

        for n in 1..=3 {
            wipe(&mut servers, n).await;
        }
        (1..=3).for_each(|n| servers.start(n, &[("RESTORE", "queue.backup")]));
        assert_eq!(servers.ask(3, "push a saved").await, saved);
        servers.ask(2, "push d restored").await;
        assert_ready(&servers, &["saved", "restored"]).await;
    });
}
