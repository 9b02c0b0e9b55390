//! Feeds the model with what the replicas do.

use crate::check::durability::{self, Held};
use crate::check::{Verdict, Violation, conformance};
use crate::model::{Origin, is_internal};
use crate::node::{Node, TheMachine};
use crate::world::World;
use holdfast_consensus::job::ApplyDone;
use holdfast_fsm::view::LIST_MAX;

impl Node {
    /// The origin of the stamps that its running process issues. No run imports a state, so the
    /// state epoch is zero.
    pub(in crate::world) fn origin(&self) -> Option<Origin> {
        Some(Origin { cluster: self.process()?.cluster.0, epoch: 0, group: self.group })
    }
}

impl World {
    /// Checks the responses of an apply job. A job that applied uncommitted entries is left to the
    /// checkers of the log, which name the cause.
    pub(in crate::world) fn check_responses(&mut self, node: usize, done: &ApplyDone<TheMachine>) {
        let (at, last) = (&self.nodes[node], done.applied.last);
        if !at.altered
            && self.suite.committed.at(last.index) == Some(last)
            && let Err(violation) =
                conformance::check_responses(&at.name, &done.replies, &self.subject.checks.model)
        {
            self.failed.get_or_insert(violation);
        }
    }

    /// At the end of a run, every member has the state of the model.
    pub(super) fn compare_all(&self) -> Verdict {
        for (at, node) in self.nodes.iter().enumerate() {
            if node.is_fenced() || !self.is_member(at) {
                continue;
            }
            let Some(process) = node.process() else { continue };
            let failed =
                |e: String| Violation::new(durability::PROPERTY, format!("{}: {e}", node.name));
            let mut held = Held::default();
            let rows =
                process.view.kv_scan(b"", None, LIST_MAX).map_err(|e| failed(e.to_string()))?;
            held.kv.extend(rows.value.into_iter().map(|(key, row)| (key, row.value)));
            let topics = process.view.topics(None, LIST_MAX).map_err(|e| failed(e.to_string()))?;
            let named = topics.value.into_iter().map(|t| (t.stamp.name, t.stamp.incarnation));
            held.topics.extend(named);
            held.kv.retain(|key, _| !is_internal(key));
            durability::check(&node.name, &held, &self.subject.checks.model)?;
            process.view.verify_digest().map_err(|e| failed(e.to_string()))?;
            let compared = self.subject.checks.model.state().compare(&process.view);
            compared.map_err(|why| conformance::violation(&node.name, why))?;
        }
        Ok(())
    }
}
