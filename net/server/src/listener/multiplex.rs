//! Runs an HTTP/2 connection and all its requests on one task, and writes their responses together.
//!
//! With a task for each request, every response wakes the connection and costs a system call. h2 also flushes after
//! each data frame of 256 bytes or more. Here the socket is written once nothing else can make progress.

use super::authority::Inbound;
use crate::connection::Socket;
use bytes::{Buf, BytesMut};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::task::unconstrained;

const READ_BUFFER: usize = 16 << 10;
/// The connection waits for the socket once this many bytes are buffered.
const WRITE_BUFFER: usize = 48 << 10;
/// The requests run after this many bytes were read. h2 closes a connection that has too many unread small frames.
const ROUND_BYTES: usize = 8 << 10;
/// Other tasks run after this many rounds.
const ROUNDS: usize = 8;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Collects the futures of new requests.
#[derive(Clone, Default)]
pub(super) struct Executor(Arc<Mutex<Vec<BoxFuture<'static, ()>>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, request: F) {
        lock(&self.0).push(Box::pin(request));
    }
}

/// A waker that asks for another round while the task is running, instead of scheduling it again.
#[derive(Default)]
struct Signal {
    woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.store(true, Ordering::SeqCst);
        self.task.wake();
    }
}

struct Buffered<'a> {
    socket: &'a mut Socket,
    inbound: Inbound,
    unsent: BytesMut,
    read_in_round: usize,
}

impl Buffered<'_> {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unsent.advance(written),
            }
        }
        Pin::new(&mut self.socket).poll_flush(cx)
    }
}

/// The socket and the executor of one connection.
pub(super) struct Multiplexer<'a> {
    io: Mutex<Buffered<'a>>,
    pub(super) executor: Executor,
}

impl<'a> Multiplexer<'a> {
    pub(super) fn new(socket: &'a mut Socket) -> Self {
        let io = Mutex::new(Buffered {
            socket,
            inbound: Inbound::new(),
            unsent: BytesMut::new(),
            read_in_round: 0,
        });
        Self { io, executor: Executor::default() }
    }

    /// Runs the future that drives the connection, and cancels the remaining requests when it ends.
    pub(super) async fn run(&self, connection: impl Future<Output = ()>) -> io::Result<()> {
        let (mut connection, mut requests) = (pin!(connection), FuturesUnordered::new());
        let signal = Arc::new(Signal::default());
        let waker = Waker::from(Arc::clone(&signal));
        poll_fn(|task| {
            let cx = &mut Context::from_waker(&waker);
            signal.task.take();
            for _ in 0..ROUNDS {
                signal.woken.swap(false, Ordering::SeqCst);
                lock(&self.io).read_in_round = 0;
                let polled = connection.as_mut().poll(cx);
                requests.extend(lock(&self.executor.0).drain(..));
                if polled.is_ready() {
                    return Poll::Ready(Ok(()));
                }
                // The requests must not use up the task's budget, which the socket needs.
                while pin!(unconstrained(requests.next())).poll(cx) == Poll::Ready(Some(())) {}
                if !signal.woken.load(Ordering::SeqCst) {
                    break;
                }
            }
            if let Poll::Ready(Err(e)) = lock(&self.io).poll_send(cx) {
                return Poll::Ready(Err(e));
            }
            signal.task.register(task.waker());
            if signal.woken.load(Ordering::SeqCst) {
                task.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    }

    /// Sends what the connection wrote last.
    pub(super) async fn finish(self) -> io::Result<()> {
        poll_fn(|cx| lock(&self.io).poll_send(cx)).await
    }
}

impl AsyncRead for &Multiplexer<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let io = &mut *lock(&self.io);
        if io.read_in_round >= ROUND_BYTES {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        loop {
            let taken = io.inbound.take(buffer);
            io.read_in_round += taken;
            if taken > 0 || buffer.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            io.inbound.bytes.reserve(READ_BUFFER - io.inbound.bytes.len());
            if ready!(pin!(io.socket.read_buf(&mut io.inbound.bytes)).poll(cx))? == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for &Multiplexer<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut io = lock(&self.io);
        if io.unsent.len() >= WRITE_BUFFER {
            ready!(io.poll_send(cx))?;
        }
        io.unsent.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    /// [`Multiplexer::run`] flushes.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        lock(&self.io).poll_send(cx)
    }
}
