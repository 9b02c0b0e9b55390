//! The public client, with its retry loop and leader discovery.

use crate::Error;
use crate::address::BaseUrl;
use crate::endpoint::Endpoint;
use crate::link::CallError;
use crate::link::Target;
use crate::protocol::{
    Found, Level, Member, Partition, Query, Refused, RequestBody, ResponseBody, Topic, Value,
};
use crate::routes::{Route, Routes};
use crate::tls::{Files, Tls};
use bytes::Bytes;
use holdfast_command::{Answer, Command, CreateTopic, Current, DeleteTopic};
use holdfast_consensus::MemberId;
use holdfast_env::{self as env, clock};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The backoff before the third attempt of a call. It doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_millis(100);
/// The maximum number of discovered endpoints, in addition to the configured ones.
const DISCOVERED_MAX: usize = 16;
/// The longest timeout of a call.
const TIMEOUT_MAX: Duration = Duration::from_secs(86_400);
/// How long the configured endpoints get to connect before the client discovers others. It is also
/// the minimum time for one attempt of a call, if that much is left.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// How long a replaced leader has to respond to the calls that it had accepted.
const HANDOVER_GRACE: Duration = Duration::from_millis(250);

/// The settings of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long a call may take, including all retries.
    pub timeout: Duration,
    /// The name that the client reports to the nodes.
    pub name: String,
}

impl Default for Options {
    fn default() -> Self {
        Self { timeout: Duration::from_secs(10), name: "holdfast-client".to_owned() }
    }
}

struct Inner {
    options: Options,
    token: Option<String>,
    routes: Arc<Routes>,
    /// The configured endpoints, followed by the discovered ones.
    endpoints: Mutex<Vec<Target>>,
    tls: TlsPolicy,
}

/// The TLS settings of a client's connections.
#[derive(Clone, Debug)]
struct TlsPolicy {
    tls: Option<Tls>,
    /// All configured endpoints use TLS, so discovered ones must use it too.
    required: bool,
}

/// How a client and its nodes authenticate each other.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The TLS settings for `https://` endpoints. Without them, the environment's are used.
    pub tls: Option<Tls>,
    /// The token of a user.
    pub token: Option<String>,
}

/// A client of a cluster. Clones share its connections.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

/// The result of a read, and how fresh it is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reading {
    /// The result of the query.
    pub found: Found,
    /// The last entry applied in that state.
    pub applied: u64,
    /// The staleness bound: the state includes everything committed this long before the call.
    /// `None` if the node cannot tell.
    pub age: Option<Duration>,
}

/// The result of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) index: u64,
    pub(crate) answer: Answer,
}

impl Client {
    /// Creates a client for these endpoints, written as `http://HOST:PORT` or `https://HOST:PORT`.
    /// It connects in the background, so call this inside a tokio runtime.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is no endpoint, or one is not a valid URL.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn new<I: IntoIterator<Item: AsRef<str>>>(endpoints: I) -> Result<Self, Error> {
        Self::with(endpoints, Options::default())
    }

    /// As [`Client::new`], with other options.
    ///
    /// # Errors
    /// As [`Client::new`].
    ///
    /// # Panics
    /// As [`Client::new`].
    pub fn with<I>(endpoints: I, options: Options) -> Result<Self, Error>
    where
        I: IntoIterator<Item: AsRef<str>>,
    {
        Self::with_credentials(endpoints, options, Credentials::default())
    }

    /// As [`Client::with`]; uses `tls` for `https://` endpoints instead of the environment's
    /// settings ([`Files::from_environment`]).
    ///
    /// # Errors
    /// As [`Client::new`].
    ///
    /// # Panics
    /// As [`Client::new`].
    pub fn with_tls<I>(endpoints: I, options: Options, tls: Tls) -> Result<Self, Error>
    where
        I: IntoIterator<Item: AsRef<str>>,
    {
        Self::with_credentials(endpoints, options, Credentials { tls: Some(tls), token: None })
    }

    /// As [`Client::with`], and authenticates with this token.
    ///
    /// # Errors
    /// As [`Client::new`].
    ///
    /// # Panics
    /// As [`Client::new`].
    pub fn with_token<I>(
        endpoints: I,
        options: Options,
        token: impl Into<String>,
    ) -> Result<Self, Error>
    where
        I: IntoIterator<Item: AsRef<str>>,
    {
        let token = Some(token.into());
        Self::with_credentials(endpoints, options, Credentials { tls: None, token })
    }

    /// As [`Client::with_tls`] and [`Client::with_token`] together.
    ///
    /// # Errors
    /// As [`Client::new`].
    ///
    /// # Panics
    /// As [`Client::new`].
    pub fn with_credentials<I>(
        endpoints: I,
        options: Options,
        credentials: Credentials,
    ) -> Result<Self, Error>
    where
        I: IntoIterator<Item: AsRef<str>>,
    {
        let Credentials { tls, token } = credentials;
        let endpoints = endpoints.into_iter().map(|endpoint| base_url(endpoint.as_ref()));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() {
            return Err(Error::Invalid("a client needs an endpoint, as http://HOST:PORT".into()));
        }
        let required = endpoints.iter().all(|url| url.tls);
        let tls = match tls {
            None if endpoints.iter().any(|url| url.tls) => {
                let tls = Tls::new(Files::from_environment());
                Some(tls.map_err(|e| Error::Invalid(e.to_string()))?)
            }
            given => given,
        };
        let timeout = options.timeout.min(TIMEOUT_MAX);
        let (options, routes) = (Options { timeout, ..options }, Arc::new(Routes::new()));
        let unconnected_leaders = routes.unconnected_leaders();
        let tls = TlsPolicy { tls, required };
        let inner = Inner { options, token, routes, endpoints: Mutex::new(Vec::new()), tls };
        let client = Self(Arc::new(inner));
        for url in endpoints {
            client.0.add_endpoint(&url);
        }
        env::spawn(discover_leaders(Arc::downgrade(&client.0), unconnected_leaders));
        Ok(client)
    }

    /// Reads a key; `None` if there is no such key.
    ///
    /// # Errors
    /// [`Error`], but never [`Error::Unknown`].
    pub async fn get(&self, key: impl Into<Bytes>, level: Level) -> Result<Option<Value>, Error> {
        match self.read(level, Query::Key(key.into())).await?.found {
            Found::Key(value) => Ok(value),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one page of the keys that start with `prefix` and sort after `after`. A page has at
    /// most `limit` keys, at most 1000, and fewer if values are large. An empty page is the last.
    ///
    /// Each page shows a state of its own. [`Client::list`] reads all keys from one state.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn keys(
        &self,
        prefix: impl Into<Bytes>,
        after: Option<Bytes>,
        limit: u32,
        level: Level,
    ) -> Result<Vec<(Bytes, Value)>, Error> {
        let query = Query::Keys { prefix: prefix.into(), after, limit };
        match self.read(level, query).await?.found {
            Found::Keys(keys) => Ok(keys),
            other => Err(unexpected(&other)),
        }
    }

    /// Stores a value; returns the index of the entry.
    ///
    /// # Errors
    /// [`Error`].
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<u64, Error> {
        let written = self.write(&Command::KvPut { key: key.into(), value: value.into() }).await?;
        stored_index(written)
    }

    /// Stores a value if the key holds `expected` (`None`: if there is no such key). Otherwise
    /// returns the current value.
    ///
    /// # Errors
    /// [`Error`].
    pub async fn put_if(
        &self,
        key: impl Into<Bytes>,
        expected: Option<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Result<u64, Current>, Error> {
        let (key, value) = (key.into(), value.into());
        let written = self.write(&Command::KvCas { key, expected, value }).await?;
        match written.answer {
            Answer::CasMissed { current } => Ok(Err(current)),
            _ => stored_index(written).map(Ok),
        }
    }

    /// Deletes a key; false if there was none.
    ///
    /// # Errors
    /// [`Error`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, Error> {
        match self.write(&Command::KvDelete { key: key.into() }).await?.answer {
            Answer::KvDeleted => Ok(true),
            Answer::NotFound => Ok(false),
            other => Err(rejected(&other)),
        }
    }

    /// Creates a topic; returns its incarnation.
    ///
    /// # Errors
    /// [`Error`]; with the code `topic_exists` if there is one of that name.
    pub async fn create_topic(
        &self,
        name: &str,
        partitions: u32,
        retention_ms: Option<u64>,
    ) -> Result<u64, Error> {
        let now = Duration::from_micros(clock::wall());
        let created_at_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let name = name.to_owned();
        let command =
            Command::CreateTopic(CreateTopic { name, partitions, retention_ms, created_at_ms });
        match self.write(&command).await?.answer {
            Answer::TopicCreated { incarnation } => Ok(incarnation),
            other => Err(rejected(&other)),
        }
    }

    /// Deletes a topic: with `incarnation` only if it is this one. False if there is none.
    ///
    /// # Errors
    /// [`Error`]; with the code `wrong_incarnation` if the topic has another incarnation.
    pub async fn delete_topic(&self, name: &str, incarnation: Option<u64>) -> Result<bool, Error> {
        let command = Command::DeleteTopic(DeleteTopic { name: name.to_owned(), incarnation });
        match self.write(&command).await?.answer {
            Answer::TopicDeleted { .. } => Ok(true),
            Answer::NotFound => Ok(false),
            other => Err(rejected(&other)),
        }
    }

    /// Reads a topic with the owners of its partitions, of the first 1000 if there are more.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn topic(
        &self,
        name: &str,
        level: Level,
    ) -> Result<Option<(Topic, Vec<Partition>)>, Error> {
        match self.read(level, Query::Topic(name.to_owned())).await?.found {
            Found::Topic(topic) => Ok(topic),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one page of the topics whose names sort after `after`: at most `limit`, and at most 1000.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn topics(
        &self,
        after: Option<String>,
        limit: u32,
        level: Level,
    ) -> Result<Vec<Topic>, Error> {
        match self.read(level, Query::Topics { after, limit }).await?.found {
            Found::Topics(topics) => Ok(topics),
            other => Err(unexpected(&other)),
        }
    }

    /// The members that a node knows, with their client endpoints.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        match self.read(Level::Local, Query::Members).await?.found {
            Found::Members(members) => Ok(members),
            other => Err(unexpected(&other)),
        }
    }

    /// Applies any command. Returns the index of its entry and the state machine's response.
    ///
    /// # Errors
    /// [`Error`].
    pub async fn command(&self, command: &Command) -> Result<(u64, Answer), Error> {
        self.write(command).await.map(|written| (written.index, written.answer))
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.0.options.timeout
    }

    /// Runs any query, and also returns the index and age of the state. Reads have no effect, so
    /// they are retried after any transient failure.
    ///
    /// # Errors
    /// As [`Client::get`]. A node that is older than [`Level::MaxAgeMs`] rejects it with `invalid_argument`.
    pub async fn read(&self, level: Level, query: Query) -> Result<Reading, Error> {
        let to = match level {
            Level::Local | Level::MaxAgeMs(_) => Route::Nearest,
            Level::Linearizable => Route::Leader,
        };
        query.validate().map_err(|rule| Error::Invalid(rule.to_string()))?;
        let request = RequestBody::Read(level, query);
        match self.call(to, &request, clock::instant() + self.timeout(), true).await?.0 {
            ResponseBody::Found { applied, age_ms, found } => {
                let age = age_ms.map(|age| Duration::from_millis(age.into()));
                Ok(Reading { found, applied, age })
            }
            _ => Err(Error::Invalid("the node sent an unexpected response to a read".into())),
        }
    }

    async fn write(&self, command: &Command) -> Result<Written, Error> {
        let checked = match command {
            // Any key that can be read can be deleted, including a long one from etcd's API.
            Command::KvDelete { key } => Query::Key(key.clone()).validate(),
            _ => command.validate(),
        };
        checked.map_err(|rule| Error::Invalid(rule.to_string()))?;
        let bytes = command.encode(None).map_err(|e| Error::Invalid(e.to_string()))?;
        let written = self.write_bytes(bytes, clock::instant() + self.timeout(), false).await?;
        Ok(written.0)
    }

    /// Writes an encoded command. If it is `idempotent`, it is retried even after an attempt with
    /// an unknown outcome. Also returns the error of such an attempt, if there was one.
    pub(crate) async fn write_bytes(
        &self,
        command: Bytes,
        deadline: Instant,
        idempotent: bool,
    ) -> Result<(Written, Option<String>), Error> {
        let (response, in_doubt) =
            self.call(Route::Leader, &RequestBody::Write(command), deadline, idempotent).await?;
        match response {
            ResponseBody::Written { index, answer } => match Answer::decode(&answer) {
                Ok(answer) => Ok((Written { index, answer }, in_doubt)),
                Err(e) => Err(Error::Unknown(format!("invalid response for entry {index}: {e}"))),
            },
            _ => Err(Error::Unknown("the node sent an unexpected response to a write".into())),
        }
    }

    /// Sends a request, and retries until there is a response or the deadline passes.
    ///
    /// Invariant: a request that may have taken effect is not sent again unless it is `idempotent`.
    /// In that case the response comes with the error of the last attempt whose outcome is unknown.
    pub(crate) async fn call(
        &self,
        to: Route,
        request: &RequestBody,
        deadline: Instant,
        idempotent: bool,
    ) -> Result<(ResponseBody, Option<String>), Error> {
        let (routes, is_write) = (&self.0.routes, matches!(request, RequestBody::Write(_)));
        let mut changes = routes.watch();
        // The first retry is immediate.
        let (mut backoff, mut failed, mut in_doubt, mut last) = (Duration::ZERO, None, None, None);
        while let Some(left) = deadline.checked_duration_since(clock::instant()) {
            let Some(link) = routes.pick(to, failed) else {
                routes.request_reconnect();
                match env::timeout(left, changes.changed()).await {
                    Ok(Ok(())) => continue,
                    _ => break,
                }
            };
            let member = link.node.member;
            // A partitioned node must not use up the timeout if another one could be tried.
            let is_best = if idempotent { routes.has_no_choice() } else { routes.is_best(member) };
            let within = if is_best { left } else { left.min((left / 2).max(SETTLE_TIME)) };
            // A call can hang at a partitioned leader, or at a node that forwarded it there.
            let may_switch = idempotent && to == Route::Leader;
            let new_leader = async {
                let was_leader = routes.is_leader(member);
                routes.leader_changed(member).await;
                if was_leader {
                    env::sleep(HANDOVER_GRACE).await;
                }
            };
            let response = tokio::select! {
                biased;
                response = link.call(request.clone(), deadline - (left - within)) => response,
                () = new_leader, if may_switch => Err(CallError::NoResponse),
            };
            match response {
                Ok(ResponseBody::Refused(e)) if e.may_commit => in_doubt = Some(e.message),
                Ok(ResponseBody::Refused(error)) if is_permanent(&error) => {
                    return Err(final_error(in_doubt, error));
                }
                Ok(ResponseBody::Refused(error)) => {
                    if error.code == "not_ready" {
                        link.mark_suspect();
                    }
                    last = Some(error);
                }
                Ok(response) => return Ok((response, in_doubt)),
                Err(CallError::NoResponse) if is_write => in_doubt = Some(NO_RESPONSE.to_owned()),
                Err(CallError::NotSent | CallError::NoResponse) => {}
            }
            if let Some(why) = in_doubt.take_if(|_| !idempotent) {
                return Err(Error::Unknown(why));
            }
            failed = Some(member);
            routes.request_reconnect();
            // Even a sleep of zero lasts until the timer's next millisecond.
            if !backoff.is_zero() {
                env::sleep_until(deadline.min(clock::instant() + backoff)).await;
            }
            backoff = (2 * backoff).clamp(BACKOFF_MIN, BACKOFF_MAX);
        }
        Err(match (in_doubt, last) {
            (in_doubt, Some(error)) => final_error(in_doubt, error),
            (Some(why), None) => Error::Unknown(why),
            (None, None) => Error::Unreachable(routes.errors(&self.0.endpoints())),
        })
    }
}

const NO_RESPONSE: &str = "the request timed out, or the connection broke before the response";

/// The error for a rejected call. The outcome stays unknown if an earlier attempt may have taken
/// effect.
fn final_error(in_doubt: Option<String>, Refused { code, message, .. }: Refused) -> Error {
    match in_doubt {
        Some(why) => Error::Unknown(why),
        None => Error::Refused { code, message },
    }
}

/// True if a retry would be rejected too.
fn is_permanent(error: &Refused) -> bool {
    !matches!(error.code.as_str(), "busy" | "unavailable" | "not_ready")
}

impl Inner {
    fn endpoints(&self) -> Vec<String> {
        let endpoints = self.endpoints.lock().unwrap_or_else(PoisonError::into_inner);
        endpoints.iter().map(|to| to.address.clone()).collect()
    }

    /// Adds an endpoint and keeps it connected. Returns false if it is already known or cannot be
    /// used.
    fn add_endpoint(&self, url: &BaseUrl) -> bool {
        let tls = self.tls.tls.clone().filter(|_| url.tls || self.tls.required);
        // A client without TLS settings cannot connect to an endpoint that requires TLS.
        if url.tls && tls.is_none() {
            return false;
        }
        let to = Target::new(url, tls);
        let mut endpoints = self.endpoints.lock().unwrap_or_else(PoisonError::into_inner);
        if endpoints.iter().any(|known| known.address == to.address) {
            return false;
        }
        endpoints.push(to.clone());
        let (position, name) = (endpoints.len() - 1, self.options.name.clone());
        let endpoint = Endpoint { position, to, name, token: self.token.clone() };
        env::spawn(endpoint.run(Arc::downgrade(&self.routes)));
        true
    }
}

/// Looks up the address of each leader that is not among the endpoints, and adds it. Other nodes
/// forward calls to that leader for as long as there is no direct connection.
async fn discover_leaders(client: Weak<Inner>, mut unconnected_leaders: watch::Receiver<MemberId>) {
    let mut discovered = 0;
    // The channel closes when the client is dropped.
    while discovered < DISCOVERED_MAX && unconnected_leaders.changed().await.is_ok() {
        let leader = *unconnected_leaders.borrow_and_update();
        loop {
            env::sleep(SETTLE_TIME).await;
            let Some(client) = client.upgrade().map(Client) else { return };
            if client.0.routes.is_connected(leader)
                || unconnected_leaders.has_changed().unwrap_or(true)
            {
                break;
            }
            let Ok(members) = client.members().await else { continue };
            let at = members.iter().find(|member| member.member == leader);
            if let Some(at) = at.and_then(|member| base_url(&member.endpoint).ok()) {
                discovered += usize::from(client.0.add_endpoint(&at));
                break;
            }
        }
    }
}

impl Client {
    /// The known endpoints, and the token to send there.
    pub(crate) fn targets(&self) -> (Vec<Target>, Option<String>) {
        let endpoints = self.0.endpoints.lock().unwrap_or_else(PoisonError::into_inner);
        (endpoints.clone(), self.0.token.clone())
    }
}

/// Parses the base URL of a node. The URL of a proxy is rejected.
fn base_url(endpoint: &str) -> Result<BaseUrl, Error> {
    let invalid = |why: &str| Err(Error::Invalid(format!("{endpoint:?} {why}")));
    match BaseUrl::parse(endpoint) {
        None => {
            invalid("is not a valid endpoint; write http://HOST:PORT with a port from 1 to 65535")
        }
        Some(url) if !url.path.is_empty() => {
            invalid("leads through a proxy; the binary protocol needs HOST:PORT of the node itself")
        }
        Some(url) => Ok(url),
    }
}

pub(crate) fn stored_index(written: Written) -> Result<u64, Error> {
    match written.answer {
        Answer::KvStored => Ok(written.index),
        other => Err(rejected(&other)),
    }
}

/// Converts the response to a command that had no effect into an error.
pub(crate) fn rejected(answer: &Answer) -> Error {
    let (code, message) = match answer {
        Answer::TopicExists { incarnation } => {
            ("topic_exists", format!("the topic exists already (incarnation {incarnation})"))
        }
        Answer::WrongIncarnation { current } => {
            ("wrong_incarnation", format!("the topic now has incarnation {current}"))
        }
        Answer::Invalid(rule) => ("invalid_argument", rule.to_string()),
        other => ("internal", format!("unexpected response {other:?}")),
    };
    Error::Refused { code: code.to_owned(), message }
}

fn unexpected(found: &Found) -> Error {
    Error::Invalid(format!("the response does not match the query: {found:?}"))
}
