//! The store's file grows on a slow disk.

use crate::common::{bytes, command, options};
use holdfast_consensus::Entries;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::{Command, Metastore, StoreOptions};
use holdfast_log::disk::layer::{DiskLayer, FileLayer};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::{MemDisk, MemFile};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// An operation on more bytes than this is slow.
const SLOW_BYTES: u64 = 512 << 10;

/// A disk on which each slow operation blocks until another thread has read from the store.
#[derive(Clone, Debug)]
struct SlowDisk {
    disk: MemDisk,
    busy: Arc<Busy>,
}

#[derive(Debug)]
struct Busy {
    /// Announces a slow operation, and receives the confirmation that a read completed during it.
    channels: Mutex<Option<(SyncSender<()>, Receiver<()>)>>,
    /// The number of reads that completed during slow operations.
    reads: AtomicU64,
}

impl Busy {
    fn on_io(&self, length: u64) {
        let channels = self.channels.lock().expect("unpoisoned");
        if let Some((busy, read)) = channels.as_ref().filter(|_| length > SLOW_BYTES) {
            busy.send(()).expect("the test waits");
            let waited = read.recv_timeout(Duration::from_secs(60));
            assert!(waited.is_ok(), "a read waits while the disk moves {length} bytes");
            self.reads.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl DiskLayer for SlowDisk {
    type Below = MemDisk;
    type File = SlowFile;

    fn below(&self) -> &MemDisk {
        &self.disk
    }
    fn open(&self, path: &str, mode: Mode) -> io::Result<SlowFile> {
        let file = self.disk.open(path, mode)?;
        Ok(SlowFile { file, busy: Arc::clone(&self.busy), unsynced: AtomicU64::new(0) })
    }
}

#[derive(Debug)]
struct SlowFile {
    file: MemFile,
    busy: Arc<Busy>,
    unsynced: AtomicU64,
}

impl FileLayer for SlowFile {
    type Below = MemFile;

    fn below(&self) -> &MemFile {
        &self.file
    }
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.unsynced.fetch_add(data.len() as u64, Ordering::Relaxed);
        self.file.write_at(offset, data)
    }
    fn reserve(&self, end: u64) -> io::Result<bool> {
        self.busy.on_io(end.saturating_sub(DiskFile::len(&self.file)?));
        self.file.reserve(end)
    }
    fn sync(&self) -> io::Result<()> {
        self.busy.on_io(self.unsynced.swap(0, Ordering::Relaxed));
        self.file.sync()
    }
}

fn put(index: u64) -> Entries {
    let value = vec![7; 60_000].into();
    let put = Command::KvPut { key: bytes(&format!("k{index}")), value };
    Entries::new(vec![command(index, None, &put)]).expect("one entry")
}

#[test]
fn reads_continue_while_file_grows() {
    let busy = Arc::new(Busy { channels: Mutex::new(None), reads: AtomicU64::new(0) });
    let disk = SlowDisk { disk: MemDisk::new(), busy: Arc::clone(&busy) };
    let options = StoreOptions { reserve: true, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).expect("the store opens");
    machine.apply(&put(1), &mut Vec::new()).expect("there is space");
    let (view, (slow_tx, slow_rx), (read_tx, read_rx)) =
        (machine.view(), sync_channel(0), sync_channel(1));
    *busy.channels.lock().expect("unpoisoned") = Some((slow_tx, read_rx));
    let reader = std::thread::spawn(move || {
        while slow_rx.recv().is_ok() {
            assert!(view.kv_get(b"k1").expect("reads continue").value.is_some());
            read_tx.send(()).expect("the disk is waiting");
        }
    });
    let length = |disk: &SlowDisk| disk.disk.files()["store/meta.redb"].len();
    let before = length(&disk);
    for index in 2..400 {
        machine.apply(&put(index), &mut Vec::new()).expect("there is space");
    }
    assert!(length(&disk) > 4 * before.max(4 << 20), "it grew several times");
    assert!(busy.reads.load(Ordering::Relaxed) > 0, "the disk was never busy");
    *busy.channels.lock().expect("unpoisoned") = None;
    reader.join().expect("every read was answered");
}
