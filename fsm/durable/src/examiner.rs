//! Runs one member's part of the comparisons and trials, and applies their verdicts to it.
//!
//! Invariant: applying waits only while the state is captured, and never for this work. A member that is still busy with
//! an earlier entry abstains.
//!
//! Invariant: a member judges only a hash that it has computed itself, against the verdict for the same entry.

use crate::batch::panic_message;
use crate::checkpoint::fault;
use crate::lease::{Lease, Leases};
use crate::trial::Trial;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::types::Index;
use holdfast_consensus::verdict::{Standing, Verdict};
use holdfast_disk::Disk;
use holdfast_log::standing;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The number of results that are kept for members which ask late.
const RESULTS_MAX: usize = 16;

/// Starts a job on another thread, given the name of its kind. If it cannot, it drops the job.
pub type Spawn = fn(&'static str, Box<dyn FnOnce() + Send>);

/// Computes a hash from a view of the state that later entries do not change.
pub(crate) type Work = Box<dyn FnOnce(&Lease) -> Trial + Send>;

/// One job of each kind runs at a time.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Hashes the state.
    Hash,
    /// Migrates a copy of the state, and hashes that.
    Trial,
}

/// How far a member is with the work at one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It has not ended yet.
    Running,
    /// The member takes no part, or has lost the result.
    Abstains,
    /// Its result.
    Done(Trial),
}

/// What the comparisons have found, with the message for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// This member has a wrong state, and must stop.
    Diverged(String),
    /// The members have different states, so none may serve its own.
    Disputed(String),
}

struct Record {
    kind: Kind,
    /// `None` while the work runs.
    result: Option<Trial>,
    /// The hash in the verdict, if that has arrived.
    agreed: Option<u64>,
}

#[derive(Default)]
struct Findings {
    /// `None` without a host. The work on a database then runs at once, and verdicts have no effect.
    spawn: Option<Spawn>,
    /// The kinds of the jobs that have not ended, even if they are cancelled.
    running: Vec<Kind>,
    records: BTreeMap<Index, Record>,
    /// The last entry that has asked for a trial.
    last_trial: Option<Index>,
    /// The latest entry at which the members have agreed.
    agreed_at: Index,
    /// The latest one at which this member has had the agreed hash. It is lower after the member has abstained.
    confirmed_at: Index,
    standing: Standing,
    /// Another member has applied a verdict that ends the dispute at this entry.
    decided_elsewhere: Option<Index>,
    /// `None` after a failed write, which may or may not have taken effect.
    stored: Option<Standing>,
    /// True from a restart or a snapshot until a comparison has confirmed the state.
    is_unconfirmed: bool,
    /// The number of snapshots and disputes that have put the state in doubt.
    doubts: u64,
    /// The evidence that this member's state is wrong.
    diverged: Option<String>,
}

impl Findings {
    /// Judges this member's state, once it has both its own hash and the verdict.
    fn judge(&mut self, at: Index) {
        let Some(Record { kind: Kind::Hash, result: Some(Ok(own)), agreed: Some(agreed) }) =
            self.records.get(&at)
        else {
            return;
        };
        if own == agreed {
            self.confirmed_at = self.confirmed_at.max(at);
            self.is_unconfirmed = false;
            self.standing.is_copy = false;
        } else {
            self.diverged.get_or_insert(format!(
                "a majority of the voters holds another state than this replica: at entry {at} its hash is \
                 {own:016x}, and theirs is {agreed:016x}. Its store was modified outside of its log, or it applied an \
                 entry differently"
            ));
        }
    }

    fn describe_dispute(&self, at: Index) -> String {
        let hash = match self.records.get(&at) {
            Some(Record { result: Some(Ok(hash)), .. }) => {
                format!(" This member's hash there is {hash:016x}.")
            }
            _ => String::new(),
        };
        let origin = match self.standing.is_copy {
            true => " Its state is a copy from a snapshot, so it does not count.",
            false => "",
        };
        format!(
            "replicas hold different states at entry {at}, and no majority says which is right.{hash}{origin} Start the \
             members that are down, with the same build as this one. If that does not decide it, a database is damaged, or `apply` depends on a clock, on randomness or \
             on the order of a `HashMap`. Fix the cause. Then remove the members whose state is wrong, which ends the \
             dispute, or recover the cluster from the member whose state you want to keep"
        )
    }
}

/// It does not keep the state alive.
#[derive(Clone, Default)]
pub struct Examiner {
    findings: Arc<Mutex<Findings>>,
    pub(crate) leases: Leases,
}

/// Reserves its kind of job until it is dropped.
pub(crate) struct Reservation {
    examiner: Examiner,
    kind: Kind,
    at: Index,
    lease: Lease,
}

impl Examiner {
    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the state that of a host's member. Call it before the first entry is applied.
    ///
    /// # Errors
    /// The member's standing cannot be read from its directory.
    pub fn attach(&self, disk: &impl Disk, is_new: bool, spawn: Spawn) -> Result<(), StoreFault> {
        let standing = standing::load(disk).map_err(|it| fault("read", standing::FILES, &it))?;
        let mut findings = self.findings();
        findings.spawn = Some(spawn);
        // The verdicts are in the log, so any later agreement ends a dispute whose index is lost.
        let disputed_at =
            standing.disputed_at.map(|at| if at == standing::UNKNOWN { Index(0) } else { at });
        findings.standing = Standing { disputed_at, ..standing };
        findings.stored = Some(standing);
        findings.is_unconfirmed = !is_new;
        Ok(())
    }

    pub(crate) fn is_attached(&self) -> bool {
        self.findings().spawn.is_some()
    }

    /// The work at an entry that this member has applied.
    #[must_use]
    pub fn progress(&self, at: Index) -> Progress {
        let result =
            |record: &Record| record.result.clone().map_or(Progress::Running, Progress::Done);
        self.findings().records.get(&at).map_or(Progress::Abstains, result)
    }

    /// The last entry at which this member has computed a hash, and that hash.
    #[must_use]
    pub fn last_hash(&self) -> Option<(Index, u64)> {
        let hash = |(at, record): (&Index, &Record)| Some((*at, record.result.clone()?.ok()?));
        self.findings().records.iter().rev().find_map(hash)
    }

    /// The last entry that has asked for a trial of this build.
    #[must_use]
    pub fn last_trial(&self) -> Option<Index> {
        self.findings().last_trial
    }

    /// The latest entry at which the members have agreed, since this member has started.
    #[must_use]
    pub fn agreed_at(&self) -> Index {
        self.findings().agreed_at
    }

    /// The last entry at which the states have differed, unless the members have agreed since.
    #[must_use]
    pub fn disputed_at(&self) -> Option<Index> {
        self.findings().standing.disputed_at
    }

    /// True while no snapshot may replace this member's state.
    #[must_use]
    pub fn is_evidence(&self) -> bool {
        let Findings { standing, decided_elsewhere, .. } = &*self.findings();
        standing.is_evidence() && *decided_elsewhere < standing.disputed_at
    }

    /// Records that another member has applied the verdict on a dispute. Here, only a verdict in the log ends it.
    pub fn on_decided_elsewhere(&self, disputed_at: Index) {
        self.findings().decided_elsewhere = Some(disputed_at);
    }

    /// Ends a dispute from before the start, for a member whose comparisons are turned off.
    pub fn forget_dispute(&self) {
        self.findings().standing.disputed_at = None;
    }

    /// See [`Report::is_witness`](holdfast_consensus::verdict::Report::is_witness).
    #[must_use]
    pub fn is_witness(&self) -> bool {
        !self.findings().standing.is_copy
    }

    /// The standing for the replica's comparison of digests. A dispute about the hashes ends only with a verdict.
    pub(crate) fn digest_standing(&self) -> Standing {
        Standing { is_copy: !self.is_witness(), disputed_at: None }
    }

    /// `Some` if this member's state is in doubt, and it is not computing a hash already. The number changes with each
    /// new reason.
    #[must_use]
    pub fn doubt(&self) -> Option<u64> {
        let findings = self.findings();
        let is_in_doubt = findings.is_unconfirmed
            || findings.confirmed_at < findings.agreed_at
            || findings.standing.disputed_at.is_some();
        (is_in_doubt && !findings.running.contains(&Kind::Hash)).then_some(findings.doubts)
    }

    /// `None` while nothing speaks against this member's state.
    #[must_use]
    pub fn finding(&self) -> Option<Finding> {
        let findings = self.findings();
        let disputed = || findings.standing.disputed_at.map(|at| findings.describe_dispute(at));
        let diverged = findings.diverged.clone().map(Finding::Diverged);
        diverged.or_else(|| disputed().map(Finding::Disputed))
    }

    /// Cancels all work on the state, including the exports for snapshots and backups.
    pub fn cancel(&self) {
        let mut findings = self.findings();
        self.leases.cancel();
        // The hash is lost, and its verdict may be too.
        let is_open =
            |it: &Record| it.kind == Kind::Hash && (it.result.is_none() || it.agreed.is_none());
        findings.is_unconfirmed |= findings.records.values().next_back().is_some_and(is_open);
        findings.records.retain(|_, record| record.result.is_some());
    }

    /// Returns `None` if the member abstains at this entry.
    pub(crate) fn reserve(&self, kind: Kind, at: Index) -> Option<Reservation> {
        let mut findings = self.findings();
        if kind == Kind::Trial {
            findings.last_trial = Some(at);
        }
        if findings.running.contains(&kind) {
            return None;
        }
        findings.running.push(kind);
        findings.records.insert(at, Record { kind, result: None, agreed: None });
        let mut ended = findings.records.iter().filter(|(_, record)| record.result.is_some());
        if let Some((&oldest, _)) = ended.next().filter(|_| findings.records.len() > RESULTS_MAX) {
            findings.records.remove(&oldest);
        }
        Some(Reservation { examiner: self.clone(), kind, at, lease: self.leases.take() })
    }

    /// Applies the verdict on the states at an entry. Concurrent comparisons may end in any order.
    pub(crate) fn on_verdict(&self, at: Index, verdict: Verdict) {
        let mut findings = self.findings();
        if findings.spawn.is_none() {
            return;
        }
        match verdict {
            Verdict::Agreed(hash) => {
                findings.agreed_at = findings.agreed_at.max(at);
                findings.standing.disputed_at.take_if(|disputed_at| *disputed_at <= at);
                findings.records.entry(at).and_modify(|record| record.agreed = Some(hash));
                findings.judge(at);
            }
            Verdict::Disputed if at > findings.agreed_at => {
                findings.doubts += u64::from(findings.standing.disputed_at.is_none());
                findings.standing.disputed_at = findings.standing.disputed_at.max(Some(at));
            }
            Verdict::Disputed => {}
        }
    }

    /// Call it before a snapshot replaces the state.
    ///
    /// Invariant: a state from a snapshot is never taken for a witness, whatever crashes.
    pub(crate) fn before_install(&self, disk: &impl Disk) -> Result<(), StoreFault> {
        let mut findings = self.findings();
        self.leases.cancel();
        findings.records.clear();
        findings.is_unconfirmed = true;
        findings.doubts += 1;
        findings.standing.is_copy = true;
        drop(findings);
        self.store_standing(disk)
    }

    /// Only the thread that applies calls this, so that nothing is written after the directory is unlocked.
    pub(crate) fn store_standing(&self, disk: &impl Disk) -> Result<(), StoreFault> {
        let mut findings = self.findings();
        let standing = findings.standing;
        if findings.spawn.is_none() || findings.stored == Some(standing) {
            return Ok(());
        }
        let stored = findings.stored.take();
        drop(findings);
        standing::store(disk, standing, stored)
            .map_err(|it| fault("write", standing::FILES, &it))?;
        self.findings().stored = Some(standing);
        Ok(())
    }
}

impl Reservation {
    pub(crate) fn start(self, work: Work) {
        let spawn = self.examiner.findings().spawn;
        let name = match self.kind {
            Kind::Hash => "export",
            Kind::Trial => "trial",
        };
        match spawn {
            Some(spawn) => spawn(name, Box::new(move || self.run(work))),
            None => self.run(work),
        }
    }

    fn run(self, work: Work) {
        let result = catch_unwind(AssertUnwindSafe(|| work(&self.lease)))
            .unwrap_or_else(|payload| Err(format!("it panics: {}", panic_message(&*payload))));
        let mut findings = self.examiner.findings();
        // The state may have been replaced meanwhile.
        if !self.lease.is_cancelled() {
            findings.records.entry(self.at).and_modify(|record| record.result = Some(result));
            findings.judge(self.at);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut findings = self.examiner.findings();
        findings.running.retain(|kind| *kind != self.kind);
        findings.records.retain(|_, record| record.kind != self.kind || record.result.is_some());
    }
}
