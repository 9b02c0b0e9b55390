//! The model rejects what it does not specify, and its comparisons detect differences.

use super::*;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{ClusterId, Entries, LogId};
use holdfast_fsm::command::kind;
use holdfast_fsm::streams::{Settings, StreamCommand};
use holdfast_fsm::transaction::{Operation, Transaction};
use holdfast_fsm::{Metastore, StoreOptions};
use holdfast_log::MemDisk;

fn entry(index: u64, command: Bytes) -> Entry {
    Entry { id: LogId::new(1, index), time: 0, body: Body::Command(command) }
}

fn put(key: &'static str, ttl_ms: Option<u64>) -> Bytes {
    let then = vec![Operation::Put { key: key.into(), value: "v".into(), ttl_ms }];
    Transaction { then, ..Transaction::default() }.encode(None, 1).expect("encodes")
}

fn bare(kind: u16) -> Bytes {
    [&kind.to_le_bytes()[..], &[0]].concat().into()
}

#[test]
fn every_entry_type_of_the_store_is_specified() {
    for kind in kind::all() {
        let applied = Model::default().apply(&entry(1, bare(kind)));
        assert_eq!(applied.map(|it| it.response.is_some()), Ok(true), "type {kind}");
    }
}

#[test]
fn an_unspecified_entry_is_an_error_and_changes_nothing() {
    let (mut model, at) = (Model::default(), Index(1));
    assert_eq!(model.apply(&entry(1, bare(999))), Err(Unspecified::Type { at, kind: 999 }));
    let key = "_holdfast/streams/group";
    let internal = Unspecified::InternalKey { at, key: key.into() };
    assert_eq!(model.apply(&entry(1, put(key, None))), Err(internal));
    let gap = Unspecified::OutOfOrder { at: Index(2), applied: Index(0) };
    assert_eq!(model.apply(&entry(2, put("k", None))), Err(gap));
    assert_eq!(model.applied(), Index(0));
}

#[test]
fn a_store_that_applied_another_command_differs() {
    let stream = |retention_ms| {
        let settings = Settings { retention_ms, ..Settings::default() };
        StreamCommand::Create { name: "s".into(), settings, at_ms: 0 }.encode(None, 1)
    };
    let [kept, limited] = [None, Some(1)].map(|ms| stream(ms).expect("encodes"));
    let cases = [
        (put("k", None), put("other", None), Query::Scan(Bytes::new(), None)),
        (put("k", Some(1)), put("k", Some(2)), Query::Key("k".into())),
        (put("k", None), put("k", Some(2)), Query::Expiring),
        (kept, limited, Query::Streams(None)),
    ];
    for (applied, other, query) in cases {
        let options = StoreOptions::small(ClusterId(1), 1);
        let mut store = Metastore::open(MemDisk::new(), options).expect("opens");
        let entries = Entries::new(vec![entry(1, applied.clone())]).expect("one entry");
        store.apply(&entries, &mut Vec::new()).expect("applies");
        for (command, differs) in [(applied, false), (other, true)] {
            let mut model = Model::default();
            model.apply(&entry(1, command)).expect("specified");
            let view = store.view();
            for result in [model.compare(&view), model.check_read(&view, &query, 4)] {
                assert_eq!(result.is_err(), differs, "{query:?}: {result:?}");
            }
        }
    }
}
