//! The members from before a restore or a recovery. Their disks may have records that no current member has.
//!
//! Invariant: a name is expected until a node joins under it, or until an operator withdraws it. Neither a further
//! restore nor a node that reports its former members late changes that.

use super::{Codec, InvalidGoals, parse_goals};
use holdfast_consensus::Membership;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The stored names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerMembers {
    /// The nodes that have not returned.
    pub expected: BTreeSet<String>,
    /// The nodes that have returned or were withdrawn in the state epoch `epoch`.
    pub settled: BTreeSet<String>,
    /// The state epoch of the last change.
    pub epoch: u64,
}

impl Codec for FormerMembers {}

impl FormerMembers {
    /// The key of the record.
    pub const KEY: &str = "_holdfast/former";

    /// Decodes the record. An absent one expects no node.
    ///
    /// # Errors
    /// If it is invalid.
    pub fn parse(stored: Option<&[u8]>) -> Result<Self, InvalidGoals> {
        parse_goals(Self::KEY, stored)
    }

    /// Expects those of the names that are neither members nor settled.
    pub fn expect(&mut self, names: &BTreeSet<String>, members: &Membership, epoch: u64) {
        for name in names.iter().filter(|name| !is_member(name, members)) {
            self.enter(epoch);
            if !self.settled.contains(name) {
                self.expected.insert(name.clone());
            }
        }
    }

    /// Stops expecting a node.
    pub fn settle(&mut self, name: &str, epoch: u64) {
        if let Some(name) = self.expected.take(name) {
            self.enter(epoch);
            self.settled.insert(name);
        }
    }

    /// Stops expecting the nodes that have joined, so that they can leave again.
    pub fn settle_members(&mut self, members: &Membership, epoch: u64) {
        members.names.values().for_each(|name| self.settle(name, epoch));
    }

    /// A node that returned after an earlier restore must return again.
    fn enter(&mut self, epoch: u64) {
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.settled.clear();
        }
    }
}

fn is_member(name: &str, members: &Membership) -> bool {
    members.names.values().any(|member| member == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::MemberId;

    #[test]
    fn a_settled_name_is_expected_again_only_after_another_restore() {
        let names = BTreeSet::from(["a", "b", "c", "d"].map(String::from));
        let alone = Membership::of_voters([(MemberId(1), "a".to_owned())]);
        let mut former = FormerMembers::default();
        former.expect(&names, &alone, 5);
        former.settle_members(&Membership::of_voters([(MemberId(2), "b".to_owned())]), 5);
        former.settle("c", 5);
        former.expect(&names, &alone, 5);
        assert_eq!(former.encode(), r#"{"expected":["d"],"settled":["b","c"],"epoch":5}"#);
        former.expect(&BTreeSet::from(["b".to_owned()]), &alone, 6);
        assert_eq!(former.encode(), r#"{"expected":["b","d"],"settled":[],"epoch":6}"#);
    }
}
