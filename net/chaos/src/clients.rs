//! The clients: one for each node that speaks HTTP with it and nobody else, and some that speak the binary
//! protocol with whoever answers, each with a session of its own. With `--etcd` all of them use etcd's API instead:
//! one stays with each node, and the others move to the next node after a failure.

use crate::cluster::Endpoints;
use crate::etcd::Etcd;
use crate::failure::Failure;
use crate::gauge::{Gauge, Protocol};
use crate::http::{Http, Silence};
use crate::outcome::{Got, Trouble};
use crate::registers::{Became, Registers, key, text, value};
use bytes::Bytes;
use holdfast_client::{Answer, Client, Command, Current, Error, Level, Options, Session};
use holdfast_consensus::rng::SplitMix64;
use holdfast_sim::history::{Action, NOTHING, Value};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Clients that are not tied to one node.
const ROAMING: usize = 4;
/// How long an operation may take.
const PATIENCE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// What all clients share.
pub(crate) struct Shared {
    pub(crate) registers: Registers,
    pub(crate) gauge: Gauge,
    pub(crate) endpoints: Endpoints,
    /// HTTP clients read what their node has, and claim that it is the newest: the judge must find it out.
    pub(crate) lie: bool,
    /// All clients use etcd's API.
    pub(crate) etcd: bool,
}

impl Shared {
    /// The protocols that the clients use.
    pub(crate) fn protocols(&self) -> &'static [Protocol] {
        if self.etcd { &[Protocol::Etcd] } else { &[Protocol::Http, Protocol::Binary] }
    }
}

enum Speaker {
    Http { link: Http, node: usize, lie: bool, endpoints: Endpoints },
    Binary { client: Client, session: Session, urls: Vec<String> },
    Etcd { link: Etcd, node: usize, roams: bool, shared: Arc<Shared> },
}

/// The clients of a run.
pub(crate) struct Clients {
    stop: watch::Sender<bool>,
    workers: JoinSet<()>,
}

impl Clients {
    /// Starts them; all together they begin about `rate` operations a second.
    pub(crate) fn start(
        shared: &Arc<Shared>,
        nodes: usize,
        rate: u32,
        seed: u64,
    ) -> Result<Self, Failure> {
        let (stop, mut workers) = (watch::Sender::new(false), JoinSet::new());
        let count = u32::try_from(nodes + ROAMING).unwrap_or(u32::MAX);
        let pace = Duration::from_secs(1) * count / rate.max(1);
        for number in 0..nodes + ROAMING {
            let speaker = match number.checked_sub(nodes) {
                _ if shared.etcd => Speaker::Etcd {
                    link: Etcd::default(),
                    node: number % nodes,
                    roams: number >= nodes,
                    shared: Arc::clone(shared),
                },
                None => {
                    let endpoints = shared.endpoints.clone();
                    Speaker::Http {
                        link: Http::default(),
                        node: number,
                        lie: shared.lie,
                        endpoints,
                    }
                }
                Some(_) => Speaker::binary(shared.endpoints.urls())
                    .map_err(|e| Failure::Environment(e.to_string()))?,
            };
            let process = u32::try_from(number).unwrap_or(u32::MAX);
            let rng =
                SplitMix64::new(seed ^ u64::from(process).wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let worker =
                Worker { process, speaker, rng, seen: BTreeMap::new(), shared: Arc::clone(shared) };
            workers.spawn(worker.run(pace, stop.subscribe()));
        }
        Ok(Self { stop, workers })
    }

    /// Ends them; each ends its last operation first.
    pub(crate) async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.workers.join_next().await.is_some() {}
    }
}

struct Worker {
    process: u32,
    speaker: Speaker,
    rng: SplitMix64,
    /// What each register held when this client last heard of it: what a compare-and-set expects.
    seen: BTreeMap<u32, Value>,
    shared: Arc<Shared>,
}

impl Worker {
    async fn run(mut self, pace: Duration, stop: watch::Receiver<bool>) {
        let most = u64::try_from(2 * pace.as_micros()).unwrap_or(u64::MAX);
        while !*stop.borrow() {
            tokio::time::sleep(Duration::from_micros(self.rng.between(0, most))).await;
            match self.speaker.follow(&self.shared.endpoints) {
                Ok(()) => self.operate().await,
                Err(error) => self.shared.gauge.refused(&error.to_string()),
            }
        }
    }

    async fn operate(&mut self) {
        let shared = Arc::clone(&self.shared);
        let register = shared.registers.pick(self.rng.next_u64());
        let expected = self.seen.get(&register).copied().unwrap_or(NOTHING);
        let action = match self.rng.between(0, 10) {
            0..4 => Action::Read(NOTHING),
            4 if shared.etcd => Action::Write(NOTHING),
            4..7 => Action::Write(shared.registers.fresh()),
            _ => Action::Cas { expected, value: shared.registers.fresh() },
        };
        let begun = shared.registers.begin(self.process, register, action);
        let got = self.speaker.carry_out(register, action).await;
        let became = match got {
            Ok(Some(found)) => Became::Done(Action::Read(found)),
            Ok(None) => Became::Done(action),
            Err(Trouble::Refused(code)) => {
                shared.gauge.refused(&code);
                Became::Refused
            }
            Err(Trouble::Unknown) => {
                if action.produces().is_some() {
                    shared.gauge.unknown();
                }
                Became::Unknown
            }
        };
        shared.registers.end(begun, became);
        if let Became::Done(done) = became {
            match done.produces() {
                Some(_) => shared.gauge.wrote(self.speaker.protocol()),
                None => shared.gauge.read(),
            }
            // Of registers that are left alone nothing needs to be remembered.
            self.seen.retain(|other, _| *other + 2 * crate::registers::REGISTERS > register);
            self.seen.insert(register, done.produces().or(done.observes()).unwrap_or(NOTHING));
        }
    }
}

fn bytes(value: Value) -> Bytes {
    Bytes::from(text(value))
}

impl Speaker {
    fn binary(urls: Vec<String>) -> Result<Self, Error> {
        let options = Options { timeout: PATIENCE, name: "holdfast-chaos".to_owned() };
        let client = Client::with(&urls, options)?;
        let session = Session::new(&client, 1);
        Ok(Self::Binary { client, session, urls })
    }

    /// A client keeps the endpoints that it was given, so one is made anew when a node has moved.
    fn follow(&mut self, endpoints: &Endpoints) -> Result<(), Error> {
        if matches!(self, Self::Binary { urls, .. } if *urls != endpoints.urls()) {
            *self = Self::binary(endpoints.urls())?;
        }
        Ok(())
    }

    fn protocol(&self) -> Protocol {
        match self {
            Self::Http { .. } => Protocol::Http,
            Self::Binary { .. } => Protocol::Binary,
            Self::Etcd { .. } => Protocol::Etcd,
        }
    }

    async fn carry_out(&mut self, register: u32, action: Action) -> Got {
        match self {
            Self::Http { link, node, lie, endpoints } => {
                let at = endpoints.of(*node);
                let got = over_http(link, at, (register, action), *lie).await;
                // A node that is down is not asked again at once.
                if matches!(&got, Err(Trouble::Refused(code)) if code == "unreachable") {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                got
            }
            Self::Etcd { link, node, roams, shared } => {
                let at = shared.endpoints.of(*node);
                let got = link.carry_out(at, (register, action), shared.lie).await;
                if got.is_err() {
                    *node = (*node + usize::from(*roams)) % shared.endpoints.urls().len();
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                got
            }
            Self::Binary { client, session, .. } => {
                over_binary(client, session, register, action).await.map_err(|error| match error {
                    Error::Unknown(_) => Trouble::Unknown,
                    Error::Refused { code, .. } => Trouble::Refused(code),
                    Error::Unreachable(_) => Trouble::unreachable(),
                    Error::Invalid(_) => Trouble::Refused("invalid".to_owned()),
                })
            }
        }
    }
}

async fn over_binary(
    client: &Client,
    session: &Session,
    register: u32,
    action: Action,
) -> Result<Option<Value>, Error> {
    let key = key(register);
    let (expected, new) = match action {
        Action::Read(_) => {
            let held = client.get(key, Level::Linearizable).await?;
            return Ok(Some(held.map_or(NOTHING, |held| value(&held.bytes))));
        }
        Action::Write(new) => return session.put(key, bytes(new)).await.map(|_| None),
        Action::Cas { expected, value } => (expected, value),
    };
    let expected = (expected != NOTHING).then(|| bytes(expected));
    let command = Command::KvCas { key: key.into(), expected, value: bytes(new) };
    match session.command(&command).await?.1 {
        Answer::KvStored => Ok(None),
        Answer::CasMissed { current: Current::Absent } => Ok(Some(NOTHING)),
        Answer::CasMissed { current: Current::Value(held) } => Ok(Some(value(&held))),
        other => Ok(Some(value(format!("{other:?}").as_bytes()))),
    }
}

/// How long a node may take, by its own word; a little less than the client waits.
const WAITS: &str = "timeout_ms=1500";

async fn over_http(
    link: &mut Http,
    at: std::net::SocketAddr,
    (register, action): (u32, Action),
    lie: bool,
) -> Got {
    let path = format!("/v1/kv/{}?{WAITS}", key(register));
    let (method, path, body) = match action {
        Action::Read(_) if lie => ("GET", path + "&level=local", Bytes::new()),
        Action::Read(_) => ("GET", path + "&level=linearizable", Bytes::new()),
        Action::Write(new) => ("PUT", path, bytes(new)),
        Action::Cas { expected: NOTHING, value } => ("PUT", path + "&absent=true", bytes(value)),
        Action::Cas { expected, value } => {
            ("PUT", format!("{path}&expected={}", text(expected)), bytes(value))
        }
    };
    let answer = match link.ask(at, (method, &path), body, PATIENCE).await {
        Ok(answer) => answer,
        Err(Silence::Before) => return Err(Trouble::unreachable()),
        Err(Silence::After) => return Err(Trouble::Unknown),
    };
    let reads = matches!(action, Action::Read(_));
    if answer.status == 200 {
        return Ok(reads.then(|| value(&answer.body)));
    }
    let said = answer.json();
    match said["code"].as_str().unwrap_or("no code") {
        "key_not_found" if reads => Ok(Some(NOTHING)),
        "cas_mismatch" => match said["current"]["text"].as_str() {
            Some(held) => Ok(Some(value(held.as_bytes()))),
            None if said["current"].is_null() => Ok(Some(NOTHING)),
            None => Ok(Some(value(b"strange"))),
        },
        _ if said["may_commit"] == true => Err(Trouble::Unknown),
        code => Err(Trouble::Refused(code.to_owned())),
    }
}

/// Reads a register at one node alone.
pub(crate) async fn read(
    link: &mut Http,
    shared: &Shared,
    node: usize,
    register: u32,
) -> Option<Value> {
    let at = shared.endpoints.of(node);
    let read = (register, Action::Read(NOTHING));
    over_http(link, at, read, false).await.ok().flatten()
}
