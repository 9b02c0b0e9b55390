//! Draws commands about keys: plain writes, transactions and expiry.

use super::{Draw, Drawn};
use bytes::Bytes;
use holdfast_fsm::Command;
use holdfast_fsm::expire::{Expire, Expired};
use holdfast_fsm::transaction::{Compare, IdempotencyTicket, Operation, TTL_MAX_MS, Transaction};

/// A user's record, which is an ordinary reserved key.
const USER: &str = "_holdfast/access/users/x";

impl Draw<'_> {
    pub fn key(&mut self) -> Bytes {
        match self.rarely("odd-key") {
            true => vec![b'x'; self.one_of("length", &[0, 1, 256, 257])].into(),
            false => self
                .workload
                .names
                .get(self.choices.pick("key", self.workload.names.len() + 1))
                .map_or(USER, |name| name)
                .into(),
        }
    }

    /// Usually the key's value. Otherwise one that differs in its last byte or its length.
    pub fn expected(&mut self, key: &Bytes) -> Option<Bytes> {
        let current = self.model.keys.get(key).map(|it| it.value.clone());
        let mut other = current.as_deref().unwrap_or_default().to_vec();
        match self.choices.between("expected", 0, 9) {
            4 => other.last_mut().into_iter().for_each(|last| *last ^= 1),
            5 => other.truncate(other.len().saturating_sub(1)),
            6 => other.push(b'.'),
            7 => return None,
            8 => return Some(self.value()),
            _ => return current,
        }
        Some(other.into())
    }

    pub fn key_command(&mut self) -> Command {
        let key = self.key();
        match self.choices.between("write", 0, 6) {
            0 | 1 => Command::KvPut { key, value: self.value() },
            2 => Command::KvDelete { key },
            _ => Command::KvCas { expected: self.expected(&key), key, value: self.value() },
        }
    }

    pub fn compare(&mut self) -> Compare {
        let key = self.key();
        match self.choices.between("compare", 0, 8) {
            0..=2 => {
                let modified = self.model.keys.get(&key).map_or(0, |it| it.modified);
                Compare::Modified { index: self.around("modified", modified), key }
            }
            3 => Compare::Absent { key },
            4 => Compare::Exists { key },
            5 => {
                let name = self.name();
                let current = self.model.topics.get(&name).map_or(0, |it| it.incarnation);
                Compare::Topic { incarnation: self.around("incarnation", current), name }
            }
            _ => Compare::Value { value: self.expected(&key).unwrap_or_default(), key },
        }
    }

    pub fn ttl(&mut self) -> u64 {
        match self.rarely("odd-ttl") {
            true => self.one_of("ttl-limit", &[0, 1, TTL_MAX_MS, TTL_MAX_MS + 1]),
            false => self.choices.between("ttl", 1, 1500),
        }
    }

    pub fn operations(&mut self) -> Vec<Operation> {
        let count = self.choices.between("operations", 0, 5);
        let one = |_| {
            let key = self.key();
            match self.choices.between("operation", 0, 8) {
                0 | 1 => Operation::Get { key },
                2 => Operation::Delete { key },
                3 => Operation::Renew { key, ttl_ms: self.ttl() },
                4 => Operation::Put { key, value: self.value(), ttl_ms: None },
                _ => Operation::Put { key, value: self.value(), ttl_ms: Some(self.ttl()) },
            }
        };
        (0..count).map(one).collect()
    }

    /// A transaction on the limit of its parts, its size or its reads, or just above it.
    pub fn extreme_transaction(&mut self) -> Transaction {
        let (key, small) =
            (Bytes::from(self.workload.names[0]), Bytes::from(self.workload.names[1]));
        let put = |key: &Bytes, length| Operation::Put {
            key: key.clone(),
            value: vec![b'.'; length].into(),
            ttl_ms: None,
        };
        let get = |key: &Bytes| Operation::Get { key: key.clone() };
        let (mut it, above) = (Transaction::default(), self.edge(0));
        match self.choices.between("extreme", 0, 4) {
            0 => {
                it.compare.push(self.compare());
                (it.then, it.otherwise) = (vec![get(&key); 64], vec![get(&small); 63 + above]);
            }
            1 => {
                let length = (64 << 10) - key.len();
                it.compare
                    .push(Compare::Value { key: small, value: vec![0; length + above].into() });
                (it.then, it.otherwise) = (vec![put(&key, length)], vec![put(&key, length); 14]);
            }
            // The large value is written by this transaction, or was by an earlier one.
            _ => {
                it.then.extend(self.choices.chance("writes", 700).then(|| put(&key, 64 << 10)));
                it.then.extend(vec![get(&key); 16]);
                it.then.push(match self.choices.chance("deletes", 300) {
                    true => Operation::Delete { key: small.clone() },
                    false => put(&small, above),
                });
                it.then.push(get(&small));
            }
        }
        it
    }

    pub fn transaction(&mut self) -> Drawn {
        let mut it = if self.rarely_large("extreme-transaction") {
            self.extreme_transaction()
        } else {
            let count = self.one_of("comparisons", &[1, 1, 1, 0, 2, 3]);
            let compare = (0..count).map(|_| self.compare()).collect();
            Transaction { compare, then: self.operations(), otherwise: self.operations() }
        };
        if self.rarely("reserved") {
            it.otherwise.push(Operation::Delete { key: "_holdfast/ttl/of/x0".into() });
        }
        let keeps_misses = self.choices.chance("keeps-misses", 500);
        let repeated = self.maybe_ticket().map(|ticket| IdempotencyTicket { ticket, keeps_misses });
        it.encode(repeated, self.request)
    }

    /// Lists keys whether or not they have expired, or have a TTL at all.
    pub fn expire(&mut self) -> Drawn {
        let own = self.model.keys.iter().filter(|(key, _)| key.starts_with(b"x") || **key == USER);
        let listed = own.map(|(key, it)| Expired {
            key: key.clone(),
            modified: self.near("modified", it.modified),
        });
        let mut keys: Vec<_> = listed.collect();
        if self.choices.chance("listed-twice", 100) {
            keys.extend(keys.first().cloned());
        }
        if self.rarely_large("many-keys") {
            keys.resize(self.edge(128), Expired { key: self.key(), modified: 0 });
        }
        Expire { keys }.encode(self.request)
    }
}
