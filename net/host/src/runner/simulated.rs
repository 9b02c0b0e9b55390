//! Reports to a simulation what its checkers and its fault injector need to know. Elsewhere this does nothing.

use super::RealLog;
use holdfast_consensus::job::{ApplyJob, Job, ReplicaEffect};
use holdfast_consensus::traits::{LogReader, StateMachine};

pub(super) fn report<M: StateMachine>(group: u64, effect: &ReplicaEffect<RealLog, M>) {
    let Some(simulation) = holdfast_env::simulation() else { return };
    match effect {
        ReplicaEffect::Observe(event) => simulation.observe(group, event),
        ReplicaEffect::Send { to, message, .. } => simulation.sent(group, *to, message),
        ReplicaEffect::Run(Job::Apply(ApplyJob::Entries { from, to, cached, reader, .. })) => {
            let cached_from = cached.first().map_or(to.next(), |id| id.index);
            if *from >= cached_from {
                simulation.committed(group, cached.starting_at(*from).as_slice());
            } else if let Ok(entries) = reader.read(*from, cached_from.prev().min(*to), usize::MAX)
            {
                // If the read fails, so does the job.
                simulation.committed(group, entries.as_slice());
            }
        }
        _ => {}
    }
}
