//! Machines that begin with older builds, and are upgraded one by one. A node gives a command only if the rule of the
//! product lets it, by what it has heard itself since its start. One that met an entry too new for it would stop, and
//! that ends the run.

use crate::choices::Choices;
use crate::node::Node;
use crate::world::World;
use holdfast_consensus::MemberId;
use holdfast_fsm::command::kind;
use holdfast_fsm::levels::{TYPE_OF_FIRST_RELEASE, may_use, to_be_known};
use std::collections::BTreeMap;

/// The newest entry types of builds that there were.
const OLDER: [u16; 5] =
    [TYPE_OF_FIRST_RELEASE, kind::ONCE, kind::EXPIRE, kind::CREATE_WHOLE_TOPIC, kind::REAP];

/// What the machines run.
#[derive(Default)]
pub(in crate::world) struct Builds {
    /// By machine; who is not here runs the newest build.
    older: BTreeMap<usize, u16>,
    /// By machine, its life, and whom it has heard in that one.
    heard: BTreeMap<(usize, u64, MemberId), u16>,
}

impl Builds {
    /// In half of the runs, some of the founders.
    pub(super) fn draw(choices: &mut Choices, founders: usize) -> Self {
        let mut builds = Self::default();
        for node in (0..if choices.chance("mixed", 500) { founders } else { 0 }).rev() {
            let older = OLDER.get(choices.pick("build", OLDER.len() + 2));
            builds.older.extend(older.map(|newest| (node, *newest)));
        }
        builds
    }

    /// Gives the older machines the last build without revision history.
    pub(super) fn lack_only_history(&mut self) {
        self.older.values_mut().for_each(|newest| *newest = kind::CREATE_CHILD);
    }

    /// The newest entry type of a machine. One that joins runs the newest build, or it would not be taken in.
    pub(in crate::world) fn of(&self, node: usize, machine: &Node) -> u16 {
        self.older.get(&node).copied().filter(|_| machine.founds).unwrap_or(kind::NEWEST)
    }
}

impl World {
    /// A node hears the hello of a peer.
    pub(in crate::world) fn hears_build(&mut self, node: usize, peer: usize) {
        let (builds, from) = (&mut self.subject.commands.builds, &self.nodes[peer]);
        builds.heard.insert((node, self.nodes[node].life, from.member), builds.of(peer, from));
    }

    /// Now and then a machine is stopped, and comes back with the newest build.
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

    /// Whether this node may give a command.
    pub(super) fn may_give(&mut self, node: usize, command: &[u8]) -> bool {
        let (builds, at) = (&self.subject.commands.builds, &self.nodes[node]);
        let Some(process) = at.process() else { return false };
        let used = || process.view.newest_type().unwrap_or(0);
        let Some(kind) = to_be_known(command, used) else { return true };
        let heard = |member: &MemberId| match *member == at.member {
            true => Some(builds.of(node, at)),
            false => builds.heard.get(&(node, at.life, *member)).copied(),
        };
        let (core, leaving) = (process.replica.core(), process.replica.core().leaving());
        let names = core.membership().1.names.iter().chain(&leaving);
        let members: Vec<_> = names.map(|(id, name)| (name.as_str(), heard(id))).collect();
        let may = may_use(kind, &at.name, &members).is_ok();
        if !may && !builds.older.is_empty() {
            self.summary.marks.insert(super::HELD_BACK);
            self.summary.marks.extend((kind == kind::MVCC).then_some("history-held-back"));
        }
        may
    }
}
