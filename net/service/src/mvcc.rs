//! Keys with revisions, leases, watches and elections: the operations of etcd's v3 API.

mod audit;
mod cluster;
mod defragment;
mod election;
mod leases;
mod rights;
mod sizes;
mod watch;

pub use cluster::{Endpoint, ReplicaSummary};
pub use election::Candidate;
pub use holdfast_fsm::mvcc::*;
pub use leases::{Leased, TimeToLive};
pub use watch::WatchCommand;

use crate::idempotency::undecodable;
use crate::write::{Action, Proposal, WRITE_KEYS};
use crate::{Consistency, Context, Need, Service};
use holdfast_fsm::{At, ReadError, View};
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::{Error, Kind};
use holdfast_node::store::{open_view, reading, require_applied, scanning, submit};

/// Why an operation failed.
#[derive(Clone, Debug)]
pub enum Failure {
    Rejected(Rejection),
    Service(Error),
    /// The candidate's key no longer exists.
    NotElected,
    /// The election has no candidate.
    NoElected,
    /// The candidate's key was deleted while it waited.
    SessionExpired,
}

impl From<Rejection> for Failure {
    fn from(why: Rejection) -> Self {
        Self::Rejected(why)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Service(error)
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        Self::Service(error.into())
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        use Rejection::{Compacted, Disabled, PrefixInUse, RequestTooLarge, ResponseTooLarge};
        match failure {
            Failure::Service(error) => error,
            Failure::Rejected(why) => match why {
                Disabled | PrefixInUse => Self::conflict(why.to_string()),
                Compacted => Self::new(Kind::Gone, "compacted", why.to_string()),
                RequestTooLarge | ResponseTooLarge { .. } => Self::too_large(why.to_string()),
                _ => Self::invalid(why.to_string()),
            },
            Failure::NoElected => Self::conflict("the election has no candidate"),
            Failure::NotElected | Failure::SessionExpired => {
                Self::conflict("the candidate has resigned, or its lease has ended")
            }
        }
    }
}

fn unexpected() -> Failure {
    Error::internal("the store's response does not match the request").into()
}

impl Proposal for MvccCommand {
    type Error = Failure;
    const VALIDATES_FIRST: bool = true;

    /// The rights that do not depend on the state. Those to the keys of a lease are checked afterwards.
    fn authorize(&self, cx: &Context) -> Result<(), Error> {
        match self {
            Self::Enable => cx.operator(Need::Current),
            Self::Txn(txn) => rights::must_run(cx.client(Need::Recent)?, txn),
            // An expiry has no effect before the lease is due, so it needs no rights to the keys.
            Self::Grant { .. } | Self::Renew(_) | Self::Revoke { .. } | Self::Expire(_) => {
                rights::must_use_leases(cx.client(Need::Recent)?, Access::Write)
            }
            Self::Compact(_) => cx.client(Need::Recent)?.must(Access::Write, Subject::Keys(b"")),
            Self::Trim(_) => Err(Error::forbidden("only the leader trims history")),
        }
    }

    fn require_valid(&self) -> Result<(), Failure> {
        Ok(self.validate()?)
    }

    /// Applying an entry does not check for the revisions that a restore has skipped.
    fn require_applicable(&self, service: &Service) -> Result<(), Failure> {
        let is_past_read = |op: &Op| matches!(op, Op::Range(Range { revision: Some(_), .. }));
        if let Self::Txn(txn) = self
            && txn.any(&is_past_read)
        {
            service.history_gaps()?.check(txn)?;
        }
        Ok(())
    }

    fn actions(&self) -> Vec<Action> {
        let Self::Txn(txn) = self else { return Vec::new() };
        Vec::from_iter(audit::action(txn).map(Action::from))
    }

    fn denied_as(&self) -> &'static str {
        match self {
            Self::Txn(_) => WRITE_KEYS,
            Self::Enable => "enable history",
            Self::Compact(_) | Self::Trim(_) => "compact",
            Self::Grant { .. } | Self::Renew(_) | Self::Revoke { .. } | Self::Expire(_) => {
                leases::ACTION
            }
        }
    }
}

/// True if it takes microseconds, so that it can run on a thread that serves sockets.
fn is_point_read(txn: &Txn) -> bool {
    let [Op::Range(range)] = &txn.success[..] else { return false };
    txn.compare.is_empty() && range.keys.end == RangeEnd::Single && range.revision.is_none()
}

impl Service {
    /// Enables revision history permanently, and returns the revision.
    pub async fn enable_history(&self, cx: &Context) -> Result<u64, Failure> {
        cx.client(Need::Current)?;
        cx.operator(Need::Current)?;
        let view = open_view(&self.node, true)?;
        // Even a rejected entry would prevent a downgrade.
        if !scanning(&view, |view| view.kv_scan(PREFIX, None, 1)).await??.value.is_empty() {
            return Err(Rejection::PrefixInUse.into());
        }
        match view.history()?.value {
            Some(head) => Ok(self.revision_skips()?.revision(head.revision)),
            None => self.commit_history(cx, &MvccCommand::Enable).await,
        }
    }

    /// Makes etcd's API continue above the revision `last`, and returns its current revision.
    pub async fn skip_revisions(&self, cx: &Context, last: u64) -> Result<u64, Failure> {
        cx.client(Need::Current)?;
        cx.operator(Need::Current)?;
        let (node, mut index) = (&self.node, self.history(cx)?.revision);
        if self.revision_skips()?.revision(index) < last {
            let command = SkipRevisions(last).encode(node.request_id());
            let command = command.map_err(|e| Error::invalid(e.to_string()))?;
            // Retrying would not help before the member is upgraded.
            node.may_propose(&command).map_err(|older| Error::conflict(older.to_string()))?;
            let (at, answer) = submit(node, command, cx.timeout_ms()).await?;
            if let MvccAnswer::Rejected(why) =
                MvccAnswer::decode(&answer).map_err(|e| undecodable(at, &e))?
            {
                return Err(match why {
                    // Its usual message is about keys and values.
                    Rejection::RequestTooLarge => Error::too_large(format!(
                        "the revision {last} is too high, or this cluster has skipped revisions too often; \
                         check the revision, or import into a new cluster"
                    ))
                    .into(),
                    why => why.into(),
                });
            }
            index = at.index.0;
            require_applied(node, index)?;
        }
        Ok(self.revision_skips()?.revision(index))
    }

    /// Translates between the revisions of etcd's clients and the indexes that the other methods use.
    pub fn revision_skips(&self) -> Result<Skips, Error> {
        Ok(open_view(&self.node, true)?.history_skips()?.value)
    }

    /// The extent of the history on this replica.
    pub fn history(&self, cx: &Context) -> Result<Head, Failure> {
        cx.client(Need::LastKnown)?;
        Ok(open_view(&self.node, true)?.history()?.value.ok_or(Rejection::Disabled)?)
    }

    /// The revisions that restores have skipped.
    fn history_gaps(&self) -> Result<Gaps, Failure> {
        Ok(open_view(&self.node, true)?.history_gaps()?.value)
    }

    /// Runs a transaction. `consistency` applies only if it is read-only.
    pub async fn txn(
        &self,
        cx: &Context,
        txn: Txn,
        consistency: Consistency,
    ) -> Result<TxnResult, Failure> {
        if txn.is_read_only() {
            txn.validate()?;
            self.authorize(cx, Need::LocalRead, "read keys", |it| rights::must_run(it, &txn))?;
            let is_short = is_point_read(&txn);
            return self.read_history(cx, consistency, is_short, move |it| it.query(&txn)).await;
        }
        match self.propose_history(cx, &MvccCommand::Txn(txn)).await? {
            MvccAnswer::Txn(result) => Ok(result),
            _ => Err(unexpected()),
        }
    }

    /// Discards the revisions before this one. That affects all keys, so it takes the right to write them all.
    pub async fn compact(&self, cx: &Context, revision: u64) -> Result<u64, Failure> {
        self.commit_history(cx, &MvccCommand::Compact(revision)).await
    }

    /// Runs a read that the caller has been authorized for.
    async fn read_history<T: Send + 'static>(
        &self,
        cx: &Context,
        consistency: Consistency,
        is_short: bool,
        read: impl Fn(&View) -> Result<At<Result<T, Rejection>>, ReadError> + Send + 'static,
    ) -> Result<T, Failure> {
        let view = crate::read::view(&self.node, consistency, cx.timeout_ms());
        let view = self.while_in_contact(self.stream_contact_timeout(), view).await;
        let (view, _) = view.map_err(Error::not_committed)?;
        let found = match is_short {
            true => reading(&view, read).await,
            false => scanning(&view, read).await,
        };
        cx.recheck(&self.node).await?;
        Ok(found??.value?)
    }

    /// Admits and proposes a command, and audits the result.
    async fn propose_history(
        &self,
        cx: &Context,
        command: &MvccCommand,
    ) -> Result<MvccAnswer, Failure> {
        self.check(cx, command)?;
        let mut timeout_ms = cx.timeout_ms();
        let leases = rights::leases_to_check(cx.caller(), command);
        if !leases.is_empty() {
            let deadline = cx.deadline(&self.node);
            if !self.foreign_leases(cx, Access::Write, leases).await?.is_empty() {
                let why = rights::foreign_lease(cx.caller(), Access::Write);
                self.audit_rejection(cx, command, &why);
                return Err(why.into());
            }
            timeout_ms = deadline.left_ms();
        }
        let audit = self.audit(cx, command.actions());
        let result = self.submit_history(command, timeout_ms).await;
        match (command, &result) {
            _ if audit.is_empty() => {}
            (MvccCommand::Txn(txn), Ok(MvccAnswer::Txn(it))) => {
                audit.end("done", &audit::deleted(txn, it))
            }
            (_, Ok(_)) => audit.end("done", ""),
            (_, Err(why)) => audit.fail(&why.clone().into()),
        }
        result
    }

    /// Proposes an admitted command.
    ///
    /// Invariant: only an administrator's request is the first entry of this type, which prevents a downgrade.
    async fn submit_history(
        &self,
        command: &MvccCommand,
        timeout_ms: Option<u64>,
    ) -> Result<MvccAnswer, Failure> {
        let node = &self.node;
        let is_on = || node.history().is_some_and(|history| history.has_revisions());
        if !matches!(command, MvccCommand::Enable) && !is_on() {
            let view = Box::pin(holdfast_node::store::newest_view(node, timeout_ms)).await?;
            view.history()?.value.ok_or(Rejection::Disabled)?;
        }
        let bytes = command.encode(node.request_id()).map_err(|e| Error::invalid(e.to_string()))?;
        let (at, answer) = submit(node, bytes, timeout_ms).await?;
        match MvccAnswer::decode(&answer).map_err(|e| undecodable(at, &e))? {
            MvccAnswer::Rejected(why) => Err(why.into()),
            answer => Ok(answer),
        }
    }

    /// Like [`Self::propose_history`], for a command whose response is only a revision.
    async fn commit_history(&self, cx: &Context, command: &MvccCommand) -> Result<u64, Failure> {
        match self.propose_history(cx, command).await? {
            MvccAnswer::Done { revision } => Ok(revision),
            _ => Err(unexpected()),
        }
    }

    /// Identifies the caller of a long-running request again, on a replica that may authorize a write.
    async fn refresh(&self, cx: &mut Context) -> Result<(), Error> {
        Need::Recent.meet(&self.node, self.timeout(cx.timeout_ms())).await?;
        cx.renew(&self.node).await
    }
}
