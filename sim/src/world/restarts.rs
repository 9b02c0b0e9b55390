//! Checks what a process finds on a disk that only crashes have touched.
//!
//! - `checkpoints-survive`: the store has every entry that it reported as durable.
//! - `recovered-configurations`: each recovered configuration is the content of its entry.

use super::Subject;
use super::WorldOf;
use crate::check::{Verdict, Violation};
use crate::node::Process;
use holdfast_consensus::traits::{LogReader, LogStore, StateMachine};
use holdfast_consensus::{Body, Recovered};

impl<S: Subject> WorldOf<S> {
    pub(super) fn check_restart(
        &self,
        node: usize,
        process: &Process<S>,
        recovered: &Recovered,
    ) -> Verdict {
        let (n, counts) = (&self.nodes[node], self.nodes[node].disk.counts());
        // A script may change any file, and a failed operation may lead to a rebuild of the store.
        if self.setup.clients == 0 || n.damaged || recovered.fenced.is_some() || counts.failed > 0 {
            return Ok(());
        }
        let (reported, applied) =
            (self.audits[node].checkpoint(n.member), process.machine.applied());
        if applied.last.index < reported {
            let what = format!(
                "{} reported a checkpoint at {reported}, but its store restarts at {}",
                n.name, applied.last
            );
            return Err(Violation::new("checkpoints-survive", what));
        }
        for (at, found) in recovered.memberships.iter().filter(|(at, _)| *at >= recovered.first) {
            // The read may fail because of an injected fault.
            let entries = process.log.reader().read(*at, *at, usize::MAX).unwrap_or_default();
            let differs = |body: &Body| !matches!(body, Body::Membership(it) if **it == *found);
            if *at > recovered.last.index || entries.as_slice().iter().any(|it| differs(&it.body)) {
                let what = format!("{} recovers {found:?} at {at}, which its log lacks", n.name);
                return Err(Violation::new("recovered-configurations", what));
            }
        }
        Ok(())
    }
}
