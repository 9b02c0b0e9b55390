//! A node under service managers, log rotation and terminals, and with a DNS name that resolves
//! late.

use crate::common;
use crate::common::{Process, binary, free_ports, http, kill, serve_among, wait_ready};
use rustix::process::Signal;
use std::net::{TcpStream, ToSocketAddrs};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::Command;

/// A cluster of one; HTTP on `port`, peers on the next one.
fn alone(port: u16, dir: &Path) -> Command {
    let mut command = binary();
    command.args(["serve", "--name", "n1", "--cluster-state", "new", "--insecure-loopback"]);
    command.args(["--http-addr", &format!("localhost:{port}")]);
    command.args(["--initial-members", &format!("n1=127.0.0.1:{}", port + 1)]);
    command.arg("--data-dir").arg(dir);
    command
}

#[test]
fn a_node_notifies_its_service_manager() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("notify");
    let hidden = format!("holdfast-test-{}", std::process::id());
    let abstracted = SocketAddr::from_abstract_name(&hidden).expect("a name");
    for (to, name) in [
        (SocketAddr::from_pathname(&path).expect("short"), path.display().to_string()),
        (abstracted, format!("@{hidden}")),
    ] {
        let manager = UnixDatagram::bind_addr(&to).expect("free");
        manager.set_read_timeout(Some(common::PATIENCE)).expect("a timeout");
        let hear = |wanted: &str| {
            let mut heard = Vec::new();
            while !heard.iter().any(|said: &String| said.lines().any(|line| line == wanted)) {
                let mut buffer = [0; 4096];
                let length = manager
                    .recv(&mut buffer)
                    .unwrap_or_else(|e| panic!("{wanted}: {e}: {heard:?}"));
                heard.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
            }
            heard
        };
        let port = free_ports(2);
        let mut command = alone(port, &dir.path().join(port.to_string()));
        command.env("NOTIFY_SOCKET", &name).env("WATCHDOG_USEC", "2000000");
        let mut node = Process::start(command);
        hear("READY=1");
        assert_eq!(http(port, "GET", "/readyz", b"").0, 200, "not a moment earlier");
        hear("WATCHDOG=1");
        hear("WATCHDOG=1");
        kill(node.pid(), Signal::TERM);
        hear("STOPPING=1");
        assert_eq!(node.ended(), Some(0), "{}", node.text());
    }
}

#[test]
fn no_common_signal_stops_a_node_silently() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_ports(2);
    let mut node = Process::start(alone(port, dir.path()));
    wait_ready(port);
    for (signal, word) in [
        (Signal::HUP, "SIGHUP"),
        (Signal::USR1, "SIGUSR1"),
        (Signal::USR2, "SIGUSR2"),
        (Signal::XFSZ, "LimitFSIZE"),
        (Signal::PIPE, ""),
    ] {
        kill(node.pid(), signal);
        node.wait_for_line("what the signal means", |line| line.contains(word));
        assert_eq!(http(port, "PUT", "/v1/kv/a", b"b").0, 200, "{word}: {}", node.text());
    }
    kill(node.pid(), Signal::QUIT);
    assert_eq!(node.ended(), Some(0), "{}", node.text());
    assert!(node.text().contains("has stopped"), "{}", node.text());
}

#[test]
fn a_name_is_served_on_each_of_its_addresses() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_ports(2);
    let _node = Process::start(alone(port, dir.path()));
    wait_ready(port);
    for addr in ("localhost", port).to_socket_addrs().expect("everybody knows it") {
        // A machine may know ::1 by name and have no IPv6.
        if std::net::TcpListener::bind((addr.ip(), 0)).is_ok() {
            TcpStream::connect(addr).unwrap_or_else(|e| panic!("{addr}: {e}"));
        }
    }
}

#[test]
fn a_node_waits_for_its_own_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_ports(1);
    // An invalid name causes no DNS query.
    let name = "n".repeat(64);
    let members = format!("n1={name}:7700");
    let flags = ["--insecure-plaintext"];
    let mut node =
        Process::start(serve_among("n1", &members, port, &dir.path().join("n1"), &flags));
    let line = node.wait_for_line("whom it waits for", |line| line.contains(&name));
    for word in ["peer_addr", "0.0.0.0:7700", "Trying again"] {
        assert!(line.contains(word), "{word}: {line}");
    }
    assert!(node.child.try_wait().expect("a child").is_none(), "it goes on waiting");
    node.stop();
    assert!(!dir.path().join("n1").exists(), "nothing was touched");
}
