//! Golden bytes, other builds, and serde features that the encoding lacks.

use super::{Lines, Machine, apply, lines, open, push};
use crate::{App, decode_reply, encode, registry};
use bytes::Bytes;
use holdfast_consensus::conformance;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SnapshotSource, StateMachine};
use holdfast_consensus::types::{Index, SnapshotMeta};
use holdfast_disk::MemDisk;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::assert_matches;
use std::collections::BTreeMap;

const FILE: &str = "store/checkpoint";

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A disk with a checkpoint that holds a configuration, a command and a registry record.
fn sample_disk() -> MemDisk {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    machine.apply(&conformance::history(&|_| push("hi"), 2), &mut Vec::new()).unwrap();
    apply(&mut machine, &[registry::replace(5, None, "r".into(), 9)]).unwrap();
    machine.checkpoint().unwrap();
    disk
}

#[test]
fn golden_entries_and_results() {
    let entries = [push("hi"), registry::replace(5, Some("a".into()), "b".into(), 9)];
    assert_eq!(hex(&entries[0]), concat!("0100", "07000000000000000000000000000000", "00026869"));
    assert_eq!(
        hex(&entries[1]),
        concat!("0200", "09000000000000000000000000000000", "050101610162")
    );
    let results = apply(&mut open(&MemDisk::new()), &entries).unwrap();
    assert_eq!([hex(&results[0]), hex(&results[1])], ["000101", "0000"]);
}

/// Release 0.1.5 reads both as comparisons, and finds no capture for the second.
#[test]
fn golden_verdicts() {
    use holdfast_consensus::verdict::Verdict::{Agreed, Disputed};
    let entry = |verdict| hex(&crate::entry::verdict(holdfast_consensus::Index(5), verdict));
    assert_eq!(
        entry(Agreed(7)),
        concat!("0a00", "0500000000000000", "4846414752454544", "00010507")
    );
    assert_eq!(
        entry(Disputed),
        concat!("0a00", "0500000000000000", "4846444946464552", "00010000")
    );
}

#[test]
fn golden_checkpoint() {
    let expected = concat!(
        "4846415050535441",                       // magic
        "01000000",                               // version
        "010303",                                 // term, index, log time
        "a3e7a9ecdeefccb1b0e29980d08fb2e2aaee02", // digest
        "02",                                     // newest entry type
        "030102030000",                           // voters, outgoing voters, learners
        "0301026e3102026e3203026e33",             // names
        "01",                                     // index of the configuration
        "0105017203",                             // registry, and the index of its last change
        "01026869",                               // the application's state
        "9cd62f0f",                               // checksum
    );
    assert_eq!(hex(&sample_disk().files()[FILE]), expected);
}

#[test]
fn a_newer_format_version_is_rejected() {
    let mut bytes = sample_disk().files()[FILE].clone();
    bytes.truncate(bytes.len() - 4);
    bytes[8] = 4;
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    let disk = MemDisk::from_files([(FILE.to_owned(), bytes)].into());
    let error = Machine::<Lines>::open(disk).err().unwrap().to_string();
    assert!(error.contains("version 4, but this build reads version 3"), "{error}");
}

#[test]
fn a_snapshot_with_a_newer_entry_type_is_rejected() {
    let meta = SnapshotMeta { newest_type: 512, ..SnapshotMeta::default() };
    let fault = open(&MemDisk::new()).restore(&meta).err();
    assert_matches!(fault, Some(StoreFault::UnknownType { kind: 512, .. }));
}

#[test]
fn a_command_from_a_newer_build_stops_the_replica() {
    let unknown_variant = [&crate::entry::header(1, 0)[..], &[9]].concat();
    let extra_field = [&push("a")[..], &[0]].concat();
    for newer in [unknown_variant, extra_field] {
        let mut machine = open(&MemDisk::new());
        let result = apply(&mut machine, &[push("a"), Bytes::from(newer)]);
        assert_eq!(result, Err(StoreFault::UnknownType { at: Index(2), kind: 1 }));
        assert_eq!((lines(&machine).len(), machine.applied().last.index), (0, Index(0)));
    }
}

/// Uses `T` as its state and as its reply.
#[derive(Default, Serialize, Deserialize)]
struct Holder<T>(T);

impl<T> App for Holder<T>
where
    T: Default + From<u8> + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    type Command = u8;
    type Reply = T;

    fn apply(&mut self, value: u8) -> T {
        self.0 = value.into();
        value.into()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Skipping(#[serde(skip_serializing_if = "is_one")] u8, u8);

fn is_one(value: &u8) -> bool {
    *value == 1
}

impl From<u8> for Skipping {
    fn from(value: u8) -> Self {
        Self(value, value)
    }
}

#[test]
fn a_checkpoint_of_another_state_type_is_rejected() {
    let error = Machine::<Holder<u8>>::open(sample_disk()).err().unwrap().to_string();
    assert!(error.contains("does not match this build's state type"), "{error}");
}

#[test]
fn a_state_that_cannot_be_read_back_is_never_stored() {
    let disk = MemDisk::new();
    let mut machine = Machine::<Holder<Skipping>>::open(disk.clone()).unwrap();
    let results = apply(&mut machine, &[encode::<Holder<Skipping>>(&1, 0).unwrap()]).unwrap();
    assert!(decode_reply::<Holder<Skipping>>(&results[0]).is_err());
    let snapshot = machine.pin().unwrap().1.next_chunk().unwrap_err();
    for fault in [snapshot, machine.checkpoint().unwrap_err()] {
        assert!(fault.to_string().contains("tuple struct Skipping"), "{fault}");
    }
    assert!(disk.files().is_empty());
}

#[test]
fn the_positional_encoding_rejects_what_needs_names() {
    #[derive(Default, Serialize, Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u8),
    }
    impl App for Flattened {
        type Command = Untagged;
        type Reply = ();
        fn apply(&mut self, _: Untagged) {}
    }

    Machine::<Flattened>::open(MemDisk::new()).unwrap().checkpoint().unwrap();
    let command = encode::<Flattened>(&Untagged::Number(1), 0).unwrap_err().to_string();
    assert!(command.contains("`untagged`"), "{command}");
}
