//! Encodes a transaction as a list of its nodes in preorder. A derived decoder would recurse as deeply as its input says,
//! and one entry could overflow the stack of every replica.

use super::{Comparison, DEPTH_MAX, Delete, Op, Put, Range, Txn};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;

#[derive(Serialize, Deserialize)]
enum Node<'a> {
    /// The given numbers of operations follow.
    Txn {
        compare: Cow<'a, [Comparison]>,
        success: usize,
        failure: usize,
    },
    Range(Cow<'a, Range>),
    Put(Cow<'a, Put>),
    Delete(Cow<'a, Delete>),
}

fn flatten<'a>(txn: &'a Txn, nodes: &mut Vec<Node<'a>>) {
    let (success, failure) = (txn.success.len(), txn.failure.len());
    nodes.push(Node::Txn { compare: Cow::Borrowed(&txn.compare), success, failure });
    for op in txn.ops() {
        match op {
            Op::Range(range) => nodes.push(Node::Range(Cow::Borrowed(range))),
            Op::Put(put) => nodes.push(Node::Put(Cow::Borrowed(put))),
            Op::Delete(delete) => nodes.push(Node::Delete(Cow::Borrowed(delete))),
            Op::Txn(nested) => flatten(nested, nodes),
        }
    }
}

fn parse<'a>(nodes: &mut impl Iterator<Item = Node<'a>>, levels: usize) -> Option<Op> {
    Some(match nodes.next()? {
        Node::Range(range) => Op::Range(range.into_owned()),
        Node::Put(put) => Op::Put(put.into_owned()),
        Node::Delete(delete) => Op::Delete(delete.into_owned()),
        Node::Txn { compare, success, failure } => {
            let levels = levels.checked_sub(1)?;
            let mut branch = |ops| (0..ops).map(|_| parse(nodes, levels)).collect::<Option<_>>();
            let (success, failure) = (branch(success)?, branch(failure)?);
            Op::Txn(Txn { compare: compare.into_owned(), success, failure })
        }
    })
}

impl Serialize for Txn {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut nodes = Vec::new();
        flatten(self, &mut nodes);
        nodes.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Txn {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut nodes = Vec::<Node<'_>>::deserialize(deserializer)?.into_iter();
        match (parse(&mut nodes, DEPTH_MAX), nodes.next()) {
            (Some(Op::Txn(txn)), None) => Ok(txn),
            _ => Err(D::Error::custom("the transaction is malformed or nested too deeply")),
        }
    }
}
