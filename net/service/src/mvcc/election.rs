//! Elections and locks. Each candidate has a leased key `NAME/LEASE`, and the one with the oldest key leads. Client libraries
//! that implement these themselves use the same keys, so both kinds exclude each other.
//!
//! Invariant: a candidate wins only after one linearizable read has shown that its key exists and that no older one does.
//! Among keys that one transaction has created, the lowest counts as the oldest.

use super::rights::must_access;
use super::{
    Comparison, Delete, Failure, KeyRange, KeyValue, LeaseId, Notification, Op, OpResult, Operand,
    Put, Range, Relation, SortBy, Txn, TxnResult, WatchCommand, WatchRejection, WatchRequest,
};
use crate::{Consistency, Context, Need, Service};
use bytes::Bytes;
use futures_util::stream::{Stream, StreamExt, iter, unfold};
use holdfast_node::auth::grants::Access;
use holdfast_node::error::Error;
use std::pin::pin;

/// The TTL of the lease that a candidate gets if it brings none, in seconds.
const DEFAULT_TTL: u64 = 60;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub name: Bytes,
    pub key: Bytes,
    /// The revision that created its key.
    pub created: u64,
    pub lease: LeaseId,
}

impl Candidate {
    /// Runs `op` if the candidate's key still exists.
    fn guard(&self, op: Op) -> Txn {
        // An absent key compares as zero.
        let operand = Operand::Created(self.created.max(1).cast_signed());
        Txn { compare: vec![equals(&self.key, operand)], ..Txn::of(op) }
    }
}

fn equals(key: &Bytes, operand: Operand) -> Comparison {
    Comparison { keys: KeyRange::single(key.clone()), relation: Relation::Equal, operand }
}

fn delete(key: &Bytes) -> Op {
    Op::Delete(Delete { keys: KeyRange::single(key.clone()), return_previous: false })
}

fn oldest_candidate(name: &[u8]) -> Range {
    let keys = KeyRange::prefix([name, b"/"].concat());
    Range { limit: Some(1), sort_by: SortBy::Created, ..Range::of(keys) }
}

/// The record that the last operation has read.
fn record(mut result: TxnResult) -> Option<KeyValue> {
    match result.results.pop()? {
        OpResult::Range(mut range) => range.records.pop(),
        _ => None,
    }
}

/// Deletes a candidate's key when it is dropped, so that a client that gives up does not block the others.
///
/// Invariant: it never deletes a key that another call has won with. Every call writes the key, so a later one fails the
/// comparison of revisions. If there was an earlier one, the key is deleted only while it does not lead.
struct Withdrawal(Option<(Service, Context, Txn)>);

fn withdraw(name: &[u8], own: &KeyValue) -> Txn {
    let mut op = delete(&own.key);
    if own.version > 1 {
        let (keys, operand) =
            (oldest_candidate(name).keys, Operand::Created(own.created.cast_signed() - 1));
        let is_oldest = Comparison { keys, relation: Relation::Greater, operand };
        op = Op::Txn(Txn { compare: vec![is_oldest], success: Vec::new(), failure: vec![op] });
    }
    let compare = vec![equals(&own.key, Operand::Modified(own.modified.cast_signed()))];
    Txn { compare, ..Txn::of(op) }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        let Some((service, mut cx, txn)) = self.0.take() else { return };
        holdfast_env::spawn(async move {
            let withdraw = async {
                service.refresh(&mut cx).await?;
                service.txn(&cx, txn, Consistency::Linearizable).await
            };
            if let Err(why) = withdraw.await {
                let why = Error::from(why).message;
                tracing::info!("an abandoned candidate stays until its lease ends: {why}");
            }
        });
    }
}

/// Once a candidate's key or lease may have been written, no error can say that the call had no effect.
fn key_may_remain(why: Failure) -> Failure {
    match why {
        Failure::Service(error) => Error { may_commit: None, ..error }.into(),
        other => other,
    }
}

impl Service {
    /// Waits until the caller leads. Returns the revision at which it did.
    pub async fn campaign(
        &self,
        mut cx: Context,
        name: Bytes,
        lease: LeaseId,
        value: Bytes,
    ) -> Result<(u64, Candidate), Failure> {
        let keys = oldest_candidate(&name).keys;
        self.authorize(&cx, Need::Recent, "campaign", |it| must_access(it, Access::Read, &keys))?;
        let grants = lease == 0;
        let lease = if grants { self.grant_lease(&cx, 0, DEFAULT_TTL).await?.id } else { lease };
        let key = Bytes::from([&name, format!("/{lease:x}").as_bytes()].concat());
        let put = Put { lease: Some(lease), ..Put::new(key.clone(), value) };
        // The task outlives a caller that disconnects, and its dropped result withdraws the candidate.
        let enter = holdfast_env::spawn(self.clone().enter(cx.clone(), name.clone(), put));
        let stopping =
            |_| key_may_remain(Error::not_ready("this node is stopping; try another node").into());
        let failed = |why| if grants { key_may_remain(why) } else { why };
        let (created, leads_at, mut withdrawal) = enter.await.map_err(stopping)?.map_err(failed)?;
        let candidate = Candidate { name, key, created, lease };
        let revision = match leads_at {
            Some(revision) => revision,
            None => self.wait_to_lead(&mut cx, &candidate).await.map_err(key_may_remain)?,
        };
        withdrawal.0 = None;
        Ok((revision, candidate))
    }

    /// Writes a candidate's key. Returns the revision that created it, and the current one if it already leads.
    async fn enter(
        self,
        cx: Context,
        name: Bytes,
        put: Put,
    ) -> Result<(u64, Option<u64>, Withdrawal), Failure> {
        let own = Range::of(KeyRange::single(put.key.clone()));
        let success = vec![Op::Put(put), Op::Range(own), Op::Range(oldest_candidate(&name))];
        let txn = Txn { success, ..Txn::default() };
        let mut result = self.txn(&cx, txn, Consistency::Linearizable).await?;
        let (revision, leader) = (result.revision, record(result.clone()));
        result.results.pop();
        let own = record(result).ok_or_else(super::unexpected)?;
        let (created, leads) = (own.created, leader.is_some_and(|it| it.key == own.key));
        let withdrawal = Withdrawal(Some((self, cx, withdraw(&name, &own))));
        Ok((created, leads.then_some(revision), withdrawal))
    }

    async fn wait_to_lead(&self, cx: &mut Context, candidate: &Candidate) -> Result<u64, Failure> {
        let created = 0..=candidate.created - 1;
        let ahead = Range { descending: true, created, ..oldest_candidate(&candidate.name) };
        let created = candidate.created..=candidate.created;
        let first_of_same_age = Range { created, ..oldest_candidate(&candidate.name) };
        let mut txn = candidate.guard(Op::Range(first_of_same_age));
        txn.success.push(Op::Range(ahead));
        loop {
            cx.renew(&self.node).await?;
            let mut result = self.txn(cx, txn.clone(), Consistency::Linearizable).await?;
            if !result.succeeded {
                return Err(Failure::SessionExpired);
            }
            let revision = result.revision;
            let older = record(result.clone());
            result.results.pop();
            let tied = record(result).filter(|it| it.key != candidate.key);
            let Some(ahead) = tied.or(older) else { return Ok(revision) };
            let keys = vec![KeyRange::single(ahead.key), KeyRange::single(candidate.key.clone())];
            self.next_change(cx, keys, revision).await?;
        }
    }

    /// Waits for a change of these keys after a revision. Returns its revision, or `None` if that may be compacted.
    async fn next_change(
        &self,
        cx: &Context,
        keys: Vec<KeyRange>,
        after: u64,
    ) -> Result<Option<u64>, Failure> {
        let request = |keys| WatchRequest { start: Some(after + 1), ..WatchRequest::of(keys) };
        let commands: Vec<_> = keys.into_iter().map(request).map(WatchCommand::Create).collect();
        let mut stream = pin!(self.watch_revisions(cx.clone(), iter(commands))?);
        loop {
            let error = match stream.next().await.ok_or_else(super::unexpected)?? {
                Notification::Events { events, .. } => {
                    return Ok(events.first().map(|event| event.revision));
                }
                Notification::Compacted { .. } => return Ok(None),
                Notification::Revoked { .. }
                | Notification::Rejected { why: WatchRejection::Forbidden, .. } => {
                    cx.caller().forbidden(Access::Read, "the keys of the election")
                }
                Notification::Rejected { why: WatchRejection::TooMany, .. } => Error::busy(),
                Notification::Rejected { why, .. } => Error::invalid(why.to_string()),
                _ => continue,
            };
            return Err(error.into());
        }
    }

    /// Changes the leader's value.
    pub async fn proclaim(
        &self,
        cx: &Context,
        leader: &Candidate,
        value: Bytes,
    ) -> Result<u64, Failure> {
        let put = Put { lease: None, ..Put::new(leader.key.clone(), value) };
        let result = self.txn(cx, leader.guard(Op::Put(put)), Consistency::Linearizable).await?;
        if result.succeeded { Ok(result.revision) } else { Err(Failure::NotElected) }
    }

    /// Succeeds even if the leader is already gone.
    pub async fn resign(&self, cx: &Context, leader: &Candidate) -> Result<u64, Failure> {
        let txn = leader.guard(delete(&leader.key));
        Ok(self.txn(cx, txn, Consistency::Linearizable).await?.revision)
    }

    /// The revision, and the key of the current leader.
    pub async fn elected(&self, cx: &Context, name: Bytes) -> Result<(u64, KeyValue), Failure> {
        let (revision, leader) = self.elected_at(cx, &name, None).await?;
        Ok((revision, leader.ok_or(Failure::NoElected)?))
    }

    /// Reads the leader at a revision that this replica has applied, or else linearizably. Also returns that revision.
    async fn elected_at(
        &self,
        cx: &Context,
        name: &[u8],
        revision: Option<u64>,
    ) -> Result<(u64, Option<KeyValue>), Failure> {
        let txn = Txn::of(Op::Range(Range { revision, ..oldest_candidate(name) }));
        let consistency = revision.map_or(Consistency::Linearizable, |_| Consistency::Local);
        let result = self.txn(cx, txn, consistency).await?;
        Ok((revision.unwrap_or(result.revision), record(result)))
    }

    /// Reports the current leader, and then every new leader and value. After a compaction it skips to the current one.
    pub fn observe(
        &self,
        cx: Context,
        name: Bytes,
    ) -> Result<impl Stream<Item = Result<(u64, KeyValue), Failure>> + use<>, Failure> {
        let keys = oldest_candidate(&name).keys;
        self.authorize(&cx, Need::LocalRead, "observe", |it| must_access(it, Access::Read, &keys))?;
        let observer = Observer { service: self.clone(), cx, name, seen: None, leader: None };
        Ok(unfold(Some(observer), |observer| async move {
            let mut observer = observer?;
            let next = observer.next().await;
            let observer = next.is_ok().then_some(observer);
            Some((next, observer))
        }))
    }
}

struct Observer {
    service: Service,
    cx: Context,
    name: Bytes,
    /// The revision at which `leader` was read.
    seen: Option<u64>,
    leader: Option<KeyValue>,
}

impl Observer {
    async fn next(&mut self) -> Result<(u64, KeyValue), Failure> {
        loop {
            let mut changed = None;
            if let Some(seen) = self.seen.take() {
                let of_leader = self.leader.as_ref().map(|it| KeyRange::single(it.key.clone()));
                let keys = of_leader.unwrap_or_else(|| oldest_candidate(&self.name).keys);
                changed = self.service.next_change(&self.cx, vec![keys], seen).await?;
            }
            self.cx.renew(&self.service.node).await?;
            let (revision, leader) =
                match self.service.elected_at(&self.cx, &self.name, changed).await {
                    Err(Failure::Rejected(super::Rejection::Compacted)) => continue,
                    result => result?,
                };
            let before = std::mem::replace(&mut self.leader, leader.clone());
            self.seen = Some(revision);
            if let Some(leader) = leader.filter(|_| before != self.leader) {
                return Ok((revision, leader));
            }
        }
    }
}
