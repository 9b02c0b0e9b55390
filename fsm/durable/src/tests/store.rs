//! What a member does with its database: after each kind of failure, in comparisons and in trials.

use super::rows::{Database, FAULT, FLAW, Rows, Tables};
use super::rows::{folders, insert, leave_free, open, real, rows, started};
use super::{Factory, apply, transfer};
use crate::internal::{Progress, StoreSettings, mark_diverged};
use crate::replicated::Replicated;
use crate::schema::Schema;
use crate::store::{self, OnDisk};
use crate::{decode_reply, entry};
use bytes::Bytes;
use holdfast_consensus::Index;
use holdfast_consensus::conformance::{self, MachineFactory};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::StateMachine;
use holdfast_disk::mem_disk::LoseAll;
use holdfast_disk::{Disk, MemDisk, Overlay, atomic_file};
use std::assert_matches;
use std::io::ErrorKind::{Other, StorageFull};

const MIB: u64 = 1 << 20;

/// The disk of the newest machine, which is the one that the suite crashes.
struct Databases(MemDisk);

impl MachineFactory for Databases {
    type Machine = Database;

    fn create(&mut self) -> Result<Database, String> {
        self.0 = MemDisk::new();
        Ok(open(&self.0))
    }

    fn crash(&mut self, _: Database) -> Result<Database, String> {
        self.0 = self.0.crash(&mut LoseAll);
        Ok(open(&self.0))
    }

    fn command(&self, n: u64) -> Bytes {
        crate::encode::<OnDisk<Rows>>(&n.to_string(), 0).unwrap()
    }

    fn refused(&self) -> Bytes {
        crate::encode::<OnDisk<Rows>>(&String::new(), 0).unwrap()
    }

    fn unknown(&self) -> Bytes {
        Factory.unknown()
    }
}

#[test]
fn a_database_passes_the_conformance_suite() {
    assert_eq!(conformance::state_machine(&mut Databases(MemDisk::new())), Ok(()));
}

#[test]
fn the_method_and_its_error_decide_what_happens_to_the_files() {
    for (method, kind, after_failure, after_reopen) in [
        ("begin", Other, "database-1", Some("v0 a")),
        ("apply", Other, "database-1", Some("v0 a")),
        ("set_note", StorageFull, "database-1", Some("v0 a")),
        ("commit", StorageFull, "database-1", Some("v0 a")),
        ("commit", Other, "database-1 rewrite", Some("v0 a")),
        ("sync", StorageFull, "database-1", Some("v0 a b")),
        ("sync", Other, "unsynced-1-at-3", None),
    ] {
        let disk = MemDisk::new();
        let mut machine = started(&disk);
        FAULT.set(Some((method, kind)));
        let fault =
            apply(&mut machine, &[insert("b")]).and_then(|_| machine.checkpoint()).unwrap_err();
        assert!(fault.to_string().contains(&format!("`Store::{method}` has failed")), "{fault}");
        assert_eq!(matches!(fault, StoreFault::Full { .. }), kind == StorageFull, "{fault}");
        assert_eq!((folders(&disk).as_str(), rows(&machine)), (after_failure, None), "{fault}");
        machine.reopen().unwrap();
        assert_eq!(rows(&machine).as_deref(), after_reopen, "{fault}");
        assert!(!folders(&disk).contains("rewrite"), "{fault}");
    }
}

#[test]
fn an_error_without_a_cause_counts_as_a_full_disk_below_the_margin() {
    // On the smallest volume, only the write of a probe shows that the disk is full.
    for (capacity, margin) in
        [(None, 8 * MIB), (Some(1 << 40), 8 * MIB), (Some(16 * MIB), MIB), (Some(16), 64 << 10)]
    {
        for free in [margin - 1, margin] {
            let disk = MemDisk::new();
            let mut machine = started(&disk);
            disk.set_capacity(capacity);
            leave_free(&disk, free);
            FAULT.set(Some(("begin", Other)));
            let fault = apply(&mut machine, &[insert("b")]).unwrap_err();
            assert_eq!(matches!(fault, StoreFault::Full { .. }), free < margin, "{free}: {fault}");
        }
    }
}

/// Adds a nested file with a block of zeros to the live database, and returns its content.
fn add_large_file(disk: &MemDisk) -> Vec<u8> {
    let content = [vec![7; 1 << 20], vec![0; 1 << 20], vec![9; 5]].concat();
    disk.make_dir("store/database-1/nested").unwrap();
    atomic_file::replace(disk, "store/database-1/nested/large", &content).unwrap();
    content
}

#[test]
fn files_are_rewritten_once_space_is_freed_and_no_export_uses_them() {
    let disk = MemDisk::new();
    let mut machine = started(&disk);
    add_large_file(&disk);
    let files = disk.files();
    let (_, export) = machine.pin().unwrap();
    leave_free(&disk, MIB);
    FAULT.set(Some(("commit", Other)));
    apply(&mut machine, &[insert("b")]).unwrap_err();
    assert_matches!(machine.reopen(), Err(StoreFault::Full { .. }));
    leave_free(&disk, MIB + 1);
    assert!(machine.reopen().unwrap_err().to_string().contains("still uses the database"));
    drop(export);
    let written = disk.counts().store.bytes_written;
    machine.reopen().unwrap();
    let size: usize = files.values().map(Vec::len).sum();
    assert_eq!(disk.counts().store.bytes_written - written, size as u64);
    assert!(disk.files() == files);
}

#[test]
fn a_database_whose_sync_has_failed_stays_until_its_successor_is_as_far() {
    let disk = MemDisk::new();
    drop(started(&disk));
    FAULT.set(Some(("sync", Other)));
    assert!(Database::<0>::open(&real(&disk)).is_err());
    let mut machine = open(&disk);
    for expected in ["database-2 unsynced-1-at-2", "database-2"] {
        apply(&mut machine, &[insert("b")]).unwrap();
        machine.checkpoint().unwrap();
        assert_eq!(folders(&disk), expected);
    }
}

#[test]
fn a_snapshot_replaces_the_database_only_if_it_was_imported_whole() {
    for (failing, expected_folders, expected_rows) in [
        ("import", "database-1", "v0 a"),
        ("sync", "database-1", "v0 a"),
        ("none", "database-2", "v0 a b"),
    ] {
        let disk = MemDisk::new();
        let mut machine = started(&disk);
        let mut leader = started(&MemDisk::new());
        apply(&mut leader, &[insert("b")]).unwrap();
        let restore = transfer(&mut leader, &mut machine);
        FAULT.set(Some((failing, Other)));
        assert_eq!(machine.adopt(restore).is_ok(), FAULT.take().is_some(), "{failing}");
        assert_eq!(folders(&disk), expected_folders);
        assert_eq!(machine.standing().is_copy, failing == "none");
        assert_eq!(rows(&open(&disk.crash(&mut LoseAll))).unwrap(), expected_rows);
    }
}

#[test]
fn a_request_is_remembered_in_the_notes_until_it_expires() {
    let once = [entry::encode_named::<OnDisk<Rows>>(&"b".into(), Some(9.into()), 0).unwrap()];
    let mut leader = started(&MemDisk::new());
    apply(&mut leader, &once).unwrap();
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    let restore = transfer(&mut leader, &mut machine);
    machine.adopt(restore).unwrap();
    for expected in [3, 3, 4, 4] {
        drop(machine);
        machine = open(&disk);
        let result = apply(&mut machine, &once).unwrap();
        assert_eq!(decode_reply::<OnDisk<Rows>>(&result[0]), Ok(expected));
        assert_eq!(machine.view().read(|store| store.tables.notes.len()), 2);
    }
}

#[test]
fn a_directory_that_cannot_be_used_is_rejected_with_its_cause() {
    fn edit(disk: &MemDisk, change: fn(&mut Tables)) {
        open(disk).view().read(|store| {
            let mut tables = store.tables.clone();
            change(&mut tables);
            store.save(&tables).unwrap();
        });
    }
    let cases: [(fn(&MemDisk), _); 6] = [
        (|disk| edit(disk, |it| it.notes.clear()), "lacks a note. If it is corrupt, move"),
        (|disk| edit(disk, |it| it.notes.values_mut().for_each(|it| it[0] = 2)), "version 2"),
        (|disk| edit(disk, |it| _ = it.notes.insert(vec![0; 25], vec![0; 3])), "is malformed"),
        (|_| FAULT.set(Some(("open", Other))), "in store/database-1, `Store::open` has failed"),
        (|disk| _ = super::open(disk).checkpoint().unwrap(), "holds the state of an `App`"),
        (|disk| _ = mark_diverged(disk, "the evidence"), "the evidence"),
    ];
    for (damage, expected) in cases {
        let disk = MemDisk::new();
        drop(started(&disk));
        damage(&disk);
        let error = Database::<0>::open(&real(&disk)).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_preview_works_on_a_copy_and_removes_it() {
    let disk = MemDisk::new();
    drop(started(&disk));
    let content = add_large_file(&disk);
    let files = disk.files();
    disk.make_dir("store/scratch-left").unwrap();
    let overlay = Overlay::over(real(&disk)).unwrap();
    let mut preview =
        OnDisk::<Rows>::open_preview(&real(&disk), overlay, &StoreSettings::default()).unwrap();
    apply(&mut preview, &[insert("b")]).unwrap();
    assert_eq!(rows(&preview).unwrap(), "v0 a b");
    assert!(disk.files()["store/preview/database-1/nested/large"] == content);
    drop(preview);
    assert!(disk.files() == files);
    assert_eq!(folders(&disk), "database-1");
}

/// What a build of this version computes at a capture of the rows "v0" and "a".
fn examine<const VERSION: u16>(prepare: impl FnOnce(&MemDisk)) -> Result<u64, String> {
    let disk = MemDisk::new();
    drop(started(&disk));
    let mut machine = Database::<VERSION>::open(&real(&disk)).unwrap();
    let capture = entry::named_capture(Schema::of::<OnDisk<Rows<VERSION>>>().fingerprint, 0);
    prepare(&disk);
    apply(&mut machine, &[capture, insert("later")]).unwrap();
    assert_eq!((rows(&machine).unwrap(), folders(&disk)), ("v0 a".into(), "database-1".into()));
    match machine.view().examiner().progress(Index(3)) {
        Progress::Done(result) => result,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_capture_hashes_the_export_after_any_pending_migrations() {
    let hash = |text: &str| (text.len() as u64) << 32 | u64::from(crc32c::crc32c(text.as_bytes()));
    assert_eq!(examine::<0>(|_| ()), Ok(hash("v0\na\n")));
    assert_eq!(examine::<2>(|_| ()), Ok(hash("v0\na\nv1\nv2\n")));
    for (method, kind, expected) in [
        ("export", Other, "its database cannot be copied"),
        ("import", StorageFull, "its disk has no room"),
        ("migrate", StorageFull, "its disk has no room"),
        ("migrate", Other, "`migrate` to version 1 fails"),
    ] {
        let why = examine::<2>(|_| FAULT.set(Some((method, kind)))).unwrap_err();
        assert!(why.starts_with(expected), "{why}");
    }
    let why = examine::<2>(|disk| leave_free(disk, 31 * MIB)).unwrap_err();
    assert!(why.contains("at least 33554432 are needed"), "{why}");
}

#[test]
fn the_check_of_a_store_names_the_rule_that_it_breaks() {
    let check = |directory: &tempfile::TempDir, commands: &[&str]| {
        let commands = commands.iter().map(|row| (*row).to_owned());
        let read = |store: &Rows| Ok(store.tables.rows.clone());
        store::check(directory, commands, read).map_err(|error| error.to_string())
    };
    let used = tempfile::tempdir().unwrap();
    assert_eq!(check(&used, &["a", "b", ""]), Ok(()));
    assert!(check(&used, &["a"]).unwrap_err().contains("is not empty"));
    for (flaw, commands, expected) in [
        ("", &[""][..], "nothing was tested"),
        ("import", &["a"], "the export or the import omits data"),
        ("apply", &["a"], "a dropped transaction has changed the data"),
        ("set_note", &["a", "b"], "at command 2: the notes differ"),
        ("commit", &["a"], "notes are lost when the store is opened again"),
    ] {
        FLAW.set(flaw);
        let error = check(&tempfile::tempdir().unwrap(), commands).unwrap_err();
        FLAW.set("");
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_restart_and_a_snapshot_remember_whether_the_state_was_compared() {
    for is_compared in [false, true] {
        let disk = MemDisk::new();
        let mut machine = started(&disk);
        if is_compared {
            apply(&mut machine, &[entry::named_capture(1, 0)]).unwrap();
        }
        let mut copy = open(&MemDisk::new());
        let snapshot = transfer(&mut machine, &mut copy);
        copy.adopt(snapshot).unwrap();
        machine.checkpoint().unwrap();
        drop(machine);
        let found = [copy, open(&disk)].map(|it| it.view().summary().is_compared);
        assert_eq!(found, [is_compared; 2]);
    }
}
