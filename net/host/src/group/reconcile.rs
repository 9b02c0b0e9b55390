//! Reconciles the members of a group with the nodes of its cluster: adds each node that has opened the group, and
//! removes each node that has left.
//!
//! Level-triggered: each pass uses the current state of both groups, so a change that one leader started continues
//! under the next. A pass that would change the members first reads the metadata group after a barrier.

use super::GroupStatus;
use super::record::{Current, Here, Record, read, read_current, replace};
use crate::clock;
use crate::handle::Handle;
use crate::handle::inbox::Input;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use crate::peer::groups::LocalMember;
use holdfast_consensus::Membership;
use holdfast_consensus::duty::groups::Reconciliation;
use holdfast_env as env;
use holdfast_log::home::group_dir;
use std::sync::Arc;
use std::time::Duration;

/// Pause between two checks whether anything has changed. Membership commands wait for this loop.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// Longest pause between two passes.
const PASS_EVERY: Duration = Duration::from_secs(1);

/// Runs until the group stops on this node.
pub(super) async fn run(host: Arc<HostCore>, local: LocalMember, handle: Handle) {
    let mut reconciler = MemberReconciler { host: &host, local, duty: Reconciliation::default() };
    let mut last = None;
    loop {
        let now = GroupStatus::of(local.group, &handle);
        let nodes = host.primary.state.get().replica.as_ref().map(|r| r.membership.clone());
        let changes = host.registry().and_then(|registry| registry.changes());
        let seen = (changes, nodes.clone(), now.replica.membership.clone(), now.leads());
        if last.as_ref().is_none_or(|(same, due)| *same != seen || clock::instant() >= *due) {
            last = Some((seen, clock::instant() + PASS_EVERY));
            if let Some(input) = reconciler.pass(&now, nodes.unwrap_or_default()).await {
                // The group rejects a step while a new member catches up.
                last = None;
                if !handle.send(input) {
                    return;
                }
            }
        }
        let ended = handle.state.wait_for(Published::is_ending);
        if env::timeout(POLL_EVERY, ended).await.is_ok() {
            return;
        }
    }
}

struct MemberReconciler<'a> {
    host: &'a HostCore,
    local: LocalMember,
    duty: Reconciliation,
}

impl MemberReconciler<'_> {
    /// Registers this member in the record, and returns what the group has to do next.
    async fn pass(&mut self, now: &GroupStatus, nodes: Membership) -> Option<Input> {
        let (host, LocalMember { group, epoch, member, .. }) = (self.host, self.local);
        let (known, me) = (read(host, group).await?, host.peers.me());
        let is_foreign =
            |record: &Record| record.founded.as_ref().is_some_and(|f| f.epoch != epoch);
        let (here, members) =
            (Here { node: me.member.0, member: member.0 }, &now.replica.membership);
        let registered = |record: &Record| record.restored((&me.name, here), members, epoch);
        let is_due = self.wanted(&known.record, nodes, now).is_some();
        if !is_due && !is_foreign(&known.record) && registered(&known.record) == known.record {
            return None;
        }
        let until = clock::instant() + host.settings.write_timeout;
        let Current { known, nodes } = read_current(host, group, until).await?;
        if is_foreign(&known.record) {
            return Some(Input::Fail(format!(
                "the directory `{}` is from before the cluster was recovered; move it away and keep it, and this node joins the \
                 group again",
                group_dir(group)
            )));
        }
        let record = registered(&known.record);
        if record != known.record {
            replace(host, group, known, &record).await;
            return None;
        }
        self.wanted(&record, nodes, now).map(Input::Reconcile)
    }

    /// The configuration to move to, if this member leads and the group has another one.
    fn wanted(
        &mut self,
        record: &Record,
        nodes: Membership,
        now: &GroupStatus,
    ) -> Option<Membership> {
        let leads = now.leads().then_some(&now.replica.membership);
        self.duty.step((clock::now(), clock::wall_millis()), record, nodes, leads)
    }
}
