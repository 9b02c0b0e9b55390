//! What the operator and the clients have asked for. The cluster may do nothing else unless a rule allows it.

use holdfast_consensus::{MemberId, Micros};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Intents {
    /// The nodes that may become members, and those that may become voters.
    pub(crate) joins: BTreeSet<String>,
    pub(crate) votes: BTreeSet<String>,
    pub(crate) removals: BTreeSet<MemberId>,
    /// The names of the members that were declared lost, although they may still run.
    pub(crate) suspects: BTreeSet<String>,
    /// The nodes that may be handed the leadership of each group, and until when.
    pub(crate) heirs: [BTreeMap<String, Micros>; 2],
    /// The nodes whose partitions may move without their records.
    pub(crate) lost: BTreeSet<String>,
    /// The partitions that may move, and those whose moves may be aborted: any, or the one with this number.
    pub(crate) moves: BTreeSet<(String, u32)>,
    pub(crate) aborts: BTreeSet<((String, u32), Option<u64>)>,
    /// The directories that the operator has moved to the trash by mistake.
    pub(crate) misplaced: BTreeSet<String>,
    pub(crate) rebalance: bool,
    /// What may be revoked: `tokens/HASH`, `logins/USER` and `leases/FENCE/INSTANCE`.
    pub(crate) revocations: BTreeSet<String>,
    /// Strangers may be let in.
    pub(crate) opens: bool,
    /// The users that may become administrators.
    pub(crate) administrators: BTreeSet<String>,
    /// For each node that was started empty: the committed index at that time, and since when its predecessor may
    /// have been silent.
    pub(crate) emptied: BTreeMap<String, (u64, Micros)>,
    /// The voters before each replacement by a rule, and its time.
    pub(crate) replaced: Vec<(Vec<MemberId>, Micros)>,
}
