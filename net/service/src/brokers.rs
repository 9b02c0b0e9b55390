//! The leases of brokers that run beside their nodes.

use super::transactions::{Executed, propose};
use super::{Consistency, Read};
use super::{Context, Need, Service};
use bytes::Bytes;
use holdfast_consensus::MemberId;
use holdfast_controller::records::PartitionGoals;
use holdfast_controller::records::brokers::{
    self, Broker, Registration as Record, hold_key, lease_key, record_key, renewable_key,
    revoked_key,
};
use holdfast_fsm::transaction::{Compare, Operation, Outcome, Transaction};
use holdfast_fsm::{ReadError, View};
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::store::{Reader, newest_view, open_view, reading, require_applied};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::Serialize;
use std::ops::RangeInclusive;

/// An election must fit into the shortest lease.
const LEASES_MS: RangeInclusive<u64> = 2000..=3_600_000;
const DEFAULT_LEASE_MS: u64 = 30_000;
/// Longest text of a record, in bytes.
const TEXT_MAX: usize = 256;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Registration {
    /// A random id that the broker generates at startup. Repeating a registration with the same id
    /// returns the same lease.
    instance: String,
    /// The address at which clients reach the broker.
    address: String,
    #[serde(default)]
    build: String,
    /// How long the lease lasts after a heartbeat. The default is 30000.
    lease_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fenced {
    /// The fencing token that the registration returned.
    fence: u64,
    /// The registered instance id. It is required because earlier releases reused tokens after a
    /// restore.
    instance: String,
}

#[derive(Serialize, JsonSchema)]
pub struct Lease {
    /// The fencing token, which is higher than that of every earlier lease.
    fence: u64,
    /// How long the broker may serve, counted from before it sent this request.
    serve_for_ms: u64,
    heartbeat_every_ms: u64,
    /// True if the node is being drained of its partitions.
    draining: bool,
}

#[derive(Serialize, JsonSchema)]
pub struct Ended {
    node: String,
    index: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct Brokers {
    brokers: Vec<Listed>,
    applied: u64,
}

#[derive(Serialize, JsonSchema)]
struct Listed {
    node: String,
    /// `alive`, `draining` or `dead`.
    state: &'static str,
    address: String,
    build: String,
    fence: u64,
    lease_ms: u64,
}

impl Registration {
    fn checked(self, member: MemberId) -> Result<Record, Error> {
        let Self { instance, address, build, lease_ms } = self;
        for (what, text, min) in
            [("instance", &instance, 1), ("address", &address, 1), ("build", &build, 0)]
        {
            if !(min..=TEXT_MAX).contains(&text.len()) || text.contains(char::is_control) {
                let why =
                    format!("{what}: give {min} to {TEXT_MAX} bytes without control characters");
                return Err(Error::invalid(why));
            }
        }
        let lease_ms = lease_ms.unwrap_or(DEFAULT_LEASE_MS);
        if !LEASES_MS.contains(&lease_ms) {
            let (min, max) = LEASES_MS.into_inner();
            return Err(Error::invalid(format!("lease_ms: give {min} to {max}")));
        }
        Ok(Record { member: member.0, instance, address, build, lease_ms })
    }
}

fn goals(view: &View) -> Result<PartitionGoals, ReadError> {
    let mut goals = PartitionGoals::read(view)?;
    goals.retain(&view.held()?.membership);
    Ok(goals)
}

async fn granted(view: &Reader, name: &str, record: &Record, fence: u64) -> Result<Lease, Error> {
    let draining = reading(view, goals).await??.drains(name);
    let (serve_for_ms, heartbeat_every_ms) = (record.serves_for_ms(), record.beats_every_ms());
    Ok(Lease { fence, serve_for_ms, heartbeat_every_ms, draining })
}

fn lease_lost(name: &str, fence: u64) -> Error {
    let why = format!(
        "this instance does not hold lease {fence} of {name}: it must not serve unless it registers again"
    );
    Error::new(Kind::Conflict, "lease_lost", why)
}

/// Applies `if_alive` if the lease with this fencing token exists, or `if_expired` if it has expired
/// and was neither released nor acquired again. Returns the index of the entry.
async fn while_held(
    node: &Node,
    (name, fence): (&str, u64),
    [if_alive, if_expired]: [Vec<Operation>; 2],
    timeout_ms: Option<u64>,
) -> Result<u64, Error> {
    let is_alive = Compare::Exists { key: lease_key(name) };
    let is_renewable = Compare::Modified { key: renewable_key(name), index: fence };
    for (condition, then) in [(is_alive, if_alive), (is_renewable, if_expired)] {
        let compare = vec![Compare::Modified { key: record_key(name), index: fence }, condition];
        let request = Transaction { compare, then, otherwise: Vec::new() };
        let Executed { at, succeeded, .. } = propose(node, &request, None, timeout_ms).await?;
        if succeeded {
            return Ok(at.index.0);
        }
    }
    Err(lease_lost(name, fence))
}

fn put_lease(name: &str, record: &Record) -> Operation {
    Operation::Put { key: lease_key(name), value: Bytes::new(), ttl_ms: Some(record.lease_ms) }
}

fn deletions(keys: [Bytes; 2]) -> Vec<Operation> {
    keys.map(|key| Operation::Delete { key }).into()
}

/// Succeeds only if this replica has applied the renewal, because the response depends on its state.
async fn renew(
    node: &Node,
    name: &str,
    record: &Record,
    fence: u64,
    timeout_ms: Option<u64>,
) -> Result<u64, Error> {
    // A renewal keeps the index of the key, which older builds compare with the fencing token.
    let renewal = Operation::Renew { key: lease_key(name), ttl_ms: record.lease_ms };
    let operations = [vec![renewal], vec![put_lease(name, record)]];
    let index = while_held(node, (name, fence), operations, timeout_ms).await?;
    require_applied(node, index)?;
    Ok(index)
}

/// Returns the calling broker's record, if its registration is the latest.
async fn own_record(
    node: &Node,
    name: &str,
    Fenced { fence, instance }: &Fenced,
    timeout_ms: Option<u64>,
) -> Result<(Reader, Record), Error> {
    let mut view = open_view(node, false)?;
    for is_newest in [false, true] {
        // This node may be behind the one that took the registration.
        if is_newest {
            view = newest_view(node, timeout_ms).await?;
        }
        let key = record_key(name);
        let row = reading(&view, move |view| view.kv_get(&key)).await??.value;
        let record = row.filter(|row| row.modified == *fence).map(|row| Record::parse(&row.value));
        if let Some(record) = record.filter(|record| record.instance == *instance) {
            return Ok((view, record));
        }
    }
    Err(lease_lost(name, *fence))
}

/// Rejects a broker whose node has left the cluster or was replaced.
async fn must_be_of_member(
    view: &Reader,
    name: &str,
    record: &Record,
    fence: u64,
) -> Result<(), Error> {
    let members = reading(view, View::held).await??.membership;
    record.is_of(name, &members).ok_or_else(|| lease_lost(name, fence))
}

/// Returns the transaction that acquires a lease. If it fails, it reads the lease, the hold and the registration.
///
/// After a forced move or a replacement, a running broker may have an outdated list of partitions. Only its own node
/// grants it a lease then, because only that node can correct the list.
async fn acquisition(
    node: &Node,
    view: &Reader,
    name: &str,
    record: &Record,
) -> Result<Transaction, Error> {
    let mut absent = vec![lease_key(name), hold_key(name)];
    if node.member().0 != record.member {
        absent.push(revoked_key(name));
        let key = record_key(name);
        let last = reading(view, move |view| view.kv_get(&key)).await??.value;
        let is_replaced = last.is_some_and(|it| Record::parse(&it.value).member != record.member);
        absent.extend(is_replaced.then(|| record_key(name)));
    }
    let value = serde_json::to_vec(record).map_err(|e| Error::internal(e.to_string()))?;
    let read = [lease_key(name), hold_key(name), record_key(name)];
    Ok(Transaction {
        compare: absent.into_iter().map(|key| Compare::Absent { key }).collect(),
        then: vec![
            Operation::Put { key: record_key(name), value: value.into(), ttl_ms: None },
            Operation::Put { key: renewable_key(name), value: Bytes::new(), ttl_ms: None },
            Operation::Delete { key: revoked_key(name) },
            put_lease(name, record),
        ],
        otherwise: read.map(|key| Operation::Get { key }).into(),
    })
}

/// Returns the fencing token and the record of the broker whose lease has made an [`acquisition`] fail.
fn holder(name: &str, outcomes: &[Outcome]) -> Result<(u64, Record), Error> {
    match outcomes {
        [Outcome::Missing, Outcome::Missing, _] => {
            let why = format!(
                "partitions may have been taken from {name}, so its broker must register at {name} itself, and then list \
                 its partitions again"
            );
            Err(Error::new(Kind::Unavailable, "wrong_node", why).not_committed())
        }
        [Outcome::Missing, ..] => {
            let why = format!(
                "a forced move is taking partitions from {name}; try again in a few seconds"
            );
            Err(Error::new(Kind::Conflict, "lease_held", why))
        }
        [.., Outcome::Value { modified, value }] => Ok((*modified, Record::parse(value))),
        _ => Ok((0, Record::default())),
    }
}

fn listing(view: &View) -> Result<(u64, Brokers), ReadError> {
    let (found, goals) = (brokers::all(view)?, goals(view)?);
    let listed = |Broker { node, record, fence, is_alive }| {
        let state = match (is_alive, goals.drains(&node)) {
            (false, _) => "dead",
            (true, true) => "draining",
            (true, false) => "alive",
        };
        let Record { address, build, lease_ms, .. } = record;
        Listed { node, state, address, build, fence, lease_ms }
    };
    let (brokers, applied) = (found.value.into_iter().map(listed).collect(), found.applied.0);
    Ok((applied, Brokers { brokers, applied }))
}

impl Service {
    /// A broker may be given a partition of any topic. A protocol may call this before it reads the request.
    pub fn may_act_as_broker(&self, cx: &Context) -> Result<(), Error> {
        self.authorize(cx, Need::Recent, "act as a broker", |caller| {
            let is_allowed = caller.may(Access::Write, Subject::Topic(""));
            let denied = || caller.forbidden(Access::Write, "all topics, as a broker does");
            is_allowed.ok_or_else(denied)
        })
    }

    pub async fn brokers(
        &self,
        cx: &Context,
        consistency: Consistency,
    ) -> Result<Read<Brokers>, Error> {
        let authorize = |caller: &Caller| caller.must(Access::Read, Subject::Cluster);
        self.read(cx, consistency, authorize, |view, _| async move {
            Ok(reading(&view, listing).await??)
        })
        .await
    }

    /// Acquires the lease of a node's broker. The flag is false if this instance already held it.
    pub async fn register_broker(
        &self,
        cx: &Context,
        name: String,
        request: Registration,
    ) -> Result<(bool, Lease), Error> {
        self.may_act_as_broker(cx)?;
        let (node, timeout_ms) = (&*self.node, cx.timeout_ms());
        let view = newest_view(node, timeout_ms).await?;
        let members = reading(&view, View::held).await??.membership;
        let Some(member) = brokers::member_named(&name, &members) else {
            let why = format!(
                "{name:?} is not a member; a broker must register under the name of its node"
            );
            return Err(Error::new(Kind::NotFound, "not_found", why));
        };
        let record = request.checked(member)?;
        let acquire = acquisition(node, &view, &name, &record).await?;
        let Executed { at, succeeded, outcomes } =
            propose(node, &acquire, None, timeout_ms).await?;
        if succeeded {
            cx.audit(node, &format!("register the broker of {name}"), "done");
            // The broker's next listing on this node must show every forced move before its lease.
            require_applied(node, at.index.0)?;
            return Ok((true, granted(&view, &name, &record, at.index.0).await?));
        }
        let (fence, holder) = holder(&name, &outcomes)?;
        if holder != record {
            let why = format!(
                "the broker at {:?} has the lease of {name}; it ends {} ms after its last heartbeat",
                holder.address, holder.lease_ms
            );
            return Err(Error::new(Kind::Conflict, "lease_held", why));
        }
        // This is a retry. Renew the lease, so that the response's full duration is valid.
        renew(node, &name, &record, fence, timeout_ms).await?;
        Ok((false, granted(&view, &name, &record, fence).await?))
    }

    /// Renews a lease, even after it has expired, unless it was released, revoked or acquired again.
    pub async fn broker_heartbeat(
        &self,
        cx: &Context,
        name: String,
        request: Fenced,
    ) -> Result<Lease, Error> {
        self.may_act_as_broker(cx)?;
        let (node, timeout_ms) = (&*self.node, cx.timeout_ms());
        let (view, record) = own_record(node, &name, &request, timeout_ms).await?;
        must_be_of_member(&view, &name, &record, request.fence).await?;
        let renewal = renew(node, &name, &record, request.fence, timeout_ms);
        self.renewing_once(cx, record.lease_ms, renewal).await?;
        // The renewal has brought this replica up to date, and the member may have been replaced before it.
        must_be_of_member(&view, &name, &record, request.fence).await?;
        granted(&view, &name, &record, request.fence).await
    }

    /// Ends a lease early.
    pub async fn release_broker(
        &self,
        cx: &Context,
        name: String,
        request: Fenced,
    ) -> Result<Ended, Error> {
        self.may_act_as_broker(cx)?;
        let (node, timeout_ms) = (&*self.node, cx.timeout_ms());
        own_record(node, &name, &request, timeout_ms).await?;
        let end = deletions([lease_key(&name), renewable_key(&name)]);
        let index =
            while_held(node, (&name, request.fence), [end.clone(), end], timeout_ms).await?;
        Ok(Ended { node: name, index })
    }

    /// Removes the record of a broker that holds no lease.
    pub async fn forget_broker(&self, cx: &Context, name: String) -> Result<Ended, Error> {
        cx.client(Need::Current)?;
        cx.operator(Need::Current)?;
        let (node, timeout_ms) = (&*self.node, cx.timeout_ms());
        let request = Transaction {
            compare: vec![Compare::Absent { key: lease_key(&name) }],
            then: deletions([record_key(&name), renewable_key(&name)]),
            otherwise: Vec::new(),
        };
        match propose(node, &request, None, timeout_ms).await? {
            Executed { succeeded: false, .. } => {
                let why = format!("the broker of {name} still holds its lease; stop it first");
                Err(Error::new(Kind::Conflict, "lease_held", why))
            }
            Executed { outcomes, .. } if outcomes.first() == Some(&Outcome::Missing) => {
                let why = format!("no broker has registered as {name:?}");
                Err(Error::new(Kind::NotFound, "broker_not_found", why))
            }
            Executed { at, .. } => Ok(Ended { node: name, index: at.index.0 }),
        }
    }
}
