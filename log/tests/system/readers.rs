//! Readers race with the writer on a real disk.

use crate::common::entries::{append, batch, command, open};
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Index, Seq};
use holdfast_log::RealDisk;

#[test]
fn reads_run_concurrently_with_writes() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(dir.path()).unwrap();
    let mut log = open(&disk).unwrap();
    append(&mut log, 1, 1, 1);
    let reader = log.reader();
    let done = &std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let readers: Vec<_> = (0..2)
            .map(|_| {
                let reader = reader.clone();
                scope.spawn(move || {
                    let (mut seen, mut last) = (0u64, Index(1));
                    while !done.load(std::sync::atomic::Ordering::Acquire) {
                        let next = last.next();
                        match reader.read(next, next, 1 << 20) {
                            Ok(entries) => {
                                assert_eq!(entries.as_slice()[0], command(1, next.0, 300));
                                (last, seen) = (next, seen + 1);
                            }
                            Err(LogFault::Refused(_)) => std::thread::yield_now(),
                            Err(fault) => panic!("{fault}"),
                        }
                    }
                    seen
                })
            })
            .collect();
        for n in 2..=200 {
            assert_eq!(log.persist(&[batch(n, n, n, 300)]), Ok(Seq(n)));
        }
        done.store(true, std::sync::atomic::Ordering::Release);
        for reader in readers {
            assert!(reader.join().unwrap() > 0);
        }
    });
    assert_eq!(log.reader().read(Index(1), Index(200), usize::MAX).unwrap().len(), 200);
}
