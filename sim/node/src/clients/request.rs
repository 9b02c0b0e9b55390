//! Carries a request to a node's service, as a protocol would.

use crate::check::rights::{Caller, Claim, Right};
use crate::slots::{Slot, pick};
use crate::world::machine::Machine;
use crate::world::{World, sleep};
use holdfast_consensus::Micros;
use holdfast_node::auth::Shown;
use holdfast_node::auth::caller::Origin;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_service::{Context, Credentials, Need, Service};
use serde::Serialize;
use serde_json::Value;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a client waits after the timeout of its request. It then disconnects, which cancels the request.
const PATIENCE: Duration = Duration::from_secs(2);

/// A response as clients see it.
pub(crate) fn json(response: &impl Serialize) -> Value {
    serde_json::to_value(response).expect("responses are JSON")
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

pub(crate) fn credentials(node: &Node, caller: &Caller) -> Credentials {
    let shown = match caller {
        Caller::Owner => Shown::Token(node.auth().door().secret().to_owned()),
        Caller::Anonymous => Shown::Nothing,
        Caller::Token(token) => Shown::Token(token.clone()),
    };
    Credentials::new(shown, Origin { address: Some([10, 1, 0, 1].into()), is_here: false })
}

/// A request, with what was known when it began.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) world: Rc<World>,
    pub(crate) machine: usize,
    pub(crate) caller: Caller,
    pub(crate) need: Need,
    pub(crate) key: Option<String>,
    pub(crate) timeout_ms: u64,
    pub(crate) begun: Micros,
    /// The last committed index of the metadata at that time.
    pub(crate) floor: u64,
}

impl Request {
    pub(crate) fn by_owner(world: &Rc<World>, machine: usize, need: Need) -> Self {
        let (begun, floor) = (world.now(), world.ledger.borrow().metadata.end());
        Self {
            world: Rc::clone(world),
            machine,
            caller: Caller::Owner,
            need,
            key: None,
            timeout_ms: 2_000,
            begun,
            floor,
        }
    }

    /// A request by any caller to any node that should be running. A third go to the node that lags most.
    pub(crate) fn draw(world: &Rc<World>, slot: &Slot, need: Need) -> Self {
        let enabled: Vec<_> =
            world.machines.iter().filter(|it| it.is_enabled.get()).map(|it| it.number).collect();
        let mut callers = vec![Caller::Owner, Caller::Owner, Caller::Anonymous];
        callers.extend(world.tokens.borrow().iter().rev().take(3).cloned().map(Caller::Token));
        let (caller, timeout_ms) =
            (pick(&callers, slot.caller), pick(&[2_000, 2_000, 300], slot.variant / 7));
        let running = world.machines.iter().filter(|it| slot.machine < 20 && it.node().is_some());
        let machine = running
            .min_by_key(|it| it.applied())
            .map_or(pick(&enabled, slot.machine), |it| it.number);
        Self { caller, timeout_ms, ..Self::by_owner(world, machine, need) }
    }

    pub(crate) fn claim(&self, right: Right) -> Claim {
        Claim { caller: self.caller.clone(), right, at: self.begun }
    }

    /// Sends the request once.
    pub(crate) async fn send<T: 'static>(
        &self,
        operation: impl AsyncFnOnce(&Service, Context) -> Result<T, Error> + 'static,
    ) -> Result<T, Error> {
        let (world, request) = (&self.world, self.clone());
        let (machine, within) =
            (&world.machines[self.machine], Duration::from_millis(self.timeout_ms));
        let delay = || sleep(world.network.borrow_mut().delay(None));
        delay().await;
        if machine.node().is_none() {
            return Err(Error::unavailable("the connection was refused"));
        }
        let serve = async move |node: Arc<Node>| {
            let (credentials, service) = (credentials(&node, &request.caller), Service::new(node));
            let cx = service.authenticate(credentials, request.need, within).await?;
            let mut cx =
                cx.with_timeout(Some(request.timeout_ms)).with_idempotency_key(request.key);
            let _audit = service.audit_request(&mut cx, "simulated request".to_owned());
            Box::pin(operation(&service, cx)).await
        };
        let response =
            holdfast_env::timeout(within + PATIENCE, inside(world, machine, serve)).await;
        delay().await;
        let lost =
            || Err(Error { may_commit: Some(true), ..Error::unavailable("there was no response") });
        response.ok().flatten().unwrap_or_else(lost).inspect_err(|error| {
            tracing::debug!("{} responds {}: {}", machine.name, error.code, error.message);
            match error.kind {
                Kind::Internal => {
                    world.fail("internal-error", format!("{}: {}", machine.name, error.message))
                }
                Kind::Unprocessable => world.fail("exactly-once", error.message.clone()),
                Kind::Forbidden | Kind::Unauthenticated => world.mark("access-denied"),
                _ => {}
            }
        })
    }

    /// Sends the request. With an idempotency key, it is sent to other nodes while its outcome is unknown.
    pub(crate) async fn retry<T: 'static>(
        mut self,
        operation: impl AsyncFnOnce(&Service, Context) -> Result<T, Error> + Clone + 'static,
    ) -> Result<T, Error> {
        let mut result = self.send(operation.clone()).await;
        for _ in 0..if self.key.is_some() { 3 } else { 0 } {
            if !result.as_ref().is_err_and(Error::is_in_doubt) {
                break;
            }
            self.world.mark("retried-with-a-key");
            self.machine = (self.machine + 1) % self.world.machines.len();
            match self.send(operation.clone()).await {
                // This says nothing about the earlier attempt.
                Err(error) if error.kind != Kind::PreconditionFailed => {}
                settled => result = settled,
            }
        }
        result
    }
}
