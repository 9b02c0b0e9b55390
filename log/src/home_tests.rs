use super::*;
use crate::disk::DiskFile;
use crate::mem_disk::{KeepAll, LoseAll, MemDisk, RandomLoss};
use holdfast_consensus::Index;
use holdfast_consensus::traits::LogReader;
use std::assert_matches;

fn options(name: &str, member: u64) -> HomeOptions {
    let log = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
    HomeOptions { name: name.into(), fresh_member: MemberId(member), log }
}

fn open(disk: &MemDisk) -> Result<DataDir<MemDisk>, HomeError> {
    DataDir::open(disk.clone(), &options("a", 7))
}

fn three() -> Membership {
    Membership::of_voters([7, 8, 9].map(|id| (MemberId(id), format!("n{id}"))))
}

fn rejection(result: Result<DataDir<MemDisk>, HomeError>) -> String {
    match result.err().expect("must be rejected") {
        HomeError::Refused(problem) => problem.message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn directory_keeps_its_first_member_id() {
    let disk = MemDisk::new();
    let dir = open(&disk).unwrap();
    assert_eq!(dir.identity().member, MemberId(7));
    assert!(!dir.is_formed());
    // The stored id takes precedence over the one that the caller offers.
    let disk = disk.crash(&mut LoseAll);
    let dir = DataDir::open(disk, &options("a", 99)).unwrap();
    assert_eq!(dir.identity().member, MemberId(7));
    assert_eq!(dir.identity().state, IdentityState::Empty);
}

#[test]
fn bootstrap_writes_first_configuration_and_marker() {
    let disk = MemDisk::new();
    let mut dir = open(&disk).unwrap();
    dir.bootstrap(ClusterId(5), 6, three()).unwrap();
    assert!(dir.is_formed());
    assert!(disk.files().contains_key("formed"));
    assert!(dir.bootstrap(ClusterId(5), 6, three()).is_err(), "only once");
    assert!(dir.adopt(ClusterId(5), 6).is_err(), "only once");
    drop(dir);
    let (_lock, identity, log) = open(&disk.crash(&mut LoseAll)).unwrap().into_parts();
    assert_eq!((identity.cluster, identity.epoch), (ClusterId(5), 6));
    let found = log.recovered();
    assert_eq!((found.last, found.hard.term), (LogId::new(1, 1), Term(1)));
    assert_eq!(found.memberships, [(Index(1), three())]);
    let first = log.reader().read(Index(1), Index(1), 1).unwrap();
    assert_eq!(first.as_slice()[0].body, Body::Membership(three().into()));
}

#[test]
fn joining_writes_no_entry() {
    let disk = MemDisk::new();
    open(&disk).unwrap().adopt(ClusterId(5), 6).unwrap();
    let dir = open(&disk.crash(&mut LoseAll)).unwrap();
    assert!(dir.is_formed());
    assert_eq!(dir.identity().cluster, ClusterId(5));
}

#[test]
fn first_start_and_bootstrap_resume_after_any_crash() {
    for fuse in 0..40 {
        for choice in 0..4 {
            let disk = MemDisk::new();
            disk.set_fuse(Some(fuse));
            let mut presented = None;
            if let Ok(mut dir) = open(&disk) {
                presented = Some(dir.identity().member);
                if dir.bootstrap(ClusterId(5), 6, three()).is_err() {
                    assert!(disk.is_blown());
                }
            }
            let disk = match choice {
                0 => disk.crash(&mut LoseAll),
                1 => disk.crash(&mut KeepAll),
                _ => disk.crash(&mut RandomLoss::new(fuse * 4 + choice)),
            };
            let dir = DataDir::open(disk.clone(), &options("a", 55));
            let mut dir = dir.unwrap_or_else(|e| panic!("fuse {fuse} choice {choice}: {e}"));
            if let Some(member) = presented {
                assert_eq!(dir.identity().member, member, "fuse {fuse} choice {choice}");
            }
            let empty = dir.log().recovered().last == LogId::default();
            match dir.identity().state {
                IdentityState::Empty => assert!(empty),
                IdentityState::Formed => assert!(!empty && disk.files().contains_key("formed")),
                IdentityState::Founding { .. } => panic!("opening completes a bootstrap"),
            }
        }
    }
}

#[test]
fn lock_rejects_a_second_process() {
    let disk = MemDisk::new();
    let dir = open(&disk).unwrap();
    let second = open(&disk).err().expect("locked");
    assert_eq!(second, HomeError::Locked { path: "lock".into() });
    drop(dir);
    assert!(open(&disk).is_ok());
}

#[test]
fn wrong_node_name_is_rejected() {
    let disk = MemDisk::new();
    drop(open(&disk).unwrap());
    let before = disk.files();
    let text = rejection(DataDir::open(disk.clone(), &options("b", 7)));
    assert!(text.contains("`a`") && text.contains("`b`"), "{text}");
    assert_eq!(disk.files(), before);
}

#[test]
fn missing_log_is_rejected_and_not_recreated() {
    let disk = MemDisk::new();
    drop(open(&disk).unwrap());
    let mut files = disk.files();
    files.retain(|path, _| !path.starts_with("log/"));
    let disk = MemDisk::from_files(files.clone());
    let text = rejection(open(&disk));
    assert!(
        text.contains("gone")
            && text.contains("put back the data directory")
            && text.contains("replace this member"),
        "{text}"
    );
    assert_eq!(disk.files(), files);
}

#[test]
fn log_of_another_member_is_rejected() {
    let (one, other) = (MemDisk::new(), MemDisk::new());
    drop(open(&one).unwrap());
    drop(DataDir::open(other.clone(), &options("a", 8)).unwrap());
    let mut files = one.files();
    files.retain(|path, _| !path.starts_with("log/"));
    files.extend(other.files().into_iter().filter(|(path, _)| path.starts_with("log/")));
    let disk = MemDisk::from_files(files.clone());
    let text = rejection(open(&disk));
    assert!(text.contains(&MemberId(7).to_string()), "{text}");
    assert!(text.contains(&MemberId(8).to_string()), "{text}");
    assert_eq!(disk.files(), files);
}

#[test]
fn nonempty_log_without_identity_is_rejected() {
    let disk = MemDisk::new();
    open(&disk).unwrap().bootstrap(ClusterId(5), 6, three()).unwrap();
    disk.unlink("identity").unwrap();
    let before = disk.files();
    let text = rejection(open(&disk));
    assert!(text.contains("identity file is gone"), "{text}");
    assert_eq!(disk.files(), before, "nothing was changed, as it says");
}

#[test]
fn newer_formats_are_rejected_unmodified() {
    let disk = MemDisk::new();
    drop(open(&disk).unwrap());
    let segment = disk.files().into_keys().find(|p| p.starts_with("log/0")).unwrap();
    // A segment header has two copies.
    for (path, places, newer, ours) in
        [("identity".to_owned(), vec![8], 2, 1), (segment, vec![8, 4096 + 8], 3, 2)]
    {
        let disk = MemDisk::from_files(disk.files());
        let file = disk.open(&path, Mode::Write).unwrap();
        places.iter().for_each(|place| file.write_at(*place, &[newer]).unwrap());
        let before = disk.files();
        let text = open(&disk).err().expect("refused").to_string();
        let (theirs, ours) = (format!("format {newer}"), format!("reads {ours}"));
        assert!(text.contains(&theirs) && text.contains(&ours), "{text}");
        assert_eq!(disk.files(), before);
    }
}

/// A bootstrapped directory whose last entry is corrupt. With `headers_too`, the newest segment's
/// header is corrupt as well.
fn corrupt_dir(headers_too: bool) -> MemDisk {
    let disk = MemDisk::new();
    open(&disk).unwrap().bootstrap(ClusterId(5), 6, three()).unwrap();
    drop(open(&disk).unwrap());
    let all: Vec<_> = crate::inspect::records(&disk).unwrap().map(Result::unwrap).collect();
    let entry = all.iter().rfind(|r| r.kind == "entry").unwrap();
    disk.flip_bit(&entry.file, entry.offset + 40, 0).unwrap();
    if headers_too {
        let newest = disk.files().into_keys().rfind(|p| p.starts_with("log/0")).unwrap();
        // Without either copy of the header, the records' position in the log is unknown.
        for at in [8, 4096 + 8] {
            disk.flip_bit(&newest, at + 40, 1).unwrap();
        }
    }
    disk
}

#[test]
fn open_reports_a_corrupt_entry() {
    let disk = corrupt_dir(false);
    let mut dir = open(&disk).unwrap();
    let found = dir.log().recovered();
    assert_eq!((found.fenced, found.last), (None, LogId::new(1, 1)));
    assert_eq!(found.corrupt.iter().map(|h| h.index.0).collect::<Vec<_>>(), [1]);
    assert!(dir.is_formed());
}

#[test]
fn fenced_directory_opens_read_only() {
    let disk = corrupt_dir(true);
    let before = disk.files();
    let mut dir = open(&disk).unwrap();
    let found = dir.log().recovered();
    assert!(found.fenced.is_some() && dir.is_formed());
    let append = Entries::default();
    let write = Persist { seq: Seq(1), truncate_from: None, append, hard: None };
    assert_matches!(dir.log().persist(&[write]), Err(LogFault::Fenced { .. }));
    assert_matches!(dir.log().watermark(Index(1)), Err(LogFault::Fenced { .. }));
    drop(dir);
    assert_eq!(disk.files(), before);
}

#[test]
fn bootstrap_rewrites_a_corrupt_first_entry() {
    let disk = corrupt_dir(false);
    let mut identity = Identity::read(&disk).unwrap().expect("there");
    identity.state = IdentityState::Founding { membership: three() };
    identity.write(&disk).unwrap();
    let mut dir = open(&disk).unwrap();
    let found = dir.log().recovered();
    assert!(found.corrupt.is_empty() && dir.is_formed());
    assert_eq!(found.memberships, [(Index(1), three())]);
}

#[test]
fn fenced_directory_without_cluster_is_rejected() {
    let disk = corrupt_dir(true);
    let mut identity = Identity::read(&disk).unwrap().expect("there");
    identity.state = IdentityState::Founding { membership: three() };
    identity.write(&disk).unwrap();
    let before = disk.files();
    let fault = open(&disk).err().expect("must be rejected");
    assert_matches!(fault, HomeError::Log(LogFault::Fenced { .. }));
    assert_eq!(disk.files(), before);
}

#[test]
fn directory_of_another_group_is_rejected() {
    let machine = MemDisk::new();
    let of = |group| machine.within(&group_dir(group)).unwrap();
    for group in 0..3 {
        let member = options("a", 7 + group);
        let mut dir = DataDir::open_group(of(group), group, &member).unwrap();
        dir.adopt(ClusterId(5), 6).unwrap();
        assert_eq!(dir.identity().member, MemberId(7 + group));
    }
    // All three are on one disk, and each has its own lock, identity and log.
    let files = machine.files();
    for path in ["identity", "groups/1/identity", "groups/2/identity", "groups/2/lock"] {
        assert!(files.contains_key(path), "{path}");
    }
    // An operator swaps entire directories, or only their logs.
    let text = rejection(DataDir::open_group(of(2), 1, &options("a", 7)));
    assert!(text.contains("in group 2") && text.contains("of group 1"), "{text}");
    let text = rejection(DataDir::open(of(2), &options("a", 7)));
    assert!(text.contains("in group 2") && text.contains("of group 0"), "{text}");
    of(1).rename("log", "own").unwrap();
    machine.rename("groups/2/log", "groups/1/log").unwrap();
    let before = machine.files();
    let text = rejection(DataDir::open_group(of(1), 1, &options("a", 7)));
    assert!(text.contains("in group 2") && text.contains("of group 1"), "{text}");
    assert_eq!(machine.files(), before);
}

/// Replacing the node would remove it from all groups.
#[test]
fn lost_log_of_additional_group_affects_only_that_group() {
    let disk = MemDisk::new();
    drop(DataDir::open_group(disk.clone(), 1, &options("a", 7)).unwrap());
    let mut files = disk.files();
    files.retain(|path, _| !path.starts_with("log/"));
    let text = rejection(DataDir::open_group(MemDisk::from_files(files), 1, &options("a", 7)));
    assert!(text.contains("this group alone") && !text.contains("replace this member"), "{text}");
}
