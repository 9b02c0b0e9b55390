//! A rolling upgrade: which version each node runs, the version gate, and the comparison of the two versions.
//!
//! The bootstrap nodes start with the old version. A machine that joins later runs the new one.

use super::app::Release;
use super::diagnosis::contrast;
use super::erased::AnyHarness;
use super::oracle::Oracle;
use super::subject::Embedded;
use crate::check::{Verdict, Violation};
use crate::node::NodeOf;
use holdfast_consensus::{Body, Entry, MemberId};
use holdfast_durable::internal::Announcement;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const PROPERTY: &str = "upgrade";

const STATE_TYPE: &str = "the new version cannot read the state of the old one. Give a new field \
    `#[serde(default)]`, and a renamed one `#[serde(alias)]`";
const APPLY: &str = "the new version applies an old command differently, or reads the old state as \
    another one. Use the new behavior and new fields only once `Context::version` has reached the new version";
const HASH: &str = "the versions hash equal states differently, so members would report a divergence. \
    Raise `VERSION`";
const NEEDS: &str = "the old version cannot decode a command that the version gate let through. Raise \
    `VERSION`, and return it from `needs` for this command";

type Node = NodeOf<Embedded>;

pub(super) struct Upgrade {
    pub(super) old: Rc<dyn Release>,
    /// The reference of the old version.
    pub(super) oracle: Oracle,
    /// The log holds an upgrade, or a command that the old version lacks, so that version can no longer start.
    pub(super) is_final: bool,
    /// The machines on which the new version is installed.
    pub(super) upgraded: BTreeSet<String>,
    /// The nodes whose last process ran the old version.
    pub(super) old_processes: BTreeSet<usize>,
    /// What the second member has announced to the first. A host remembers it across restarts.
    pub(super) heard: BTreeMap<(MemberId, MemberId), Announcement>,
    /// The committed members, which a host knows after its barrier.
    pub(super) members: BTreeMap<MemberId, String>,
}

impl Upgrade {
    pub(super) fn new(old: &Rc<dyn Release>) -> Result<Self, Violation> {
        Ok(Self {
            old: Rc::clone(old),
            oracle: Oracle::new(&(Rc::clone(old) as Rc<dyn AnyHarness>))?,
            is_final: false,
            upgraded: BTreeSet::new(),
            old_processes: BTreeSet::new(),
            heard: BTreeMap::new(),
            members: BTreeMap::new(),
        })
    }

    /// True if the next process on this machine runs the old version.
    pub(super) fn starts_old(&self, node: &Node) -> bool {
        node.founds && !self.is_final && !self.upgraded.contains(&node.name)
    }

    /// What the members have announced to `me`. A peer that it has not met counts as old.
    pub(super) fn announcements(
        &self,
        me: MemberId,
        own: &dyn Release,
    ) -> Vec<(String, Option<Announcement>)> {
        let heard = |member| match member == me {
            true => own.announced(),
            false => self.heard.get(&(me, member)).cloned().unwrap_or_else(|| self.old.announced()),
        };
        self.members.iter().map(|(member, name)| (name.clone(), Some(heard(*member)))).collect()
    }

    /// Applies a committed entry to the old version. `is_command` is true for a client's command or an upgrade.
    pub(super) fn apply_old(&mut self, entry: &Entry, is_command: bool, nodes: &[Node]) -> Verdict {
        match &entry.body {
            Body::Membership(membership) => self.members.clone_from(&membership.names),
            Body::Command(bytes) if is_command && !self.old.is_command(bytes) => {
                let is_member = |node: &&Node| self.members.contains_key(&node.member);
                if let Some(node) = nodes.iter().filter(is_member).find(|it| self.starts_old(it)) {
                    let what = format!("{NEEDS}. {} would stop at entry {}", node.name, entry.id);
                    return Err(Violation::new(PROPERTY, what));
                }
                self.is_final = true;
            }
            Body::Command(_) | Body::Blank => {}
        }
        if self.is_final { Ok(()) } else { self.oracle.on_commit(entry) }
    }

    /// Applies the same entry to the new version. It must agree with a snapshot of the old one.
    pub(super) fn apply_new(&mut self, entry: &Entry, new: &mut Oracle) -> Verdict {
        if self.is_final {
            return new.on_commit(entry);
        }
        let index = entry.id.index;
        let copy = self.oracle.reference.through_snapshot(&new.harness).map_err(|failed| {
            let state = self.oracle.at(index).map(|it| format!("\n  {:?}", it.state));
            // The embedder does not call the method that the evidence starts with.
            let why = failed.evidence.split_once(": ").map_or(&*failed.evidence, |it| it.1);
            let state = state.unwrap_or_default();
            Violation::new(PROPERTY, format!("{STATE_TYPE} ({why}):{state}"))
        })?;
        new.on_commit(entry)?;
        let (Some(old), Some(found)) = (self.oracle.at(index), new.at(index)) else {
            return Ok(());
        };
        let mut expected = copy.observe()?;
        expected.digest = found.digest;
        expected.reply = old.result.as_ref().map(|result| new.harness.decode(result));
        let (cause, values) = match expected.equals(found) {
            true if old.digest == found.digest && old.hashes_alike(found) => return Ok(()),
            true => (HASH, format!("\n  old  {:?}\n  new  {:?}", old.state, found.state)),
            false => (APPLY, contrast(("old", old), ("new", found))),
        };
        self.oracle.rule_out_nondeterminism()?;
        new.rule_out_nondeterminism()?;
        Err(Violation::new(PROPERTY, format!("{cause}. After entry {}:{values}", entry.id)))
    }
}
