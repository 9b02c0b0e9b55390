//! The listener of the HTTP API. What strangers can hold of a node is bounded: connections by number,
//! and each of them by time until a whole request is there. File descriptors that they could take
//! are those that the log writes with.

mod app;
mod authority;
mod entry;
mod http1;
mod http2;
mod multiplex;

use crate::binary;
use crate::connection::{HEAD_MAX, Pulse, Socket, Spoken, last_words, linger};
use crate::error::ApiError;
use crate::etcd;
use crate::event_source::{EventSource, is_transient};
use crate::http::dispatch::Dispatch;
use app::App;
use axum::Router;
use axum::http::StatusCode;
use holdfast_client::stream::Stream;
use holdfast_host::internal::Said;
use holdfast_host::metrics::Metrics;
use holdfast_host::tls::Security;
use holdfast_node::node::Node;
use holdfast_service::Service;
use rustix::net::sockopt;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::time::timeout;

/// File descriptors that are left to the log, the store, the peers and whatever else a node opens.
const RESERVED: u64 = 256;
/// Connections too many that are told so at once, of the reserved ones.
const PARTINGS: usize = 32;
/// How long that may take.
pub(super) const PART_WITHIN: Duration = Duration::from_secs(2);
/// A request has been sent if nothing came for so long.
const PAUSE: Duration = Duration::from_millis(50);
/// Connections that are served however few file descriptors there are.
const FEW: usize = 8;
/// How long an idle connection may take to give its place up.
const YIELD_WITHIN: Duration = Duration::from_secs(2);
/// TCP probes a connection that has been silent for this long.
const PROBE_AFTER: Duration = Duration::from_secs(60);
/// How the log calls it.
const SUBJECT: &str = "the HTTP listener";

/// Status, code and reason.
type Refusal = (StatusCode, &'static str, &'static str);

/// What one connection too many reads.
const TOO_MANY: Refusal = (
    StatusCode::SERVICE_UNAVAILABLE,
    "too_many_connections",
    "this node has reached its connection limit (http_connections); try another node",
);

/// A listener that serves the HTTP API.
pub struct Server {
    listener: TcpListener,
    shared: Arc<Shared>,
}

/// What the connections share.
pub(super) struct Shared {
    app: App,
    /// `None` if the port speaks plain text.
    pub(super) security: Option<Arc<Security>>,
    pub(super) said: Said,
    pub(super) metrics: Arc<Metrics>,
    places: Arc<Semaphore>,
    partings: Arc<Semaphore>,
    /// The connections that have a place, by number.
    open: Mutex<BTreeMap<u64, Arc<Pulse>>>,
    /// Numbers that were given.
    numbers: AtomicU64,
}

impl Server {
    /// Serves `app` on at most `connections` concurrent connections, or fewer if the open file limit requires it.
    #[must_use]
    pub fn new(
        listener: TcpListener,
        app: Router,
        metrics: Arc<Metrics>,
        connections: usize,
    ) -> Self {
        Self::with(listener, Dispatch::of_router(app), None, metrics, connections)
    }

    /// Serves the API of a node, and the binary protocol on the same port, on at most `connections` connections.
    #[must_use]
    pub fn of(listener: TcpListener, node: &Arc<Node>, connections: usize) -> Self {
        let (router, metrics) = (crate::http::router(Arc::clone(node)), Arc::clone(node.metrics()));
        let app = Dispatch::of_node(router, Service::new(Arc::clone(node)));
        Self::with(listener, app, Some(Arc::clone(node)), metrics, connections)
    }

    fn with(
        listener: TcpListener,
        dispatch: Dispatch,
        node: Option<Arc<Node>>,
        metrics: Arc<Metrics>,
        connections: usize,
    ) -> Self {
        let allowed = allowed(connections, open_files());
        let [places, requests] = [(); 2].map(|()| Arc::new(Semaphore::new(allowed)));
        let partings = Arc::new(Semaphore::new(PARTINGS));
        let (open, numbers) = (Mutex::default(), AtomicU64::default());
        let security = node.as_ref().and_then(|node| node.security().cloned());
        let security = security.filter(|security| security.plan().http());
        let etcd = node.clone().and_then(|node| etcd::api(Service::new(node), allowed));
        let (app, said) =
            (App { dispatch: Arc::new(dispatch), node, etcd, requests }, Said::default());
        let shared = Shared { app, security, said, metrics, places, partings, open, numbers };
        Self { listener, shared: Arc::new(shared) }
    }

    /// Serves the same API on another listener. Both listeners share one connection limit.
    #[must_use]
    pub fn beside(&self, listener: TcpListener) -> Self {
        Self { listener, shared: Arc::clone(&self.shared) }
    }

    /// Serves until `stop` fires, then finishes the requests in flight.
    pub async fn run(self, mut stop: oneshot::Receiver<()>) {
        let (stopping, stopped) = watch::channel(());
        let said = Said::default();
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                _ = &mut stop => break,
            };
            match accepted {
                Ok((stream, _)) => self.shared.take(stream, &stopped),
                Err(e) if is_of_one_connection(&e) => {}
                Err(e) => {
                    // Out of file descriptors, for example: others may free some.
                    if said.is_due(SUBJECT, &e.to_string()) {
                        tracing::warn!("{SUBJECT} cannot accept: {e}");
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
        drop((self.listener, stopped));
        stopping.send_replace(());
        if let Some(etcd) = &self.shared.app.etcd {
            etcd.stop();
        }
        // Every connection holds a receiver for as long as it is open.
        stopping.closed().await;
    }
}

impl Shared {
    fn take(self: &Arc<Self>, stream: TcpStream, stop: &watch::Receiver<()>) {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        let place = Arc::clone(&self.places).try_acquire_owned().ok();
        if place.is_none() && !self.close_the_idlest() {
            return self.refuse(stream);
        }
        let (shared, stop) = (Arc::clone(self), stop.clone());
        tokio::spawn(async move {
            let place = match place {
                Some(place) => Some(place),
                None => shared.place_of_another().await,
            };
            match place {
                Some(place) => shared.serve(number, stream, place, stop).await,
                None => shared.refuse(stream),
            }
        });
    }

    async fn serve(
        self: Arc<Self>,
        number: u64,
        stream: TcpStream,
        place: OwnedSemaphorePermit,
        stop: watch::Receiver<()>,
    ) {
        if let Err(e) = configure(&stream) {
            tracing::debug!("failed to set the TCP options of an HTTP connection: {e}");
        }
        let from = stream.peer_addr().ok().map(|from| from.ip());
        let pulse = Arc::new(Pulse::new());
        let open = Open::new(&self, number, &pulse, place);
        if let Some(stream) = self.enter(stream, &pulse, &stop).await
            && let Err(e) = http1::serve(stream, self.app.clone(), pulse, stop).await
        {
            self.complain(from, &e);
        }
        drop(open);
    }

    /// Asks the connection that has been idle for longest to close; false if all are at work.
    fn close_the_idlest(&self) -> bool {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let idle = open.values().filter_map(|pulse| Some((pulse.idle_since()?, pulse)));
        let idlest = idle.min_by_key(|(since, _)| *since);
        idlest.map(|(_, pulse)| pulse.close()).is_some()
    }

    async fn place_of_another(&self) -> Option<OwnedSemaphorePermit> {
        timeout(YIELD_WITHIN, Arc::clone(&self.places).acquire_owned()).await.ok()?.ok()
    }

    /// Sends an error to a few connections at a time and closes the others. Without the request there is no safe
    /// response: a 503 would end an `EventSource` permanently.
    fn refuse(self: &Arc<Self>, stream: TcpStream) {
        self.metrics.count("holdfast_http_refused_total", "reason", "connections");
        let Ok(place) = Arc::clone(&self.partings).try_acquire_owned() else { return };
        let (shared, stop) = (Arc::clone(self), watch::channel(()));
        tokio::spawn(async move {
            let parting = async {
                match shared.enter(stream, &Pulse::new(), &stop.1).await {
                    Some(stream) => part(stream, TOO_MANY).await,
                    None => Ok(()),
                }
            };
            match timeout(PART_WITHIN, parting).await {
                Ok(Ok(())) => {}
                Ok(Err(e)) => {
                    tracing::debug!("failed to send an error to a rejected HTTP connection: {e}")
                }
                Err(_) => tracing::debug!("a rejected HTTP connection sent no request in time"),
            }
            drop(place);
        });
    }
}

/// Tells a connection that is not served why, and closes it. The answer comes behind the request, since a client
/// takes what comes before it for a fault.
pub(super) async fn part(stream: Stream, (status, code, why): Refusal) -> io::Result<()> {
    let mut socket = Socket::new(stream, Arc::new(Pulse::new()));
    match socket.speaks().await? {
        Spoken::One | Spoken::Tls => {}
        Spoken::Binary => {
            binary::refuse(&mut socket, why).await?;
            return linger(&mut socket.stream).await;
        }
        Spoken::Two => {
            let why = ApiError::new(status, code, why).with("may_commit", false);
            return http2::refuse(socket, why).await;
        }
    }
    let (mut request, mut length, mut whole) = (vec![0; HEAD_MAX], 0, false);
    while length < HEAD_MAX && !whole {
        let read = socket.read(&mut request[length..]).await?;
        if read == 0 {
            return Ok(());
        }
        // Only what is new is searched: whoever sends byte by byte costs no more than others.
        let from = length.saturating_sub(3);
        length += read;
        whole = request[from..length].windows(4).any(|end| end == b"\r\n\r\n");
    }
    let source = EventSource::of_head(&request[..length]);
    let response = match source.filter(|_| is_transient(status)) {
        Some(source) => source.raw_retry(&ApiError::new(status, code, why).into_parts().1),
        None => last_words(status, code, why),
    };
    // A body comes right behind its head, or not at all.
    while matches!(timeout(PAUSE, socket.read(&mut request)).await, Ok(Ok(1..))) {}
    socket.write_all(response.as_bytes()).await?;
    linger(&mut socket.stream).await
}

/// A connection that is counted, and known, for as long as it is open.
struct Open {
    shared: Arc<Shared>,
    number: u64,
    _place: OwnedSemaphorePermit,
}

impl Open {
    fn new(
        shared: &Arc<Shared>,
        number: u64,
        pulse: &Arc<Pulse>,
        place: OwnedSemaphorePermit,
    ) -> Self {
        shared.metrics.http_connections.fetch_add(1, Ordering::Relaxed);
        let mut open = shared.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.insert(number, Arc::clone(pulse));
        Self { shared: Arc::clone(shared), number, _place: place }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.shared.metrics.http_connections.fetch_sub(1, Ordering::Relaxed);
        self.shared.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.number);
    }
}

fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    // A quiet stream over HTTP/1.1 has no other way to notice that its client is gone.
    sockopt::set_tcp_keepidle(stream, PROBE_AFTER)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// True if only the connection that was to be accepted has failed.
fn is_of_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

/// How many connections are served of those that the configuration allows.
fn allowed(wanted: usize, files: Option<u64>) -> usize {
    // More than a semaphore counts: it would panic.
    let wanted = wanted.min(Semaphore::MAX_PERMITS);
    let Some(files) = files else { return wanted };
    let room = usize::try_from(files.saturating_sub(RESERVED)).unwrap_or(usize::MAX).max(FEW);
    if room < wanted {
        tracing::warn!(
            "the open file limit of {files} allows only {room} HTTP connections, but \
             http_connections is {wanted}; raise the limit (`ulimit -n`, or LimitNOFILE of \
             the service)"
        );
    }
    wanted.min(room)
}

/// How many files this process may have open, after asking for as many as it may ask for. `None` if
/// there is no limit.
fn open_files() -> Option<u64> {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return limit.current;
    }
    let raised = rustix::process::Rlimit { current: limit.maximum, maximum: limit.maximum };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(e) => {
            tracing::debug!("failed to raise the open file limit: {e}");
            limit.current
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::Notify;

    #[tokio::test]
    async fn the_listeners_of_a_name_share_its_connections() {
        let listener = || async { TcpListener::bind("127.0.0.1:0").await.expect("a free port") };
        let (one, two) = (listener().await, listener().await);
        let at = [&one, &two].map(|listener| listener.local_addr().expect("bound"));
        // Whoever has the one place keeps it.
        let has_asked = Arc::new(Notify::new());
        let told = Arc::clone(&has_asked);
        let app = Router::new().fallback(move || {
            told.notify_one();
            std::future::pending::<()>()
        });
        let first = Server::new(one, app, Arc::new(Metrics::default()), 1);
        let second = first.beside(two);
        let (_stop_first, stop) = oneshot::channel();
        tokio::spawn(first.run(stop));
        let (_stop_second, stop) = oneshot::channel();
        tokio::spawn(second.run(stop));
        let ask = |at| async move {
            let mut stream = TcpStream::connect(at).await.expect("accepted");
            stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
            stream
        };
        let _open = ask(at[0]).await;
        has_asked.notified().await;
        let mut status = [0; 12];
        ask(at[1]).await.read_exact(&mut status).await.expect("an answer");
        assert_eq!(&status, b"HTTP/1.1 503");
    }

    #[test]
    fn connections_leave_file_descriptors_to_the_log() {
        assert_eq!(allowed(512, None), 512);
        assert_eq!(
            Semaphore::new(allowed(usize::MAX, None)).available_permits(),
            Semaphore::MAX_PERMITS
        );
        assert_eq!(allowed(512, Some(1 << 20)), 512);
        assert_eq!(allowed(2000, Some(1024)), 768);
        assert_eq!(allowed(512, Some(100)), FEW);
    }
}
