//! Opens small logs, and writes entries to them.
#![expect(clippy::unwrap_used, reason = "tests may panic on unexpected errors")]

use bytes::Bytes;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{Body, Entries, Entry, HardState, LogId, MemberId, Seq, Term};
use holdfast_log::{Disk, Log, LogOptions, Owner};

pub(crate) const OPTIONS: LogOptions = LogOptions { segment_bytes: 32 << 10 };
pub(crate) const OWNER: MemberId = MemberId(7);

pub(crate) fn open<D: Disk>(disk: &D) -> Result<Log<D>, LogFault> {
    Log::open(disk.clone(), Owner { member: OWNER, ..Owner::default() }, OPTIONS)
}

pub(crate) fn command(term: u64, index: u64, len: usize) -> Entry {
    let mut payload = vec![index.to_le_bytes()[0]; len.max(8)];
    payload[..8].copy_from_slice(&index.to_le_bytes());
    Entry { id: LogId::new(term, index), time: index, body: Body::Command(Bytes::from(payload)) }
}

pub(crate) fn batch(seq: u64, from: u64, to: u64, len: usize) -> Persist {
    let append = Entries::new((from..=to).map(|i| command(1, i, len)).collect()).unwrap();
    let hard = Some(HardState { term: Term(1), voted_for: Some(MemberId(3)) });
    Persist { seq: Seq(seq), truncate_from: None, append, hard }
}

pub(crate) fn append<D: Disk>(log: &mut Log<D>, seq: u64, from: u64, to: u64) {
    assert_eq!(log.persist(&[batch(seq, from, to, 100)]), Ok(Seq(seq)));
}
