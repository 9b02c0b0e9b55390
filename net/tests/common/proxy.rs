//! Endpoints that hang, or lose responses.

use super::{address, block_on};
use holdfast_env::{Reader, Writer, spawn};
use holdfast_socket::transport::{Listener, Transport};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// An endpoint that completes TCP handshakes and never responds, like a stopped process.
pub(crate) fn hung() -> (Listener, String) {
    let listener = block_on(Listener::bind(([127, 0, 0, 1], 0).into())).expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    (listener, url)
}

/// What a [`Proxy`] does with requests other than `GET`.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Writes {
    Forward,
    /// Never forwards them, like a node without a quorum.
    Stall,
    /// Forwards them, and closes the connection instead of returning the response.
    LoseResponse,
}

pub(crate) struct Rules {
    pub(crate) port: u16,
    pub(crate) writes: Writes,
    /// Everything that clients have sent.
    pub(crate) received: String,
}

/// A proxy in front of a node of the test.
pub(crate) struct Proxy {
    pub(crate) url: String,
    rules: Arc<Mutex<Rules>>,
}

impl Proxy {
    pub(crate) fn start(port: u16, writes: Writes) -> Self {
        let (listener, url) = hung();
        let rules = Arc::new(Mutex::new(Rules { port, writes, received: String::new() }));
        let shared = Arc::clone(&rules);
        let accept = async move {
            while let Ok((client, _)) = listener.accept().await {
                spawn(relay(client, Arc::clone(&shared)));
            }
        };
        block_on(async { drop(spawn(accept)) });
        Self { url, rules }
    }

    pub(crate) fn rules(&self) -> std::sync::MutexGuard<'_, Rules> {
        self.rules.lock().expect("unpoisoned")
    }
}

async fn relay(client: Transport, rules: Arc<Mutex<Rules>>) {
    let port = rules.lock().expect("unpoisoned").port;
    let Ok(node) = Transport::connect(&address(port)).await else { return };
    let (from_node, to_node) = node.into_split();
    let (from_client, to_client) = client.into_split();
    let mode = Mutex::new(Writes::Forward);
    let requests = copy(from_client, to_node, |part| {
        let mut rules = rules.lock().expect("unpoisoned");
        let mut mode = mode.lock().expect("unpoisoned");
        rules.received += &String::from_utf8_lossy(part);
        if !part.starts_with(b"GET ") {
            *mode = rules.writes;
        }
        Some(*mode != Writes::Stall)
    });
    let is_lost = || *mode.lock().expect("unpoisoned") == Writes::LoseResponse;
    let responses = copy(from_node, to_client, |_| (!is_lost()).then_some(true));
    tokio::select! {
        biased;
        () = requests => {}
        () = responses => {}
    }
}

/// Copies the parts for which `decide` returns true, and ends when it returns `None`.
async fn copy(mut from: Reader, mut to: Writer, decide: impl Fn(&[u8]) -> Option<bool>) {
    let mut buffer = [0; 8192];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        let Some(forward) = decide(&buffer[..length]) else { break };
        if forward && to.write_all(&buffer[..length]).await.is_err() {
            break;
        }
    }
}
