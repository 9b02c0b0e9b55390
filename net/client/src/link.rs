//! One connection to one node, on which many calls are under way at once.

use crate::address::BaseUrl;
use crate::protocol::{
    Ask, FrameFault, GREETING_MAX, Greeting, Identity, NEWEST, Outgoing, Reply, Request, Said,
    TOKEN_FIELD, read_frame, replies,
};
use crate::stream::{ReadHalf, Stream, WriteHalf};
use crate::tls::Tls;
use bytes::BytesMut;
use holdfast_consensus::wire::{FRAME_BODY_MAX, FrameError, FrameKind};
use holdfast_consensus::{MemberId, Term};
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{timeout, timeout_at};

/// How long a connection may take to be made and greeted.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// Bytes that may wait for their answers; beyond it callers wait for their turn.
const UNDER_WAY: usize = 16 << 20;
/// What a call is charged with beside its bytes.
const CALL_OVERHEAD: usize = 256;
const READ_BUFFER: usize = 64 << 10;
/// A larger buffer is given back once it is sent.
const BUFFER_KEPT: usize = 1 << 20;

/// Why there is no connection.
#[derive(Debug, Error)]
pub(crate) enum LinkError {
    /// The system said so.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// There is no TLS.
    #[error("{0}")]
    Tls(String),
    /// Nothing came for seconds although calls waited.
    #[error("the node is silent")]
    Silent,
    /// It took too long.
    #[error("no greeting within {} s", CONNECT_WITHIN.as_secs())]
    Slow,
    /// What came is no frame: an older build, or another program.
    #[error(
        "it does not speak the binary protocol ({0}); its build may be older than this client's"
    )]
    Stranger(FrameError),
    /// The node takes no requests.
    #[error("{0}")]
    Refused(String),
}

/// A call that is under way.
struct Waiting {
    answer: oneshot::Sender<Said>,
    _charge: OwnedSemaphorePermit,
}

/// Calls by their numbers. A number is free again once its answer has come, whether or not anybody still
/// waits: a late answer must not reach another call.
#[derive(Default)]
struct Calls {
    waiting: Vec<Option<Waiting>>,
    free: Vec<u32>,
}

impl Calls {
    fn add(&mut self, waiting: Waiting) -> u32 {
        if let Some(id) = self.free.pop() {
            self.waiting[id as usize] = Some(waiting);
            return id;
        }
        self.waiting.push(Some(waiting));
        u32::try_from(self.waiting.len() - 1).expect("fewer calls than bytes may be under way")
    }

    fn take(&mut self, id: u32) -> Option<Waiting> {
        let waiting = self.waiting.get_mut(id as usize)?.take()?;
        self.free.push(id);
        Some(waiting)
    }

    fn is_empty(&self) -> bool {
        self.waiting.len() == self.free.len()
    }
}

struct Queue {
    outgoing: Outgoing,
    calls: Calls,
    /// Calls that the last frame answered.
    woken: usize,
    closed: bool,
    /// The node is about to close the connection, once it has answered everything.
    leaving: bool,
}

struct Shared {
    queue: Mutex<Queue>,
    /// Bytes have come since somebody last looked.
    heard: AtomicBool,
    /// Something is to be sent, or the link to be closed.
    work: Notify,
    charges: Arc<Semaphore>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is to be sent, in exchange for a buffer; `None` if the link was dropped.
    fn ready(&self, spare: BytesMut) -> Option<BytesMut> {
        let mut queue = self.lock();
        (!queue.closed).then(|| queue.outgoing.take(spare))
    }
}

/// The connection broke before the call was answered.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Broken {
    /// It was not sent.
    Before,
    /// It may have been carried out.
    After,
}

/// A connection that was greeted. It closes when the last handle drops.
pub(crate) struct Link {
    shared: Arc<Shared>,
    /// The node at the other end.
    pub(crate) node: Identity,
    begun: Instant,
    /// When the node last missed a deadline or said that it takes no calls, in milliseconds since `begun`; zero if it never did.
    out_at: AtomicU64,
}

/// How long other nodes are asked first after that.
const OUT_FOR: u64 = 500;

impl Link {
    fn millis(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The node takes no calls at the moment.
    pub(crate) fn is_out(&self) -> bool {
        match self.out_at.load(Ordering::Relaxed) {
            0 => false,
            at => self.millis().saturating_sub(at) < OUT_FOR,
        }
    }

    /// Others are asked first for a while.
    pub(crate) fn rest(&self) {
        self.out_at.store(self.millis().max(1), Ordering::Relaxed);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.work.notify_one();
    }
}

/// The task of a connection: ends with it, and says why.
pub(crate) struct Traffic {
    shared: Arc<Shared>,
    reading: BufReader<ReadHalf>,
    writing: WriteHalf,
}

impl Link {
    /// Connects and greets.
    pub(crate) async fn connect(
        to: &Target,
        name: &str,
        token: Option<&str>,
    ) -> Result<(Self, Traffic), LinkError> {
        let greeted = async {
            let stream = TcpStream::connect(&to.at).await?;
            stream.set_nodelay(true)?;
            let stream = match &to.tls {
                Some(tls) => tls.connect(&to.host, stream).await?,
                None => Stream::Plain(stream),
            };
            let (reading, mut writing) = stream.into_split();
            let mut reading = BufReader::with_capacity(READ_BUFFER, reading);
            let hello = Greeting::Hello {
                speaks: NEWEST,
                name: name.to_owned(),
                build: env!("CARGO_PKG_VERSION").to_owned(),
                more: token
                    .map(|token| (TOKEN_FIELD, token.to_owned().into()))
                    .into_iter()
                    .collect(),
            };
            writing.write_all(&hello.frame(Identity::default())?).await?;
            writing.flush().await?;
            let (frame, body) = read_frame(&mut reading, GREETING_MAX).await?;
            match Greeting::decode(&body)? {
                Greeting::Hello { .. } => Ok((frame, reading, writing)),
                Greeting::Refused { why } => Err(LinkError::Refused(why)),
            }
        };
        let greeted = timeout(CONNECT_WITHIN, greeted).await.map_err(|_| LinkError::Slow)?;
        let (frame, reading, writing) = greeted.map_err(|error| to.explain(error))?;
        let node = Identity { cluster: frame.cluster, epoch: frame.epoch, member: frame.from };
        // From here on the node can tell a client that means another cluster.
        let by = Identity { member: MemberId::default(), ..node };
        let queue = Queue {
            outgoing: Outgoing::new(by),
            calls: Calls::default(),
            woken: 0,
            closed: false,
            leaving: false,
        };
        let shared = Arc::new(Shared {
            queue: Mutex::new(queue),
            heard: AtomicBool::new(true),
            work: Notify::new(),
            charges: Arc::new(Semaphore::new(UNDER_WAY)),
        });
        let (begun, out_at) = (Instant::now(), AtomicU64::new(0));
        let link = Self { shared: Arc::clone(&shared), node, begun, out_at };
        Ok((link, Traffic { shared, reading, writing }))
    }

    /// Asks, and waits for the answer until `until`.
    pub(crate) async fn ask(&self, ask: Ask, until: Instant) -> Result<Said, Broken> {
        let bytes = match &ask {
            Ask::Write(command) => command.len(),
            Ask::Read(..) | Ask::Unknown => 0,
        };
        let charge = u32::try_from(bytes + CALL_OVERHEAD).map_err(|_| Broken::Before)?;
        let charges = || Arc::clone(&self.shared.charges);
        let charge = match charges().try_acquire_many_owned(charge) {
            Ok(charge) => charge,
            Err(_) => match timeout_at(until.into(), charges().acquire_many_owned(charge)).await {
                Ok(Ok(charge)) => charge,
                _ => return Err(Broken::Before),
            },
        };
        let within = until.saturating_duration_since(Instant::now());
        let answered = self.send(ask, within, charge)?;
        match timeout_at((until + grace(within)).into(), answered).await {
            Ok(answer) => answer.map_err(|_| Broken::After),
            Err(_) => {
                self.rest();
                Err(Broken::After)
            }
        }
    }

    fn send(
        &self,
        ask: Ask,
        within: Duration,
        charge: OwnedSemaphorePermit,
    ) -> Result<oneshot::Receiver<Said>, Broken> {
        let (answer, answered) = oneshot::channel();
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX).max(1);
        let mut queue = self.shared.lock();
        if queue.closed || queue.leaving {
            return Err(Broken::Before);
        }
        let idle = queue.outgoing.is_empty();
        let id = queue.calls.add(Waiting { answer, _charge: charge });
        if queue.outgoing.request(&Request { id, within_ms, ask }).is_err() {
            queue.calls.take(id);
            return Err(Broken::Before);
        }
        drop(queue);
        // Whoever finds something there knows that the writer has been told.
        if idle {
            self.shared.work.notify_one();
        }
        Ok(answered)
    }
}

/// How long a call with this timeout waits after its deadline, at which the node reports whether it may have taken
/// effect. A caller with a short timeout wants to leave a silent node quickly.
fn grace(within: Duration) -> Duration {
    (within / 2).clamp(Duration::from_millis(100), Duration::from_millis(500))
}

/// A node that has requests says something every second. One that misses so many of these is lost.
const SILENT_MAX: u32 = 3;

impl Traffic {
    /// Moves frames until the connection ends or the link is dropped. `leads` hears who leads.
    pub(crate) async fn run(mut self, leads: impl Fn(Term, MemberId)) -> Result<(), LinkError> {
        tokio::select! {
            end = write(&self.shared, &mut self.writing) => end,
            end = read(&self.shared, &mut self.reading, leads) => end,
            () = silence(&self.shared) => Err(LinkError::Silent),
        }
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        let mut queue = self.shared.lock();
        queue.closed = true;
        // Their receivers learn that no answer will come.
        let calls = std::mem::take(&mut queue.calls);
        drop(queue);
        drop(calls);
    }
}

/// Returns once calls have waited for seconds and nothing came: a machine that lost its power says no
/// farewell.
async fn silence(shared: &Shared) {
    let mut missed = 0;
    while missed < SILENT_MAX {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let heard = shared.heard.swap(false, Ordering::Relaxed);
        missed = if heard || shared.lock().calls.is_empty() { 0 } else { missed + 1 };
    }
}

async fn write(shared: &Shared, to: &mut WriteHalf) -> Result<(), LinkError> {
    let mut spare = BytesMut::new();
    loop {
        shared.work.notified().await;
        // The runtime runs this task right behind the caller who woke it. Callers that are ready as well, woken by
        // the same frame of answers, get their turn first: else each of them costs a frame and a system call.
        if shared.lock().woken > 1 {
            tokio::task::yield_now().await;
        }
        loop {
            let Some(frames) = shared.ready(spare) else { return Ok(()) };
            spare = frames;
            if spare.is_empty() {
                break;
            }
            to.write_all(&spare).await?;
            to.flush().await?;
            if spare.capacity() > BUFFER_KEPT {
                spare = BytesMut::new();
            }
        }
    }
}

/// Notes that bytes come: a large answer may take long on a slow line.
struct Heard<'a> {
    from: &'a mut BufReader<ReadHalf>,
    shared: &'a Shared,
}

impl AsyncRead for Heard<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = to.filled().len();
        let read = Pin::new(&mut *self.from).poll_read(cx, to);
        if to.filled().len() > before {
            self.shared.heard.store(true, Ordering::Relaxed);
        }
        read
    }
}

async fn read(
    shared: &Shared,
    from: &mut BufReader<ReadHalf>,
    leads: impl Fn(Term, MemberId),
) -> Result<(), LinkError> {
    loop {
        let (frame, body) = read_frame(&mut Heard { from, shared }, FRAME_BODY_MAX).await?;
        if frame.kind != FrameKind::Message {
            return Err(FrameError::Malformed("a second greeting").into());
        }
        let (replies, mut leader) = (replies(body)?, None);
        let mut answered = Vec::with_capacity(replies.len());
        let mut queue = shared.lock();
        for Reply { id, said } in replies {
            match said {
                Said::Leader(term, member) => leader = Some((term, member)),
                Said::Leaving => queue.leaving = true,
                said => answered.extend(queue.calls.take(id).map(|call| (call, said))),
            }
        }
        queue.woken = answered.len();
        let over = queue.leaving && queue.calls.is_empty();
        drop(queue);
        // It may drop the last handle of this link, which takes the lock.
        if let Some((term, member)) = leader {
            leads(term, member);
        }
        for (call, said) in answered {
            // A caller that has left needs no answer.
            drop(call.answer.send(said));
        }
        if over {
            return Ok(());
        }
    }
}

impl From<FrameError> for LinkError {
    fn from(error: FrameError) -> Self {
        Self::Stranger(error)
    }
}

impl From<FrameFault> for LinkError {
    fn from(fault: FrameFault) -> Self {
        match fault {
            FrameFault::Io(e) => Self::Io(e),
            FrameFault::Frame(e) => Self::Stranger(e),
        }
    }
}

/// Where a node serves clients.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// HOST:PORT.
    pub(crate) at: String,
    /// The host alone, as its certificate names it.
    pub(crate) host: String,
    /// `None` in plain text.
    pub(crate) tls: Option<Tls>,
}

impl Target {
    pub(crate) fn new(url: &BaseUrl, tls: Option<Tls>) -> Self {
        Self { at: url.at.to_string(), host: url.at.host.clone(), tls }
    }

    /// The same error, with the remedy if it is one of TLS.
    pub(crate) fn explain(&self, error: LinkError) -> LinkError {
        let why = match (&self.tls, &error) {
            (Some(tls), LinkError::Io(e)) => tls.explain(e),
            _ => None,
        };
        why.map_or(error, LinkError::Tls)
    }
}
