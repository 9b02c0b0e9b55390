//! OmniPaxos on its own memory storage. It joins what is appended before its messages are taken.

use super::{Cluster, MEMBERS, Outcome, Work, place};
use bytes::Bytes;
use omnipaxos::messages::Message;
use omnipaxos::storage::{Entry, NoSnapshot};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;

#[derive(Clone, Debug)]
struct Command(Bytes);

impl Entry for Command {
    type Snapshot = NoSnapshot;
}

pub(super) struct Three {
    members: Vec<OmniPaxos<Command, MemoryStorage<Command>>>,
    messages: Vec<Message<Command>>,
}

impl Three {
    fn settle(&mut self) {
        loop {
            for member in &mut self.members {
                member.take_outgoing_messages(&mut self.messages);
            }
            if self.messages.is_empty() {
                return;
            }
            for message in self.messages.drain(..) {
                self.members[place(message.get_receiver())].handle_incoming(message);
            }
        }
    }
}

impl Cluster for Three {
    fn elected() -> Outcome<Self> {
        let member = |pid| {
            let nodes = MEMBERS.into();
            let cluster = ClusterConfig { configuration_id: 1, nodes, flexible_quorum: None };
            let server = ServerConfig { pid, ..ServerConfig::default() };
            cluster.build_for_server(server, MemoryStorage::default())
        };
        let members = MEMBERS.into_iter().map(member).collect::<Result<_, _>>()?;
        let mut three = Self { members, messages: Vec::new() };
        three.members[0].try_become_leader();
        three.settle();
        Ok(three)
    }

    fn commit(&mut self, work: Work) -> Outcome<[usize; 3]> {
        let mut read = [0; 3];
        for batch in 0..work.batches {
            for command in work.commands() {
                self.members[0].append(Command(command)).map_err(|e| format!("{e:?}"))?;
            }
            self.settle();
            for (member, read) in self.members.iter().zip(&mut read) {
                for entry in member.read_decided_suffix(batch * work.batch).unwrap_or_default() {
                    if let LogEntry::Decided(Command(command)) = entry {
                        *read += command.len();
                    }
                }
            }
        }
        Ok(read)
    }
}
