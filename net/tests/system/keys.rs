//! `holdfast lock` with real child processes.

use crate::common::commands::start;
use crate::common::{Dev, Process, binary, kill, stderr};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::spawn;

#[test]
fn a_killed_holders_lock_passes_on_with_a_higher_fencing_token() {
    let (_dir, dev) = Dev::temporary(3, &[]);
    let fence = |holder: &Process| {
        let line = holder.wait_for_line("it holds the lock", |line| line.starts_with("fence "));
        line["fence ".len()..].parse::<u64>().expect("a number")
    };
    let words = ["lock", "job", "--ttl", "5s"];
    let run = ["--", "sh", "-c", "echo fence $HOLDFAST_FENCE; exec sleep 60"];
    let first =
        start(&dev, &words, &["--", "sh", "-c", "echo fence $HOLDFAST_FENCE; exec sleep 15"]);
    let held = fence(&first);
    let refused = binary()
        .args(dev.args(0, &["lock", "job", "--wait", "0s"]))
        .args(["--", "true"])
        .output()
        .expect("it runs");
    assert_eq!(refused.status.code(), Some(1), "{}", stderr(&refused));
    let mut second = start(&dev, &words, &run);
    second.wait_for_line("it waits", |line| line.contains("waiting for lock job"));
    kill(first.pid(), Signal::KILL);
    let next = fence(&second);
    assert!(next > held, "{next} behind {held}");

    // Losing the lock terminates the command.
    assert!(dev.run(&["kv", "delete", "locks/job"]).status.success());
    assert_eq!(second.ended(), Some(3), "{}", second.text());
    // The exit status is the command's, and the lock is released afterwards.
    for status in [7, 0] {
        let script = format!("exit {status}");
        let mut third =
            start(&dev, &["lock", "job", "--wait", "30s"], &["--", "sh", "-c", &script]);
        assert_eq!(third.ended(), Some(status), "{}", third.text());
        assert_eq!(dev.run(&["kv", "get", "locks/job", "--linearizable"]).status.code(), Some(1));
    }
    dev.stop();
}

/// Forwards data until one side closes or `until` returns true for a chunk.
fn pass(mut from: TcpStream, mut to: TcpStream, until: impl Fn(&[u8]) -> bool) {
    let mut part = [0; 4096];
    while let Ok(length @ 1..) = from.read(&mut part) {
        if until(&part[..length]) || to.write_all(&part[..length]).is_err() {
            return;
        }
    }
    // The other side may have closed first.
    drop(to.shutdown(Shutdown::Write));
}

/// Starts a proxy that drops the response to the first transaction, and returns its address.
fn forgetful(port: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound");
    let lost = Arc::new(AtomicBool::new(false));
    spawn(move || {
        for near in listener.incoming() {
            let near = near.expect("a connection");
            let far = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
            let both = || (near.try_clone().expect("open"), far.try_clone().expect("open"));
            let ((asks, node), (client, answers)) = (both(), both());
            let (is_lost, lost) = (Arc::new(AtomicBool::new(false)), Arc::clone(&lost));
            let loses = Arc::clone(&is_lost);
            spawn(move || {
                pass(asks, node, |part| {
                    if part.starts_with(b"POST /v1/txn") && !lost.swap(true, Ordering::SeqCst) {
                        loses.store(true, Ordering::SeqCst);
                    }
                    false
                });
            });
            spawn(move || pass(answers, client, |_| is_lost.load(Ordering::SeqCst)));
        }
    });
    format!("http://{address}")
}

#[test]
fn a_lock_has_its_full_ttl_after_a_lost_acquire_response() {
    let (_dir, dev) = Dev::temporary(1, &[]);
    let mut command = binary();
    command.args(["lock", "job", "--ttl", "9s", "--timeout", "2"]);
    command.args(["--endpoint", &forgetful(dev.http), "--", "sh", "-c", "echo begun; sleep 60"]);
    let holder = Process::start(command);
    holder.wait_for_line("the command begins", |line| line == "begun");
    holder.wait_for_line("the retry", |line| line.contains("still waiting for lock job"));
    let left = dev.json(&["kv", "get", "locks/job", "--json"])["ttl_ms"].as_u64();
    assert!(left.is_some_and(|left| left > 4500), "{left:?} ms, and others may take it");
    drop(holder);
    dev.stop();
}
