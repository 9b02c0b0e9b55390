//! One pipelined connection to one node.

use crate::address::BaseUrl;
use crate::probe;
use crate::protocol::{
    FrameFault, GREETING_MAX, Greeting, Identity, NEWEST, Outgoing, Reply, Request, RequestBody,
    ResponseBody, TOKEN_FIELD, read_frame, replies,
};
use crate::tls::Tls;
use bytes::BytesMut;
use holdfast_consensus::wire::{FRAME_BODY_MAX, FrameError, FrameKind};
use holdfast_consensus::{MemberId, Term};
use holdfast_env::{self as env, Reader, Writer, clock, timeout, timeout_at};
use holdfast_socket::transport::Transport;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader, ReadBuf};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// The timeout for connecting, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum bytes of requests in flight. Further callers wait.
const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;
/// The bytes that each call counts towards that limit, in addition to its payload.
const CALL_OVERHEAD: usize = 256;
const READ_BUFFER: usize = 64 << 10;
/// A larger write buffer is freed after it is sent.
const BUFFER_RETAINED_MAX: usize = 1 << 20;

/// Why a connection failed.
#[derive(Debug, Error)]
pub(crate) enum LinkError {
    /// An I/O error.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The TLS handshake failed.
    #[error("{0}")]
    Tls(String),
    /// Nothing arrived for several seconds although calls were in flight.
    #[error("the node is silent")]
    Silent,
    /// The handshake timed out.
    #[error("no greeting within {} s", CONNECT_TIMEOUT.as_secs())]
    HandshakeTimeout,
    /// The node sent an invalid frame. It may be an older build or another program.
    #[error(
        "it does not speak the binary protocol ({0}); its build may be older than this client's"
    )]
    Protocol(FrameError),
    /// The node rejected the connection.
    #[error("{0}")]
    Refused(String),
}

/// A call in flight.
struct PendingCall {
    reply_to: oneshot::Sender<ResponseBody>,
    _permit: OwnedSemaphorePermit,
}

/// The calls in flight, by request id. An id is reused only after its response has arrived, even if
/// the caller has stopped waiting. Otherwise a late response could reach another call.
#[derive(Default)]
struct Calls {
    pending: Vec<Option<PendingCall>>,
    free: Vec<u32>,
}

impl Calls {
    fn add(&mut self, pending: PendingCall) -> u32 {
        if let Some(id) = self.free.pop() {
            self.pending[id as usize] = Some(pending);
            return id;
        }
        self.pending.push(Some(pending));
        u32::try_from(self.pending.len() - 1).expect("the byte limit bounds the calls in flight")
    }

    fn take(&mut self, id: u32) -> Option<PendingCall> {
        let pending = self.pending.get_mut(id as usize)?.take()?;
        self.free.push(id);
        Some(pending)
    }

    fn is_empty(&self) -> bool {
        self.pending.len() == self.free.len()
    }
}

struct Queue {
    outgoing: Outgoing,
    calls: Calls,
    /// The number of calls that the last frame completed.
    woken: usize,
    closed: bool,
    /// The node will close the connection after its remaining responses.
    leaving: bool,
}

struct Shared {
    queue: Mutex<Queue>,
    /// Bytes have arrived since the last liveness check.
    received: AtomicBool,
    /// Wakes the writer when there are frames to send or the link is closed.
    wake_writer: Notify,
    in_flight: Arc<Semaphore>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Exchanges `spare` for the frames to send. Returns `None` if the link is closed.
    fn take_frames(&self, spare: BytesMut) -> Option<BytesMut> {
        let mut queue = self.lock();
        (!queue.closed).then(|| queue.outgoing.take(spare))
    }
}

/// A call got no response, because the connection broke or the deadline passed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    /// It was not sent.
    NotSent,
    /// It was sent, and may have been executed.
    NoResponse,
}

/// An established connection. It closes when the last handle is dropped.
pub(crate) struct Link {
    shared: Arc<Shared>,
    /// The node at the other end.
    pub(crate) node: Identity,
    started: Instant,
    /// When the node last missed a deadline or was not ready, in milliseconds since `started`. Zero
    /// means never.
    suspect_at: AtomicU64,
}

/// How long other nodes are preferred after that, in milliseconds.
const SUSPECT_FOR_MS: u64 = 500;

impl Link {
    fn age_ms(&self) -> u64 {
        u64::try_from(clock::since(self.started).as_millis()).unwrap_or(u64::MAX)
    }

    /// True if the node recently missed a deadline or was not ready.
    pub(crate) fn is_suspect(&self) -> bool {
        match self.suspect_at.load(Ordering::Relaxed) {
            0 => false,
            at => self.age_ms().saturating_sub(at) < SUSPECT_FOR_MS,
        }
    }

    /// Makes calls prefer other nodes for a while.
    pub(crate) fn mark_suspect(&self) {
        self.suspect_at.store(self.age_ms().max(1), Ordering::Relaxed);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.wake_writer.notify_one();
    }
}

/// The I/O half of a connection, which one task runs.
pub(crate) struct LinkDriver {
    shared: Arc<Shared>,
    reader: BufReader<Reader>,
    writer: Writer,
}

impl Link {
    /// Connects and performs the handshake.
    pub(crate) async fn connect(
        to: &Target,
        name: &str,
        token: Option<&str>,
    ) -> Result<(Self, LinkDriver), LinkError> {
        let handshake = async {
            if token.is_some() {
                to.before_sending_a_token().await?;
            }
            let stream = Transport::connect_with(&to.address, &to.host, to.tls.as_ref()).await?;
            let (reader, mut writer) = stream.into_split();
            let mut reader = BufReader::with_capacity(READ_BUFFER, reader);
            let hello = Greeting::Hello {
                speaks: NEWEST,
                name: name.to_owned(),
                build: env!("CARGO_PKG_VERSION").to_owned(),
                more: token
                    .map(|token| (TOKEN_FIELD, token.to_owned().into()))
                    .into_iter()
                    .collect(),
            };
            writer.write_all(&hello.frame(Identity::default())?).await?;
            writer.flush().await?;
            let (frame, body) = read_frame(&mut reader, GREETING_MAX).await?;
            match Greeting::decode(&body)? {
                Greeting::Hello { .. } => Ok((frame, reader, writer)),
                Greeting::Refused { why } => Err(LinkError::Refused(why)),
            }
        };
        let handshake =
            timeout(CONNECT_TIMEOUT, handshake).await.map_err(|_| LinkError::HandshakeTimeout)?;
        let (frame, reader, writer) = handshake.map_err(|error| to.explain(error))?;
        let node = Identity { cluster: frame.cluster, epoch: frame.epoch, member: frame.from };
        // Later frames name the cluster, so that the node can detect a client of another cluster.
        let sender = Identity { member: MemberId::default(), ..node };
        let queue = Queue {
            outgoing: Outgoing::new(sender),
            calls: Calls::default(),
            woken: 0,
            closed: false,
            leaving: false,
        };
        let shared = Arc::new(Shared {
            queue: Mutex::new(queue),
            received: AtomicBool::new(true),
            wake_writer: Notify::new(),
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX)),
        });
        let (started, suspect_at) = (clock::instant(), AtomicU64::new(0));
        let link = Self { shared: Arc::clone(&shared), node, started, suspect_at };
        Ok((link, LinkDriver { shared, reader, writer }))
    }

    /// Sends a request, and waits for its response until `deadline`.
    pub(crate) async fn call(
        &self,
        request: RequestBody,
        deadline: Instant,
    ) -> Result<ResponseBody, CallError> {
        let bytes = match &request {
            RequestBody::Write(command) => command.len(),
            RequestBody::Read(..) | RequestBody::Unknown => 0,
        };
        let cost = u32::try_from(bytes + CALL_OVERHEAD).map_err(|_| CallError::NotSent)?;
        let in_flight = || Arc::clone(&self.shared.in_flight);
        let permit = match in_flight().try_acquire_many_owned(cost) {
            Ok(permit) => permit,
            Err(_) => match timeout_at(deadline, in_flight().acquire_many_owned(cost)).await {
                Ok(Ok(permit)) => permit,
                _ => return Err(CallError::NotSent),
            },
        };
        let within = clock::until(deadline);
        let receiver = self.send(request, within, permit)?;
        match timeout_at(deadline + grace(within), receiver).await {
            Ok(response) => response.map_err(|_| CallError::NoResponse),
            Err(_) => {
                self.mark_suspect();
                Err(CallError::NoResponse)
            }
        }
    }

    fn send(
        &self,
        request: RequestBody,
        within: Duration,
        permit: OwnedSemaphorePermit,
    ) -> Result<oneshot::Receiver<ResponseBody>, CallError> {
        let (reply_to, receiver) = oneshot::channel();
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX).max(1);
        let mut queue = self.shared.lock();
        if queue.closed || queue.leaving {
            return Err(CallError::NotSent);
        }
        let was_empty = queue.outgoing.is_empty();
        let id = queue.calls.add(PendingCall { reply_to, _permit: permit });
        if queue.outgoing.request(&Request { id, within_ms, request }).is_err() {
            queue.calls.take(id);
            return Err(CallError::NotSent);
        }
        drop(queue);
        // If the queue was not empty, the writer has already been notified.
        if was_empty {
            self.shared.wake_writer.notify_one();
        }
        Ok(receiver)
    }
}

/// How long a call with this timeout keeps waiting after its deadline. At the deadline, the node
/// reports whether the call may have taken effect. A short timeout gets a short grace period, so
/// that the caller leaves a silent node quickly.
fn grace(within: Duration) -> Duration {
    (within / 2).clamp(Duration::from_millis(100), Duration::from_millis(500))
}

/// A node sends a heartbeat every second while it has pending requests. The connection is closed
/// after this many are missed.
const MISSED_HEARTBEATS_MAX: u32 = 3;

impl LinkDriver {
    /// Reads and writes frames until the connection ends or the link is dropped. Calls `on_leader`
    /// for each leader hint.
    pub(crate) async fn run(mut self, on_leader: impl Fn(Term, MemberId)) -> Result<(), LinkError> {
        // Responses that have arrived are delivered before a failed write ends the connection.
        tokio::select! {
            biased;
            end = read(&self.shared, &mut self.reader, on_leader) => end,
            end = write(&self.shared, &mut self.writer) => end,
            () = detect_silence(&self.shared) => Err(LinkError::Silent),
        }
    }
}

impl Drop for LinkDriver {
    fn drop(&mut self) {
        let mut queue = self.shared.lock();
        queue.closed = true;
        // Dropping the senders fails all calls in flight.
        let calls = std::mem::take(&mut queue.calls);
        drop(queue);
        drop(calls);
    }
}

/// Returns when calls have been in flight for several seconds and nothing has arrived. A machine
/// that loses power does not close its connections.
async fn detect_silence(shared: &Shared) {
    let mut missed = 0;
    while missed < MISSED_HEARTBEATS_MAX {
        env::sleep(Duration::from_secs(1)).await;
        let received = shared.received.swap(false, Ordering::Relaxed);
        missed = if received || shared.lock().calls.is_empty() { 0 } else { missed + 1 };
    }
}

async fn write(shared: &Shared, to: &mut Writer) -> Result<(), LinkError> {
    let mut spare = BytesMut::new();
    loop {
        shared.wake_writer.notified().await;
        // The runtime runs this task right after the caller that woke it. Yield to the other
        // callers that the same frame woke. Otherwise each of their requests would cost a frame and
        // a system call.
        if shared.lock().woken > 1 {
            env::yield_now().await;
        }
        loop {
            let Some(frames) = shared.take_frames(spare) else { return Ok(()) };
            spare = frames;
            if spare.is_empty() {
                break;
            }
            to.write_all(&spare).await?;
            to.flush().await?;
            if spare.capacity() > BUFFER_RETAINED_MAX {
                spare = BytesMut::new();
            }
        }
    }
}

/// Records that bytes arrive, so that a large response on a slow network does not count as silence.
struct ActivityReader<'a> {
    from: &'a mut BufReader<Reader>,
    shared: &'a Shared,
}

impl AsyncRead for ActivityReader<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = to.filled().len();
        let read = Pin::new(&mut *self.from).poll_read(cx, to);
        if to.filled().len() > before {
            self.shared.received.store(true, Ordering::Relaxed);
        }
        read
    }
}

async fn read(
    shared: &Shared,
    from: &mut BufReader<Reader>,
    on_leader: impl Fn(Term, MemberId),
) -> Result<(), LinkError> {
    loop {
        let (frame, body) =
            read_frame(&mut ActivityReader { from, shared }, FRAME_BODY_MAX).await?;
        if frame.kind != FrameKind::Message {
            return Err(FrameError::Malformed("a second greeting").into());
        }
        let (replies, mut leader) = (replies(body)?, None);
        let mut completed = Vec::with_capacity(replies.len());
        let mut queue = shared.lock();
        for Reply { id, response } in replies {
            match response {
                ResponseBody::Leader(term, member) => leader = Some((term, member)),
                ResponseBody::Leaving => queue.leaving = true,
                response => completed.extend(queue.calls.take(id).map(|call| (call, response))),
            }
        }
        queue.woken = completed.len();
        let is_drained = queue.leaving && queue.calls.is_empty();
        drop(queue);
        // Call this without the lock. It may drop the last handle of this link, which takes the
        // lock.
        if let Some((term, member)) = leader {
            on_leader(term, member);
        }
        for (call, response) in completed {
            // The caller may have stopped waiting.
            drop(call.reply_to.send(response));
        }
        if is_drained {
            return Ok(());
        }
    }
}

impl From<FrameError> for LinkError {
    fn from(error: FrameError) -> Self {
        Self::Protocol(error)
    }
}

impl From<FrameFault> for LinkError {
    fn from(fault: FrameFault) -> Self {
        match fault {
            FrameFault::Io(e) => Self::Io(e),
            FrameFault::Frame(e) => Self::Protocol(e),
        }
    }
}

/// The address at which a node serves clients.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// HOST:PORT.
    pub(crate) address: String,
    /// The host name, which the node's certificate must match.
    pub(crate) host: String,
    /// `None` for plain text.
    pub(crate) tls: Option<Tls>,
    is_loopback: bool,
}

impl Target {
    pub(crate) fn new(url: &BaseUrl, tls: Option<Tls>) -> Self {
        Self {
            address: url.at.to_string(),
            host: url.at.host.clone(),
            tls,
            is_loopback: url.at.is_loopback(),
        }
    }

    /// Fails if a token would leave this machine unencrypted, for a port that requires TLS.
    pub(crate) async fn before_sending_a_token(&self) -> io::Result<()> {
        if self.tls.is_some() || self.is_loopback {
            return Ok(());
        }
        probe::accepts_plaintext(&self.address, &self.host).await
    }

    /// Adds the remedy to a TLS error. Other errors are unchanged.
    pub(crate) fn explain(&self, error: LinkError) -> LinkError {
        let why = match (&self.tls, &error) {
            (Some(tls), LinkError::Io(e)) => tls.explain(e),
            _ => None,
        };
        why.map_or(error, LinkError::Tls)
    }
}
