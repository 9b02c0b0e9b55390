//! A partition whose directories know which records they really have. Each record is one bit.
//!
//! The histories of the copies, their lineage and the plans come from the product's own functions.

use holdfast_consensus::ClusterId;
use holdfast_consensus::rivals::descendant;
use holdfast_consensus::rng::SplitMix64;
use holdfast_controller::records::Decision;
use holdfast_controller::repair::{
    Age, Census, Choices, Holdings, Origin, PartitionCopy, Plan, Planner, Source,
};
use holdfast_fsm::records::{Assignment, Owner, ResourceKind, Stamp, Target, VolumeId};
use holdfast_partitions::plane::{CopyHistory, Sighting, Stage};
use holdfast_partitions::stamp::is_related;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::hash::{Hash, Hasher};

pub(super) const NODES: u64 = 4;
pub(super) const TOPIC: &str = "orders";
pub(super) const PARTITION: &str = "orders/0";
const CLUSTER: ClusterId = ClusterId(7 << 40);
const OTHER_CLUSTER: ClusterId = ClusterId(9 << 40);
/// The node that gets the disk of another cluster.
const NEWCOMER: u64 = NODES + 1;
/// The state epoch of a cluster that was seeded from the backup. No restore of the model reaches it.
const SEEDED_EPOCH: u64 = 100;
/// A record that only another cluster has.
const FOREIGN_RECORD: Records = 1 << (Records::BITS - 1);

type Records = u32;

#[derive(Copy, Clone, Debug)]
pub(super) enum Step {
    Produce,
    /// Starts a move, and copies what the owner has. A node that has had no copy so far stands for one that joins.
    Start(u64),
    /// Starts a move of which the target has not heard yet.
    StartUnheard(u64),
    /// Copies the rest and completes the move. The source's copy is not in the trash yet.
    Complete,
    /// Completes the move, and the source retires its copy.
    CompleteAndRetire,
    /// Removes the copies in the trash that the guard releases.
    Reap,
    Abort,
    /// Continues on this node, while the owner is silent.
    Force(u64),
    /// Deletes the topic, and creates another of that name on this node.
    Recreate(u64),
    Backup,
    /// Restores the backup, and lets the nodes start. Clients may write before the repair.
    Restore,
    /// Follows the advice.
    Repair,
}

/// What the first backup has.
#[derive(Copy, Clone, PartialEq, Eq)]
enum Saved {
    Nothing,
    Topic,
    Placement,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
struct Row {
    topic: (u64, u64),
    placed: (u64, u64),
    node: u64,
    forced_at: Option<u64>,
    /// The number of records with which the placement began.
    length: u32,
    target: Option<((u64, u64), u64)>,
}

#[derive(Clone, Debug, Hash)]
struct Directory {
    cluster: ClusterId,
    node: u64,
    topic: (u64, u64),
    placed: (u64, u64),
    records: Records,
    history: Option<CopyHistory>,
    is_retired: bool,
    is_discarded: bool,
    /// The records of later placements that this directory shows may exist.
    leads_to: Records,
}

#[derive(Clone, Debug, Default, Hash)]
struct Metadata {
    /// `None` in a backup from before the topic.
    row: Option<Row>,
    /// The topic of a backup from before its partition was placed.
    unplaced: Option<(u64, u64)>,
    from: Option<u64>,
    settled: Vec<u64>,
    /// The state epoch of the cluster that has this metadata.
    epoch: u64,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct World {
    epoch: u64,
    index: u64,
    now: Metadata,
    backup: Metadata,
    /// The state epoch of the backup that was restored last.
    source: u64,
    directories: Vec<Directory>,
    /// The acknowledged records of the newest topic that no operator has given up.
    acknowledged: Records,
    produced: u32,
    /// The nodes that do not report.
    absent: Vec<u64>,
    /// False if the brokers run in other processes, so that only closed and empty copies have a length.
    can_count: bool,
    /// False if the nodes have run an earlier release until the restore.
    has_histories: bool,
    /// Nothing but writes and completed moves has happened, with one restore.
    is_simple: bool,
}

/// A hash that is the same in every run.
#[derive(Default)]
struct Fingerprint(u64);

impl Hasher for Fingerprint {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(size_of::<u64>()) {
            let word = chunk.iter().fold(0, |word, byte| word << u8::BITS | u64::from(*byte));
            self.0 = SplitMix64::new(self.0 ^ word).next_u64();
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

fn owner(n: u64) -> Owner {
    Owner { node: format!("n{n}"), volume: VolumeId(n.into()) }
}

/// The id of the cluster in a state epoch. Each restore creates another.
fn cluster(epoch: u64) -> ClusterId {
    descendant(CLUSTER, ClusterId(epoch.into()))
}

impl Directory {
    fn is_foreign(&self) -> bool {
        [OTHER_CLUSTER, cluster(SEEDED_EPOCH)].contains(&self.cluster)
    }
}

fn stamp(kind: ResourceKind, name: &str, (epoch, incarnation): (u64, u64)) -> Stamp {
    Stamp { cluster: CLUSTER, epoch, group: 0, kind, name: name.to_owned(), incarnation }
}

impl World {
    /// A new topic on n1, with a backup from any stage of its creation, under this release or an earlier one.
    pub(super) fn origins() -> impl Iterator<Item = Self> {
        let cases = [
            (true, Saved::Placement),
            (true, Saved::Topic),
            (true, Saved::Nothing),
            (false, Saved::Placement),
        ];
        cases.into_iter().map(|(has_histories, saved)| {
            let mut world = Self {
                epoch: 0,
                index: 0,
                now: Metadata::default(),
                backup: Metadata::default(),
                source: 0,
                directories: Vec::new(),
                acknowledged: 0,
                produced: 0,
                absent: Vec::new(),
                can_count: true,
                has_histories,
                is_simple: has_histories && saved == Saved::Placement,
            };
            world.create_topic(1);
            world.produce();
            match saved {
                Saved::Nothing => {}
                Saved::Topic => world.backup.unplaced = Some(world.row().topic),
                Saved::Placement => world.backup = world.now.clone(),
            }
            world
        })
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = Fingerprint::default();
        self.hash(&mut hasher);
        hasher.finish()
    }

    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = vec![Step::Backup, Step::Restore, Step::Reap];
        let Some(row) = self.now.row else { return steps };
        // The nodes without a copy are alike, so one of them stands for all.
        let used = self.directories.iter().map(|it| it.node).chain([row.node]).max().unwrap_or(1);
        let others = (1..=NODES.min(used + 1)).filter(|node| *node != row.node);
        steps.extend(others.clone().map(Step::Force));
        steps.extend([Step::Repair, Step::Recreate(row.node % 2 + 1)]);
        match (self.served(), row.target) {
            (None, _) => {}
            (Some(_), None) => {
                steps.extend(others.clone().map(Step::Start));
                steps.extend(others.take(1).map(Step::StartUnheard));
                steps.push(Step::Produce);
            }
            (Some(_), Some(_)) => {
                steps.extend([Step::Produce, Step::Complete, Step::CompleteAndRetire, Step::Abort]);
            }
        }
        steps
    }

    pub(super) fn after(&self, step: Step) -> Self {
        let mut next = self.clone();
        next.is_simple &= !matches!(step, Step::Force(_) | Step::Recreate(_) | Step::Restore);
        match step {
            Step::Produce => next.produce(),
            Step::Start(node) => next.start(node, true),
            Step::StartUnheard(node) => next.start(node, false),
            Step::Complete => next.complete(false),
            Step::CompleteAndRetire => next.complete(true),
            Step::Reap => next.reap(),
            Step::Abort => next.abort(),
            Step::Force(node) => next.force(node),
            Step::Recreate(node) => next.recreate(node),
            Step::Backup => next.backup = next.now.clone(),
            Step::Restore => next.restore(),
            Step::Repair => next.repair(&self.plan()),
        }
        next
    }

    /// The state as it is and after a restore, with any nodes absent, and with or without lengths.
    pub(super) fn disasters(&self) -> Vec<Self> {
        let holders = self.directories.iter().fold(0, |all, it| all | 1u32 << it.node);
        let mut all = Vec::new();
        for absent in (0..2 << NODES).filter(|set| set & !holders == 0) {
            for (is_restored, can_count) in
                [(true, true), (true, false), (false, true), (false, false)]
            {
                let mut world = Self { can_count, ..self.clone() };
                world.absent = (1..=NODES).filter(|node| absent >> node & 1 == 1).collect();
                world.add_foreign_disk();
                world.add_seeded_disk();
                if is_restored {
                    world.restore();
                }
                all.push(world);
            }
        }
        all
    }

    /// Another cluster's disk, with the same names and numbers, replaces the first absent node.
    fn add_foreign_disk(&mut self) {
        let lost = self.directories.iter().find(|it| self.absent.contains(&it.node));
        let twin = lost.map(|it| Directory {
            cluster: OTHER_CLUSTER,
            node: NEWCOMER,
            records: FOREIGN_RECORD,
            ..it.clone()
        });
        self.directories.extend(twin);
    }

    /// A cluster that was seeded from the backup has given up a disk. It has the placement of the backup, and a later one.
    /// That cluster is a descendant of this one, and a sibling once this one is restored.
    fn add_seeded_disk(&mut self) {
        let Some(row) = self.backup.row else { return };
        let later = (SEEDED_EPOCH, u64::MAX);
        for (placed, forced_at) in [(row.placed, row.forced_at), (later, Some(later.1))] {
            let stage = Stage::Opened { successor: None };
            self.directories.push(Directory {
                cluster: cluster(SEEDED_EPOCH),
                node: NEWCOMER,
                topic: row.topic,
                placed,
                records: FOREIGN_RECORD,
                history: Some(CopyHistory { stage, forced_at, epoch: SEEDED_EPOCH }),
                is_retired: false,
                is_discarded: false,
                leads_to: 0,
            });
        }
    }

    fn next_age(&mut self) -> (u64, u64) {
        self.index += 1;
        (self.epoch, self.index)
    }

    fn row(&mut self) -> &mut Row {
        self.now.row.as_mut().expect("the topic exists")
    }

    fn position(&self, placed: (u64, u64), node: u64) -> Option<usize> {
        let is_there = |it: &Directory| it.placed == placed && it.node == node;
        self.directories.iter().position(|it| is_there(it) && !it.is_foreign())
    }

    fn create_directory(&mut self, placed: (u64, u64), node: u64) {
        let topic = self.row().topic;
        self.directories.push(Directory {
            cluster: cluster(self.epoch),
            node,
            topic,
            placed,
            records: 0,
            history: None,
            is_retired: false,
            is_discarded: false,
            leads_to: 0,
        });
        self.record(self.directories.len() - 1, false);
    }

    fn shown(&self, row: &Row, placed: (u64, u64)) -> CopyHistory {
        let stage = match row.placed == placed {
            true => Stage::Opened { successor: row.target.map(|((_, number), _)| number) },
            false => Stage::Arriving { source: row.placed.1 },
        };
        CopyHistory { stage, forced_at: row.forced_at, epoch: self.epoch }
    }

    /// The node of a directory sees the current placement.
    fn record(&mut self, at: usize, exists: bool) {
        let row = *self.row();
        let Directory { placed, history, .. } = self.directories[at];
        let sighting = Sighting { shown: self.shown(&row, placed), applied: self.index };
        if self.has_histories && self.is_usable(at) {
            let is_inherited = exists && placed.0 != self.epoch;
            self.directories[at].history = CopyHistory::after(history, sighting, is_inherited);
        }
    }

    fn is_usable(&self, at: usize) -> bool {
        let it = &self.directories[at];
        let is_contradicted =
            |row: Row| it.history.is_some_and(|it2| it2.contradicts(&self.shown(&row, it.placed)));
        let was_retired = it.is_retired && it.records != 0 && it.placed.0 != self.epoch;
        !self.absent.contains(&it.node)
            && !was_retired
            && !self.now.row.is_some_and(is_contradicted)
    }

    /// The directory that the owner uses.
    pub(super) fn served(&self) -> Option<usize> {
        let row = self.now.row?;
        self.position(row.placed, row.node).filter(|at| self.is_usable(*at))
    }

    fn create_topic(&mut self, node: u64) {
        let topic = self.next_age();
        self.place(topic, node);
    }

    fn place(&mut self, topic: (u64, u64), node: u64) {
        let placed = self.next_age();
        self.now.row = Some(Row { topic, placed, node, forced_at: None, length: 0, target: None });
        self.create_directory(placed, node);
    }

    fn produce(&mut self) {
        let at = self.served().expect("the owner has its copy");
        let record = 1 << self.produced;
        self.produced += 1;
        self.acknowledged |= record;
        self.directories[at].records |= record;
        // A node of this release knows of each ordinary move that it has taken part in.
        let Directory { placed, history, .. } = self.directories[at];
        for earlier in &mut self.directories {
            let successor = Stage::Opened { successor: Some(placed.1) };
            if history.is_some() && earlier.history.is_some_and(|it| it.stage == successor) {
                earlier.leads_to |= record;
            }
        }
    }

    fn start(&mut self, node: u64, is_heard: bool) {
        let source = self.served().expect("the owner has its copy");
        let placed = self.next_age();
        self.row().target = Some((placed, node));
        self.record(source, true);
        if is_heard {
            self.fill_target(source);
        }
    }

    fn fill_target(&mut self, source: usize) -> Option<usize> {
        let (placed, node) = self.row().target.expect("it is moving");
        if self.position(placed, node).is_none() {
            self.create_directory(placed, node);
        }
        let records = self.directories[source].records;
        // A target with other records makes the move fail.
        let fits = |at: &usize| self.directories[*at].records & !records == 0;
        let at = self.position(placed, node).filter(|at| self.is_usable(*at)).filter(fits)?;
        self.directories[at].records = records;
        Some(at)
    }

    fn complete(&mut self, retires: bool) {
        let source = self.served().expect("the owner has its copy");
        let Some(target) = self.fill_target(source) else { return };
        let length = self.records(target).count_ones();
        let row = self.row();
        row.length = length;
        (row.placed, row.node) = row.target.take().expect("it is moving");
        self.record(target, true);
        self.directories[source].is_retired |= retires;
    }

    fn abort(&mut self) {
        let (placed, node) = self.row().target.take().expect("it is moving");
        // The guard releases only the copies of the current epoch.
        if let Some(at) = self.position(placed, node).filter(|_| placed.0 == self.epoch) {
            self.directories[at].is_discarded = true;
        }
        if let Some(at) = self.served() {
            self.record(at, true);
        }
    }

    fn reap(&mut self) {
        let epoch = self.epoch;
        let forced_at = self.now.row.and_then(|row| row.forced_at);
        self.directories.retain(|it| {
            let is_redundant = it.is_retired && forced_at <= Some(it.placed.1);
            !(it.placed.0 == epoch && (it.is_discarded || is_redundant))
        });
    }

    fn recreate(&mut self, node: u64) {
        let topic = self.row().topic;
        self.directories.iter_mut().for_each(|it| it.is_discarded |= it.topic == topic);
        self.acknowledged = 0;
        self.create_topic(node);
    }

    fn force(&mut self, node: u64) {
        let owner = self.row().node;
        let absent = std::mem::replace(&mut self.absent, vec![owner]);
        let plan = self.plan();
        let nodes = [(PARTITION.to_owned(), format!("n{node}"))].into();
        self.carry_out(&plan, &Choices { nodes, accepts_loss: true, ..Choices::default() });
        self.absent = absent;
    }

    fn restore(&mut self) {
        self.epoch += 1;
        self.has_histories = true;
        self.source = self.backup.epoch;
        self.now = Metadata { epoch: self.epoch, ..self.backup.clone() };
        if let Some(topic) = self.now.unplaced.take() {
            // A node with an earlier copy would continue from it, so the worst owner is one without.
            let is_free = |node: &u64| self.directories.iter().all(|it| it.node != *node);
            let mut reporting = (1..=NODES).filter(|node| !self.absent.contains(node));
            let node = reporting.rfind(is_free).unwrap_or(NODES);
            return self.place(topic, node);
        }
        let Some(row) = self.now.row else { return };
        for (placed, node) in [(row.placed, row.node)].into_iter().chain(row.target) {
            let Some(at) = self.position(placed, node).filter(|at| self.is_usable(*at)) else {
                continue;
            };
            // A restore undoes a deletion.
            self.directories[at].is_discarded = false;
            self.directories[at].cluster = cluster(self.epoch);
            self.record(at, true);
        }
    }

    /// Takes the step that `health` suggests for the partition.
    pub(super) fn repair(&mut self, plan: &Plan) {
        let Some(finding) = plan.findings.first() else { return };
        let mut choices = Choices { accepts_loss: true, ..Choices::default() };
        if choices.source(finding).is_none() {
            let node = finding.best().unwrap_or(&finding.row.owner.node);
            choices.nodes.insert(PARTITION.to_owned(), node.to_owned());
        }
        self.carry_out(plan, &choices);
    }

    fn carry_out(&mut self, plan: &Plan, choices: &Choices) {
        let Some(finding) = plan.findings.first() else { return };
        let (from, node) = match choices.source(finding).expect("the operator has decided") {
            Source::Copy(copy) => (Some(copy), copy.node[1..].parse().expect("a number")),
            Source::EmptyOn(node) => (None, node[1..].parse().expect("a number")),
            Source::Empty => (None, (1..).find(|it| !self.absent.contains(it)).expect("a node")),
        };
        let listed = finding.judgement.copies.iter().map(PartitionCopy::number);
        let decision = self.decision().choosing(from.map(PartitionCopy::number), listed);
        self.now.from = decision.from;
        self.now.settled = decision.settled.into_iter().collect();
        let at = from.and_then(|copy| self.find(copy));
        if Choices::default().source(finding) != choices.source(finding) {
            // The operator has given up what the plan showed, and what no reporting node has.
            let is_unseen = |it: &&Directory| self.absent.contains(&it.node);
            let unseen =
                self.directories.iter().filter(is_unseen).fold(0, |all, it| all | it.records);
            let seen = self
                .directories
                .iter()
                .filter(|it| !is_unseen(it))
                .fold(0, |all, it| all | it.records);
            self.acknowledged &= at.map_or(0, |at| self.records(at)) | unseen & !seen;
            self.directories.iter_mut().for_each(|it| it.leads_to = 0);
        }
        if from.is_some() && from == finding.served.as_ref() {
            return;
        }
        let placed = self.next_age();
        let row = self.row();
        *row = Row { placed, node, forced_at: Some(placed.1), length: 0, target: None, ..*row };
        self.create_directory(placed, node);
        if let Some(at) = at {
            let old = self.directories.remove(at);
            self.directories.last_mut().expect("it was created").records = old.records;
        }
    }

    fn decision(&self) -> Decision {
        Decision { from: self.now.from, settled: self.now.settled.iter().copied().collect() }
    }

    fn describe(&self, it: &Directory) -> PartitionCopy {
        let is_counted = self.can_count || it.records == 0;
        PartitionCopy {
            node: format!("n{}", it.node),
            topic: TOPIC.to_owned(),
            topic_age: it.topic.into(),
            placed: it.placed.into(),
            length: is_counted.then_some(it.records.count_ones().into()),
            has_moved: it.is_retired,
            is_discarded: it.is_discarded,
            history: it.history,
            made_by: (it.cluster != cluster(self.epoch)).then(|| it.cluster.to_string()),
            ..PartitionCopy::default()
        }
    }

    /// The directories of this cluster and its ancestors on the reporting nodes.
    fn present(&self) -> impl Iterator<Item = &Directory> {
        self.directories.iter().filter(|it| !self.absent.contains(&it.node) && !it.is_foreign())
    }

    pub(super) fn reported(&self) -> Vec<PartitionCopy> {
        self.present().map(|it| self.describe(it)).collect()
    }

    /// What a node lists. The first one that reports was restored, and every disk but the newcomer's has been in each cluster.
    fn holdings(&self, node: u64) -> Holdings {
        let is_listed = |it: &&Directory| it.node == node && is_related(it.cluster, CLUSTER);
        let missing = self.now.row.filter(|_| self.served().is_none()).map(|it| it.placed.into());
        let is_restored = self.epoch > 0 && (1..node).all(|it| self.absent.contains(&it));
        let earlier_epochs =
            if node == NEWCOMER { SEEDED_EPOCH..SEEDED_EPOCH + 1 } else { 0..self.epoch };
        Holdings {
            volume: owner(node).volume.to_string(),
            copies: self.directories.iter().filter(is_listed).map(|it| self.describe(it)).collect(),
            missing: missing.into_iter().collect(),
            source: is_restored.then(|| cluster(self.source).to_string()),
            earlier_clusters: earlier_epochs.map(|epoch| cluster(epoch).to_string()).collect(),
            ..Holdings::default()
        }
    }

    pub(super) fn assignment(&self) -> Option<Assignment> {
        let row = self.now.row?;
        let placement = |placed| stamp(ResourceKind::Move, PARTITION, placed);
        Some(Assignment {
            stamp: placement(row.placed),
            topic: stamp(ResourceKind::Topic, TOPIC, row.topic),
            partition: 0,
            owner: owner(row.node),
            target: row
                .target
                .map(|(at, node)| Target { stamp: placement(at), owner: owner(node) }),
            length: row.length.into(),
            forced_at: row.forced_at,
        })
    }

    /// The plan after the operator has declared the absent nodes lost.
    pub(super) fn plan(&self) -> Plan {
        let mut census = Census::default();
        for node in (1..=NEWCOMER).filter(|node| !self.absent.contains(node)) {
            census.holdings.insert(owner(node), self.holdings(node));
        }
        let origin = Origin {
            cluster: cluster(self.epoch).to_string(),
            epoch: self.epoch,
            is_checked: false,
            // The backup has the ancestors that its own cluster has stored.
            recorded: (0..self.source).map(|epoch| cluster(epoch).to_string()).collect(),
        };
        let choices = Choices::default();
        let decisions = BTreeMap::from([(PARTITION.to_owned(), self.decision())]);
        let mut planner = Planner::new(&census, &choices, &decisions, &origin);
        self.assignment().into_iter().for_each(|row| planner.add(row));
        let topic_of = |_: &str| Ok::<_, Infallible>(self.now.row.map(|row| row.topic.into()));
        let Ok(plan) = planner.finish(topic_of, BTreeMap::new());
        plan
    }

    pub(super) fn find(&self, copy: &PartitionCopy) -> Option<usize> {
        self.position(copy.placed.into(), copy.node[1..].parse().ok()?)
    }

    pub(super) fn records(&self, at: usize) -> Records {
        self.directories[at].records
    }

    pub(super) fn topic_age(&self) -> Age {
        self.now.row.map(|row| row.topic.into()).unwrap_or_default()
    }

    pub(super) fn is_of_current_topic(&self, at: usize) -> bool {
        Age::from(self.directories[at].topic) == self.topic_age()
    }

    /// The acknowledged records that a reporting node has, or whose copy it has handed the partition to.
    pub(super) fn traceable(&self) -> Records {
        // In the trash of an earlier release, the target of an aborted move looks like the copy of a deleted topic.
        let traces = self.present().filter(|it| it.history.is_some() || !it.is_discarded);
        traces.fold(0, |all, it| all | it.records | it.leads_to) & self.acknowledged
    }

    /// The acknowledged records on the reporting nodes that belong to the topic of this directory.
    pub(super) fn surviving_of_topic(&self, at: usize) -> Records {
        let of_topic = self.present().filter(|it| it.topic == self.directories[at].topic);
        of_topic.fold(0, |all, it| all | it.records) & self.acknowledged
    }

    pub(super) fn is_simple_restore(&self) -> bool {
        let is_moving = self.directories.iter().any(|it| {
            matches!(it.history, Some(CopyHistory { stage: Stage::Opened { successor: Some(to) }, .. })
                if self.present().all(|other| other.placed.1 < to))
        });
        self.is_simple && self.absent.is_empty() && !is_moving
    }
}
