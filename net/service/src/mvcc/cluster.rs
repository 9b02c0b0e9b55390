//! What every authenticated client may know about the cluster in order to choose a node.

use crate::{Context, Need, Service, roster};
use holdfast_consensus::MemberId;
use holdfast_controller::alarms::AlarmKind;
use holdfast_node::error::Error;
use holdfast_node::store::{newest_view, open_view};

/// A member and its client URL, if this node knows it.
pub struct Endpoint {
    pub member: MemberId,
    pub name: String,
    pub url: Option<String>,
    pub is_learner: bool,
}

/// The state of this node's replica.
pub struct ReplicaSummary {
    pub commit: u64,
    pub applied: u64,
    pub store_bytes: u64,
    pub store_bytes_in_use: u64,
    /// The quota for live data, or zero if it is not known yet.
    pub quota_bytes: u64,
    pub is_learner: bool,
    /// Why it is not healthy.
    pub problem: Option<String>,
    /// Its disk is full, or the cluster is at its quota.
    pub lacks_space: bool,
    /// It has corrupt data that is not repaired yet.
    pub is_corrupt: bool,
}

impl Service {
    /// True if the local replica has caught up and has no history. It needs no credentials, like readiness.
    pub fn is_history_off(&self) -> bool {
        let view = self.node.view().filter(|_| self.node.has_caught_up());
        view.is_some_and(|view| view.history().is_ok_and(|head| head.value.is_none()))
    }

    /// All members, by name.
    pub async fn endpoints(
        &self,
        cx: &Context,
        linearizable: bool,
    ) -> Result<Vec<Endpoint>, Error> {
        cx.client(Need::LocalRead)?;
        if linearizable {
            newest_view(&self.node, cx.timeout_ms()).await?;
        }
        let (me, published) = (self.identity(), self.node.published());
        let learners = published.replica.as_ref().map(|replica| &replica.membership.learners);
        let seats = roster::others(&self.node).into_iter();
        let mut all = Vec::from_iter(seats.map(|seat| (seat.name, seat.id, seat.http)));
        all.push((me.name, Some(me.member), Some(me.http)));
        all.sort();
        let endpoint = |(name, member, url): (_, Option<MemberId>, _)| {
            let member = member?;
            let is_learner = learners.is_some_and(|learners| learners.contains(&member));
            Some(Endpoint { member, name, url, is_learner })
        };
        Ok(all.into_iter().filter_map(endpoint).collect())
    }

    pub fn replica_summary(&self, cx: &Context) -> Result<ReplicaSummary, Error> {
        cx.client(Need::LocalRead)?;
        let (view, published) = (open_view(&self.node, false)?, self.node.published());
        let replica = published.replica.as_ref();
        let replica = replica.ok_or_else(|| Error::not_ready("the replica is not running"))?;
        let length = view.file_bytes().map_err(|e| Error::not_ready(e.to_string()))?;
        let usage = view.disk_usage();
        let (file, state) = usage.as_ref().map_or((length, length), |it| (it.file, it.state));
        let alarms = self.node.alarms();
        let has = |kind| alarms.iter().any(|alarm| alarm.kind == kind);
        Ok(ReplicaSummary {
            lacks_space: has(AlarmKind::DiskFull) || has(AlarmKind::Quota),
            is_corrupt: has(AlarmKind::Corrupt),
            commit: replica.commit.0,
            applied: replica.applied.last.index.0,
            // The newest changes are not in the file yet.
            store_bytes: file.max(state),
            store_bytes_in_use: state,
            quota_bytes: usage.map_or(0, |it| it.quota),
            is_learner: replica.membership.learners.contains(&replica.member),
            problem: published.not_ready().or_else(|| published.disk_full()),
        })
    }
}
