//! Decides which linked topics are kept on different nodes.

use crate::records::Rules;
use holdfast_fsm::records::{Assignment, Link};
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{ReadError, View};
use holdfast_partitions::separation::Separation;
use std::collections::BTreeMap;

/// The parent of each child topic that must avoid it.
pub(crate) type Parents = BTreeMap<String, String>;

/// The topic that feeds a child.
#[derive(Debug)]
pub(crate) struct Parent {
    pub(crate) name: String,
    /// The child was created together with its link.
    is_original: bool,
}

impl Parent {
    pub(crate) fn of(link: Link) -> Self {
        Self {
            name: link.parent.name,
            is_original: link.stamp.incarnation == link.child.incarnation,
        }
    }

    /// True if the child is kept apart from it. A topic that was created together with its link
    /// needs no rule, because no cluster had such topics before they were separated.
    pub(crate) const fn is_avoided(&self, rules: &Rules) -> bool {
        rules.separate_children || self.is_original
    }
}

/// Reads the links whose topics are kept apart.
pub(crate) fn parents(view: &View, rules: &Rules) -> Result<Parents, ReadError> {
    let (mut parents, mut after) = (Parents::new(), None::<String>);
    loop {
        let links = view.links(after.as_deref(), LIST_MAX)?.value;
        after = links.last().map(|link| link.child.name.clone());
        if after.is_none() {
            return Ok(parents);
        }
        for link in links {
            let child = link.child.name.clone();
            let parent = Parent::of(link);
            if parent.is_avoided(rules) {
                parents.insert(child, parent.name);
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
