//! Decides whether the remaining faults or a bug caused a stalled run.
//!
//! Like TigerBeetle's simulator, it uses ground truth. Raft guarantees progress (5.6, 9.1) if a
//! majority of voters is running, connected, has disk space and has all committed entries. A stall
//! is then a bug.

use super::quorum::Quorum;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The state of one voter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fact {
    /// Its name.
    pub name: String,
    /// Its process is running and not paused.
    pub runs: bool,
    /// It is fenced, or refused to start because of corruption.
    pub fenced: bool,
    /// Its disk accepts writes.
    pub has_space: bool,
    /// It durably has all committed entries, counting corrupt ones.
    pub holds: bool,
    /// The committed part of its log. Empty by default.
    pub keeps: Option<RangeInclusive<u64>>,
    /// Corrupt entries, which peers must repair before it can lead.
    pub damaged: BTreeSet<u64>,
    /// For corrupt entries whose identity is lost: a later entry that the repairing peer must also
    /// have, to show that the logs match.
    pub anchors: BTreeMap<u64, u64>,
    /// For each voter, whether messages pass in both directions.
    pub reaches: Vec<bool>,
}

impl Fact {
    /// True if it can take part in a majority.
    const fn can_vote(&self) -> bool {
        self.runs && self.has_space && !self.fenced
    }

    /// True if it has an intact copy of this entry.
    fn has_intact(&self, index: u64) -> bool {
        self.keeps.as_ref().is_some_and(|keeps| keeps.contains(&index))
            && !self.damaged.contains(&index)
    }
}

/// The cause of a stall, with an explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blame {
    /// No majority could make progress.
    Faults(String),
    /// This majority could make progress, so the stall is a bug.
    Code(String),
}

/// Finds the cause of a stall from the state of at most 16 voters. `halves` lists the voter sets by
/// position, and each set needs a majority.
#[must_use]
pub fn blame(voters: &[Fact], halves: &[Vec<usize>]) -> Blame {
    let votes = |v: &usize| halves.iter().any(|half| half.contains(v));
    let able: Vec<usize> =
        (0..voters.len()).filter(votes).filter(|v| voters[*v].can_vote()).collect();
    let names = |group: &[usize]| {
        group.iter().map(|v| voters[*v].name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let lacks_majority = |group: &[usize]| {
        let agree = |half: &&Vec<usize>| half.iter().filter(|v| group.contains(v)).count();
        halves.iter().find(|half| agree(half) < Quorum::Both.size(half.len()))
    };
    if let Some(half) = lacks_majority(&able) {
        return Blame::Faults(too_few(voters, half));
    }
    let mut connected = false;
    for mask in 0u32..1 << able.len() {
        let group: Vec<usize> =
            (0..able.len()).filter(|n| mask >> n & 1 == 1).map(|n| able[n]).collect();
        let reach = |a: usize, b: usize| voters[a].reaches.get(b).copied().unwrap_or(a == b);
        let together = group.iter().all(|a| group.iter().all(|b| reach(*a, *b)));
        if lacks_majority(&group).is_some() || !together {
            continue;
        }
        connected = true;
        let can_lead = |v: usize| {
            let is_repairable = |index: &u64| {
                let anchor = voters[v].anchors.get(index);
                let has_anchor = |o: &Fact| {
                    anchor.is_none_or(|a| o.keeps.as_ref().is_some_and(|keeps| keeps.contains(a)))
                };
                group.iter().any(|o| voters[*o].has_intact(*index) && has_anchor(&voters[*o]))
            };
            voters[v].holds && voters[v].damaged.iter().all(is_repairable)
        };
        if let Some(holder) = group.iter().find(|v| can_lead(**v)) {
            return Blame::Code(format!(
                "faults do not explain the stall: {} are running, connected and have disk \
                 space, and {} has all committed entries",
                names(&group),
                voters[*holder].name
            ));
        }
    }
    Blame::Faults(match connected {
        true => format!(
            "faults explain the stall: among {}, no member of a connected majority has \
             all committed entries",
            names(&able)
        ),
        false => format!("faults explain the stall: no majority of {} is connected", names(&able)),
    })
}

/// Explains why this voter set has no available majority.
fn too_few(voters: &[Fact], half: &[usize]) -> String {
    let unable = half.iter().map(|v| &voters[*v]).filter(|voter| !voter.can_vote());
    let why = unable.map(|voter| {
        let what = match (voter.fenced, voter.runs) {
            (true, _) => "is fenced",
            (false, true) => "has no disk space",
            (false, false) => "is down",
        };
        format!("{} {what}", voter.name)
    });
    let why = why.collect::<Vec<_>>().join(", ");
    let (needed, all) = (Quorum::Both.size(half.len()), half.len());
    format!("faults explain the stall: {needed} of {all} voters are needed, {why}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    /// Finds the cause of a stall with a single voter set.
    fn blame(voters: &[Fact]) -> Blame {
        super::blame(voters, &[(0..voters.len()).collect()])
    }

    fn voters(count: usize) -> Vec<Fact> {
        let fact = |n: usize| Fact {
            name: format!("n{}", n + 1),
            runs: true,
            has_space: true,
            holds: n == 0,
            reaches: vec![true; count],
            ..Fact::default()
        };
        (0..count).map(fact).collect()
    }

    fn excused(voters: &[Fact]) -> bool {
        matches!(blame(voters), Blame::Faults(_))
    }

    #[test]
    fn stall_with_a_healthy_majority_is_a_bug() {
        let mut three = voters(3);
        assert!(!excused(&three));
        three[2].runs = false;
        let Blame::Code(why) = blame(&three) else { panic!("two of three suffice") };
        assert!(why.contains("n1, n2 are running") && why.contains("n1 has all"), "{why}");
        three[1].has_space = false;
        let Blame::Faults(why) = blame(&three) else { panic!("one of three cannot") };
        assert!(why.contains("n2 has no disk space, n3 is down"), "{why}");
    }

    #[test]
    fn each_voter_set_needs_a_majority() {
        let mut five = voters(5);
        let joint = [vec![0, 1, 2], vec![0, 3]];
        assert_matches!(super::blame(&five, &joint), Blame::Code(_));
        five[3].runs = false;
        let Blame::Faults(why) = super::blame(&five, &joint) else { panic!("half of two") };
        assert!(why.contains("2 of 2 voters are needed, n4 is down"), "{why}");
        let alone = super::blame(&five, &joint[..1]);
        let Blame::Code(why) = alone else { panic!("n4 is none of these") };
        assert!(!why.contains("n5"), "{why}");
    }

    #[test]
    fn fencing_and_unrepairable_corruption_explain_a_stall() {
        let mut three = voters(3);
        three[2].fenced = true;
        assert!(!excused(&three), "two of three suffice");
        three[0].damaged = [4, 6].into();
        assert!(excused(&three), "no peer has what n1 lost");
        three[1].keeps = Some(1..=5);
        assert!(excused(&three), "no peer has entry 6");
        three[1].keeps = Some(1..=6);
        assert!(!excused(&three), "n2 repairs both");
        three[1].damaged = [6].into();
        assert!(excused(&three), "both have lost entry 6");
        three[1].damaged.clear();
        three[1].fenced = true;
        let Blame::Faults(why) = blame(&three) else { panic!("one of three cannot") };
        assert!(why.contains("n2 is fenced, n3 is fenced"), "{why}");
    }

    #[test]
    fn unidentified_entry_needs_a_peer_with_its_anchor() {
        let mut three = voters(3);
        three[2].runs = false;
        three[0].damaged = [4].into();
        three[0].anchors = [(4, 5)].into();
        three[1].keeps = Some(1..=4);
        assert!(excused(&three), "n2 cannot know that its entry 4 is the same");
        three[1].keeps = Some(1..=5);
        assert!(!excused(&three), "n2 repairs it, and n1 leads");
    }

    #[test]
    fn disconnected_or_outdated_majority_explains_a_stall() {
        let mut three = voters(3);
        for (a, b) in [(0, 1), (1, 2), (0, 2)] {
            three[a].reaches[b] = false;
        }
        assert!(excused(&three), "no two reach each other");
        three[0].reaches[1] = true;
        three[1].reaches[0] = true;
        assert!(!excused(&three));
        let mut lost = voters(3);
        lost[0].runs = false;
        assert!(excused(&lost), "only n1 holds it");
        lost[1].holds = true;
        assert!(!excused(&lost));
    }
}
