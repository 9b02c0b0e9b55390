//! Finds the ranges that contain a key, without visiting the others.
//!
//! This is an interval tree: an AVL tree of the ranges by their start, in which each node knows the last end in its subtree.

use super::{KeyRange, RangeEnd};
use bytes::Bytes;
use std::cmp::Ordering;

/// Ranges of keys, each with an id.
#[derive(Debug)]
pub struct RangeIndex<Id>(Tree<Id>);

type Tree<Id> = Option<Box<Node<Id>>>;

#[derive(Debug)]
struct Node<Id> {
    keys: KeyRange,
    id: Id,
    /// No range of this subtree has a greater key. `None` if one of them has no end.
    bound: Option<Bytes>,
    height: u8,
    /// The ranges that sort before this one, and those that sort after it.
    children: [Tree<Id>; 2],
}

impl<Id> Default for RangeIndex<Id> {
    fn default() -> Self {
        Self(None)
    }
}

impl<Id: Copy + Ord> RangeIndex<Id> {
    /// The id must not be in the index.
    pub fn insert(&mut self, keys: KeyRange, id: Id) {
        let leaf = Box::new(Node { keys, id, bound: None, height: 0, children: [None, None] });
        insert(&mut self.0, leaf);
    }

    /// `keys` must be the range with which the id was inserted.
    pub fn remove(&mut self, keys: &KeyRange, id: Id) {
        remove(&mut self.0, (&keys.start, id));
    }

    /// The ids of the ranges that contain at least one of the keys. Each occurs once.
    pub fn matching<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> Vec<Id> {
        let mut keys: Vec<_> = keys.collect();
        keys.sort_unstable();
        let mut found = Vec::new();
        visit(&self.0, &keys, &mut |node, key| {
            found.extend(key.is_some_and(|key| node.keys.contains(key)).then_some(node.id));
        });
        found
    }
}

/// Visits the nodes whose subtree may contain one of the sorted keys, each with the first key from its own start on.
fn visit<Id>(tree: &Tree<Id>, keys: &[&[u8]], each: &mut impl FnMut(&Node<Id>, Option<&[u8]>)) {
    let Some(node) = tree else { return };
    let is_within = |key: &&[u8]| node.bound.as_ref().is_none_or(|bound| **key <= **bound);
    let keys = &keys[..keys.partition_point(is_within)];
    if keys.is_empty() {
        return;
    }
    visit(&node.children[0], keys, each);
    let keys = &keys[keys.partition_point(|key| **key < *node.keys.start)..];
    each(node, keys.first().copied());
    visit(&node.children[1], keys, each);
}

fn insert<Id: Copy + Ord>(tree: &mut Tree<Id>, mut leaf: Box<Node<Id>>) {
    if let Some(node) = tree {
        let side = usize::from(leaf.order() > node.order());
        insert(&mut node.children[side], leaf);
        balance(node);
    } else {
        leaf.update();
        *tree = Some(leaf);
    }
}

fn remove<Id: Copy + Ord>(tree: &mut Tree<Id>, order: (&Bytes, Id)) {
    let node = tree.as_mut().expect("only an inserted range is removed");
    match order.cmp(&node.order()) {
        Ordering::Less => remove(&mut node.children[0], order),
        Ordering::Greater => remove(&mut node.children[1], order),
        Ordering::Equal => match take_first(&mut node.children[1]) {
            Some(next) => (node.keys, node.id) = (next.keys, next.id),
            None => return *tree = node.children[0].take(),
        },
    }
    balance(node);
}

fn take_first<Id>(tree: &mut Tree<Id>) -> Tree<Id> {
    let node = tree.as_mut()?;
    if let Some(first) = take_first(&mut node.children[0]) {
        balance(node);
        return Some(first);
    }
    let rest = node.children[1].take();
    std::mem::replace(tree, rest)
}

fn height<Id>(tree: &Tree<Id>) -> u8 {
    tree.as_ref().map_or(0, |node| node.height)
}

/// Restores the invariants of a node after one range was added below it or removed.
fn balance<Id>(node: &mut Box<Node<Id>>) {
    let [before, after] = node.children.each_ref().map(height);
    if before.abs_diff(after) < 2 {
        return node.update();
    }
    let side = usize::from(after > before);
    let child = node.children[side].as_mut().expect("the higher side has a node");
    if height(&child.children[1 - side]) > height(&child.children[side]) {
        rotate(child, 1 - side);
    }
    rotate(node, side);
}

/// Lifts the child on this side into the place of its parent.
fn rotate<Id>(node: &mut Box<Node<Id>>, side: usize) {
    let mut child = node.children[side].take().expect("the higher side has a node");
    node.children[side] = child.children[1 - side].take();
    node.update();
    let parent = std::mem::replace(node, child);
    node.children[1 - side] = Some(parent);
    node.update();
}

impl<Id> Node<Id> {
    const fn order(&self) -> (&Bytes, Id)
    where
        Id: Copy,
    {
        (&self.keys.start, self.id)
    }

    /// Derives the height and the bound from the children.
    fn update(&mut self) {
        let own = match &self.keys.end {
            RangeEnd::Single => Some(&self.keys.start),
            RangeEnd::Before(end) => Some(end),
            RangeEnd::Unbounded => None,
        };
        let children = self.children.iter().flatten();
        self.bound =
            children.fold(own, |last, child| Some(last?.max(child.bound.as_ref()?))).cloned();
        self.height = 1 + height(&self.children[0]).max(height(&self.children[1]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn key() -> impl Strategy<Value = Bytes> {
        prop::collection::vec(0..4_u8, 1..4).prop_map(Bytes::from)
    }

    fn range() -> impl Strategy<Value = KeyRange> {
        let end = prop_oneof![
            4 => Just(RangeEnd::Single),
            4 => key().prop_map(RangeEnd::Before),
            1 => Just(RangeEnd::Unbounded),
        ];
        (key(), end).prop_map(|(start, end)| KeyRange { start, end })
    }

    fn is_balanced(tree: &Tree<u8>) -> bool {
        tree.as_ref().is_none_or(|node| {
            let [before, after] = node.children.each_ref().map(height);
            before.abs_diff(after) < 2
                && node.height == 1 + before.max(after)
                && node.children.iter().all(is_balanced)
        })
    }

    proptest! {
        #[test]
        fn it_finds_what_a_scan_finds(
            steps in prop::collection::vec((0..48_u8, range(), prop::collection::vec(key(), 0..4)), 0..150),
        ) {
            let mut index = RangeIndex::default();
            let mut model = BTreeMap::new();
            for (id, range, keys) in steps {
                if let Some(old) = model.remove(&id) {
                    index.remove(&old, id);
                } else {
                    index.insert(range.clone(), id);
                    model.insert(id, range);
                }
                let mut found = index.matching(keys.iter().map(|key| &key[..]));
                found.sort_unstable();
                let scanned = model.iter().filter(|(_, it)| keys.iter().any(|key| it.contains(key)));
                prop_assert_eq!(found, Vec::from_iter(scanned.map(|(id, _)| *id)));
                prop_assert!(is_balanced(&index.0));
            }
        }
    }

    #[test]
    fn a_search_visits_few_of_the_ranges_that_it_misses() {
        let mut index = RangeIndex::default();
        index.insert(KeyRange::prefix(""), 0);
        for id in 1..10_000 {
            index.insert(KeyRange::prefix(format!("{id:05}/")), id);
        }
        for key in ["0", "00001/a", "05000", "05000/a", "09999/a", "z"] {
            let mut visited = 0;
            visit(&index.0, &[key.as_bytes()], &mut |_, _| visited += 1);
            assert!(visited <= 32, "{key}: {visited}");
        }
    }
}
