//! Searches every short history of one partition on four nodes, and checks the plan of each repair.
//!
//! - A repair that asks nothing serves every acknowledged record, and none of another cluster or topic. The only
//!   exception is a record of which no reporting node has a trace.
//! - Otherwise every surviving copy can be chosen, and following the advice ends.
//! - No plan offers the copy of an unrelated cluster, a sibling or a descendant.
//! - A restore after completed moves, with all nodes present, needs no question.
#![forbid(unsafe_code)]

mod model;

use holdfast_controller::next_step::{NextStep, for_partitions};
use holdfast_controller::repair::{Choices, PartitionCopy, Plan, Source, Verdict};
use model::{NODES, PARTITION, Step, TOPIC, World};
use std::collections::BTreeSet;

/// The number of steps in a history. One more takes about ten times as long.
const DEPTH: usize = 5;
/// More repairs than any plan needs.
const REPAIRS_MAX: usize = 4;

/// The copy that is served without a question, if the plan asks none.
fn served_unasked(world: &World, plan: &Plan) -> Option<Option<usize>> {
    let asks_about_topic = !plan.revivals.is_empty() || !plan.namesakes.is_empty();
    match plan.findings.first() {
        _ if asks_about_topic || !plan.silent.is_empty() => None,
        Some(finding) => match Choices::default().source(finding)? {
            Source::Copy(copy) => Some(world.find(copy)),
            other => panic!("{other:?} needs no consent"),
        },
        None => Some(world.served()),
    }
}

fn check_unasked(world: &World, served: Option<usize>) -> Result<(), String> {
    let records = served.map_or(0, |copy| world.records(copy));
    if served.is_some_and(|copy| !world.is_of_current_topic(copy)) {
        return Err("it serves another cluster or topic".to_owned());
    }
    match world.traceable() & !records {
        0 => Ok(()),
        missing => Err(format!("the records {missing:b} are not served, and nothing is asked")),
    }
}

/// Every copy with records is listed, and naming it selects it.
fn check_choices(world: &World, plan: &Plan) -> Result<(), String> {
    let Some(finding) = plan.findings.first() else { return Ok(()) };
    for copy in world.reported().iter().filter(|it| it.topic_age == world.topic_age()) {
        let nodes = [(PARTITION.to_owned(), format!("{}@{}", copy.node, copy.number()))].into();
        let choices = Choices { nodes, ..Choices::default() };
        let is_chosen = |it: &PartitionCopy| it.node == copy.node && it.placed == copy.placed;
        if copy.has_records()
            && !matches!(choices.source(finding), Some(Source::Copy(it)) if is_chosen(it))
        {
            return Err(format!("{copy:?} cannot be chosen"));
        }
    }
    Ok(())
}

/// Takes the suggested steps until only topics remain to be decided.
fn check_advice_ends(mut world: World, mut plan: Plan) -> Result<(), String> {
    for _ in 0..REPAIRS_MAX {
        if plan.findings.is_empty() {
            return Ok(());
        }
        if !plan.revivals.is_empty()
            || matches!(for_partitions(&plan), Some(NextStep::Archive { .. }))
        {
            return Err("another step hides the finding".to_owned());
        }
        world.repair(&plan);
        plan = world.plan();
    }
    Err("following the advice does not end".to_owned())
}

fn check_revival(world: &World, plan: &Plan) -> Result<(), String> {
    let newcomer = plan.newcomers.get(TOPIC).and_then(|partitions| partitions.get(&0));
    let Some(chosen) = newcomer.and_then(|it| it.chosen.as_ref()) else { return Ok(()) };
    let copy = world.find(chosen).ok_or("it revives another cluster's topic")?;
    match world.surviving_of_topic(copy) & !world.records(copy) {
        0 => Ok(()),
        missing => Err(format!("the records {missing:b} are not revived, and nothing is asked")),
    }
}

fn check_only_own_copies(world: &World, plan: &Plan) -> Result<(), String> {
    let newcomers = plan.newcomers.values().flat_map(|partitions| partitions.values());
    let judgements =
        plan.findings.iter().map(|it| &it.judgement).chain(newcomers.map(|it| &it.judgement));
    match judgements.flat_map(|it| &it.copies).find(|copy| world.find(copy).is_none()) {
        Some(copy) => Err(format!("it offers {copy:?}, which is of another cluster")),
        None => Ok(()),
    }
}

fn check(world: &World) -> Result<bool, String> {
    let plan = world.plan();
    check_only_own_copies(world, &plan)?;
    let served = served_unasked(world, &plan);
    match served {
        Some(served) => check_unasked(world, served)?,
        None if world.is_simple_restore() => return Err("a simple restore asks".to_owned()),
        None => check_choices(world, &plan)?,
    }
    check_revival(world, &plan)?;
    let adopts = served.is_some() && plan.findings.iter().any(|it| it.verdict() == Verdict::Adopt);
    check_advice_ends(world.clone(), plan).map(|()| adopts)
}

#[test]
fn every_short_history_is_repaired_or_asks() {
    let mut level: Vec<(World, Vec<Step>)> = World::origins().map(|it| (it, Vec::new())).collect();
    let mut seen = BTreeSet::new();
    let mut judged = BTreeSet::new();
    let mut adopted = 0;
    for _ in 0..DEPTH {
        for (world, history) in std::mem::take(&mut level) {
            for step in world.steps() {
                let next = world.after(step);
                if !seen.insert(next.fingerprint()) {
                    continue;
                }
                let history = [&history[..], &[step]].concat();
                for disaster in
                    next.disasters().into_iter().filter(|it| judged.insert(it.fingerprint()))
                {
                    let result = check(&disaster);
                    adopted += usize::from(result.unwrap_or_else(|why| {
                        panic!("{why}\n{history:?}\n{disaster:#?}\n{:#?}", disaster.plan())
                    }));
                }
                level.push((next, history));
            }
        }
    }
    let plans = judged.len();
    println!("{} histories on {NODES} nodes, {plans} plans, {adopted} adoptions", seen.len());
    assert!(adopted > plans / 200, "{adopted} of {plans}");
}
