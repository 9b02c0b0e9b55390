//! Builds a plan from a census and the placements. It reads nothing, so a model can check it exhaustively.

use super::verdict::Basis;
use super::{Age, Census, Choices, Finding, Newcomer, Origin, PartitionCopy, Plan, Verdict, age};
use crate::records::{Decision, Revival};
use holdfast_fsm::records::{Assignment, CopyStamp};
use holdfast_partitions::plane::Place;
use holdfast_partitions::stamp::move_name;
use std::collections::{BTreeMap, BTreeSet};

/// The copies of each partition of a topic, each with the volume that it was created on.
type TopicCopies = BTreeMap<u32, Vec<(PartitionCopy, String)>>;

static UNDECIDED: Decision = Decision { from: None, settled: BTreeSet::new() };

/// A plan under construction.
pub struct Planner<'a> {
    census: &'a Census,
    choices: &'a Choices,
    decisions: &'a BTreeMap<String, Decision>,
    epoch: u64,
    /// The copies that no placement has claimed so far, by the name and the age of their topic.
    stock: BTreeMap<(String, Age), TopicCopies>,
    placed: BTreeSet<String>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    /// Starts a plan. It ignores the copies of every cluster that is not an ancestor.
    #[must_use]
    pub fn new(
        census: &'a Census,
        choices: &'a Choices,
        decisions: &'a BTreeMap<String, Decision>,
        origin: &Origin,
    ) -> Self {
        let mut plan = Plan { silent: census.silent.clone(), ..Plan::default() };
        plan.silent.retain(|name, _| !choices.without.contains(name));
        plan.late = &census.late - &choices.without;
        plan.lineage = origin.lineage(census);
        let is_ours = |copy: &&PartitionCopy| {
            copy.made_by.as_ref().is_none_or(|cluster| plan.lineage.contains(cluster))
        };
        let mut stock = BTreeMap::<_, TopicCopies>::new();
        for (owner, holdings) in &census.holdings {
            plan.quarantined.insert(owner.node.clone(), holdings.quarantined.clone());
            for copy in holdings.copies.iter().filter(is_ours) {
                let volume = copy.made_on.as_ref().unwrap_or(&holdings.volume);
                let topic = stock.entry((copy.topic.clone(), copy.topic_age)).or_default();
                topic.entry(copy.partition).or_default().push((copy.clone(), volume.clone()));
            }
        }
        let epoch = origin.epoch;
        Self { census, choices, decisions, epoch, stock, placed: BTreeSet::new(), plan }
    }

    fn decision(&self, partition: &str) -> &'a Decision {
        self.decisions.get(partition).unwrap_or(&UNDECIDED)
    }

    /// Takes the copies of a placed partition, and returns them with what the metadata knows about it.
    fn take(&mut self, row: &Assignment) -> (Basis<'a>, Vec<PartitionCopy>) {
        let basis = Basis {
            epoch: self.epoch,
            placed: age(&row.stamp),
            forced_at: row.forced_at,
            began_empty: row.length == 0,
            served: None,
            settled: &self.decision(&row.stamp.name).settled,
        };
        let topic = self.stock.get_mut(&(row.topic.name.clone(), age(&row.topic)));
        let copies = topic.and_then(|partitions| partitions.remove(&row.partition));
        let complete = |(mut copy, volume): (PartitionCopy, String)| {
            if copy.placed == basis.placed && volume == row.owner.volume.to_string() {
                copy.history = Some(basis.history_of_owner(copy.history));
            }
            copy
        };
        (basis, copies.into_iter().flatten().map(complete).collect())
    }

    /// Judges a partition whose owner has lost its copy.
    pub(super) fn judge_without_owner(mut self, row: Assignment) -> Plan {
        let (basis, copies) = self.take(&row);
        let finding =
            basis.judge(&copies).map(|judgement| Finding { row, served: None, judgement });
        self.plan.findings.extend(finding);
        self.plan
    }

    /// Adds a placement.
    pub fn add(&mut self, row: Assignment) {
        let (basis, copies) = self.take(&row);
        let census = self.census;
        self.placed.insert(row.stamp.name.clone());
        // Its owner may be serving it, even if the operator leaves that node out.
        if census.running.contains(&row.owner) {
            return;
        }
        let holdings = census.holdings.get(&row.owner);
        let is_served = holdings.is_some_and(|holdings| !holdings.missing.contains(&basis.placed));
        let served = copies
            .iter()
            .find(|copy| is_served && copy.node == row.owner.node && copy.placed == basis.placed);
        // The leader gives a partition to the node that has its volume under a new name.
        let is_gone = holdings.is_none() && !census.silent.contains_key(&row.owner.node);
        let heir = census.holdings.keys().find(|owner| is_gone && owner.volume == row.owner.volume);
        self.plan.heirs.extend(heir.map(|owner| owner.node.clone()));
        // The report of a node may predate the adoption of this directory.
        if let Some(directories) = self.plan.quarantined.get_mut(&row.owner.node) {
            directories.remove(&directory(&row));
        }
        if heir.is_some() || is_served && !served.is_some_and(PartitionCopy::was_opened) {
            self.plan.unsettled.insert(row.topic.name);
            return;
        }
        let basis = Basis { served, ..basis };
        // An operator may return to a copy that was given up.
        let revised = || {
            let listing = basis.listing(Verdict::Conflict, &copies);
            let named = self.choices.named(&row.stamp.name, &listing.copies);
            let is_on_owner = self.choices.nodes.get(&row.stamp.name) == Some(&row.owner.node);
            let is_other = named.is_some_and(|copy| copy.has_records() && Some(copy) != served);
            (is_other && !is_on_owner && self.choices.accepts_loss).then_some(listing)
        };
        if let Some(judgement) = basis.judge(&copies).or_else(revised) {
            // Its owner may return with the copy, unless another disk runs under that name.
            let is_replaced = census.running.iter().any(|it| it.node == row.owner.node);
            self.plan.needs_repair |= is_replaced || !census.silent.contains_key(&row.owner.node);
            self.plan.findings.push(Finding { row, served: served.cloned(), judgement });
        }
    }

    /// Adds the copies that no placement has claimed. `topic_of` returns the topic that has a name now, and `started`
    /// has the revivals that are stored.
    ///
    /// # Errors
    /// Those of `topic_of`.
    pub fn finish<E>(
        mut self,
        topic_of: impl Fn(&str) -> Result<Option<Age>, E>,
        started: BTreeMap<String, Revival>,
    ) -> Result<Plan, E> {
        for ((name, origin), partitions) in std::mem::take(&mut self.stock) {
            let is_started = started.get(&name).is_some_and(|it| Age::from(it.origin) == origin);
            if origin.epoch == self.epoch || is_started || is_deleted(&partitions) {
                continue;
            }
            let newcomers = self.newcomers(&name, &partitions);
            let nodes = newcomers.values().flat_map(|it| &it.judgement.copies);
            let nodes = BTreeSet::from_iter(nodes.map(|copy| copy.node.clone()));
            match topic_of(&name)? {
                _ if newcomers.is_empty() => {}
                // The metadata knows that history: this topic was deleted before the present one was created.
                Some(current) if current.epoch == origin.epoch && origin < current => {}
                Some(current) if current != origin => {
                    self.plan.namesakes.entry(name).or_default().extend(nodes);
                }
                _ => {
                    let partitions = partitions.keys().last().map_or(0, |it| it.saturating_add(1));
                    let holders = newcomers.iter().filter_map(|(number, it)| {
                        Some((
                            *number,
                            it.chosen.as_ref().or(it.judgement.copies.first())?.node.clone(),
                        ))
                    });
                    let revival =
                        Revival { origin: origin.into(), partitions, holders: holders.collect() };
                    self.plan.revivals.insert(name.clone(), revival);
                    self.plan.newcomers.insert(name, newcomers);
                }
            }
        }
        let Self { mut plan, placed, .. } = self;
        plan.newcomers.retain(|name, _| !started.contains_key(name));
        plan.revivals.extend(started);
        for (name, revival) in &plan.revivals {
            if revival.holders.keys().any(|number| !placed.contains(&move_name(name, *number))) {
                plan.unplaced.insert(name.clone());
            }
        }
        plan.quarantined.retain(|_, directories| !directories.is_empty());
        plan.needs_repair |=
            !(plan.revivals.is_empty() && plan.namesakes.is_empty() && plan.heirs.is_empty());
        Ok(plan)
    }

    /// The partitions of a topic that the metadata lacks, and that may have records which nobody has given up.
    fn newcomers(&self, topic: &str, partitions: &TopicCopies) -> BTreeMap<u32, Newcomer> {
        let mut newcomers = BTreeMap::new();
        for (&number, copies) in partitions {
            let name = move_name(topic, number);
            let Decision { from, settled } = self.decision(&name);
            let basis = Basis {
                epoch: self.epoch,
                placed: Age::default(),
                forced_at: None,
                began_empty: false,
                served: None,
                settled,
            };
            let mut copies = Vec::from_iter(copies.iter().map(|(copy, _)| copy.clone()));
            // A first placement has no history until it moves.
            if let [only] = &mut copies[..] {
                only.history.get_or_insert(basis.history_of_owner(None));
            }
            let is_open = |copy: &PartitionCopy| !settled.contains(&copy.number());
            let Some(judgement) = basis.judge(&copies) else { continue };
            let is_empty = !copies.iter().any(|copy| copy.has_records() && is_open(copy));
            if is_empty && (judgement.absent.is_empty() || !copies.iter().any(is_open)) {
                continue;
            }
            let best = judgement.copies.first();
            let is_only_open = copies.iter().filter(|copy| is_open(copy)).count() == 1;
            let is_decided = is_only_open && best.map(PartitionCopy::number) == *from;
            let proven = best.filter(|_| judgement.verdict == Verdict::Adopt || is_decided);
            let chosen = self.choices.named(&name, &judgement.copies).or(proven).cloned();
            newcomers.insert(number, Newcomer { judgement, chosen });
        }
        newcomers
    }
}

/// True if the topic was deleted. It can then leave copies that had moved away before, and targets of moves.
fn is_deleted(partitions: &TopicCopies) -> bool {
    let mut whole =
        partitions.values().flatten().map(|(copy, _)| copy).filter(|it| it.source().is_none());
    whole.clone().any(|copy| copy.is_discarded)
        && whole.all(|copy| copy.is_discarded || copy.has_moved || copy.successor().is_some())
}

fn directory(row: &Assignment) -> String {
    let Assignment { stamp: placed, topic, partition, owner, .. } = row.clone();
    Place::of(&CopyStamp { volume: owner.volume, topic, partition, placed }).to_string()
}
