//! raft-rs on its own memory storage. With `batch_append`, so that a batch is one message as with the others.

use super::{Cluster, MEMBERS, Outcome, Work, place};
use raft::prelude::{Config, Entry, Message, RawNode};
use raft::storage::MemStorage;

pub(super) struct Three {
    members: Vec<RawNode<MemStorage>>,
    read: [usize; 3],
    messages: Vec<Message>,
}

fn bytes(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| entry.data.len()).sum()
}

impl Three {
    fn settle(&mut self) -> Outcome<()> {
        while let Some(at) = self.members.iter().rposition(RawNode::has_ready) {
            let member = &mut self.members[at];
            let mut ready = member.ready();
            self.messages.extend(ready.take_messages());
            self.read[at] += bytes(&ready.take_committed_entries());
            member.store().wl().append(ready.entries())?;
            if let Some(hard) = ready.hs() {
                member.store().wl().set_hardstate(hard.clone());
            }
            self.messages.extend(ready.take_persisted_messages());
            let mut rest = member.advance(ready);
            self.messages.extend(rest.take_messages());
            self.read[at] += bytes(&rest.take_committed_entries());
            member.advance_apply();
            for message in self.messages.drain(..) {
                self.members[place(message.to)].step(message)?;
            }
        }
        Ok(())
    }
}

impl Cluster for Three {
    fn elected() -> Outcome<Self> {
        let silent = slog::Logger::root(slog::Discard, slog::o!());
        let member = |id| {
            let config =
                Config { batch_append: true, max_size_per_msg: 1 << 20, ..Config::new(id) };
            RawNode::new(&config, MemStorage::new_with_conf_state((MEMBERS, [])), &silent)
        };
        let members = MEMBERS.into_iter().map(member).collect::<Result<_, _>>()?;
        let mut three = Self { members, read: [0; 3], messages: Vec::new() };
        three.members[0].campaign()?;
        three.settle()?;
        Ok(three)
    }

    fn commit(&mut self, work: Work) -> Outcome<[usize; 3]> {
        for _ in 0..work.batches {
            for command in work.commands() {
                self.members[0].propose(Vec::new(), command.into())?;
            }
            self.settle()?;
        }
        Ok(self.read)
    }
}
