//! Carries a request to a node's service, as a protocol would.

use crate::check::quorum::truth;
use crate::check::rights::{Caller, Claim, Right, WRITE_GRACE, has_administrator};
use crate::check::{availability, ensure};
use crate::slots::{Slot, pick};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, ProcessId, World, sleep};
use futures_util::future::LocalBoxFuture;
use holdfast_consensus::Micros;
use holdfast_host::tls::Certified;
use holdfast_node::auth::caller::Origin;
use holdfast_node::auth::{PresentedCredentials, members};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_service::{Consistency, Context, Credentials, Need, Service};
use hyper::Method;
use serde::Serialize;
use serde_json::Value;
use std::any::Any;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a client waits after the timeout of its request. It then disconnects, which cancels the request.
/// A wrong password costs a second whatever the timeout, and one request may check up to four.
const PATIENCE: Duration = Duration::from_secs(5);

/// Operations are boxed, so that the code that carries them is compiled once.
type Operation<T> = Box<dyn FnOnce(Service, Context) -> LocalBoxFuture<'static, Result<T, Error>>>;

/// A response as clients see it.
pub(crate) fn json(response: &impl Serialize) -> Value {
    serde_json::to_value(response).expect("responses are JSON")
}

/// The body of a request.
pub(crate) fn body<T: serde::de::DeserializeOwned>(body: Value) -> T {
    serde_json::from_value(body).expect("the body is valid")
}

/// A numeric field of a response, or zero.
pub(crate) fn number(response: &Value, field: &str) -> u64 {
    response[field].as_u64().unwrap_or(0)
}

/// True if the error depends on the request and the state, and not on the node's health or the caller's rights.
pub(crate) const fn is_verdict(error: &Error) -> bool {
    use Kind::{Conflict, Gone, Invalid, NotFound, PreconditionFailed, TooLarge};
    matches!(error.kind, Conflict | Gone | Invalid | NotFound | PreconditionFailed | TooLarge)
}

/// Only a disk fault excuses an internal error of a request that started at the time `begun`.
pub(crate) fn internal_error(world: &World, machine: &Machine, begun: Micros, message: &str) {
    if !machine.is_excused(begun) {
        world.fail("internal-error", format!("{}: {message}", machine.name));
    }
}

/// Runs `work` in the process of a machine. Returns `None` if it has no node, or ends first.
pub(crate) async fn inside<T: 'static>(
    world: &World,
    machine: &Machine,
    work: impl AsyncFnOnce(Arc<Node>) -> T + 'static,
) -> Option<T> {
    let (process, node) = machine.process().zip(machine.node())?;
    let (mut sender, response) = oneshot::channel();
    let serve = async move {
        tokio::select! {
            biased;
            () = sender.closed() => {}
            result = work(node) => drop(sender.send(result)),
        }
    };
    world.executor.spawn(process, Box::pin(serve));
    response.await.ok()
}

pub(crate) async fn credentials(node: &Node, caller: &Caller) -> Credentials {
    let shown = match caller {
        Caller::Owner => PresentedCredentials::Token(node.auth().access_file().secret().to_owned()),
        Caller::Anonymous => PresentedCredentials::Nothing,
        Caller::Token(token) => PresentedCredentials::Token(token.clone()),
        Caller::Password(name, password) => {
            PresentedCredentials::Password { name: name.clone(), password: password.clone() }
        }
        Caller::Certificate(name, is_valid) => {
            let (name, expires_ms) = ((*name).to_owned(), if *is_valid { u64::MAX } else { 1 });
            PresentedCredentials::Certificate(Arc::new(Certified { name, expires_ms }))
        }
        Caller::Member | Caller::Forger => {
            let path = if *caller == Caller::Member { "/" } else { "/other" };
            let proof = node.sign_request(&Method::GET, path).await;
            let unproved = || format!("Holdfast-Member n1 {}", "00".repeat(32));
            members::parse_header(&proof.unwrap_or_else(unproved), &Method::GET, "/")
                .expect("it is a member's proof")
        }
    };
    Credentials::new(shown, Origin { address: Some([10, 1, 0, 1].into()), is_local: false })
}

/// A request, with what was known when it began.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) world: Rc<World>,
    /// The method of the slot from which it was drawn.
    pub(crate) method: Option<&'static str>,
    pub(crate) machine: usize,
    pub(crate) caller: Caller,
    pub(crate) need: Need,
    /// The consistency that the checkers demand, if it is a read.
    pub(crate) level: Consistency,
    pub(crate) key: Option<String>,
    /// The idempotency key may have been used for another request.
    pub(crate) reuses_key: bool,
    /// After its response the request is sent once more, with this delay, as a proxy or an impatient client would.
    pub(crate) duplicate_after: Option<Micros>,
    pub(crate) timeout_ms: u64,
    pub(crate) begun: Micros,
    /// The last committed index of the metadata at that time.
    pub(crate) floor: u64,
    /// The index of the metadata that the node had applied at that time.
    pub(crate) applied: u64,
    /// The node's process at that time.
    pub(crate) process: Option<ProcessId>,
    /// The highest index that a client had read at the node by then.
    pub(crate) seen: u64,
}

impl Request {
    pub(crate) fn by_owner(world: &Rc<World>, machine: usize, need: Need) -> Self {
        Self {
            world: Rc::clone(world),
            method: None,
            machine,
            caller: Caller::Owner,
            need,
            level: Consistency::Linearizable,
            key: None,
            reuses_key: false,
            duplicate_after: None,
            timeout_ms: 2_000,
            begun: world.now(),
            floor: world.ledger.borrow().metadata.end(),
            applied: world.machines[machine].applied(),
            process: world.machines[machine].process(),
            seen: world.machines[machine].last_read.get(),
        }
    }

    /// A request by any caller to any node that should be running. A third go to the node that lags most, and a
    /// sixth to a node that believes that it leads.
    pub(crate) fn draw(world: &Rc<World>, slot: &Slot, need: Need) -> Self {
        let enabled: Vec<_> = world.machines.iter().filter(|it| it.is_enabled.get()).collect();
        if slot.is_plain {
            let machine = slot.aim.or(truth(world).groups[0].leader()).unwrap_or(0);
            return Self { method: Some(slot.kind), ..Self::by_owner(world, machine, need) };
        }
        let mut callers = vec![Caller::Owner; 4];
        callers.push(slot.pick(
            "stranger",
            &[Caller::Anonymous, Caller::Anonymous, Caller::Member, Caller::Forger],
        ));
        callers.extend(super::access::callers(world, slot));
        let running = enabled.iter().copied().filter(|it| it.node().is_some());
        let aimed = match slot.machine {
            0..20 => running.min_by_key(|it| (it.applied() + it.applied_in_streams(), !it.lags())),
            20..30 => running.filter(|it| it.leads()).min_by_key(|it| it.applied()),
            _ => None,
        };
        let machine = slot.aim.unwrap_or(aimed.unwrap_or(pick(&enabled, slot.machine)).number);
        Self {
            method: Some(slot.kind),
            caller: slot.pick("caller", &callers),
            level: match slot.draw("level") % 5 {
                0 | 1 => Consistency::Linearizable,
                2 => Consistency::Local,
                _ => Consistency::MaxAgeMs(slot.pick("maximum age", &[0, 1, 40, 300, 2_000])),
            },
            timeout_ms: Self::timeout_ms(slot),
            ..Self::by_owner(world, machine, need)
        }
    }

    /// The level that the client sends. One that needs a linearizable read relies on the default, so the checkers
    /// fail if the default is weaker.
    pub(crate) fn sent_level(&self) -> Consistency {
        match self.level {
            Consistency::Linearizable => Consistency::default(),
            weaker => weaker,
        }
    }

    /// The timeout of the call in a slot.
    pub(crate) fn timeout_ms(slot: &Slot) -> u64 {
        slot.pick("timeout", &[2_000, 2_000, 2_000, 2_000, 2_000, 900, 900, 400, 60, 3])
    }

    /// Prepares a write. Two thirds get an idempotency key, and half of those are duplicated.
    pub(crate) fn with_key(self, slot: &Slot) -> Self {
        // A node that has not learned of the first administrator files the key under another user.
        let log = || self.world.ledger.borrow();
        let mut nodes = self.world.machines.iter().filter(|it| it.node().is_some());
        let is_known = !matches!(self.caller, Caller::Token(_))
            || nodes.all(|it| has_administrator(&log().metadata, it.applied()));
        let key = (is_known && !slot.one_in("key", 3))
            .then(|| format!("k{}", self.world.executor.new_id()));
        let delay = slot.pick("duplicate", &[None, None, Some(0), Some(600 * MILLISECOND)]);
        Self { duplicate_after: delay.filter(|_| key.is_some()), key, ..self }
    }

    /// Counts a successful call for the report.
    pub(crate) fn count(&self, method: &'static str) {
        let caller = match self.caller {
            Caller::Owner => "owner",
            Caller::Anonymous | Caller::Forger => "anonymous",
            Caller::Token(_) => "token",
            Caller::Password(..) => "password",
            Caller::Certificate(..) => "certificate",
            Caller::Member => "member",
        };
        self.world.count(method, caller);
    }

    /// The same for the method of its slot.
    pub(crate) fn succeeded(&self) {
        self.method.inspect(|method| self.count(method));
    }

    pub(crate) fn claim(&self, right: Right) -> Claim {
        Claim { caller: self.caller.clone(), right, at: self.begun }
    }

    /// The oldest state that may authorize this request.
    pub(crate) fn oldest(&self) -> u64 {
        let log = &self.world.ledger.borrow().metadata;
        // A write without a response may have been retried at a node that lags more.
        let has_moved =
            self.key.is_some() && truth(&self.world).hosts[self.machine].absent_at >= self.begun;
        match self.need {
            Need::Current => self.floor,
            Need::Recent if has_moved => log.end_at(self.begun.saturating_sub(WRITE_GRACE)),
            Need::Recent => log.end_at(self.begun.saturating_sub(WRITE_GRACE)).max(self.applied),
            _ => self.applied,
        }
    }

    /// Requires that the caller was served only with the right since the index `oldest`, and rejected only without it.
    pub(crate) fn is_authorized<T>(
        &self,
        right: Right,
        oldest: u64,
        result: &Result<T, Error>,
    ) -> Result<(), String> {
        let (world, claim) = (&self.world, self.claim(right));
        let log = &world.ledger.borrow().metadata;
        // A node that has restarted or was wiped meanwhile may have had an older state.
        if self.need <= Need::Read && world.machines[self.machine].process() != self.process {
            return Ok(());
        }
        match result {
            Err(error) if matches!(error.kind, Kind::Forbidden | Kind::Unauthenticated) => {
                // An unknown token is rejected only after a barrier, except by a status call.
                let is_unknown = error.kind == Kind::Unauthenticated;
                let is_token = matches!(self.caller, Caller::Token(_) | Caller::Certificate(..))
                    && self.need > Need::LastKnown;
                let first = if is_unknown && is_token { self.floor } else { self.applied };
                let is_certain =
                    self.caller != Caller::Member && claim.is_certain(world, log, first);
                let is_wrong = is_certain && (!is_unknown || has_administrator(log, self.applied));
                ensure!(!is_wrong, "{claim:?} was denied: {}", error.message);
                Ok(())
            }
            Err(error) if !is_verdict(error) => Ok(()),
            _ => claim.since(world, log, oldest),
        }
    }

    pub(crate) fn check_right<T>(&self, right: Right, oldest: u64, result: &Result<T, Error>) {
        self.world.check("authorization", self.is_authorized(right, oldest, result));
    }

    /// Sends the request once.
    pub(crate) async fn send<T: 'static>(
        &self,
        operation: impl AsyncFnOnce(&Service, Context) -> Result<T, Error> + 'static,
    ) -> Result<T, Error> {
        let response = self.carry(Box::new(|service, cx| {
            Box::pin(async move { Ok(Box::new(operation(&service, cx).await?) as Box<dyn Any>) })
        }));
        Ok(*response.await?.downcast().expect("the operation has returned it"))
    }

    fn carry(
        &self,
        operation: Operation<Box<dyn Any>>,
    ) -> LocalBoxFuture<'_, Result<Box<dyn Any>, Error>> {
        let (world, request) = (&self.world, self.clone());
        let (machine, within) =
            (&world.machines[self.machine], Duration::from_millis(self.timeout_ms));
        let serve = async move |node: Arc<Node>| {
            let sent = request.world.now();
            let (credentials, service) =
                (credentials(&node, &request.caller).await, Service::new(node));
            let cx = service.authenticate(credentials, request.need, within).await?;
            request.world.check("availability", availability::on_admitted(&request, sent));
            let mut cx =
                cx.with_timeout(Some(request.timeout_ms)).with_idempotency_key(request.key);
            let _audit = service.audit_request(&mut cx, "simulated request".to_owned());
            operation(service, cx).await
        };
        let serve = async |node| availability::without_disk(Box::pin(serve(node))).await;
        Box::pin(async move {
            let delay = || sleep(world.network.borrow_mut().delay(None));
            delay().await;
            if machine.node().is_none() {
                return Err(Error::unavailable("the connection was refused"));
            }
            let sent = world.now();
            let response =
                holdfast_env::timeout(within + PATIENCE, inside(world, machine, serve)).await;
            let lost =
                || Error { may_commit: Some(true), ..Error::unavailable("there was no response") };
            let response = response
                .ok()
                .flatten()
                .unwrap_or_else(|| Err(lost()))
                .inspect_err(|it| self.note(sent, it));
            delay().await;
            response
        })
    }

    fn note(&self, sent: Micros, error: &Error) {
        let (world, machine) = (&self.world, &self.world.machines[self.machine]);
        tracing::debug!("{} responds {}: {}", machine.name, error.code, error.message);
        world.check("availability", availability::on_error(self, sent, error));
        match error.kind {
            Kind::Internal => internal_error(world, machine, self.begun, &error.message),
            Kind::Unprocessable if !self.reuses_key => {
                world.fail("exactly-once", error.message.clone())
            }
            Kind::Forbidden | Kind::Unauthenticated => world.mark("access-denied"),
            _ => {}
        }
    }

    /// Sends a write. With an idempotency key, it is sent to other nodes while its outcome is unknown.
    /// A rejection with a code in `stored` is as final as a success.
    pub(crate) async fn retry(
        self,
        stored: &'static [&'static str],
        operation: impl AsyncFnOnce(&Service, Context) -> Result<Value, Error> + Clone + 'static,
    ) -> Result<Value, Error> {
        let attempt = move |request: Self| -> LocalBoxFuture<'static, _> {
            let operation = operation.clone();
            Box::pin(async move { request.send(operation).await })
        };
        self.attempts(stored, Box::new(attempt)).await
    }

    pub(crate) fn at_next_node(&self) -> Self {
        let machines = self.world.machines.iter().cycle().skip(self.machine + 1);
        let next = machines.take(self.world.machines.len()).find(|it| it.is_enabled.get());
        Self { machine: next.map_or(self.machine, |it| it.number), ..self.clone() }
    }

    async fn attempts(
        mut self,
        stored: &'static [&'static str],
        attempt: Box<dyn Fn(Self) -> LocalBoxFuture<'static, Result<Value, Error>>>,
    ) -> Result<Value, Error> {
        let is_final = move |result: &Result<Value, Error>| {
            result.as_ref().err().is_none_or(|error| stored.contains(&error.code))
        };
        let mut result = attempt(self.clone()).await;
        for _ in 0..if self.key.is_some() { 3 } else { 0 } {
            if !result.as_ref().is_err_and(Error::is_in_doubt) {
                break;
            }
            self.world.mark("retried-with-a-key");
            self = self.at_next_node();
            // Any other error says nothing about the earlier attempt.
            result = Some(attempt(self.clone()).await).filter(is_final).unwrap_or(result);
        }
        if let Some(delay) = self.duplicate_after.filter(|_| is_final(&result)) {
            let (world, first) = (Rc::clone(&self.world), result.clone());
            self.world.clone().spawn(async move {
                sleep(delay).await;
                let second = attempt(self.at_next_node()).await;
                // Without its rights a caller may have become anonymous, and has other keys then.
                if self.caller == Caller::Owner && second.as_ref().err().is_none_or(is_verdict) {
                    world.mark("duplicated");
                    world.check("exactly-once", is_same(first, second));
                }
            });
        }
        result
    }
}

fn is_same(first: Result<Value, Error>, second: Result<Value, Error>) -> Result<(), String> {
    let [first, second] = [first, second].map(|it| it.map_err(|error| error.code));
    // A request that found its schema in place has stored no response.
    let existed = first.as_ref().is_ok_and(|it| it["existed"] == true);
    ensure!(
        first == second || existed,
        "a request got {first:?}, but its duplicate got {second:?}"
    );
    Ok(())
}
