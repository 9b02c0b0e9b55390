//! The binary protocol, on the port of the HTTP API: many requests in flight on one connection.
//!
//! The requests of a frame are submitted to a [`Pipeline`] together, and the responses that are ready leave in one
//! frame.

use crate::connection::{ConnectionState, DRAIN_TIMEOUT, EVICTION_GRACE, Phase, Socket};
use crate::limits::Limits;
use crate::remote::Remote;
use crate::sending::budget::{Budget, SMALL};
use crate::sending::over_budget;
use bytes::{Bytes, BytesMut};
use holdfast_client::protocol::{
    FrameFault, GREETING_MAX, Greeting, Identity, NEWEST, Outgoing, REQUESTS_BYTES, ResponseBody,
    TOKEN_FIELD, read_frame, requests,
};
use holdfast_consensus::ClusterId;
use holdfast_consensus::wire::{FRAME_HEADER, Frame, FrameError, FrameKind, body_len};
use holdfast_env::{Reader, Writer, timeout};
use holdfast_host::clock;
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::condition::Admission;
use holdfast_service::pipeline::{Completions, Pipeline, Responses, rejection, weight};
use holdfast_service::{Credentials, Service};
use std::io::{self, Cursor};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Chain};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

/// The timeout for a client's greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit of requests in flight on one connection. At the limit, reading stops.
const IN_FLIGHT_MAX: usize = 16_384;
const READ_BUFFER: usize = 64 << 10;
/// How often the server sends a keepalive while requests are pending.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(1);
/// How long a frame of requests may take to arrive.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client may take to read one write, which is at most a few MiB.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that a connection's reader and writer share.
struct Connection {
    service: Service,
    limits: Arc<Limits>,
    pipeline: Pipeline,
    state: Arc<ConnectionState>,
    in_flight: Semaphore,
    /// The connection is closing, and the client has not been notified yet.
    announce_close: AtomicBool,
    /// A frame is being received.
    is_receiving: AtomicBool,
    cluster: ClusterId,
}

/// The bytes that were read to detect the protocol, followed by the rest of the stream.
type Incoming = BufReader<Chain<Cursor<Bytes>, Reader>>;

/// Serves one connection until it ends, or until `stop` changes and all responses are sent.
pub(crate) async fn serve(
    socket: Socket,
    from: Remote,
    service: Service,
    limits: Arc<Limits>,
    state: Arc<ConnectionState>,
    stop: watch::Receiver<()>,
) -> io::Result<()> {
    let (reading, writing) = socket.stream.into_split();
    let reading = Cursor::new(socket.peeked).chain(reading);
    let reading = BufReader::with_capacity(READ_BUFFER, reading);
    match run_connection(reading, writing, (service, limits, from), state, stop).await {
        Ok(()) => Ok(()),
        Err(FrameFault::Io(e)) => Err(e),
        Err(fault) => Err(io::Error::new(io::ErrorKind::InvalidData, fault)),
    }
}

async fn run_connection(
    mut reading: Incoming,
    mut writing: Writer,
    (service, limits, from): (Service, Arc<Limits>, Remote),
    state: Arc<ConnectionState>,
    mut stop: watch::Receiver<()>,
) -> Result<(), FrameFault> {
    let greeted = greet(&mut reading, &mut writing, &service).await?;
    let Some((by, presented)) = greeted else { return Ok(()) };
    let connection = Connection {
        pipeline: service.pipeline(Credentials::new(from.or_certificate(presented), from.origin)),
        service,
        limits,
        state,
        in_flight: Semaphore::new(IN_FLIGHT_MAX),
        announce_close: AtomicBool::new(false),
        is_receiving: AtomicBool::new(false),
        cluster: by.cluster,
    };
    let traffic = async {
        // Responses come first, so that a flood of requests cannot delay them.
        tokio::select! {
            biased;
            end = connection.write(&mut writing, Outgoing::new(by)) => end,
            end = connection.read(&mut reading) => end,
        }
    };
    tokio::pin!(traffic);
    tokio::select! {
        biased;
        _ = stop.changed() => {}
        _ = connection.state.overdue() => {}
        end = &mut traffic => return end,
    }
    // The client closes the connection once it has all its responses.
    connection.announce_close.store(true, Ordering::Relaxed);
    connection.pipeline.wake();
    if connection.state.phase_since().0 == Phase::Closing {
        // Another connection is waiting for the permit, so disconnect an idle client that does not
        // close.
        if let Ok(end) = timeout(EVICTION_GRACE, &mut traffic).await {
            return end;
        }
        if connection.in_flight.available_permits() == IN_FLIGHT_MAX {
            return Ok(());
        }
    }
    timeout(DRAIN_TIMEOUT, traffic).await.unwrap_or(Ok(()))
}

/// Sends the reason for rejecting a connection.
pub(crate) async fn reject(socket: &mut Socket, why: &str) -> io::Result<()> {
    let frame = Greeting::Refused { why: why.to_owned() }.frame(Identity::default());
    socket.stream.write_all(&frame.map_err(io::Error::other)?).await?;
    socket.stream.flush().await
}

/// Exchanges greetings. Returns this node's identity and the client's credentials, or `None` after
/// a rejection.
async fn greet(
    reading: &mut Incoming,
    writing: &mut Writer,
    service: &Service,
) -> Result<Option<(Identity, PresentedCredentials)>, FrameFault> {
    let hello = timeout(GREETING_TIMEOUT, read_frame(reading, GREETING_MAX)).await;
    let (frame, body) = hello.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    let me = service.identity();
    let by = Identity { cluster: me.cluster, epoch: me.epoch, member: me.member };
    let greeting = Greeting::decode(&body);
    let presented = greeting.as_ref().map_or(PresentedCredentials::Nothing, credentials_in);
    let problem = match (frame.kind, greeting) {
        (FrameKind::Message, _) => Some("the first frame must be a greeting".to_owned()),
        (_, Err(e)) => Some(e.to_string()),
        // Without a cluster id, the client could not distinguish this node from others.
        _ if me.cluster == ClusterId::default() => {
            Some("this node belongs to no cluster yet; try another node".to_owned())
        }
        // A client stays with the cluster that greets it first, which must not be a displaced one.
        _ => match service.admission() {
            Admission::Serve | Admission::Impaired => None,
            Admission::Reject(why) => Some(why.message),
        },
    };
    let is_rejected = problem.is_some();
    let response = match problem {
        Some(why) => Greeting::Refused { why },
        None => {
            Greeting::Hello { speaks: NEWEST, name: me.name, build: me.build, more: Vec::new() }
        }
    };
    writing.write_all(&response.frame(by)?).await?;
    writing.flush().await?;
    Ok((!is_rejected).then_some((by, presented)))
}

fn credentials_in(greeting: &Greeting) -> PresentedCredentials {
    let Greeting::Hello { more, .. } = greeting else { return PresentedCredentials::Nothing };
    let token = more.iter().find(|(field, _)| *field == TOKEN_FIELD);
    token.map_or(PresentedCredentials::Nothing, |(_, token)| {
        PresentedCredentials::Token(String::from_utf8_lossy(token).into_owned())
    })
}

impl Connection {
    async fn read(&self, from: &mut Incoming) -> Result<(), FrameFault> {
        loop {
            if from.fill_buf().await?.is_empty() {
                return Ok(());
            }
            // Send keepalives while a slow frame arrives, so that the client does not time out.
            self.is_receiving.store(true, Ordering::Relaxed);
            let frame = timeout(FRAME_TIMEOUT, receive(from, &self.limits.large_frames)).await;
            self.is_receiving.store(false, Ordering::Relaxed);
            let (frame, body, _memory) = frame.map_err(io::Error::from)??;
            if frame.kind != FrameKind::Message || frame.cluster != self.cluster {
                return Err(FrameError::Malformed("a frame for another cluster").into());
            }
            let (arrived, requests) = (clock::now(), requests(body)?);
            let count = u32::try_from(requests.len()).unwrap_or(u32::MAX);
            match self.in_flight.acquire_many(count).await {
                _ if count == 0 => continue,
                // Each response returns one permit.
                Ok(permits) => permits.forget(),
                Err(_) => return Ok(()),
            }
            self.state.set_busy();
            self.pipeline.submit(arrived, requests).await;
        }
    }

    async fn write(&self, to: &mut Writer, mut outgoing: Outgoing) -> Result<(), FrameFault> {
        let (mut completions, mut buffer, mut sent_leader) =
            (Completions::default(), BytesMut::new(), None);
        loop {
            let leader = self.service.leader();
            if sent_leader != Some(leader) {
                outgoing.reply(0, &ResponseBody::Leader(leader.0, leader.1))?;
                sent_leader = Some(leader);
            }
            if self.announce_close.swap(false, Ordering::Relaxed) {
                outgoing.reply(0, &ResponseBody::Leaving)?;
            }
            let completed = self.encode_responses(&mut completions, &mut outgoing).await?;
            buffer = outgoing.take(buffer);
            if buffer.is_empty() {
                let taken = timeout(KEEPALIVE_EVERY, self.pipeline.wait(completions)).await;
                // Repeat the leader as a keepalive if the client is waiting. An idle client gets it
                // only after a change.
                let waits = self.in_flight.available_permits() < IN_FLIGHT_MAX;
                if taken.is_err() && (waits || self.is_receiving.load(Ordering::Relaxed)) {
                    sent_leader = None;
                }
                completions = taken.unwrap_or_default();
                continue;
            }
            // A client that stops reading must not keep its connection forever.
            let sent = send(to, &mut buffer, &self.limits.responses);
            timeout(WRITE_TIMEOUT, sent).await.map_err(io::Error::from)??;
            self.in_flight.add_permits(completed);
            if self.in_flight.available_permits() == IN_FLIGHT_MAX {
                self.state.set_idle();
            }
        }
    }

    /// Encodes the responses that are ready and one round of reads. Returns their number.
    async fn encode_responses(
        &self,
        completions: &mut Completions,
        outgoing: &mut Outgoing,
    ) -> Result<usize, FrameFault> {
        let mut count = 0;
        let mut respond = |id, response: &ResponseBody| {
            count += 1;
            outgoing.reply(id, response)
        };
        // Writes never wait for reads, of which there may always be more.
        self.pipeline.finish_writes(completions, &mut respond)?;
        let (rejected, reads) = self.pipeline.finish_reads().await;
        let reads = within_budget(reads, &self.limits.responses);
        for (id, response) in rejected.into_iter().chain(reads) {
            respond(id, &response)?;
        }
        Ok(count)
    }
}

/// Reads a frame of requests. A large one first waits for its share of `large_frames`.
async fn receive<'a>(
    from: &mut Incoming,
    large_frames: &'a Semaphore,
) -> Result<(Frame, Bytes, Option<SemaphorePermit<'a>>), FrameFault> {
    let mut header = [0; FRAME_HEADER];
    from.read_exact(&mut header).await?;
    let length = body_len(&header)?;
    let memory = match u32::try_from(length) {
        Ok(bytes) if length > SMALL && length <= REQUESTS_BYTES => {
            large_frames.acquire_many(bytes).await.ok()
        }
        _ => None,
    };
    let mut whole = AsyncReadExt::chain(&header[..], from);
    let (frame, body) = read_frame(&mut whole, REQUESTS_BYTES).await?;
    Ok((frame, body, memory))
}

/// Writes a buffer. A large one is moved into the memory budget, and the connection fails if it is evicted there.
async fn send(to: &mut Writer, buffer: &mut BytesMut, budget: &Arc<Budget>) -> io::Result<()> {
    if buffer.len() <= SMALL {
        to.write_all(buffer).await?;
    } else {
        let mut unsent = budget.hold(std::mem::take(buffer).freeze());
        while let Some(chunk) = unsent.chunk()? {
            to.write_all(&chunk).await?;
        }
    }
    to.flush().await
}

/// If the results of these reads do not fit into the memory budget, rejects all but a small part of them.
fn within_budget(mut responses: Responses, budget: &Budget) -> Responses {
    let weight = |response: &ResponseBody| match response {
        ResponseBody::Found { found, .. } => weight(found),
        _ => 0,
    };
    let total: usize = responses.iter().map(|(_, response)| weight(response)).sum();
    if total > SMALL && !budget.make_room(total) {
        let mut room = SMALL;
        for (_, response) in &mut responses {
            match room.checked_sub(weight(response)) {
                Some(left) => room = left,
                None => *response = rejection(&over_budget()),
            }
        }
    }
    responses
}
