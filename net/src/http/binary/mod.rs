//! The binary protocol, on the port of the HTTP API: many calls under way on one connection.
//!
//! Whatever came together goes on together: the writes of a frame enter the core loop as one burst, its reads
//! are made behind one proof of leadership, and the answers that are there leave in one frame.

mod queries;

use super::connection::{Pulse, READ_WITHIN, Socket};
use super::guard::freshness;
use super::sending::budget::{BUDGET, SMALL};
use super::sending::over_budget;
use super::{Age, ApiError, LONGEST, open_view, reading};
use crate::auth::Shown;
use crate::auth::audit::{Deed, outcome, told};
use crate::auth::caller::{Caller, Origin};
use crate::clock::{self, Moment};
use crate::node::{Node, NumberedCall, Outbox};
use bytes::{Bytes, BytesMut};
use holdfast_client::protocol::{
    Ask, FrameFault, GREETING_MAX, Greeting, Identity, Level, NEWEST, Outgoing, Query,
    REQUESTS_BYTES, Refused, Request, Said, TOKEN_FIELD, read_frame, requests,
};
use holdfast_client::stream::{ReadHalf, WriteHalf};
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::wire::{FrameError, FrameKind};
use holdfast_consensus::{ClusterId, MemberId, Micros, Term};
use holdfast_fsm::command::{self, Envelope, kind};
use holdfast_fsm::{Answer, Command, View};
use std::collections::{HashMap, VecDeque};
use std::io::{self, Cursor};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Chain};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

/// How long a client may take to say who it is.
const GREET_WITHIN: Duration = Duration::from_secs(10);
/// Requests of a connection that may wait for their answers; beyond it nothing more is read.
const UNDER_WAY: usize = 16_384;
const READ_BUFFER: usize = 64 << 10;
/// How often a client whose requests wait hears something.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);
/// How long a frame of requests may take to arrive.
const FRAME_WITHIN: Duration = Duration::from_secs(30);
/// How long a client may take to read what is at most some mebibytes.
const WRITE_WITHIN: Duration = Duration::from_secs(30);
/// Reads that are made before their answers are written out, and bytes of answers behind which none begins.
const READS_AT_ONCE: usize = 1024;
const READ_BYTES: usize = 1 << 20;
/// No read begins behind this time either: answers that are there must leave.
const READ_FOR: Duration = Duration::from_millis(100);
/// Numbers of calls that are proofs for reads begin here; below are those that clients chose.
const PROOFS: u64 = 1 << 32;
/// What clients may write. Members and placements are the cluster's own business.
const FOR_CLIENTS: [u16; 7] = [
    kind::CREATE_TOPIC,
    kind::DELETE_TOPIC,
    kind::REGISTER_SESSION,
    kind::CLOSE_SESSION,
    kind::KV_PUT,
    kind::KV_CAS,
    kind::KV_DELETE,
];

/// Reads with the numbers of their requests.
type Reads = Vec<(u32, Query)>;

/// What a read that may be made rests on.
#[derive(Copy, Clone)]
struct Basis {
    /// Leadership was proved for it.
    proved: bool,
    age: Age,
}

/// What reader and writer of a connection share.
struct Connection {
    node: Arc<Node>,
    outbox: Arc<Outbox>,
    pulse: Arc<Pulse>,
    waiting: Mutex<Waiting>,
    under_way: Semaphore,
    /// The connection is to end, and the client does not know it yet.
    leaves: AtomicBool,
    /// A frame is on its way.
    receives: AtomicBool,
    cluster: ClusterId,
    shown: Shown,
    from: Origin,
    /// Who it was when the last frame came.
    caller: Mutex<Arc<Caller>>,
    /// Writes under way that the audit log is to have, by their numbers.
    deeds: Mutex<HashMap<u32, String>>,
    transactions: super::txn::binary::Transactions,
}

/// What the writer is to do beside passing outcomes on.
#[derive(Default)]
struct Waiting {
    /// Answers that nothing was needed for.
    answers: Vec<(u32, Said)>,
    /// Reads that may be made now, in their order.
    reads: VecDeque<(u32, Basis, Query)>,
    /// Reads that wait for a proof of leadership, by the number of its call, and when that was asked for.
    unproved: HashMap<u64, (Moment, Reads)>,
    /// Proofs that were asked for.
    proofs: u64,
}

/// The bytes that come: those that told the protocol, and the rest.
type Incoming = BufReader<Chain<Cursor<Bytes>, ReadHalf>>;

/// Serves one connection until it ends, or `stop` changes and everything is answered.
pub(super) async fn serve(
    socket: Socket,
    node: Arc<Node>,
    pulse: Arc<Pulse>,
    stop: watch::Receiver<()>,
) -> io::Result<()> {
    let from = Origin::of(socket.stream.socket());
    let (reading, writing) = socket.stream.into_split();
    let reading = Cursor::new(socket.begun).chain(reading);
    let reading = BufReader::with_capacity(READ_BUFFER, reading);
    match converse(reading, writing, (node, from), pulse, stop).await {
        Ok(()) => Ok(()),
        Err(FrameFault::Io(e)) => Err(e),
        Err(fault) => Err(io::Error::new(io::ErrorKind::InvalidData, fault)),
    }
}

async fn converse(
    mut reading: Incoming,
    mut writing: WriteHalf,
    (node, from): (Arc<Node>, Origin),
    pulse: Arc<Pulse>,
    mut stop: watch::Receiver<()>,
) -> Result<(), FrameFault> {
    let greeted = greet(&mut reading, &mut writing, &node).await?;
    let Some((by, shown)) = greeted else { return Ok(()) };
    let connection = Connection {
        node,
        outbox: Arc::default(),
        pulse,
        waiting: Mutex::default(),
        under_way: Semaphore::new(UNDER_WAY),
        leaves: AtomicBool::new(false),
        receives: AtomicBool::new(false),
        cluster: by.cluster,
        shown,
        from,
        caller: Mutex::new(Arc::new(Caller::nobody())),
        deeds: Mutex::default(),
        transactions: Default::default(),
    };
    let traffic = async {
        tokio::select! {
            end = connection.read(&mut reading) => end,
            end = connection.write(&mut writing, Outgoing::new(by)) => end,
        }
    };
    tokio::pin!(traffic);
    tokio::select! {
        end = &mut traffic => return end,
        _ = connection.pulse.overdue() => {}
        _ = stop.changed() => {}
    }
    // The client closes once it has all its answers.
    connection.leaves.store(true, Ordering::Relaxed);
    connection.outbox.wake();
    timeout(READ_WITHIN, traffic).await.unwrap_or(Ok(()))
}

/// Tells a connection that has no place why.
pub(super) async fn refuse(socket: &mut Socket, why: &str) -> io::Result<()> {
    let frame = Greeting::Refused { why: why.to_owned() }.frame(Identity::default());
    socket.stream.write_all(&frame.map_err(io::Error::other)?).await?;
    socket.stream.flush().await
}

/// Hears who speaks, with what it shows, and says who answers; `None` if they do not go together.
async fn greet(
    reading: &mut Incoming,
    writing: &mut WriteHalf,
    node: &Node,
) -> Result<Option<(Identity, Shown)>, FrameFault> {
    let hello = timeout(GREET_WITHIN, read_frame(reading, GREETING_MAX)).await;
    let (frame, body) = hello.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    let me = node.peers().me();
    let by = Identity { cluster: me.cluster, epoch: me.epoch, member: me.member };
    let greeting = Greeting::decode(&body);
    let shown = greeting.as_ref().map_or(Shown::Nothing, shown);
    let wrong = match (frame.kind, greeting) {
        (FrameKind::Message, _) => Some("the first frame must be a greeting".to_owned()),
        (_, Err(e)) => Some(e.to_string()),
        // Before that a node has no name that would tell it from others.
        _ if me.cluster == ClusterId::default() => {
            Some("this node belongs to no cluster yet; try another node".to_owned())
        }
        _ => None,
    };
    let refused = wrong.is_some();
    let answer = match wrong {
        Some(why) => Greeting::Refused { why },
        None => {
            Greeting::Hello { speaks: NEWEST, name: me.name, build: me.build, more: Vec::new() }
        }
    };
    writing.write_all(&answer.frame(by)?).await?;
    writing.flush().await?;
    Ok((!refused).then_some((by, shown)))
}

fn shown(greeting: &Greeting) -> Shown {
    let Greeting::Hello { more, .. } = greeting else { return Shown::Nothing };
    let token = more.iter().find(|(field, _)| *field == TOKEN_FIELD);
    token.map_or(Shown::Nothing, |(_, token)| {
        Shown::Token(String::from_utf8_lossy(token).into_owned())
    })
}

impl Connection {
    async fn read(&self, from: &mut Incoming) -> Result<(), FrameFault> {
        loop {
            if from.fill_buf().await?.is_empty() {
                return Ok(());
            }
            // A frame that takes long to arrive is no reason to think that nobody is here.
            self.receives.store(true, Ordering::Relaxed);
            let frame = timeout(FRAME_WITHIN, read_frame(from, REQUESTS_BYTES)).await;
            self.receives.store(false, Ordering::Relaxed);
            let (frame, body) = frame.map_err(io::Error::from)??;
            if frame.kind != FrameKind::Message || frame.cluster != self.cluster {
                return Err(FrameError::Malformed("a frame for another cluster").into());
            }
            let (begun, requests) = (clock::now(), requests(body)?);
            let count = u32::try_from(requests.len()).unwrap_or(u32::MAX);
            match self.under_way.acquire_many(count).await {
                _ if count == 0 => continue,
                // Given back with each answer.
                Ok(places) => places.forget(),
                Err(_) => return Ok(()),
            }
            self.pulse.works();
            self.take(begun, requests).await;
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        lock(&self.waiting)
    }

    /// Takes the requests of a frame that came at `begun`.
    async fn take(&self, begun: Micros, requests: Vec<Request>) {
        let (mut calls, mut proved, mut longest) = (Vec::new(), Reads::new(), Duration::ZERO);
        let (mut answers, mut reads) = (Vec::new(), Vec::new());
        let out = freshness::for_frame(&self.node, self.patience(&requests)).await;
        let admitted = freshness::identify(&self.node, &self.shown, self.from);
        let caller = match admitted.await {
            Ok(caller) => caller,
            Err(why) => {
                let why = refusal(&why);
                let refused = requests.into_iter().map(|request| (request.id, why.clone()));
                self.waiting().answers.extend(refused);
                return self.outbox.wake();
            }
        };
        lock(&self.caller).clone_from(&caller);
        let mut age = None;
        for Request { id, within_ms, ask } in requests {
            let within = self.within(within_ms);
            let refused = match ask {
                Ask::Write(given) => {
                    match out.clone().and_then(|()| self.command(&caller, id, &given)) {
                        Ok(command) => {
                            let call = Call::ProposeUnique { command };
                            calls.push(NumberedCall { number: u64::from(id), call, within });
                            continue;
                        }
                        Err(why) => why,
                    }
                }
                Ask::Read(level, query) => match self.query(&caller, &query) {
                    Err(why) => why,
                    Ok(()) => {
                        if let Some(basis) = self.without_proof(level, &mut age) {
                            reads.push((id, basis, query));
                        } else {
                            longest = longest.max(within);
                            proved.push((id, query));
                        }
                        continue;
                    }
                },
                Ask::Unknown => ApiError::invalid(
                    "unknown request type: this node is older than the client; upgrade the node",
                ),
            };
            answers.push((id, refusal(&refused)));
        }
        match &out {
            _ if proved.is_empty() => {}
            Ok(()) => calls.push(self.proof(proved, longest)),
            Err(why) => answers.extend(proved.into_iter().map(|(id, _)| (id, refusal(why)))),
        }
        if !(answers.is_empty() && reads.is_empty()) {
            let mut waiting = self.waiting();
            waiting.answers.extend(answers);
            waiting.reads.extend(reads);
            drop(waiting);
            self.outbox.wake();
        }
        if !calls.is_empty() {
            self.node.call_all(begun, calls, &self.outbox).await;
        }
    }

    /// How long these may wait until the node knows who calls.
    fn patience(&self, requests: &[Request]) -> Duration {
        let waits = |request: &Request| !matches!(request.ask, Ask::Read(Level::Local, _));
        if requests.iter().any(waits) { self.within(0) } else { Duration::ZERO }
    }

    /// `None` if a read needs a proof of leadership. The age is looked up once for all reads of a frame.
    fn without_proof(&self, level: Level, age: &mut Option<Age>) -> Option<Basis> {
        let mut local = || *age.get_or_insert_with(|| Age::local(&self.node));
        let age = match level {
            Level::Local => Some(local()),
            Level::MaxAgeMs(most) => Some(local()).filter(|age| age.is_within(most)),
            Level::Linearizable => None,
        };
        age.map(|age| Basis { proved: false, age })
    }

    fn within(&self, within_ms: u32) -> Duration {
        match within_ms {
            0 => self.node.config().write_timeout,
            ms => Duration::from_millis(u64::from(ms)).min(LONGEST),
        }
    }

    /// One call that proves leadership for all these reads.
    fn proof(&self, reads: Reads, within: Duration) -> NumberedCall {
        let mut waiting = self.waiting();
        waiting.proofs += 1;
        let number = PROOFS + waiting.proofs;
        waiting.unproved.insert(number, (Moment::now(), reads));
        NumberedCall { number, call: Call::Barrier, within }
    }

    /// Refuses a query that breaks a rule, or that this caller may not ask.
    fn query(&self, caller: &Caller, query: &Query) -> Result<(), ApiError> {
        query.validate().map_err(ApiError::broken)?;
        caller.must_query(query)
    }

    /// Writes down what became of a write that is worth it.
    fn note(&self, did: &str, outcome: &str) {
        let who = &lock(&self.caller).name();
        let deed = Deed { who, from: self.from.address, did, detail: "", outcome };
        self.node.auth().note(&deed);
    }

    /// The command as it enters the log, if this caller may write it and every member can apply it.
    fn command(&self, caller: &Caller, id: u32, given: &Bytes) -> Result<Bytes, ApiError> {
        let strange = || {
            ApiError::invalid("cannot decode the command; the client may be newer than this node")
        };
        let envelope = Envelope::open(given).map_err(|_| strange())?;
        if envelope.kind == kind::TRANSACTION {
            return self.transactions.admit(&self.node, caller, id, &envelope);
        }
        if !FOR_CLIENTS.contains(&envelope.kind) {
            return Err(ApiError::invalid("clients do not write commands of this type"));
        }
        let mut command = envelope.command().map_err(|_| strange())?;
        command.validate().map_err(ApiError::broken)?;
        let did = told(&command);
        if let Err(why) = caller.must_command(&command) {
            did.iter().for_each(|did| self.note(did, why.said().0));
            return Err(why);
        }
        let of_sessions =
            matches!(command, Command::RegisterSession | Command::CloseSession { .. });
        if of_sessions || envelope.session.is_some() {
            caller.must_have_sessions()?;
        }
        let request = self.node.request_id();
        let bytes = if let Command::CreateTopic(create) = &mut command {
            // Times are those of the nodes.
            create.created_at_ms = clock::wall_millis();
            command.encode_unique(envelope.session, request).map_err(|_| strange())?
        } else {
            command::stamped(given, request).map_err(|_| strange())?
        };
        self.node.may_propose(&bytes).map_err(ApiError::older_member)?;
        if let Some(did) = did {
            lock(&self.deeds).insert(id, did);
        }
        Ok(bytes)
    }

    async fn write(&self, to: &mut WriteHalf, mut outgoing: Outgoing) -> Result<(), FrameFault> {
        let (mut outcomes, mut buffer, mut told) = (Vec::new(), BytesMut::new(), None);
        loop {
            let leader = self.leader();
            if told != Some(leader) {
                outgoing.reply(0, &Said::Leader(leader.0, leader.1))?;
                told = Some(leader);
            }
            if self.leaves.swap(false, Ordering::Relaxed) {
                outgoing.reply(0, &Said::Leaving)?;
            }
            // Outcomes never wait for reads, of which there may always be more.
            self.outbox.take_now(&mut outcomes);
            let answered = self.put_answers(&mut outcomes, &mut outgoing).await?;
            buffer = outgoing.take(buffer);
            if buffer.is_empty() {
                let taken = timeout(SIGN_OF_LIFE, self.outbox.take(outcomes)).await;
                // Whoever waits learns that the node is there, and others who leads now.
                let waits = self.under_way.available_permits() < UNDER_WAY;
                if taken.is_err() && (waits || self.receives.load(Ordering::Relaxed)) {
                    told = None;
                }
                outcomes = taken.unwrap_or_default();
                continue;
            }
            // A client that reads nothing must not keep its place for ever.
            timeout(WRITE_WITHIN, send(to, &mut buffer)).await.map_err(io::Error::from)??;
            self.under_way.add_permits(answered);
            if self.under_way.available_permits() == UNDER_WAY {
                self.pulse.rests();
            }
        }
    }

    /// Writes down what is answered by now, and as many reads as fit; returns how many requests that are.
    async fn put_answers(
        &self,
        outcomes: &mut Vec<(u64, Outcome)>,
        outgoing: &mut Outgoing,
    ) -> Result<usize, FrameFault> {
        let mut answered = 0;
        {
            let mut deeds = lock(&self.deeds);
            for (number, outcome) in outcomes.drain(..) {
                match u32::try_from(number) {
                    Ok(id) => {
                        let said = self.written(outcome);
                        self.transactions.answered(id);
                        if let Some(did) = deeds.remove(&id) {
                            self.note(&did, became(&said));
                        }
                        outgoing.reply(id, &said)?;
                        answered += 1;
                    }
                    Err(_) => self.proved(number, outcome),
                }
            }
        }
        let (answers, reads) = {
            let mut waiting = self.waiting();
            let most = READS_AT_ONCE.min(waiting.reads.len());
            (std::mem::take(&mut waiting.answers), waiting.reads.drain(..most).collect())
        };
        for (id, said) in answers.into_iter().chain(self.read_some(reads).await) {
            outgoing.reply(id, &said)?;
            answered += 1;
        }
        Ok(answered)
    }

    fn written(&self, outcome: Outcome) -> Said {
        match outcome {
            Outcome::Committed { at, result } => {
                Said::Written { index: at.index.0, answer: result }
            }
            other => refusal(&ApiError::from_outcome(other, true, &self.node.published())),
        }
    }

    /// Leadership was proved, or not: the reads that waited for it can be made, or are refused.
    fn proved(&self, number: u64, outcome: Outcome) {
        let mut waiting = self.waiting();
        let Some((begun, reads)) = waiting.unproved.remove(&number) else { return };
        self.node.note_barrier(begun, &outcome);
        if let Outcome::Ready { .. } = outcome {
            let basis = Basis { proved: true, age: Age::PROVED };
            let reads = reads.into_iter().map(|(id, query)| (id, basis, query));
            return waiting.reads.extend(reads);
        }
        let why = refusal(&ApiError::from_outcome(outcome, false, &self.node.published()));
        waiting.answers.extend(reads.into_iter().map(|(id, _)| (id, why.clone())));
    }

    /// Makes reads, all on the same thread, until the answers are large; the rest goes back to its place.
    async fn read_some(&self, mut reads: VecDeque<(u32, Basis, Query)>) -> Vec<(u32, Said)> {
        let Some((first, basis, _)) = reads.front() else { return Vec::new() };
        let (first, proved) = (*first, basis.proved);
        if let Some((id, _, Query::Members)) = reads.front() {
            let found = queries::members(&self.node);
            let answer = (*id, Said::Found { applied: 0, age_ms: None, found });
            reads.pop_front();
            self.put_back(reads);
            return vec![answer];
        }
        let view = match open_view(&self.node, proved) {
            Ok(view) => view,
            Err(why) => {
                let (refused, rest) =
                    reads.into_iter().partition::<VecDeque<_>, _>(|r| r.1.proved == proved);
                self.put_back(rest);
                return refused.into_iter().map(|(id, ..)| (id, refusal(&why))).collect();
            }
        };
        let caller = Arc::clone(&lock(&self.caller));
        let some = move |view: &View| {
            let (mut answers, mut bytes) = (Vec::with_capacity(reads.len()), 0);
            let begun = Instant::now();
            while let Some((id, basis, query)) = reads.pop_front() {
                let late = begun.elapsed() > READ_FOR && !answers.is_empty();
                if basis.proved != proved || bytes > READ_BYTES || late || query == Query::Members {
                    reads.push_front((id, basis, query));
                    break;
                }
                let said = match queries::read(view, &caller, &query) {
                    Ok((applied, found)) => {
                        bytes += queries::weight(&found);
                        let age_ms = basis.age.0.and_then(|age| u32::try_from(age).ok());
                        Said::Found { applied, age_ms, found }
                    }
                    Err(e) => refusal(&e.into()),
                };
                answers.push((id, said));
            }
            (answers, reads)
        };
        match reading(&view, some).await {
            Ok((answers, rest)) => {
                self.put_back(rest);
                within_budget(answers)
            }
            // A panic of the store ends the node; the client hears nothing more from it.
            Err(why) => vec![(first, refusal(&why))],
        }
    }

    fn put_back(&self, rest: VecDeque<(u32, Basis, Query)>) {
        if !rest.is_empty() {
            let mut waiting = self.waiting();
            rest.into_iter().rev().for_each(|read| waiting.reads.push_front(read));
        }
    }

    fn leader(&self) -> (Term, MemberId) {
        let published = self.node.published();
        let known = published.replica.as_ref();
        known.map(|known| (known.hard.term, known.leader.unwrap_or_default())).unwrap_or_default()
    }
}

/// Writes a buffer. A large one is moved into the memory budget, and the connection fails if it is evicted there.
async fn send(to: &mut WriteHalf, buffer: &mut BytesMut) -> io::Result<()> {
    if buffer.len() <= SMALL {
        to.write_all(buffer).await?;
    } else {
        let mut unsent = BUDGET.hold(std::mem::take(buffer).freeze());
        while let Some(chunk) = unsent.chunk()? {
            to.write_all(&chunk).await?;
        }
    }
    to.flush().await
}

/// If the results of these reads do not fit into the memory budget, rejects all but a small part of them.
fn within_budget(mut answers: Vec<(u32, Said)>) -> Vec<(u32, Said)> {
    let weight = |said: &Said| match said {
        Said::Found { found, .. } => queries::weight(found),
        _ => 0,
    };
    let total: usize = answers.iter().map(|(_, said)| weight(said)).sum();
    if total > SMALL && !BUDGET.make_room(total) {
        let mut room = SMALL;
        for (_, said) in &mut answers {
            match room.checked_sub(weight(said)) {
                Some(left) => room = left,
                None => *said = refusal(&over_budget()),
            }
        }
    }
    answers
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What became of a write, in a word.
fn became(said: &Said) -> &str {
    match said {
        Said::Written { answer, .. } => Answer::decode(answer).map_or("unknown", |a| outcome(&a)),
        Said::Refused(refused) => &refused.code,
        _ => "unknown",
    }
}

fn refusal(why: &ApiError) -> Said {
    let (code, message, may_commit) = why.said();
    Said::Refused(Refused { may_commit, code: code.to_owned(), message: message.to_owned() })
}
