//! What a member may propose, for each state of the cluster and each build of its peer.

use super::evolution::{new, runs};
use super::{Lines, Machine, apply};
use crate::application::{App, Context};
use crate::internal::{Announcement, Gate, Reading, Rejection, Unsupported, decode_command};
use crate::{encode, entry};
use bytes::Bytes;
use holdfast_consensus::traits::StateMachine;
use serde::{Deserialize, Serialize};

/// A command is the version that it needs. Version 3 cannot migrate.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Counter<const VERSION: u16>(u64);

impl<const VERSION: u16> App for Counter<VERSION> {
    type Command = u16;
    type Reply = (u64, u128, u16);
    const NAME: &'static str = "counter";
    const VERSION: u16 = VERSION;

    fn needs(command: &u16) -> u16 {
        *command
    }

    fn apply(&mut self, _: u16, context: &Context) -> Self::Reply {
        self.0 += 1;
        (context.index(), context.time().as_micros(), context.version())
    }

    fn migrate(&mut self, context: &Context) {
        assert!(context.version() < 3, "a bug in the migration");
    }
}

pub(super) fn start<const VERSION: u16>() -> Bytes {
    entry::start::<Counter<VERSION>>(0).unwrap()
}

/// A member of version 1 that has applied these entries.
pub(super) fn member(entries: &[Bytes]) -> Machine<Counter<1>> {
    let mut machine = new();
    apply(&mut machine, entries).unwrap();
    machine
}

fn gate(machine: &Machine<Counter<1>>, peer: Option<Announcement>) -> Gate<Counter<1>> {
    Gate::new(&machine.view(), vec![("n1".into(), Some(runs::<Counter<1>>())), ("n2".into(), peer)])
}

/// Versions 0, 1 and 2, another application, a release without names, and a peer that has announced nothing.
fn peers() -> [Option<Announcement>; 6] {
    [
        Some(runs::<Counter<0>>()),
        Some(runs::<Counter<1>>()),
        Some(runs::<Counter<2>>()),
        Some(runs::<Lines>()),
        Some(("0.1.3".into(), 0x200)),
        None,
    ]
}

#[test]
fn each_decision_depends_on_the_cluster_and_on_the_build_of_the_peer() {
    type Decision = fn(&Gate<Counter<1>>) -> bool;
    let clusters = [
        member(&[]),
        member(&[encode::<Counter<1>>(&0, 0).unwrap()]),
        member(&[start::<0>()]),
        member(&[start::<1>()]),
    ];
    // One word for each cluster: empty, without names, at version 0 and at version 1. One sign for each peer.
    let cases: [(_, Decision, _); 9] = [
        ("known", Gate::knows_all, "+++++- +++++- +++++- +++++-"),
        ("ready", |it| it.unready().is_empty(), "-+---- -+---- -++--- -++---"),
        ("prepares", |it| matches!(it.preparation(0), Ok(Some(_))), "-++--- -+---- -++--- ------"),
        ("asks", |it| it.other_builds() == [[1]], "------ ------ +-++++ +-+++-"),
        ("captures", |it| it.capture(0).is_ok(), "-+---- -+---- -+---- -+----"),
        ("judges", Gate::allows_verdicts, "------ ------ ------ -+----"),
        ("old command", |it| it.command(&0, None, 0).is_ok(), "++++++ ++++++ ++++++ ++++++"),
        (
            "with an id",
            |it| it.command(&0, Some(1.into()), 0).is_ok(),
            "+++++- +++++- ++++++ ++++++",
        ),
        ("new command", |it| it.command(&1, None, 0).is_ok(), "-++-+- -++-+- ------ ++++++"),
    ];
    for (name, decide, expected) in cases {
        let word =
            |cluster| peers().map(|peer| if decide(&gate(cluster, peer)) { "+" } else { "-" });
        assert_eq!(clusters.each_ref().map(|it| word(it).concat()).join(" "), expected, "{name}");
    }
}

#[test]
fn a_node_joins_only_if_it_can_read_the_state() {
    let admitted = |cluster: &[Bytes]| {
        let gate = gate(&member(cluster), None);
        Vec::from_iter(peers().iter().flatten().map(|peer| gate.admits(peer)))
    };
    assert_eq!(admitted(&[]), [true, true, true, false, true]);
    assert_eq!(admitted(&[start::<0>()]), [true, true, true, false, false]);
    // An application without `NAME` may have been renamed, but only in a later build.
    let unnamed = Gate::new(&new::<Lines>().view(), Vec::new());
    let own = runs::<Lines>().1;
    let renamed = [own, own + 1].map(|number| unnamed.admits(&(runs::<Counter<0>>().0, number)));
    assert_eq!(renamed, [false, true]);
}

#[test]
fn a_command_that_needs_the_upgrade_waits_unless_that_is_withheld() {
    let mut machine = member(&[start::<0>()]);
    let ready = |machine: &Machine<_>| gate(machine, Some(runs::<Counter<1>>()));
    assert!(matches!(ready(&machine).command(&1, None, 0), Err(Rejection::Pending)));
    assert!(matches!(ready(&machine).command(&2, None, 0), Err(Rejection::Invalid(_))));
    let why = Unsupported { member: "n2".into(), problem: "fails".into() };
    assert_eq!(machine.view().withhold_upgrade(Some(why)), None);
    assert_eq!(ready(&machine).command(&1, None, 0).unwrap_err().to_string(), "n2 fails");
    let upgrade = ready(&machine).preparation(0).unwrap().unwrap();
    apply(&mut machine, &[upgrade]).unwrap();
    assert_eq!(machine.view().summary().withheld, None);
    let command = ready(&machine).command(&1, None, 0).unwrap();
    assert_eq!(decode_command::<Counter<1>>(&command), Some(1));
    let results = apply(&mut machine, &[command]).unwrap();
    assert_eq!(crate::decode_reply::<Counter<1>>(&results[0]), Ok((3, 3, 1)));
}

#[test]
fn a_failed_reading_blames_the_member_with_the_earlier_build() {
    for (cluster, peer, blamed) in [
        (start::<0>(), runs::<Counter<0>>(), "n2 runs a build that lacks"),
        (start::<1>(), runs::<Counter<2>>(), "n1 runs an earlier build than n2"),
    ] {
        let gate = gate(&member(&[cluster]), Some(peer));
        let entry = gate.command(&0, None, 0).unwrap();
        assert!(gate.check_reading(1, &entry, Reading::Answered(Ok(()))).is_ok());
        let failed = gate.check_reading(1, &entry, Reading::Answered(Err("why".into())));
        assert!(failed.unwrap_err().to_string().starts_with(blamed), "{blamed}");
    }
}
