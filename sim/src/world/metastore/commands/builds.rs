//! Rolling upgrades: machines start with older builds and are upgraded one at a time.
//!
//! A node proposes a command only if the production rule allows it, based on the handshakes that
//! the node has received since startup. A node that encountered an unknown entry type would stop,
//! which fails the run.

use crate::choices::Choices;
use crate::node::Node;
use crate::world::World;
use holdfast_consensus::MemberId;
use holdfast_fsm::command::kind;
use holdfast_fsm::levels::{TYPE_OF_FIRST_RELEASE, may_use, to_be_known};
use std::collections::BTreeMap;

/// The newest entry type of each earlier build. The types after these stand in for those of a future release.
const OLDER: [u16; 5] =
    [TYPE_OF_FIRST_RELEASE, kind::ONCE, kind::EXPIRE, kind::CREATE_WHOLE_TOPIC, kind::REAP];

/// The build that each machine runs.
#[derive(Default)]
pub(in crate::world) struct Builds {
    /// The newest entry type of each machine that runs an older build.
    older: BTreeMap<usize, u16>,
    /// The newest entry type announced in handshakes, by receiving machine, its process generation
    /// and the peer.
    announced: BTreeMap<(usize, u64, MemberId), u16>,
}

impl Builds {
    /// Gives some bootstrap nodes an older build, in half of the runs.
    pub(super) fn draw(choices: &mut Choices, bootstrap_nodes: usize) -> Self {
        let mut builds = Self::default();
        for node in (0..if choices.chance("mixed", 500) { bootstrap_nodes } else { 0 }).rev() {
            let older = OLDER.get(choices.pick("build", OLDER.len() + 2));
            builds.older.extend(older.map(|newest| (node, *newest)));
        }
        builds
    }

    /// Gives the older machines the last build without revision history.
    pub(super) fn lack_only_history(&mut self) {
        self.older.values_mut().for_each(|newest| *newest = kind::CREATE_CHILD);
    }

    /// Returns a machine's newest entry type. A machine that joins later runs the newest build,
    /// because it would not be admitted otherwise.
    pub(in crate::world) fn of(&self, node: usize, machine: &Node) -> u16 {
        self.older.get(&node).copied().filter(|_| machine.founds).unwrap_or(kind::NEWEST)
    }
}

impl World {
    /// Records the build that a peer announces in its handshake.
    pub(in crate::world) fn record_peer_build(&mut self, node: usize, peer: usize) {
        let (builds, from) = (&mut self.subject.commands.builds, &self.nodes[peer]);
        builds.announced.insert((node, self.nodes[node].life, from.member), builds.of(peer, from));
    }

    /// Sometimes restarts a machine with the newest build.
    pub(super) fn upgrade(&mut self) {
        if self.subject.commands.builds.older.is_empty() || !self.choices.chance("upgrades", 120) {
            return;
        }
        let Some((node, _)) = self.subject.commands.builds.older.pop_last() else { return };
        if self.nodes[node].is_running() {
            self.crash(node, false);
        }
        if self.subject.commands.builds.older.is_empty() {
            self.summary.marks.insert(super::UPGRADED);
        }
    }

    /// Returns whether this node may propose the command.
    pub(super) fn may_propose(&mut self, node: usize, command: &[u8]) -> bool {
        let (builds, at) = (&self.subject.commands.builds, &self.nodes[node]);
        let Some(process) = at.process() else { return false };
        let used = || process.view.newest_type().unwrap_or(0);
        let Some(kind) = to_be_known(command, used) else { return true };
        let announced = |member: &MemberId| match *member == at.member {
            true => Some(builds.of(node, at)),
            false => builds.announced.get(&(node, at.life, *member)).copied(),
        };
        let (core, leaving) = (process.replica.core(), process.replica.core().leaving());
        let names = core.membership().1.names.iter().chain(&leaving);
        let members: Vec<_> = names.map(|(id, name)| (name.as_str(), announced(id))).collect();
        let may = may_use(kind, &at.name, &members, TYPE_OF_FIRST_RELEASE).is_ok();
        if !may && !builds.older.is_empty() {
            self.summary.marks.insert(super::HELD_BACK);
            self.summary.marks.extend((kind == kind::MVCC).then_some("history-held-back"));
        }
        may
    }
}
