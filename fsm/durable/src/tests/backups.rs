//! Backups and the chunks of snapshots, for a state in memory and for a database.

use super::rows::{self, FAULT, FLAW, Rows, folders, insert, leave_free, real, started};
use super::{Lines, apply, lines, open, push};
use crate::internal::{Backup, BackupCall, Cursor, HAS_GROUPS, StoreSettings, write_first_backup};
use crate::registry;
use crate::replicated::Replicated;
use crate::store::OnDisk;
use holdfast_consensus::conformance::membership;
use holdfast_consensus::fault::{Problem, Remedy, StoreFault};
use holdfast_consensus::traits::{SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::{Index, LogId, SnapshotMeta};
use holdfast_disk::mem_disk::Op;
use holdfast_disk::{Disk, MemDisk, Mode, RealFile};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};

fn written(write: impl FnOnce(&RealFile) -> io::Result<LogId>) -> io::Result<Vec<u8>> {
    let disk = MemDisk::new();
    write(&real(&disk).open("backup", Mode::CreateNew)?)?;
    Ok(disk.files().remove("backup").unwrap())
}

fn backup<A: Replicated>(machine: &impl StateMachine<View = crate::View<A>>) -> Vec<u8> {
    let write = |file: &RealFile| A::write_backup(&machine.view(), file, &BackupCall::default());
    written(|file| write(file).inspect(|last| assert_eq!(*last, machine.applied().last))).unwrap()
}

fn load<A: Replicated>(bytes: &[u8]) -> Result<Backup, Problem> {
    Backup::load::<A>(Box::new(io::Cursor::new(bytes.to_vec())))
}

/// Installs a backup as the state at entry 100 of a new cluster.
fn restore<A: Replicated>(bytes: &[u8], machine: &mut impl StateMachine<View = crate::View<A>>) {
    let (meta, write) = load::<A>(bytes).unwrap().into_snapshot(Index(100), membership(2));
    let mut content = Vec::new();
    write(&mut content).unwrap();
    let mut sink = machine.restore(&meta).unwrap();
    sink.put_chunk(0, &content).unwrap();
    assert_eq!(machine.adopt(sink).unwrap().last, LogId::new(1, 100));
    assert_eq!((machine.view().membership(), meta.membership_index), (membership(2), Index(100)));
}

#[test]
fn a_backup_restores_its_state_under_new_members_unless_it_has_groups() {
    let mut machine = open(&MemDisk::new());
    apply(&mut machine, &[push("a")]).unwrap();
    let mut restored = open(&MemDisk::new());
    restore(&backup(&machine), &mut restored);
    assert_eq!(lines(&restored), ["a"]);
    apply(&mut machine, &[registry::replace(5, None, "group".into(), 0)]).unwrap();
    assert_eq!(load::<Lines>(&backup(&machine)).err(), Some(HAS_GROUPS.into()));
}

#[test]
fn a_database_is_restored_from_a_member_or_from_before_its_replication() {
    let disk = MemDisk::new();
    let settings = StoreSettings::default();
    let first = |file: &RealFile| {
        write_first_backup::<Rows>(vec!["v0".into(), "a".into()], &settings, &real(&disk), file, 7)
    };
    let first = written(first).unwrap();
    assert_eq!(load::<OnDisk<Rows>>(&first).unwrap().label, format!("t1.i1-{:032x}", 7));
    assert!(disk.list("").unwrap().is_empty());
    for bytes in [first, backup(&started(&disk))] {
        let mut restored = rows::open(&MemDisk::new());
        restore(&bytes, &mut restored);
        assert_eq!(rows::rows(&restored).unwrap(), "v0 a");
        assert_eq!(restored.view().summary().version(), Some(0));
    }
}

#[test]
fn a_file_that_is_no_intact_backup_of_this_application_is_rejected() {
    let intact = backup(&started(&MemDisk::new()));
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        for bytes in [&flipped, &intact[..at]] {
            let problem = load::<OnDisk<Rows>>(bytes).err().unwrap();
            let expected = if at < 8 { "is not a backup" } else { "it may be incomplete" };
            assert!(problem.message.contains(expected), "{at}: {problem}");
        }
    }
    let mut later = intact[..intact.len() - 4].to_vec();
    later[8] = 2;
    later.extend(crc32c::crc32c(&later).to_le_bytes());
    let in_memory = backup(&open(&MemDisk::new()));
    for (loaded, expected, remedy) in [
        (load::<OnDisk<Rows>>(&later), "has format version 2", None),
        (load::<OnDisk<Rows>>(&in_memory), "of an `App`", Some(Remedy::RunCompatibleBuild)),
        (load::<Lines>(&intact), "of a `Store`", Some(Remedy::RunCompatibleBuild)),
    ] {
        let problem = loaded.err().unwrap();
        assert!(problem.message.contains(expected) && problem.remedy == remedy, "{problem:?}");
    }
}

#[test]
fn the_kind_of_a_failed_backup_says_who_is_at_fault() {
    type Obstacle = fn(&MemDisk, &mut rows::Database, &BackupCall);
    let close: Obstacle = |_, machine, _| {
        FAULT.set(Some(("begin", ErrorKind::Other)));
        apply(machine, &[insert("b")]).unwrap_err();
    };
    let cases: [(Obstacle, _); 6] = [
        (|_, _, _| FLAW.set("import"), ErrorKind::InvalidData),
        (|_, _, _| FAULT.set(Some(("export", ErrorKind::NotFound))), ErrorKind::Other),
        (|_, _, _| FAULT.set(Some(("reader", ErrorKind::StorageFull))), ErrorKind::StorageFull),
        // Four margins stay free, and the export has five bytes.
        (|disk, _, _| leave_free(disk, (32 << 20) + 4), ErrorKind::StorageFull),
        (
            |_, _, call| call.is_abandoned.store(true, std::sync::atomic::Ordering::Relaxed),
            ErrorKind::WouldBlock,
        ),
        (close, ErrorKind::WouldBlock),
    ];
    for (obstacle, expected) in cases {
        let disk = MemDisk::new();
        let mut machine = started(&disk);
        let call = BackupCall::default();
        leave_free(&disk, (32 << 20) + 5);
        backup(&machine);
        obstacle(&disk, &mut machine, &call);
        let error = written(|file| OnDisk::write_backup(&machine.view(), file, &call)).unwrap_err();
        FLAW.set("");
        assert_eq!((error.kind(), folders(&disk).as_str()), (expected, "database-1"), "{error}");
    }
}

#[test]
fn a_chunk_must_continue_the_content_within_its_announced_size() {
    for (announced, offset, len, is_accepted) in
        [(0, 2, 9, true), (5, 2, 3, true), (5, 2, 4, false), (5, 1, 1, false), (5, 3, 1, false)]
    {
        let meta = SnapshotMeta { bytes: announced, ..SnapshotMeta::default() };
        let mut sink = rows::open(&MemDisk::new()).restore(&meta).unwrap();
        sink.put_chunk(0, &[0; 2]).unwrap();
        assert_eq!(sink.put_chunk(offset, &vec![0; len]).is_ok(), is_accepted, "{offset} {len}");
    }
}

#[test]
fn an_image_that_needs_a_file_tells_a_full_disk_from_other_errors() {
    let cases: [(fn(&MemDisk), _); 2] = [
        (|disk| leave_free(disk, 1 << 20), true),
        (|disk| disk.fail_next(Op::Unlink, "image"), false),
    ];
    for (obstacle, is_full) in cases {
        let disk = MemDisk::new();
        let mut machine = open(&disk);
        apply(&mut machine, &[push(&"x".repeat(2 << 20))]).unwrap();
        obstacle(&disk);
        let fault = machine.pin().unwrap().1.next_chunk().unwrap_err();
        assert_eq!(matches!(fault, StoreFault::Full { .. }), is_full, "{fault}");
        assert_eq!(matches!(fault, StoreFault::Snapshot(_)), !is_full, "{fault}");
    }
}

#[test]
fn a_cursor_reads_from_where_it_was_moved() {
    let disk = MemDisk::from_files([("file".into(), b"abcdef".to_vec())].into());
    let mut cursor = Cursor::from(disk.open("file", Mode::Read).unwrap());
    for (to, offset, expected) in [
        (SeekFrom::Start(2), 2, "cd"),
        (SeekFrom::Current(-3), 1, "bc"),
        (SeekFrom::End(-1), 5, "f"),
    ] {
        assert_eq!(cursor.seek(to).unwrap(), offset);
        assert_eq!(io::read_to_string(cursor.by_ref().take(2)).unwrap(), expected);
    }
    assert!(cursor.seek(SeekFrom::End(-7)).is_err());
}

#[test]
fn a_backup_that_cannot_be_read_is_not_called_incomplete() {
    let intact = backup(&started(&MemDisk::new()));
    let disk = MemDisk::from_files([("backup".into(), intact)].into());
    let file = Cursor::from(real(&disk).open("backup", Mode::Read).unwrap());
    disk.fail_next(Op::Read, "backup");
    let problem = Backup::load::<OnDisk<Rows>>(Box::new(file)).err().unwrap();
    assert!(problem.message.starts_with("cannot be read"), "{problem}");
}
