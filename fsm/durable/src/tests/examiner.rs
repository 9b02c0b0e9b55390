//! What a member concludes from its own hashes and from the verdicts.

use crate::examiner::{Examiner, Finding, Kind, Progress};
use crate::trial::{Trial, judge};
use Step::{Agreed, Cancel, Disputed, Hashed, Install, Restart, Tried};
use holdfast_consensus::Index;
use holdfast_consensus::verdict::Verdict;
use holdfast_disk::MemDisk;

/// The first number is the index of the entry, and the second is a hash.
#[derive(Copy, Clone, Debug)]
enum Step {
    Hashed(u64, u64),
    Tried(u64, u64),
    Agreed(u64, u64),
    Disputed(u64),
    Install,
    Cancel,
    Restart,
}

fn attached(disk: &MemDisk, is_new: bool) -> Examiner {
    let examiner = Examiner::default();
    examiner.attach(disk, is_new, |_, job| job()).unwrap();
    examiner
}

/// A new member after these steps.
fn after(steps: &[Step]) -> Examiner {
    let disk = MemDisk::new();
    let mut examiner = attached(&disk, true);
    for step in steps {
        let compute = |kind, at, hash| {
            examiner.reserve(kind, Index(at)).unwrap().start(Box::new(move |_| Ok(hash)));
        };
        match *step {
            Hashed(at, hash) => compute(Kind::Hash, at, hash),
            Tried(at, hash) => compute(Kind::Trial, at, hash),
            Agreed(at, hash) => examiner.on_verdict(Index(at), Verdict::Agreed(hash)),
            Disputed(at) => examiner.on_verdict(Index(at), Verdict::Disputed),
            Install => examiner.before_install(&disk).unwrap(),
            Cancel => examiner.cancel(),
            Restart => {
                examiner.store_standing(&disk).unwrap();
                examiner = attached(&disk, false);
            }
        }
    }
    examiner
}

#[test]
fn only_a_verdict_on_its_own_hash_confirms_or_condemns_a_state() {
    // The steps, the finding, the number of the doubt, and whether the member is a witness.
    let cases: [(&[Step], _, _, _); 19] = [
        (&[], "", None, true),
        (&[Restart], "", Some(0), true),
        (&[Restart, Hashed(5, 1), Agreed(5, 1)], "", None, true),
        (&[Hashed(5, 1), Agreed(5, 2)], "diverged", Some(0), true),
        (&[Hashed(4, 1), Agreed(5, 2)], "", Some(0), true),
        (&[Tried(5, 1), Agreed(5, 2)], "", Some(0), true),
        (&[Disputed(5), Disputed(6)], "disputed", Some(1), true),
        (&[Disputed(5), Restart], "disputed", Some(0), true),
        (&[Disputed(5), Hashed(4, 1), Agreed(4, 1)], "disputed", Some(1), true),
        (&[Disputed(5), Hashed(5, 1), Agreed(5, 1)], "", None, true),
        (&[Hashed(5, 1), Agreed(5, 1), Disputed(5)], "", None, true),
        (&[Hashed(5, 1), Agreed(5, 1), Disputed(6)], "disputed", Some(1), true),
        (&[Hashed(5, 1), Install, Agreed(5, 2)], "", Some(1), false),
        (&[Install, Restart], "", Some(0), false),
        (&[Install, Hashed(5, 1), Agreed(5, 1)], "", None, true),
        (&[Hashed(5, 1), Cancel], "", Some(0), true),
        (&[Hashed(5, 1), Agreed(5, 1), Cancel], "", None, true),
        (&[Tried(5, 1), Cancel], "", None, true),
        (&[Restart, Cancel], "", Some(0), true),
    ];
    for (steps, expected, doubt, is_witness) in cases {
        let examiner = after(steps);
        let finding = match examiner.finding() {
            Some(Finding::Diverged(_)) => "diverged",
            Some(Finding::Disputed(_)) => "disputed",
            None => "",
        };
        let found = (finding, examiner.doubt(), examiner.is_witness());
        assert_eq!(found, (expected, doubt, is_witness), "{steps:?}");
    }
}

#[test]
fn a_dispute_shows_the_hash_of_the_member_until_it_is_forgotten() {
    let examiner = after(&[Hashed(4, 1), Agreed(4, 1), Tried(5, 2), Hashed(6, 10), Disputed(6)]);
    let Some(Finding::Disputed(text)) = examiner.finding() else { panic!("no dispute") };
    assert!(text.contains("at entry i6") && text.contains("is 000000000000000a"), "{text}");
    assert_eq!(examiner.last_hash(), Some((Index(6), 10)));
    assert_eq!((examiner.agreed_at(), examiner.last_trial()), (Index(4), Some(Index(5))));
    examiner.forget_dispute();
    assert_eq!(examiner.finding(), None);
}

#[test]
fn one_job_of_each_kind_runs_and_a_cancelled_or_dropped_one_abstains() {
    let examiner = after(&[Restart, Hashed(1, 7)]);
    let progress = || [1, 2, 3, 4].map(|at| examiner.progress(Index(at)));
    let done = Progress::Done(Ok(7));
    let hash = examiner.reserve(Kind::Hash, Index(2)).unwrap();
    assert!(examiner.reserve(Kind::Hash, Index(3)).is_none());
    drop(examiner.reserve(Kind::Trial, Index(4)).unwrap());
    assert_eq!(
        progress(),
        [done.clone(), Progress::Running, Progress::Abstains, Progress::Abstains]
    );
    assert_eq!(examiner.doubt(), None, "the answer is on its way");
    examiner.cancel();
    hash.start(Box::new(|_| Ok(7)));
    assert_eq!(progress(), [done, Progress::Abstains, Progress::Abstains, Progress::Abstains]);
    assert_eq!(examiner.doubt(), Some(0));
}

#[test]
fn sixteen_results_are_kept() {
    for (count, oldest) in [(16, 1), (17, 2), (18, 3)] {
        let examiner = after(&Vec::from_iter((1..=count).map(|at| Hashed(at, 0))));
        let is_kept = |at: &u64| examiner.progress(Index(*at)) != Progress::Abstains;
        assert!((1..=count).filter(is_kept).eq(oldest..=count), "{count}");
    }
}

#[test]
fn an_upgrade_needs_trials_that_succeed_and_agree() {
    let cases: [(Trial, _, _); 4] = [
        (Ok(1), true, None),
        (Ok(2), false, None),
        (Ok(2), true, Some("n2 would have another state than n1 after the upgrade")),
        (Err("it panics".into()), false, Some("n2 cannot upgrade, because it panics")),
    ];
    for (second, is_compared, expected) in cases {
        let judged = judge(&[("n1".into(), Ok(1)), ("n2".into(), second)], is_compared);
        let text = judged.err().map(|it| it.to_string());
        assert_eq!(text.as_ref().and_then(|it| it.split('.').next()), expected);
    }
}
