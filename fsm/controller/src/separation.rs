//! Decides which linked topics are kept on different nodes.

use crate::records::Rules;
use holdfast_fsm::records::Assignment;
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{ReadError, View};
use holdfast_partitions::separation::Separation;
use std::collections::BTreeMap;

/// The parent of each child topic that must avoid it.
pub(crate) type Parents = BTreeMap<String, String>;

/// Reads the links whose topics are kept apart. A topic that was created together with its link
/// needs no rule, because no cluster had such topics before they were separated.
pub(crate) fn parents(view: &View, rules: &Rules) -> Result<Parents, ReadError> {
    let (mut parents, mut after) = (Parents::new(), None::<String>);
    loop {
        let links = view.links(after.as_deref(), LIST_MAX)?.value;
        after = links.last().map(|link| link.child.name.clone());
        if after.is_none() {
            return Ok(parents);
        }
        for link in links {
            if rules.separate_children || link.stamp.incarnation == link.child.incarnation {
                parents.insert(link.child.name, link.parent.name);
            }
        }
    }
}

/// Returns the constraints for these links, without the locations of their partitions.
pub(crate) fn between(parents: &Parents) -> Separation {
    let mut separation = Separation::default();
    parents.iter().for_each(|(child, parent)| separation.link(child, parent));
    separation
}

/// Adds the location of a partition to the constraints.
pub(crate) fn locate(separation: &mut Separation, row: &Assignment) {
    let target = row.target.as_ref().map(|target| target.owner.node.as_str());
    separation.locate(&row.topic.name, row.partition, &row.owner.node, target);
}
