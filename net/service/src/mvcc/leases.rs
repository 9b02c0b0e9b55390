//! Leases, which delete their keys unless they are renewed.

use super::rights::{foreign_lease, granted_until, must_use_leases};
use super::{
    Failure, LeaseId, LeaseStatus, MvccAnswer, MvccCommand, RENEWALS_MAX, Rejection, unexpected,
};
use crate::{Consistency, Context, Need, Service};
use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_consensus::Micros;
use holdfast_env::clock::random_u64;
use holdfast_fsm::{ReadError, View};
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::Error;
use holdfast_node::store::{open_view, reading};
use std::sync::Arc;
use std::time::Duration;

/// How often a revocation is tried while other clients attach keys to the lease.
const REVOKE_ATTEMPTS: usize = 8;
/// How far a node's estimate of log time may be behind.
const ESTIMATE_LAG: Micros = 500_000;
/// What the audit log calls a rejected request.
pub(super) const ACTION: &str = "use a lease";

/// A lease that was granted or renewed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Leased {
    pub revision: u64,
    pub id: LeaseId,
    /// In seconds. Zero if the lease does not exist.
    pub ttl: u64,
}

/// The times are in seconds, rounded down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    pub remaining: u64,
    pub granted: u64,
    pub keys: Vec<Bytes>,
}

fn random_id() -> Result<LeaseId, Error> {
    let bits = random_u64().map_err(|e| Error::internal(format!("cannot draw a lease id: {e}")))?;
    Ok((bits >> 1).max(1).cast_signed())
}

/// Those of these leases that may be past their end. `now` is the estimate of log time.
fn ending_leases(view: &View, ids: &[LeaseId], now: Micros) -> Result<Vec<LeaseId>, ReadError> {
    let (recorded, first) = view.expiring_leases(1)?.value.unwrap_or_default();
    let horizon = now.max(recorded).saturating_add(ESTIMATE_LAG);
    let mut ending = Vec::new();
    if first.iter().any(|(expires_at, _)| *expires_at <= horizon) {
        for &id in ids {
            let lease = view.lease(id, false)?.value.ok().and_then(|status| status.lease);
            ending.extend(lease.filter(|it| it.expires_at <= horizon).map(|_| id));
        }
    }
    Ok(ending)
}

impl Service {
    /// An id of zero asks for a random one.
    pub async fn grant_lease(
        &self,
        cx: &Context,
        id: LeaseId,
        ttl: u64,
    ) -> Result<Leased, Failure> {
        let lease = if id == 0 { random_id()? } else { id };
        let command = MvccCommand::Grant { lease, ttl };
        self.start_leases(cx, &command, &[lease]).await?.pop().ok_or_else(unexpected)
    }

    /// Renews several leases with one entry. A stream can keep its context, because this refreshes it.
    ///
    /// The result omits the leases that have a key which the caller may not write, so that they do not make its other
    /// leases expire. The call fails if that leaves none.
    pub async fn renew_leases(
        &self,
        cx: &mut Context,
        ids: Vec<LeaseId>,
    ) -> Result<Vec<Leased>, Failure> {
        let ttl = self.shortest_ttl(ids.clone());
        let renewal = async {
            self.refresh(cx).await?;
            let deadline = cx.deadline(&self.node);
            let ids = self.renewable(cx, ids).await?;
            let cx = &cx.clone().with_timeout(deadline.left_ms());
            self.start_leases(cx, &MvccCommand::Renew(ids.clone()), &ids).await
        };
        self.renewing(ttl, renewal).await
    }

    /// The shortest TTL of these leases on this replica. A lease that it cannot read counts as zero.
    async fn shortest_ttl(&self, ids: Vec<LeaseId>) -> Duration {
        let Some(view) = self.node.reader() else { return Duration::ZERO };
        let shortest = reading(view, move |view| {
            let ttl = |id| Some(view.lease(id, false).ok()?.value.ok()?.lease?.ttl);
            ids.iter().map(|id| ttl(*id).unwrap_or(0)).min()
        });
        Duration::from_secs(shortest.await.ok().flatten().unwrap_or(0))
    }

    /// Removes the leases that the caller may not renew, and audits that.
    async fn renewable(
        &self,
        cx: &Context,
        mut ids: Vec<LeaseId>,
    ) -> Result<Vec<LeaseId>, Failure> {
        let foreign = self.foreign_leases(cx, Access::Write, ids.clone()).await?;
        if foreign.is_empty() {
            return Ok(ids);
        }
        let why = foreign_lease(cx.caller(), Access::Write);
        self.audit_denial(cx, ACTION, &why);
        ids.retain(|id| !foreign.contains(id));
        if ids.is_empty() { Err(why.into()) } else { Ok(ids) }
    }

    /// The leases among these that have a key to which the caller lacks this access.
    ///
    /// Invariant: it sees every key that was attached before the call, even on a lagging replica.
    pub(super) async fn foreign_leases(
        &self,
        cx: &Context,
        access: Access,
        ids: Vec<LeaseId>,
    ) -> Result<Vec<LeaseId>, Failure> {
        if cx.caller().may(access, Subject::Keys(b"")) {
            return Ok(Vec::new());
        }
        let (caller, is_short) = (Arc::clone(cx.caller()), ids.len() <= RENEWALS_MAX);
        let read = move |view: &View| {
            view.leases_with_other_keys(&ids, &|key| granted_until(&caller, access, key))
        };
        Box::pin(self.read_history(cx, Consistency::Linearizable, is_short, read)).await
    }

    async fn start_leases(
        &self,
        cx: &Context,
        command: &MvccCommand,
        ids: &[LeaseId],
    ) -> Result<Vec<Leased>, Failure> {
        if let MvccCommand::Renew(ids) = command {
            self.check(cx, command)?;
            self.expire_overdue(cx, ids).await?;
        }
        let MvccAnswer::Leased { revision, ttls } = self.propose_history(cx, command).await? else {
            return Err(unexpected());
        };
        Ok(ids.iter().zip(ttls).map(|(&id, ttl)| Leased { revision, id, ttl }).collect())
    }

    /// Expires those of these leases that are past their end, because a renewal would revive one that the leader has not
    /// got to yet. The log time of each entry decides, so a stale replica ends no lease early.
    async fn expire_overdue(&self, cx: &Context, ids: &[LeaseId]) -> Result<(), Failure> {
        let (view, ids) = (open_view(&self.node, true)?, ids.to_vec());
        let now = self.node.log_time(0);
        let ending = reading(&view, move |view| ending_leases(view, &ids, now)).await??;
        let commands: Vec<_> = ending.into_iter().map(MvccCommand::Expire).collect();
        let proposals: Vec<_> = commands.iter().map(|it| self.propose_history(cx, it)).collect();
        for result in join_all(proposals).await {
            match result {
                Ok(_)
                | Err(Failure::Rejected(Rejection::LeaseNotDue | Rejection::LeaseNotFound)) => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    /// Invariant: it deletes no key that the caller may not write, even if that is attached concurrently.
    pub async fn revoke_lease(&self, cx: &Context, lease: LeaseId) -> Result<u64, Failure> {
        self.authorize(cx, Need::Recent, ACTION, |it| must_use_leases(it, Access::Write))?;
        for _ in 0..REVOKE_ATTEMPTS {
            let mut unchanged_since = None;
            if !cx.caller().may(Access::Write, Subject::Keys(b"")) {
                // Its keys are checked after this read, when the command is admitted.
                let status = self.lease_status(cx, lease, false).await?;
                unchanged_since = Some(status.lease.ok_or(Rejection::LeaseNotFound)?.attached);
            }
            match self.commit_history(cx, &MvccCommand::Revoke { lease, unchanged_since }).await {
                Err(Failure::Rejected(Rejection::LeaseChanged)) => {}
                result => return result,
            }
        }
        Err(Rejection::LeaseChanged.into())
    }

    /// Returns the revision, and the lease if it exists.
    pub async fn lease(
        &self,
        cx: &Context,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<(u64, Option<TimeToLive>), Failure> {
        self.authorize(cx, Need::LocalRead, ACTION, |it| must_use_leases(it, Access::Read))?;
        let LeaseStatus { revision, now, lease, keys } =
            self.lease_status(cx, id, with_keys).await?;
        self.authorize(cx, Need::LocalRead, ACTION, |it| {
            let is_allowed = keys.iter().all(|key| it.may(Access::Read, Subject::Key(key)));
            is_allowed.ok_or_else(|| foreign_lease(it, Access::Read))
        })?;
        let lease = lease.map(|lease| {
            let remaining = lease.expires_at.saturating_sub(self.node.log_time(now)) / 1_000_000;
            TimeToLive { remaining, granted: lease.ttl, keys }
        });
        Ok((revision, lease))
    }

    /// Returns the revision and all leases, if the caller may read every key that has one.
    pub async fn leases(&self, cx: &Context) -> Result<(u64, Vec<LeaseId>), Failure> {
        self.authorize(cx, Need::LocalRead, ACTION, |it| must_use_leases(it, Access::Read))?;
        let (revision, ids) =
            self.read_history(cx, Consistency::Linearizable, false, View::leases).await?;
        if self.foreign_leases(cx, Access::Read, ids.clone()).await?.is_empty() {
            return Ok((revision, ids));
        }
        let why = cx.caller().forbidden(Access::Read, "the keys of all leases");
        self.audit_denial(cx, ACTION, &why);
        Err(why.into())
    }

    async fn lease_status(
        &self,
        cx: &Context,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<LeaseStatus, Failure> {
        let read = move |view: &View| view.lease(id, with_keys);
        self.read_history(cx, Consistency::Linearizable, !with_keys, read).await
    }
}
