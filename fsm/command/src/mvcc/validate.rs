//! The checks of a transaction that do not depend on the state. They cover every branch.

use super::{
    DEPTH_MAX, Delete, KEY_MAX, KeyRange, OPS_MAX, Op, Operand, PARTS_MAX, Put, REQUEST_BYTES_MAX,
    Range, Rejection, Txn,
};
use crate::rules::KV_RESERVED;
use bytes::Bytes;

impl Txn {
    /// Checks each part in order, then the total size, and then that no execution writes a key twice.
    pub fn validate(&self) -> Result<(), Rejection> {
        let mut size = Size::default();
        size.add_txn(self, OPS_MAX, DEPTH_MAX)?;
        if size.bytes > REQUEST_BYTES_MAX {
            return Err(Rejection::RequestTooLarge);
        }
        if size.parts > 1 { Writes::of_txn(self).map(drop) } else { Ok(()) }
    }
}

#[derive(Default)]
struct Size {
    parts: usize,
    bytes: usize,
}

impl Size {
    fn add_txn(&mut self, txn: &Txn, ops: usize, levels: usize) -> Result<(), Rejection> {
        let longest = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
        self.parts += txn.compare.len() + txn.success.len() + txn.failure.len();
        if longest > ops || levels == 0 || self.parts > PARTS_MAX {
            return Err(Rejection::TooManyOps);
        }
        for comparison in &txn.compare {
            self.add_range(&comparison.keys)?;
            if let Operand::Value(value) = &comparison.operand {
                self.bytes += value.len();
            }
        }
        txn.ops().try_for_each(|op| match op {
            Op::Range(Range { keys, .. }) | Op::Delete(Delete { keys, .. }) => self.add_range(keys),
            Op::Put(put) => self.add_put(put),
            Op::Txn(nested) => self.add_txn(nested, ops - longest, levels - 1),
        })
    }

    fn add_range(&mut self, keys: &KeyRange) -> Result<(), Rejection> {
        self.bytes += keys.size();
        if keys.start.is_empty() { Err(Rejection::EmptyKey) } else { Ok(()) }
    }

    fn add_put(&mut self, Put { key, value, .. }: &Put) -> Result<(), Rejection> {
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        match key.len() {
            0 => Err(Rejection::EmptyKey),
            _ if key.starts_with(KV_RESERVED) => Err(Rejection::ReservedKey),
            1..=KEY_MAX => Ok(()),
            _ => Err(Rejection::KeyTooLong),
        }
    }
}

/// What some operations may write. Deletes may overlap each other, but not a put.
#[derive(Default)]
struct Writes<'a> {
    puts: Vec<&'a Bytes>,
    deletes: Vec<&'a KeyRange>,
}

impl<'a> Writes<'a> {
    /// Only one branch runs, so the two may write the same keys.
    fn of_txn(txn: &'a Txn) -> Result<Self, Rejection> {
        Ok(Self::of_branch(&txn.success)?.union(Self::of_branch(&txn.failure)?))
    }

    fn of_branch(ops: &'a [Op]) -> Result<Self, Rejection> {
        ops.iter().try_fold(Self::default(), |earlier, op| {
            let next = match op {
                Op::Range(_) => return Ok(earlier),
                Op::Put(put) => Self { puts: vec![&put.key], deletes: Vec::new() },
                Op::Delete(delete) => Self { puts: Vec::new(), deletes: vec![&delete.keys] },
                Op::Txn(nested) => Self::of_txn(nested)?,
            };
            let is_put_twice = next.puts.iter().any(|key| earlier.puts.contains(key));
            if is_put_twice || earlier.deletes_put_of(&next) || next.deletes_put_of(&earlier) {
                return Err(Rejection::DuplicateKey);
            }
            Ok(earlier.union(next))
        })
    }

    fn deletes_put_of(&self, other: &Self) -> bool {
        self.deletes.iter().any(|keys| other.puts.iter().any(|key| keys.contains(key)))
    }

    fn union(mut self, other: Self) -> Self {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
        self
    }
}
