//! Compares keys and TTLs with a simple model, under all key commands and across kills, restarts
//! and snapshots.
#![forbid(unsafe_code)]

use crate::common::timed::put_with_ttl;
use crate::common::*;
use bytes::Bytes;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, Entry, Micros};
use holdfast_fsm::expire::{Expire, Expired};
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use holdfast_fsm::{Command, Metastore, Once, Ticket};
use holdfast_log::MemDisk;
use std::collections::BTreeMap;

/// Each key's value, the index that wrote it, and its expiry time.
type Model = BTreeMap<Bytes, (Bytes, u64, Option<Micros>)>;

fn random_key(rng: &mut SplitMix64) -> Bytes {
    bytes(&format!("k{}", rng.between(0, 5)))
}

fn write(model: &mut Model, command: &Command, index: u64) {
    match command.clone() {
        Command::KvPut { key, value } => drop(model.insert(key, (value, index, None))),
        Command::KvCas { key, expected, value } => {
            if model.get(&key).map(|stored| &stored.0) == expected.as_ref() {
                model.insert(key, (value, index, None));
            }
        }
        Command::KvDelete { key } => drop(model.remove(&key)),
        other => panic!("not a key write: {other:?}"),
    }
}

fn transact(model: &mut Model, transaction: &Transaction, index: u64, now: Micros) {
    let succeeded = transaction.compare.iter().all(|compare| match compare {
        Compare::Value { key, value } => model.get(key).is_some_and(|stored| stored.0 == *value),
        Compare::Absent { key } => !model.contains_key(key),
        Compare::Exists { key } => model.contains_key(key),
        Compare::Modified { key, index } => model.get(key).is_some_and(|stored| stored.1 == *index),
        Compare::Topic { .. } => false,
    });
    let branch = if succeeded { &transaction.then } else { &transaction.otherwise };
    for operation in branch.clone() {
        match operation {
            Operation::Put { key, value, ttl_ms } => {
                model.insert(key, (value, index, ttl_ms.map(|ms| now + ms * 1000)));
            }
            Operation::Delete { key } => drop(model.remove(&key)),
            Operation::Get { .. } => {}
            Operation::Renew { key, ttl_ms } => {
                if let Some(stored) = model.get_mut(&key) {
                    stored.2 = Some(now + ttl_ms * 1000);
                }
            }
        }
    }
}

fn random_operation(rng: &mut SplitMix64) -> Operation {
    let (key, ttl_ms) = (random_key(rng), rng.between(1, 30));
    match rng.between(0, 6) {
        0 => Operation::Delete { key },
        1 => Operation::Get { key },
        2 => Operation::Renew { key, ttl_ms },
        3 => put_with_ttl(std::str::from_utf8(&key).expect("text"), "p", None),
        _ => put_with_ttl(std::str::from_utf8(&key).expect("text"), "t", Some(ttl_ms)),
    }
}

fn random_compare(rng: &mut SplitMix64, index: u64) -> Compare {
    let key = random_key(rng);
    match rng.between(0, 4) {
        0 => Compare::Value { key, value: bytes("t") },
        1 => Compare::Absent { key },
        2 => Compare::Exists { key },
        _ => Compare::Modified { key, index: index.saturating_sub(rng.between(1, 6)) },
    }
}

/// Generates a random entry and applies it to the model.
fn step(rng: &mut SplitMix64, model: &mut Model, index: u64, now: Micros) -> Entry {
    let key = random_key(rng);
    let random_write = |rng: &mut SplitMix64| match rng.between(0, 3) {
        0 => Command::KvDelete { key: key.clone() },
        1 => {
            let expected = rng.chance(500).then(|| bytes("t"));
            Command::KvCas { key: key.clone(), expected, value: bytes("c") }
        }
        _ => Command::KvPut { key: key.clone(), value: bytes("w") },
    };
    let command = match rng.between(0, 8) {
        0 | 1 => {
            let command = random_write(rng);
            write(model, &command, index);
            command.encode(None).expect("valid")
        }
        2 => {
            let command = random_write(rng);
            write(model, &command, index);
            let ticket = Ticket { key: index, request: index };
            Once::new(ticket, true, &command).and_then(|once| once.encode(1)).expect("valid")
        }
        3 | 4 => {
            // List all keys, including those that have not expired.
            let keys =
                model.iter().map(|(key, stored)| Expired { key: key.clone(), modified: stored.1 });
            let keys: Vec<_> = keys.collect();
            model.retain(|_, stored| stored.2.is_none_or(|over_at| over_at > now));
            Expire { keys }.encode(1).expect("valid")
        }
        _ => {
            let transaction = Transaction {
                compare: (0..rng.between(0, 2)).map(|_| random_compare(rng, index)).collect(),
                then: (0..rng.between(1, 4)).map(|_| random_operation(rng)).collect(),
                otherwise: (0..rng.between(0, 3)).map(|_| random_operation(rng)).collect(),
            };
            transact(model, &transaction, index, now);
            transaction.encode(None, 1).expect("valid")
        }
    };
    let mut entry = entry(index, Body::Command(command));
    entry.time = now;
    entry
}

fn compare(machine: &Metastore<MemDisk>, model: &Model, why: &str) {
    let view = machine.view();
    let stored =
        view.kv_scan(b"", None, 100).expect("read").value.into_iter().map(|(key, stored)| {
            let with_ttl = view.kv_with_ttl(&key).expect("read").value.expect("it was listed");
            (key, (stored.value, stored.modified, with_ttl.over_at))
        });
    assert_eq!(&stored.collect::<Model>(), model, "{why}");
    let mut queue: Vec<_> =
        model.iter().filter_map(|(key, stored)| Some((stored.2?, key.clone(), stored.1))).collect();
    queue.sort();
    let expiring = view.kv_expiring(100).expect("read").value.keys;
    let expiring: Vec<_> = expiring.into_iter().map(|(at, of)| (at, of.key, of.modified)).collect();
    assert_eq!(expiring, queue, "{why}");
    let rows = (model.len() + 2 * queue.len()) as u64;
    assert_eq!(machine.counts().of(holdfast_fsm::records::TableId::Kv), rows, "{why}");
}

#[test]
fn keys_and_ttls_match_model_across_kills_and_snapshots() {
    for seed in 0..12 {
        let mut rng = SplitMix64::new(seed);
        let (mut model, mut log, mut now) = (Model::new(), Vec::new(), 1000);
        let mut disk = MemDisk::new();
        let mut machine = open(&disk);
        for index in 1..=150 {
            now += rng.between(0, 8000);
            log.push(step(&mut rng, &mut model, index, now));
            let all = run(log.clone());
            match rng.between(0, 30) {
                0 => drop(machine.checkpoint().expect("a checkpoint")),
                1 => {
                    let killed = disk.kill();
                    drop(std::mem::replace(&mut machine, fresh()));
                    disk = killed;
                    machine = open(&disk);
                }
                2 => {
                    let (meta, chunks) = snapshot(&mut machine);
                    disk = MemDisk::new();
                    let mut other = open(&disk);
                    let restored = restore(&mut other, &meta, &chunks);
                    other.adopt(restored).expect("it is intact");
                    machine = other;
                }
                _ => {}
            }
            machine.apply(&all, &mut Vec::new()).expect("applies");
            compare(&machine, &model, &format!("seed {seed}, entry {index}"));
        }
        machine.view().verify_digest().expect("the digest is that of the rows");
    }
}
