//! Commands, responses and rows whose encodings are frozen.

use crate::common::replica::{COMPACTED, Replica, all, delete, put};
use crate::common::{fresh, snapshot};
use holdfast_fsm::mvcc::MvccCommand::{Compact, Enable, Expire, Grant, Renew, Revoke, Trim};
use holdfast_fsm::mvcc::{
    Comparison, KeyRange, MvccCommand, Op, Operand, Put, Range, Relation, Select, SortBy, Txn,
};

fn every_variant() -> MvccCommand {
    use Operand::{Created, Lease, Modified, Value, Version};
    use Relation::{Equal, Greater, Less, NotEqual};
    let operands = [Version(1), Created(2), Modified(9), Value("x".into()), Lease(7)];
    let compare = [Equal, Greater, Less, NotEqual, Equal].into_iter().zip(operands);
    let compare = compare.map(|(relation, operand)| Comparison { keys: all(), relation, operand });
    let sorts = [SortBy::Key, SortBy::Version, SortBy::Created, SortBy::Modified, SortBy::Value];
    let selects = [Select::Records, Select::Keys, Select::Count].into_iter().cycle();
    let range = Range {
        revision: Some(3),
        limit: Some(2),
        created: 1..=9,
        ..Range::of(KeyRange::prefix("a"))
    };
    let read = |(sort_by, select)| Op::Range(Range { sort_by, select, ..range.clone() });
    let mut success: Vec<_> = sorts.into_iter().zip(selects).map(read).collect();
    let touch = Put { key: "a".into(), value: None, lease: None, return_previous: true };
    success.push(Op::Txn(Txn::of(Op::Put(touch))));
    MvccCommand::Txn(Txn { compare: compare.collect(), success, failure: Vec::new() })
}

pub(crate) fn samples(mut line: impl FnMut(&str, &str, &[u8])) {
    let mut replica = Replica { store: fresh(), now: 258 };
    let commands = [
        Enable,
        Grant { lease: 7, ttl: 60 },
        put("a", "1", 7),
        every_variant(),
        put("b", "2", 0),
        delete(KeyRange::single("b")),
        delete(all()),
        put("a", "3", 7),
        Renew(vec![7, 8]),
        Revoke { lease: 7, unchanged_since: Some(1) },
        Expire(7),
        Compact(4),
        Trim(COMPACTED),
    ];
    for (number, command) in commands.iter().enumerate() {
        let name = format!("history-{number}");
        line("command", &name, &command.encode(258).expect("it encodes"));
        line("answer", &name, &replica.answer(command).encode());
    }
    line("stream", "history", &snapshot(&mut replica.store).1.concat());
}
