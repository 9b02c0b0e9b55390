//! Outgoing connections: one task per peer and lane, for the life of the node.
//!
//! A peer is dialled with the newest protocol that it is known to speak. That is our newest one until
//! the peer names an older one, and again as soon as it dials us with a newer one itself: it was
//! upgraded meanwhile.

use super::fault::PeerFault;
use super::remote::Peer;
use super::session::{self, Met, Standing};
use super::socket::{self, Socket, TAKEN_WITHIN};
use super::twins::Process;
use super::{PeerEvent, Shared, has_cluster};
use crate::clock;
use bytes::{BufMut, BytesMut};
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::comparison::Told;
use holdfast_consensus::handshake::{Hello, speaks};
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::wire::{Frame, FrameKind, put_frame};
use holdfast_consensus::{ClusterId, MemberId, Micros};
use holdfast_env as env;
use holdfast_env::timeout;
use holdfast_env::{Connection, Reader, Writer};
use holdfast_socket::address::HostPort;
use holdfast_socket::tls::Side;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// A host that answers, and refuses, is asked more seldom: its process dials when it starts.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// Bytes of messages that are encoded and written together.
const COALESCE: usize = 256 << 10;

/// How a connection went.
enum End {
    /// It never got as far as an admission.
    Never(PeerFault),
    /// It was up for so long, and ended.
    WasUp(MemberId, Duration),
    /// It waited for one side to get a cluster, and ended.
    Waited,
}

/// Where a peer is dialled.
#[derive(Copy, Clone)]
pub(super) struct Way<'a> {
    /// HOST:PORT.
    pub(super) address: &'a str,
    /// What that is taken to mean; `None` for whatever it means now.
    pub(super) at: Option<SocketAddr>,
}

/// Dials for ever while the peer is wanted, with a pause that grows while nobody answers.
pub(super) async fn dial_loop(shared: Arc<Shared>, peer: Arc<Peer>, lane: SendLane) {
    let mut pause = FIRST_PAUSE;
    let mut lost: Option<MemberId> = None;
    let mut generation = shared.generation.subscribe();
    let mut wanted = peer.wanted.subscribe();
    loop {
        generation.mark_unchanged();
        if wanted.wait_for(|wanted| *wanted).await.is_err() {
            return;
        }
        // While forming, one connection is enough of a sign of life.
        if lane == SendLane::Bulk && !has_cluster(&shared.me()) {
            if generation.changed().await.is_err() {
                return;
            }
            continue;
        }
        let address = peer.at().next();
        let end = match &address {
            Some(address) => connection(&shared, &peer, address, lane, &mut generation).await,
            None => End::Never(PeerFault::NoAddress),
        };
        let unsent = peer.outbox(lane).set_up(false);
        peer.guests(lane).set_up(false);
        match end {
            End::WasUp(member, lasted) => {
                for message in unsent {
                    shared.metrics.dropped("peer_down");
                    (shared.deliver)(PeerEvent::Undelivered(member, Box::new(message)));
                }
                lost = Some(member);
                // Whether its process is gone shows at once. But what never lasts must not spin.
                pause = if lasted < LONGEST_PAUSE { FIRST_PAUSE } else { Duration::ZERO };
            }
            End::Waited => pause = FIRST_PAUSE,
            End::Never(fault) => {
                if fault.is_refused()
                    && let Some(member) = lost.take()
                {
                    // The process is gone, not merely slow: evidence for an early pre-vote.
                    if lane == SendLane::Urgent {
                        tracing::info!(peer = %peer.name, "peer {} is down", peer.name);
                        (shared.deliver)(PeerEvent::Reset(member));
                        shared.groups.reset(&peer.name);
                    }
                }
                shared.count(&fault);
                peer.missed(address.as_deref(), &fault);
                if let Some(text) = peer.why_missed() {
                    shared.complain_of(&peer.name, &text, fault.remedy());
                }
                pause = (pause * 2).clamp(FIRST_PAUSE, longest(&shared, &fault));
            }
        }
        tokio::select! {
            biased;
            () = env::sleep(pause) => {}
            () = peer.nudge(lane).notified() => {}
            changed = generation.changed() => if changed.is_err() { return },
        }
    }
}

/// The longest pause behind such a failure. A network that comes back tells nobody.
fn longest(shared: &Shared, fault: &PeerFault) -> Duration {
    let unreachable = matches!(fault, PeerFault::Io(_) | PeerFault::Timeout(_));
    if unreachable && !fault.is_refused() { shared.setup.pace.retry } else { LONGEST_PAUSE }
}

/// Connects to one of the addresses behind a name: each has its own time, since one that is dead must not
/// use up that of the others.
async fn connect(
    shared: &Shared,
    peer: &Peer,
    way: Way<'_>,
) -> Result<(Socket, SocketAddr), PeerFault> {
    let within = shared.setup.pace.connect;
    let mut fault = PeerFault::NoAddress;
    let addresses = match way.at {
        Some(at) => vec![at],
        None => peer.names.resolve(way.address, within).await?,
    };
    for address in addresses {
        match peer.attempts.connect(address, within).await {
            Ok(Ok(stream)) => return Ok((stream, address)),
            Ok(Err(e)) => fault = e.into(),
            Err(_) => fault = too_late(within),
        }
    }
    Err(fault)
}

pub(super) fn too_late(after: Duration) -> PeerFault {
    PeerFault::Timeout(millis(after))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Connects and presents this node, in the newest protocol that both sides speak.
pub(super) async fn open(
    shared: &Shared,
    peer: &Peer,
    way: Way<'_>,
    lane: SendLane,
) -> Result<(Connection, SocketAddr, Met), PeerFault> {
    open_as(shared, peer, way, lane, None).await
}

/// Like [`open`], but presents this cluster id if one is given.
pub(super) async fn open_as(
    shared: &Shared,
    peer: &Peer,
    way: Way<'_>,
    lane: SendLane,
    cluster: Option<ClusterId>,
) -> Result<(Connection, SocketAddr, Met), PeerFault> {
    loop {
        let mut papers = shared.papers();
        papers.me.cluster = cluster.unwrap_or(papers.me.cluster);
        papers.me.protocol = peer.protocol();
        let protocol = papers.me.protocol;
        let (stream, source) = connect(shared, peer, way).await?;
        let handshake = async {
            let mut stream = protect(shared, peer, way, stream).await?;
            let met = session::dialer(&mut stream, papers, lane.into()).await;
            met.map(|met| (stream, met)).map_err(|fault| explained(shared, fault))
        };
        let within = shared.setup.pace.handshake;
        let (stream, met) = match timeout(within, handshake).await {
            Ok(Ok(met)) => met,
            // Each answer names an older version than was tried, so this ends.
            Ok(Err(PeerFault::Protocol { theirs })) if theirs < protocol && speaks(theirs) => {
                peer.protocol.send_replace(theirs);
                continue;
            }
            Ok(Err(fault)) => return Err(fault),
            Err(_) => return Err(too_late(within)),
        };
        if met.peer.name == peer.name {
            return match shared.outlived(&met) {
                None => Ok((stream, source, met)),
                Some(refusal) => Err(PeerFault::Refused(refusal)),
            };
        }
        return Err(PeerFault::WrongName {
            address: way.address.to_owned(),
            found: met.peer.name,
            wanted: peer.name.clone(),
        });
    }
}

/// As [`open`], of a connection that is to carry messages: not with a second process of a member.
pub(super) async fn reach(
    shared: &Shared,
    peer: &Peer,
    address: &str,
    lane: SendLane,
) -> Result<(Connection, SocketAddr, Met), PeerFault> {
    let (stream, source, met) = open(shared, peer, Way { address, at: None }, lane).await?;
    if met.standing == Standing::Admitted
        && let Some(refusal) = shared.twin_of(Process::of(&met.peer, &met.said), Some(source)).await
    {
        return Err(PeerFault::Refused(refusal));
    }
    Ok((stream, source, met))
}

/// Begins TLS, if this node has any. A peer that has none yet is dialled without, where that is allowed.
async fn protect(
    shared: &Shared,
    peer: &Peer,
    way: Way<'_>,
    stream: Socket,
) -> Result<Connection, PeerFault> {
    let security = shared.setup.security.as_ref().filter(|security| security.plan().peers());
    let (security, stream) = match (security, stream) {
        (Some(security), Socket::Tcp(stream)) => (security, stream),
        (_, stream) => return Ok(stream.plain()),
    };
    let host = HostPort::parse(way.address).map_or_else(|_| way.address.to_owned(), |at| at.host);
    let subject = format!("{} (TLS)", peer.name);
    match security.dial_peer(&host, &peer.name, stream).await {
        Ok(stream) => {
            shared.said.over(&subject);
            Ok(socket::connection(stream))
        }
        Err(e) if security.may_be_plain(&e) => {
            let (stream, _) = connect(shared, peer, way).await?;
            let text = format!("peer {} speaks no TLS yet: using plaintext", peer.name);
            if shared.said.is_news(&subject, &text) {
                tracing::warn!(peer = %peer.name, "{text}");
            }
            Ok(stream.plain())
        }
        Err(e) => Err(e.into()),
    }
}

/// A listener that refuses our certificate says so behind the handshake.
fn explained(shared: &Shared, fault: PeerFault) -> PeerFault {
    match (fault, &shared.setup.security) {
        (PeerFault::Io(e), Some(security)) => security.explain(e, Side::Dialler).into(),
        (fault, _) => fault,
    }
}

async fn connection(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    address: &str,
    lane: SendLane,
    generation: &mut watch::Receiver<u64>,
) -> End {
    let (stream, source, met) = match reach(shared, peer, address, lane).await {
        Ok(opened) => opened,
        Err(fault) => return End::Never(fault),
    };
    let hello = &met.peer;
    if peer.met(address) {
        // Others may look for it where it was.
        shared.moves.send_modify(|moves| *moves += 1);
    }
    shared.said.over(&peer.name);
    shared.note_build(hello);
    let mut link = shared.processes.link(&met, Some(source));
    let _presence = shared.arrived(&met);
    let (reading, writing) = stream.into_inner();
    match met.standing {
        Standing::Waiting => {
            tokio::select! {
                biased;
                () = closed(reading) => {}
                _ = generation.changed() => {}
                () = shared.outdated(met.standing, hello.member) => {}
            }
            End::Waited
        }
        Standing::Admitted => {
            peer.is_start(hello.boot);
            peer.told(&met.said.addresses, source.ip());
            let mut wanted = peer.wanted.subscribe();
            let mut silences = peer.silences.subscribe();
            let mut moves = shared.moves.subscribe();
            route(shared, peer, hello.member);
            // Nothing waits here before the queue opens.
            drop(peer.outbox(lane).set_up(true));
            peer.guests(lane).set_up(met.said.understands.knows_groups());
            tracing::debug!(peer = %hello.name, ?lane, "connected");
            let since = clock::instant();
            tokio::select! {
                biased;
                () = closed(reading) => {}
                _ = generation.changed() => {}
                _ = wanted.wait_for(|wanted| !*wanted) => {}
                () = link.displaced() => {}
                // The next hello says where that one is now. What is urgent need not wait for it.
                _ = moves.changed(), if lane == SendLane::Bulk => {}
                // Found on the other lane: both take the same way.
                _ = silences.changed() => {}
                end = pump(shared, peer, lane, writing, &met) => match end {
                    // What is wrong shows when it is dialled again.
                    Ok(()) | Err(PeerFault::Io(_)) => {}
                    Err(fault) => shared.complain(&peer.name, &fault),
                },
            }
            End::WasUp(hello.member, clock::since(since))
        }
    }
}

fn frame_to(me: &Hello, peer: &Hello) -> Frame {
    Frame {
        kind: FrameKind::Message,
        cluster: me.cluster,
        epoch: me.epoch,
        group: me.group,
        from: me.member,
        to: peer.member,
    }
}

fn route(shared: &Shared, peer: &Arc<Peer>, member: MemberId) {
    let mut routes = shared.routes.write().unwrap_or_else(PoisonError::into_inner);
    // A name has one member at a time: an older id behind this address is gone.
    routes.retain(|id, p| *id == member || p.name != peer.name);
    routes.insert(member, Arc::clone(peer));
}

/// Returns when the peer closes. The listener sends nothing after its verdict.
async fn closed(mut reading: Reader) {
    let mut byte = [0; 1];
    match reading.read(&mut byte).await {
        Ok(0) | Err(_) => {}
        Ok(_) => tracing::warn!("a peer sent data on a send-only connection"),
    }
}

/// True of what the other side answers at once, on a connection of its own.
const fn wants_answer(message: &Message) -> bool {
    matches!(message, Message::Vote { .. } | Message::Append { .. })
}

/// Returns if the peer has said nothing for this long since it was asked. Never if it was asked nothing,
/// or has spoken.
async fn silence(peer: &Peer, asked: Option<Micros>, patience: Duration) {
    if let Some(asked) = asked {
        let since = Duration::from_micros(clock::now().saturating_sub(asked));
        env::sleep(patience.saturating_sub(since)).await;
        if peer.heard() < Some(asked) {
            return;
        }
    }
    std::future::pending().await
}

/// Writes what is queued until the socket fails, or until the peer is known to speak a newer
/// protocol than this connection: it then ends between two writes, so that nothing is cut short.
///
/// After an outage the kernel sends again later and later, while new connections are there at once. So
/// whoever was heard before, and answers nothing any more, is dialled anew.
async fn pump(
    shared: &Shared,
    peer: &Peer,
    lane: SendLane,
    mut writing: Writer,
    met: &Met,
) -> Result<(), PeerFault> {
    let frame = frame_to(&met.me, &met.peer);
    let patience = shared.setup.pace.silent;
    // When it was asked first of all that it has not answered.
    let mut asked: Option<Micros> = None;
    let mut others_first = false;
    loop {
        let mut others = BytesMut::new();
        // Group 0 and the other groups take turns at being polled first, so that neither can starve.
        others_first = !others_first;
        let messages = tokio::select! {
            biased;
            () = peer.outgrows(met.me.protocol) => return Ok(()),
            () = silence(peer, asked, patience) => {
                peer.silences.send_modify(|silences| *silences += 1);
                return Err(PeerFault::Silent(millis(patience)));
            }
            share = peer.guests(lane).take(), if others_first => {
                others = share.encode(shared, &met.said.understands);
                Vec::new()
            }
            messages = peer.outbox(lane).take(COALESCE) => messages,
            share = peer.guests(lane).take(), if !others_first => {
                others = share.encode(shared, &met.said.understands);
                Vec::new()
            }
        };
        let heard = peer.heard();
        asked = asked.filter(|asked| heard.is_some_and(|heard| heard < *asked));
        if asked.is_none()
            && lane == SendLane::Urgent
            && heard.is_some()
            && messages.iter().any(wants_answer)
        {
            asked = Some(clock::now());
        }
        let count = messages.len();
        let mut bytes = encode(shared, peer, &frame, &met.said.understands, messages);
        shared.metrics.sent(count, bytes.len());
        bytes.put_slice(&others);
        let written = async {
            writing.write_all(&bytes).await?;
            writing.flush().await
        };
        match timeout(TAKEN_WITHIN, written).await {
            Ok(written) => written?,
            Err(_) => return Err(too_late(TAKEN_WITHIN)),
        }
    }
}

/// The frames of those messages that the other side understands. The others go back to the node.
fn encode(
    shared: &Shared,
    peer: &Peer,
    frame: &Frame,
    understands: &Capabilities,
    messages: Vec<Message>,
) -> BytesMut {
    let mut bytes = BytesMut::with_capacity(messages.iter().map(super::queue::weight).sum());
    for message in messages {
        let message = match understands.pass(message) {
            Ok(message) => message,
            Err(unknown) => {
                // Nobody misses what an older build does not compare.
                if Told::of(&unknown).is_none() {
                    shared.metrics.dropped("peer_too_old");
                }
                (shared.deliver)(PeerEvent::Undelivered(frame.to, unknown));
                continue;
            }
        };
        // Bounded by the core's own limits; what exceeds the frame is dropped and counted.
        if let Err(e) = put_frame(&mut bytes, frame, &message) {
            shared.metrics.dropped("unencodable");
            tracing::error!(peer = %peer.name, "a message cannot be sent: {e}");
        }
    }
    bytes
}
