//! The binary protocol: the client against nodes, and malformed input.

use crate::common::clients::{client, client_of};
use crate::common::{Dev, TcpStream, Testbed, eventually, http, kill, metric};
use holdfast_client::protocol::{Greeting, Identity, Outgoing, Query, Request, RequestBody};
use holdfast_client::{Answer, Command, Error, Level, Session};
use holdfast_consensus::{ClusterId, MemberId};
use holdfast_env as env;
use holdfast_env::clock;
use rustix::process::Signal;
use std::assert_matches;
use std::io::{Read, Write};
use std::time::Duration;

/// How long writers run before a failover, and after it. Each writes many times meanwhile.
const LOAD: Duration = Duration::from_millis(30);

fn create(name: &str) -> Command {
    Command::CreateTopic(holdfast_fsm::CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        retention_ms: None,
        created_at_ms: 0,
    })
}

#[test]
fn keys_and_topics_are_written_and_read_from_any_node() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let client = client(&dev);
        let index = client.put("a", "1").await.expect("stored");
        let held = client.get("a", Level::Linearizable).await.expect("read").expect("there");
        assert_eq!((&held.bytes[..], held.modified), (&b"1"[..], index));
        let missed = client.put_if("a", None, "2").await.expect("answered");
        assert!(missed.is_err(), "the key holds something");
        client.put_if("a", Some("1".into()), "2").await.expect("answered").expect("stored");
        assert!(client.delete("a").await.expect("answered"));
        assert!(!client.delete("a").await.expect("answered"), "it is gone");
        assert_eq!(client.get("a", Level::Linearizable).await, Ok(None));

        let incarnation = client.create_topic("orders", 3, Some(1000)).await.expect("created");
        let again = client.create_topic("orders", 3, None).await.expect_err("there is one");
        assert_matches!(&again, Error::Refused { code, .. } if code == "topic_exists");
        let (topic, _) =
            client.topic("orders", Level::Linearizable).await.expect("read").expect("one");
        assert_eq!((topic.incarnation, topic.partitions), (incarnation, 3));
        assert!(topic.created_at_ms > 1_700_000_000_000, "the nodes set the time");
        let wrong =
            client.delete_topic("orders", Some(incarnation + 1)).await.expect_err("another");
        assert_matches!(&wrong, Error::Refused { code, .. } if code == "wrong_incarnation");
        assert_eq!(client.delete_topic("orders", Some(incarnation)).await, Ok(true));

        // The client validates before it sends. The node rejects writes that are reserved for members.
        assert_matches!(client.put("", "x").await, Err(Error::Invalid(_)));
        let member = holdfast_fsm::PutMember {
            member: MemberId(1),
            name: "n9".into(),
            http: String::new(),
            build: String::new(),
            newest_type: 0,
        };
        let refused =
            client.command(&Command::PutMember(member)).await.expect_err("not for clients");
        assert_matches!(&refused, Error::Refused { code, .. } if code == "invalid_argument");
        assert_eq!(client.members().await.expect("members").len(), 3);
        dev.stop();
    });
}

#[test]
fn writes_find_the_leader_by_its_name_alone() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let (_, _, leader) = dev.leader();
        let follower = (leader + 1) % 3;
        let client = client_of(&[dev.url(follower)]);
        let forwarded = || metric(dev.http + follower, "holdfast_forwarded_proposals_total");
        let until = clock::instant() + Duration::from_secs(20);
        loop {
            let before = forwarded();
            for n in 0..20 {
                client.put(format!("k{n}"), "v").await.expect("stored");
            }
            if forwarded() == before {
                break;
            }
            assert!(clock::instant() < until, "writes still take the detour");
            env::sleep(Duration::from_millis(500)).await;
        }
        dev.stop();
    });
}

/// Writes with an unknown outcome are retried and deduplicated, so a successful create never
/// returns "already exists".
#[test]
fn a_session_writes_exactly_once_while_leaders_are_killed() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let client = client(&dev);
        let session = std::sync::Arc::new(Session::new(&client, 16));
        let mut writers = Vec::new();
        let (name, pid, _) = dev.leader();
        let (stop, stopped) = tokio::sync::watch::channel(false);
        for writer in 0..16 {
            let session = std::sync::Arc::clone(&session);
            let stopped = stopped.clone();
            writers.push(env::spawn(async move {
                let mut written = 0;
                while !*stopped.borrow() {
                    let topic = format!("t-{writer}-{written}");
                    match session.command(&create(&topic)).await {
                        Ok((_, Answer::TopicCreated { .. })) => written += 1,
                        other => panic!("{topic}: {other:?}"),
                    }
                }
                written
            }));
        }
        env::sleep(LOAD).await;
        kill(pid, Signal::KILL);
        eventually("the leader ends", || dev.node(&name).has_ended().then_some(()));
        assert_ne!(dev.leader().0, name);
        env::sleep(LOAD).await;
        stop.send_replace(true);
        let written: usize = env::join_all(writers).await.into_iter().sum();
        let mut held = client.topics(None, 1000, Level::Linearizable).await.expect("read");
        while held.len() < written {
            let after = held.last().map(|topic| topic.name.clone());
            let more = client.topics(after, 1000, Level::Linearizable).await.expect("read");
            assert!(!more.is_empty(), "{} of {written} topics are there", held.len());
            held.extend(more);
        }
        assert_eq!(held.len(), written);
        let session = std::sync::Arc::into_inner(session).expect("the writers are gone");
        session.close().await.expect("closed");
    });
}

/// A frozen or powered-off machine leaves its connections open but silent.
#[test]
fn a_session_fails_over_when_the_leader_hangs() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let client = client(&dev);
        let session = Session::new(&client, 1);
        session.put("k", "0").await.expect("stored");
        let (_, pid, _) = dev.leader();
        kill(pid, Signal::STOP);
        for n in 1..20 {
            session.put("k", n.to_string()).await.expect("stored by the others");
        }
        let held = client.get("k", Level::Linearizable).await.expect("read").expect("there");
        assert_eq!(held.bytes, "19");
        kill(pid, Signal::KILL);
    });
}

#[test]
fn a_planned_stop_leaves_no_write_in_doubt() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(3, &[]);
        let client = client(&dev);
        let mut writers = Vec::new();
        let (name, pid, _) = dev.leader();
        let (stop, stopped) = tokio::sync::watch::channel(false);
        for writer in 0..32 {
            let client = client.clone();
            let stopped = stopped.clone();
            writers.push(env::spawn(async move {
                while !*stopped.borrow() {
                    client.put(format!("k{writer}"), "v").await?;
                }
                Ok::<_, Error>(())
            }));
        }
        env::sleep(LOAD).await;
        kill(pid, Signal::TERM);
        eventually("the leader ends", || dev.node(&name).has_ended().then_some(()));
        assert_ne!(dev.leader().0, name);
        env::sleep(LOAD).await;
        stop.send_replace(true);
        for ended in env::join_all(writers).await {
            assert_eq!(ended, Ok(()));
        }
    });
}

fn greeted(port: u16) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a time");
    let hello = Greeting::Hello {
        speaks: 7,
        name: "a later client".into(),
        build: "9".into(),
        more: vec![(3, "x".into())],
    };
    stream.write_all(&hello.frame(Identity::default()).expect("small")).expect("sent");
    stream.read_exact(&mut [0; 64]).expect("a greeting");
    stream
}

#[test]
fn a_protocol_error_closes_only_its_connection() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let port = dev.http;
    let ask =
        Request { id: 1, within_ms: 0, request: RequestBody::Read(Level::Local, Query::Members) };
    let frames = |cluster| {
        let mut frames = Outgoing::new(Identity { cluster, ..Identity::default() });
        frames.request(&ask).expect("small");
        frames.take(Default::default())
    };
    let mut torn = frames(ClusterId(1)).to_vec();
    torn.truncate(70);
    for (what, bytes) in [
        ("another cluster", frames(ClusterId(1)).to_vec()),
        (
            "no frame",
            b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\nGET / HTTP/1.1\r\nhost: localhost\r\n\r\n..........."
                .to_vec(),
        ),
    ] {
        let mut stream = greeted(port);
        stream.write_all(&bytes).expect("sent");
        // The node closes the connection, with a reset if it left input unread.
        let mut rest = Vec::new();
        drop(stream.read_to_end(&mut rest));
        assert!(rest.len() < 1000, "{what}: {} bytes", rest.len());
    }
    // A partial frame blocks only its own connection.
    let mut stream = greeted(port);
    stream.write_all(&torn).expect("sent");
    assert_eq!(http(port, "GET", "/readyz", b"").0, 200);
    dev.stop();
}
