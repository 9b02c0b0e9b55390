//! Reports to a simulation what its checkers and its fault injector need to know. Elsewhere this does nothing.

use super::RealLog;
use holdfast_consensus::Index;
use holdfast_consensus::job::{ApplyJob, Job, ReplicaEffect};
use holdfast_consensus::traits::{LogReader, StateMachine};

/// An injected error fails or shortens one read, and the job's own read may then succeed. Only an entry that fails this
/// often is corrupt, so that the job cannot apply it either.
const READ_ATTEMPTS: usize = 8;

pub(super) fn report<M: StateMachine>(group: u64, effect: &ReplicaEffect<RealLog, M>) {
    let Some(simulation) = holdfast_env::simulation() else { return };
    match effect {
        ReplicaEffect::Observe(event) => simulation.observe(group, event),
        ReplicaEffect::Send { to, message, .. } => simulation.sent(group, *to, message),
        ReplicaEffect::Run(Job::Apply(ApplyJob::Entries { from, to, cached, reader, .. })) => {
            let cached_from = cached.first().map_or(to.next(), |id| id.index);
            if *from >= cached_from {
                simulation.committed(group, cached.starting_at(*from).as_slice());
            } else {
                let (mut next, last) = (*from, cached_from.prev().min(*to));
                for _ in 0..READ_ATTEMPTS {
                    if next <= last
                        && let Ok(entries) = reader.read(next, last, usize::MAX)
                    {
                        simulation.committed(group, entries.as_slice());
                        next = Index(next.0 + entries.len() as u64);
                    }
                }
            }
        }
        _ => {}
    }
}
