//! The pure core, whose writes are durable at once.

use super::{Cluster, MEMBERS, Outcome, Work, place};
use holdfast_consensus::core::Core;
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::types::Recovered;
use holdfast_consensus::{Body, Entries, Index, LogId, MemberId, Membership, Micros, Ticket};
use std::collections::VecDeque;

/// Behind the first election timeout. Time stands still from there on.
const NOW: Micros = 1_000_000;

struct Member {
    core: Core,
    log: Vec<Entries>,
    applied: Index,
    read: usize,
}

pub(super) struct Three {
    members: [Member; 3],
    inputs: VecDeque<(MemberId, Input)>,
    effects: Vec<Effect>,
}

impl Member {
    fn new(id: u64) -> Self {
        let voters = MEMBERS.map(MemberId);
        let names = voters.map(|member| (member, member.to_string())).into();
        let membership = Membership { voters: voters.into(), names, ..Membership::default() };
        let last = LogId::new(1, 1);
        let recovered = Recovered {
            first: last.index,
            last,
            terms: vec![last],
            memberships: vec![(last.index, membership)],
            commit: last.index,
            ..Recovered::default()
        };
        // Only the first has waited long enough to campaign.
        let began = if id == MEMBERS[0] { 0 } else { NOW };
        let core = Core::new(CoreConfig::new(MemberId(id)), id, recovered, began);
        Self { core, log: Vec::new(), applied: last.index, read: 0 }
    }

    fn apply(&mut self, through: Index) {
        for entry in &self.core.cached(self.applied.next(), through) {
            if let Body::Command(command) = &entry.body {
                self.read += command.len();
            }
        }
        self.applied = through;
    }
}

impl Three {
    /// Gives the first member an input, and everybody what follows from it.
    fn settle(&mut self, input: Input) {
        self.inputs.push_back((MemberId(MEMBERS[0]), input));
        while let Some((from, input)) = self.inputs.pop_front() {
            let member = &mut self.members[place(from.0)];
            member.core.step(NOW, input, &mut self.effects);
            for effect in self.effects.drain(..) {
                match effect {
                    Effect::Persist(persist) => {
                        member.log.push(persist.append);
                        self.inputs.push_back((from, Input::Persisted { through: persist.seq }));
                    }
                    Effect::Send { to, message, .. } => {
                        self.inputs.push_back((to, Input::Message { from, message }));
                    }
                    Effect::Commit { through } => member.apply(through.index),
                    _ => {}
                }
            }
        }
    }
}

impl Cluster for Three {
    fn elected() -> Outcome<Self> {
        let members = MEMBERS.map(Member::new);
        let mut three = Self { members, inputs: VecDeque::new(), effects: Vec::new() };
        three.settle(Input::Wake);
        Ok(three)
    }

    fn commit(&mut self, work: Work) -> Outcome<[usize; 3]> {
        for _ in 0..work.batches {
            let batch = (0..).map(Ticket).zip(work.commands()).collect();
            self.settle(Input::Propose { batch });
        }
        Ok(self.members.each_ref().map(|member| member.read))
    }
}
