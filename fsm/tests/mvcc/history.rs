use crate::common::replica::{COMPACTED, Replica, SECOND, all, delete, put};
use crate::common::{self, apply_one, fresh};
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::mvcc::MvccCommand::{Compact, Enable, Expire, Grant, Renew, Revoke, Trim};
use holdfast_fsm::mvcc::{Rejection, Retention};
use holdfast_fsm::records::TableId;
use holdfast_fsm::{Answer, Command, Rule};

#[test]
fn client_cannot_forge_or_change_history_rows() {
    const HEAD: &str = "_holdfast/mvcc/head";
    let mut replica = Replica { store: fresh(), now: 0 };
    let forged = common::put(HEAD, &"\x01".repeat(48));
    assert_eq!(apply_one(&mut replica.store, None, &forged), Answer::KvStored);
    replica.rejects(&Enable, Rejection::PrefixInUse);
    replica.rejects(&put("a", "1", 0), Rejection::Disabled);
    let remove = Command::KvDelete { key: HEAD.into() };
    assert_eq!(apply_one(&mut replica.store, None, &remove), Answer::KvDeleted);
    assert_eq!(replica.commit(&Enable), 5);
    for command in [forged, remove] {
        assert_eq!(apply_one(&mut replica.store, None, &command), Answer::Invalid(Rule::KvKey));
    }
    assert_eq!(replica.store.view().kv_get(HEAD.as_bytes()).unwrap().value, None);
}

#[test]
fn deleting_everything_spares_exactly_the_reserved_keys() {
    let mut replica = Replica::new();
    for key in ["_holdfast.", "_holdfast/", "_holdfast/access/x", "_holdfast/z", "_holdfast0"] {
        apply_one(&mut replica.store, None, &common::put(key, "v"));
    }
    assert_eq!(replica.read(None).unwrap().len(), 2);
    replica.commit(&delete(all()));
    let left = replica.store.view().kv_scan(b"", None, 100).unwrap().value;
    let left: Vec<_> = left.into_iter().map(|(key, _)| key).collect();
    assert_eq!(left, ["_holdfast/", "_holdfast/access/x", "_holdfast/z"]);
}

#[test]
fn revisions_above_floor_survive_deletes_and_trims() {
    let (mut replica, mut states) = (Replica::new(), Vec::new());
    for _ in 0..3 {
        for command in [put("a", "1", 0), put("b", "2", 0), put("a", "3", 0), delete(all())] {
            states.push((replica.commit(&command), replica.read(None)));
            replica.commit(&Renew(Vec::new()));
        }
    }
    let last = replica.commit(&put("c", "", 0));
    for (floor, _) in &states {
        replica.commit(&Compact(*floor));
        replica.commit(&Trim(COMPACTED));
        for (revision, state) in &states {
            let expected = if revision < floor { &Err(Rejection::Compacted) } else { state };
            assert_eq!(&replica.read(Some(*revision)), expected);
            assert_eq!(&replica.read(Some(revision + 1)), expected, "in a gap");
        }
    }
    replica.commit(&Compact(last));
    replica.commit(&Trim(COMPACTED));
    assert_eq!((replica.head().rows, replica.store.counts().of(TableId::Kv)), (2, 3));
    replica.store.view().verify_digest().unwrap();
}

#[test]
fn retention_counts_from_when_revision_was_replaced() {
    let (mut replica, trim) = (Replica::new(), Trim(Retention { age: 60 * SECOND, ..COMPACTED }));
    let listed = replica.commit(&put("a", "1", 0));
    replica.now = 3600 * SECOND;
    replica.commit(&put("a", "2", 0));
    replica.now += 60 * SECOND - 1;
    replica.commit(&trim);
    assert_eq!(replica.read(Some(listed)).unwrap()[0].value, "1");
    replica.now += 1;
    replica.commit(&trim);
    assert_eq!(replica.read(Some(listed)), Err(Rejection::Compacted));
}

/// etcd-io/etcd#15247
#[test]
fn deposed_leader_cannot_expire_renewed_lease() {
    let mut replica = Replica::new();
    replica.commit(&Grant { lease: 7, ttl: 10 });
    replica.commit(&put("a", "1", 7));
    replica.now = 9 * SECOND;
    replica.commit(&Renew(vec![7]));
    replica.now = 19 * SECOND - 1;
    replica.rejects(&Expire(7), Rejection::LeaseNotDue);
    replica.now += 1;
    replica.commit(&Expire(7));
    assert_eq!((replica.read(None), replica.head().leases), (Ok(Vec::new()), 0));
}

#[test]
fn revoke_is_rejected_if_key_was_attached_after_check() {
    let mut replica = Replica::new();
    replica.commit(&Grant { lease: 7, ttl: 10 });
    let unchanged_since = Some(replica.commit(&put("mine", "", 7)));
    replica.commit(&put("theirs", "", 7));
    replica.rejects(&Revoke { lease: 7, unchanged_since }, Rejection::LeaseChanged);
}
