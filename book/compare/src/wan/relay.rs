//! A TCP relay on loopback that delays the bytes of each direction by a fixed time.
//!
//! Each direction has a thread that reads and timestamps, an unbounded queue, and a thread that sleeps and writes.
//! Bytes therefore keep their order, and any number of them can be in flight.

use crate::error::CompareError;
use crate::loopback;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const READ_BYTES: usize = 256 << 10;
/// How long a connection waits for the target to start listening.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

struct Shared {
    target: SocketAddr,
    delay: Duration,
    is_stopping: AtomicBool,
    /// The local ports of the connections that the relay has made to its target.
    source_ports: Mutex<BTreeSet<u16>>,
}

/// A running relay. Dropping it closes its listener; a connection ends when its endpoints close it.
pub(super) struct Relay {
    address: SocketAddr,
    shared: Arc<Shared>,
    acceptor: Option<JoinHandle<()>>,
}

impl Relay {
    /// Forwards connections from `port` to `target`. Port 0 selects a free one.
    pub(super) fn start(port: u16, target: u16, delay: Duration) -> Result<Self, CompareError> {
        let listener = loopback::listen(port)?;
        let address =
            listener.local_addr().map_err(|e| CompareError::peer("relay", "listen", e))?;
        let shared = Arc::new(Shared {
            target: loopback::address(target),
            delay,
            is_stopping: AtomicBool::new(false),
            source_ports: Mutex::default(),
        });
        let for_thread = Arc::clone(&shared);
        let acceptor = Some(thread::spawn(move || report(accept(&listener, &for_thread))));
        Ok(Self { address, shared, acceptor })
    }

    pub(super) fn target_port(&self) -> u16 {
        self.shared.target.port()
    }

    /// Whether the connection from this port to the target belongs to the relay.
    pub(super) fn has_connected_from(&self, port: u16) -> bool {
        self.shared.source_ports().contains(&port)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.is_stopping.store(true, Ordering::SeqCst);
        // A connection wakes the acceptor.
        match TcpStream::connect(self.address) {
            Ok(_) if self.acceptor.take().is_none_or(|thread| thread.join().is_ok()) => {}
            Ok(_) => eprintln!("warning: the relay at {} panicked", self.address),
            Err(e) => eprintln!("warning: cannot stop the relay at {}: {e}", self.address),
        }
    }
}

/// The median round trip through a relay with this one-way delay, in milliseconds.
pub(super) fn round_trip_ms(delay: Duration, samples: u32) -> Result<f64, CompareError> {
    let failed = |e| CompareError::peer("relay", "measure a round trip", e);
    let echo = loopback::listen(0)?;
    let relay = Relay::start(0, echo.local_addr().map_err(failed)?.port(), delay)?;
    loopback::round_trip_ms(&echo, relay.address, samples).map_err(failed)
}

/// Prints an error, unless it only means that an endpoint has closed its connection.
fn report(result: io::Result<()>) {
    use ErrorKind::{BrokenPipe, ConnectionReset, NotConnected};
    if let Err(e) = result
        && !matches!(e.kind(), BrokenPipe | ConnectionReset | NotConnected)
    {
        eprintln!("warning: the relay failed: {e}");
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>) -> io::Result<()> {
    loop {
        let (client, _) = listener.accept()?;
        if shared.is_stopping.load(Ordering::SeqCst) {
            return Ok(());
        }
        let shared = Arc::clone(shared);
        thread::spawn(move || report(shared.serve(&client)));
    }
}

impl Shared {
    fn source_ports(&self) -> MutexGuard<'_, BTreeSet<u16>> {
        self.source_ports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        let Some(server) = self.connect()? else { return Ok(()) };
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(|| forward(client, &server, self.delay));
            forward(&server, client, self.delay);
        });
        Ok(())
    }

    /// Waits for the target to listen, because a Holdfast member that fails to reach a peer at its advertised
    /// address tries the peer's listen address next. Returns `None` if the relay stops first.
    fn connect(&self) -> io::Result<Option<TcpStream>> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        while !self.is_stopping.load(Ordering::SeqCst) {
            // Locked while connecting, so that a connection is never visible before its port is recorded.
            let mut ports = self.source_ports();
            match TcpStream::connect(self.target) {
                Ok(server) => {
                    ports.insert(server.local_addr()?.port());
                    return Ok(Some(server));
                }
                Err(e) if e.kind() == ErrorKind::ConnectionRefused && Instant::now() < deadline => {
                    drop(ports);
                    thread::sleep(Duration::from_millis(10));
                }
                Err(e) => return Err(e),
            }
        }
        Ok(None)
    }
}

/// Copies one direction until it ends.
fn forward(from: &TcpStream, to: &TcpStream, delay: Duration) {
    let (queue, chunks) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(move || {
            let written = write_when_due(chunks, to);
            if written.is_err() {
                // Wakes the reader, and tells the source that its peer is gone.
                report(from.shutdown(Shutdown::Both));
            }
            report(written);
        });
        report(read_into(queue, from, delay));
    });
}

/// Bytes, and the time at which to deliver them.
type Chunk = (Instant, Vec<u8>);

fn read_into(queue: mpsc::Sender<Chunk>, mut from: &TcpStream, delay: Duration) -> io::Result<()> {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let length = match from.read(&mut buffer) {
            Err(e) if e.kind() == ErrorKind::Interrupted => continue,
            result => result?,
        };
        // The queue closes if the writer fails, and the writer reports that.
        if length == 0 || queue.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() {
            return Ok(());
        }
    }
}

fn write_when_due(chunks: mpsc::Receiver<Chunk>, mut to: &TcpStream) -> io::Result<()> {
    for (due, bytes) in chunks {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        to.write_all(&bytes)?;
    }
    to.shutdown(Shutdown::Write)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_directions_are_delayed() {
        assert!(round_trip_ms(Duration::from_millis(5), 3).expect("a round trip") >= 10.0);
    }

    #[test]
    fn bytes_are_pipelined_and_keep_their_order() {
        let (target, delay) = (loopback::listen(0).expect("a port"), Duration::from_millis(200));
        let port = target.local_addr().expect("an address").port();
        let relay = Relay::start(0, port, delay).expect("a relay");
        // At least 64 reads, which would take 64 delays without pipelining.
        let sent: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(64 * READ_BYTES / 250);
        let began = Instant::now();
        let mut client = TcpStream::connect(relay.address).expect("a connection");
        client.write_all(&sent).expect("a write");
        drop(client);
        let (mut server, source) = target.accept().expect("a connection");
        let mut received = Vec::new();
        server.read_to_end(&mut received).expect("a read");
        assert!((delay..32 * delay).contains(&began.elapsed()));
        assert!(received == sent);
        assert!(relay.has_connected_from(source.port()));
    }
}
