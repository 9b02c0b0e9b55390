//! The store against the model, without a cluster.

use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::{Body, ClusterId, Entry, Micros};
use holdfast_fsm::mvcc::{MvccCommand, Op, Put, Retention, Txn};
use holdfast_fsm::records::TableId;
use holdfast_fsm::{Command, Metastore, Once, SessionRef, StoreOptions, Ticket};
use holdfast_log::MemDisk;
use holdfast_sim::model::{Expected, Model, RESPONSE_TTL, describe};
use holdfast_sim::world::Lockstep;
use std::collections::BTreeMap;

/// Every response that the generated commands must reach, as words of its description. The limits
/// on all schemas together and on stored responses are too large for them.
const REACHED: &str = "\
    TopicCreated TopicExists TopicDeleted NotFound WrongIncarnation Undecodable MemberStored \
    SessionRegistered SessionClosed SessionExpired StaleSequence KvStored KvDeleted CasMissed \
    Absent Value Large PartitionAssigned AlreadyAssigned NoSuchPartition WrongPlacement \
    AlreadyOwner MoveStarted MoveUnderWay NoMove MoveCompleted MoveAborted Attached \
    AlreadyAttached WrongTails WouldFeedItself Detached TopicName TopicPartitions TopicRetention \
    KvKey KvValue Member Sequence Owner Tails Before OtherRequest Stored Deleted Renewed Missing \
    Common Parts Bytes Reads Ttl Reserved Created Exists Altered SchemaAdded WrongVersion \
    FewerPartitions RecordBytes Label Labels SaidTwice Schema Placed Trimmed NoConsumer Name \
    Retention Events Empty Ack Unchecked VisibilityTimeout";

/// The same for revision history, without the limits that the model lacks.
const REACHED_BY_HISTORY: &str = "\
    Txn Range Put Delete KeyValue Leased Disabled PrefixInUse EmptyKey KeyTooLong ReservedKey \
    RequestTooLarge TooManyOps DuplicateKey KeyNotFound Compacted FutureRevision ResponseTooLarge \
    LeaseNotFound LeaseExists TtlTooLarge LeaseChanged LeaseNotDue";

fn fresh(seed: u64) -> Lockstep {
    let options = StoreOptions { group: seed % 2, ..StoreOptions::new(ClusterId(7), 1) };
    let store = Metastore::look(MemDisk::new(), options).expect("opens");
    Lockstep::new(store, Model::default(), seed)
}

fn once(key: u64) -> Result<Bytes, CodecError> {
    Once::new(Ticket { key, request: 0 }, true, &Command::KvDelete { key: "k".into() })?.encode(0)
}

/// Counts the words in the descriptions of responses.
#[derive(Default)]
struct Words(BTreeMap<String, u64>);

impl Words {
    fn count(&mut self, entry: &Entry, expected: &Expected) {
        let Some(response) = expected.response.as_ref().filter(|it| it.len() < 1000) else {
            return;
        };
        let text = describe(entry, response);
        for word in text.split(|c: char| !c.is_ascii_alphabetic()).filter(|it| !it.is_empty()) {
            *self.0.entry(word.to_owned()).or_default() += 1;
        }
    }

    fn missing<'a>(&self, words: &'a str) -> Vec<&'a str> {
        words.split(' ').filter(|word| !self.0.contains_key(*word)).collect()
    }
}

/// Applies the pending entries, compares the states, and returns the words of the responses.
fn settle(both: &mut Lockstep) -> Words {
    let mut words = Words::default();
    both.flush(&mut |entry, expected| words.count(entry, expected)).expect("equal responses");
    both.compare().expect("equal states");
    words
}

fn send(both: &mut Lockstep, time: Micros, command: Result<Bytes, CodecError>) {
    both.push(time, Body::Command(command.expect("encodes"))).expect("specified");
}

#[test]
fn the_store_conforms_to_the_model_under_generated_commands() {
    let mut words = Words::default();
    for seed in 0..12 {
        let verdict = fresh(seed).run(15, &mut |entry, expected| words.count(entry, expected));
        assert_eq!(verdict, Ok(()), "seed {seed}");
    }
    assert_eq!(words.missing(REACHED), [""; 0]);
}

#[test]
fn revision_history_conforms_to_the_model_under_generated_commands() {
    let mut words = Words::default();
    for seed in 0..24 {
        let mut both = fresh(seed);
        both.run(1, &mut |_, _| {}).expect("conforms without history");
        let mut both = both.with_history(true);
        let verdict = both.run(8, &mut |entry, expected| words.count(entry, expected));
        assert_eq!(verdict, Ok(()), "seed {seed}");
    }
    assert_eq!(words.missing(REACHED_BY_HISTORY), [""; 0]);
}

#[test]
fn a_trim_stops_within_a_revision_at_its_limits_and_the_next_one_continues() {
    for (keys, length) in [(100, 1), (3, 150 << 10)] {
        let mut both = fresh(0);
        send(&mut both, 0, MvccCommand::Enable.encode(0));
        let puts = (0..keys).map(|key| Op::Put(Put::new(format!("k{key}"), vec![0; length])));
        let write = MvccCommand::Txn(Txn { success: puts.collect(), ..Txn::default() });
        both.repeat(12, |_| write.encode(0)).expect("specified");
        let rows = [(); 3].map(|()| {
            send(
                &mut both,
                0,
                MvccCommand::Trim(Retention { age: 0, bytes: 0, grace: 0 }).encode(0),
            );
            settle(&mut both);
            both.model.head().expect("enabled").rows - 1
        });
        assert!(rows[0] % keys != 0 && rows[2] == keys, "{rows:?}");
    }
}

#[test]
fn the_limits_on_consumers_and_schemas_hold_at_their_edges() {
    let mut words = Words::default();
    for seed in 0..8 {
        let mut both = fresh(seed);
        both.run(2, &mut |_, _| {}).expect("conforms");
        both.flood().expect("specified");
        words.0.extend(settle(&mut both).0);
    }
    assert_eq!(words.missing("Consumers SchemaVersions SchemaBytes"), [""; 0]);
}

#[test]
fn a_full_session_table_evicts_the_least_recently_used_sixteenth() {
    let mut both = fresh(0);
    both.repeat(16_384, |_| Command::RegisterSession.encode(None)).expect("specified");
    let by = SessionRef { client: 1, sequence: 1 };
    send(&mut both, 1, Command::KvDelete { key: "k".into() }.encode(Some(by)));
    send(&mut both, 2, Command::RegisterSession.encode(None));
    settle(&mut both);
    let ids: Vec<_> = both.model.session_ids().take(2).collect();
    assert_eq!((ids, both.model.session_ids().len()), (vec![1, 1026], 16_384 - 1024 + 1));
}

/// The store deviates from the model here. Replicas must agree on it, so it cannot be corrected
/// within the existing entry types.
#[test]
fn a_reused_idempotency_key_lets_the_store_exceed_its_session_limit() {
    let mut both = fresh(0);
    (1..=3).for_each(|key| send(&mut both, 0, once(key)));
    send(&mut both, RESPONSE_TTL, once(1));
    send(&mut both, RESPONSE_TTL + 1, once(3));
    both.repeat(16_384, |_| Command::RegisterSession.encode(None)).expect("specified");
    settle(&mut both);
    send(&mut both, RESPONSE_TTL + 1, Command::RegisterSession.encode(None));
    both.flush(&mut |_, _| {}).expect("equal responses");
    // The reused key has one response and two places in the queue.
    assert_eq!(both.store.counts().of(TableId::Sessions), 16_385 + 3);
    assert_eq!(both.model.session_ids().len(), 16_385 - 1024);
}

#[test]
fn a_full_table_of_responses_rejects_new_keys_for_a_minute() {
    let mut both = fresh(0);
    both.repeat(131_072, once).expect("specified");
    both.flush(&mut |_, _| {}).expect("equal responses");
    for (time, key) in [(59_999_999, 1 << 20), (60_000_000, 1 << 20), (60_000_000, 1)] {
        send(&mut both, time, once(key));
    }
    let words = settle(&mut both);
    assert_eq!((words.0.get("Full"), words.0.get("Before")), (Some(&1), Some(&1)));
}
