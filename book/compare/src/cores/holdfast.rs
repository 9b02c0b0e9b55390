//! The pure core, whose writes are durable at once.

use super::{Cluster, MEMBERS, Outcome, Work, place};
use holdfast_consensus::core::Core;
use holdfast_consensus::io::{CoreConfig, Effect, Input, Persist};
use holdfast_consensus::message::Message;
use holdfast_consensus::types::Recovered;
use holdfast_consensus::{Body, Entries, Index, LogId, MemberId, Membership, Micros, Ticket};

/// Behind the first election timeout. Time stands still from there on.
const NOW: Micros = 1_000_000;
/// What is left of a message that was handed over.
const TAKEN: Message = Message::ReadIndex { ticket: Ticket(0), within: 0 };

struct Member {
    core: Core,
    effects: Vec<Effect>,
    log: Vec<Entries>,
    applied: Index,
    read: usize,
}

pub(super) struct Three {
    members: [Member; 3],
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
        Self { core, effects: Vec::new(), log: Vec::new(), applied: last.index, read: 0 }
    }

    fn step(&mut self, input: Input) {
        self.core.step(NOW, input, &mut self.effects);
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
        self.members[0].step(input);
        while self.members.iter().any(|member| !member.effects.is_empty()) {
            MEMBERS.into_iter().for_each(|id| self.carry_out(MemberId(id)));
        }
    }

    fn carry_out(&mut self, from: MemberId) {
        let own = place(from.0);
        std::mem::swap(&mut self.members[own].effects, &mut self.effects);
        // In their place: an effect is large, and most of them are only looked at.
        for effect in &mut self.effects {
            match effect {
                Effect::Persist(Persist { seq, append, .. }) => {
                    self.members[own].log.push(std::mem::take(append));
                    self.members[own].step(Input::Persisted { through: *seq });
                }
                Effect::Send { to, message, .. } => {
                    let message = std::mem::replace(message, TAKEN);
                    self.members[place(to.0)].step(Input::Message { from, message });
                }
                Effect::Commit { through } => self.members[own].apply(through.index),
                _ => {}
            }
        }
        self.effects.clear();
    }
}

impl Cluster for Three {
    fn elected() -> Outcome<Self> {
        let members = MEMBERS.map(Member::new);
        let mut three = Self { members, effects: Vec::new() };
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
