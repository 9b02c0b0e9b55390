//! Which peers of another history are rivals, and which of them keep a member from serving.

use crate::world::{SECOND, members_of};
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::rivals::Served::{BeforeStart, Never, SinceStart, Unknown, Yields};
use holdfast_consensus::rivals::{RESTORED_ABOVE, Rivals, Source, descendant};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Term};

const OWN: ClusterId = ClusterId(7 << 32);
/// It has the lineage of [`OWN`].
const RELATIVE: ClusterId = ClusterId(7 << 32 | 1);
const STRANGER: ClusterId = ClusterId(8 << 32);

/// Member `n` of a cluster with these voters, whose log has ten entries.
pub(crate) fn hello(n: u64, cluster: ClusterId, voters: &[u64]) -> Hello {
    Hello {
        protocol: 1,
        name: format!("n{n}"),
        member: MemberId(n),
        cluster,
        epoch: 0,
        group: 0,
        boot: 1,
        term: Term(1),
        durable: LogId::new(1, 10),
        commit: Index(10),
        initial_members: None,
        membership: members_of(voters, &[]),
        http: String::new(),
        build: String::new(),
        newest_type: 0,
        volume: 0,
    }
}

fn restored(entries: u64, hello: Hello) -> Hello {
    Hello { durable: LogId::new(1, RESTORED_ABOVE.0 + entries), ..hello }
}

fn ahead(hello: Hello) -> Hello {
    Hello { commit: Index(11), ..hello }
}

#[test]
fn a_restored_cluster_inherits_the_middle_of_its_id() {
    let all = ClusterId(u128::MAX);
    assert_eq!(descendant(all, ClusterId(0)).0, 0x0000_0000_ffff_ffff_ffff_ffff_0000_0000);
    assert_eq!(descendant(ClusterId(0), all).0, 0xffff_ffff_0000_0000_0000_0000_ffff_ffff);
}

#[test]
fn a_rival_has_another_history_and_a_relation_to_this_cluster_or_has_removed_its_sole_voter() {
    let me = hello(1, OWN, &[1, 2]);
    let sole = hello(1, OWN, &[1]);
    for (me, peer, is_rival) in [
        (&me, hello(2, OWN, &[1, 2]), false),
        (&me, hello(2, ClusterId(0), &[]), false),
        (&me, hello(2, STRANGER, &[2]), true),
        (&me, Hello { epoch: 1, ..hello(2, OWN, &[2]) }, true),
        (&me, hello(3, STRANGER, &[3]), false),
        (&me, hello(3, STRANGER, &[1, 3]), true),
        (&me, hello(3, STRANGER, &[3, 8]), true),
        (&me, hello(3, RELATIVE, &[3]), true),
        (&me, restored(0, hello(3, STRANGER, &[3])), true),
        (&restored(0, me.clone()), restored(0, hello(3, STRANGER, &[3])), false),
        (&sole, ahead(hello(2, OWN, &[2])), true),
        (&sole, hello(2, OWN, &[2]), false),
        (&sole, ahead(hello(2, OWN, &[1, 2])), false),
        (&sole, ahead(hello(2, OWN, &[])), false),
        (&sole, ahead(hello(2, STRANGER, &[2])), false),
        (&me, ahead(hello(2, OWN, &[2])), false),
    ] {
        let mut rivals = Rivals::new(vec!["n8".into()]);
        rivals.source = Some(Source { cluster: RELATIVE, epoch: 0 });
        assert_eq!(rivals.observe(0, me, &peer, Unknown), is_rival, "{me:?}\n{peer:?}");
    }
}

#[test]
fn a_member_yields_to_the_running_cluster_that_it_has_come_from() {
    let sole = hello(1, OWN, &[1]);
    let copy = restored(5, sole.clone());
    let two_of =
        |cluster, voters: &[u64]| vec![hello(2, cluster, voters), hello(3, cluster, voters)];
    let as_far = two_of(RELATIVE, &[1, 2, 3]).into_iter().map(|it| restored(5, it)).collect();
    // This member, its peers and its source. Then how many displace it, now and once they have stopped.
    for (me, peers, source, expected) in [
        (&sole, vec![ahead(hello(2, OWN, &[2]))], None, [1, 1]),
        (&sole, two_of(STRANGER, &[1, 2, 3]), None, [2, 2]),
        (&sole, two_of(STRANGER, &[1, 2, 3, 4]), None, [2, 2]),
        (&sole, two_of(STRANGER, &[1, 2, 3, 4, 5]), None, [0, 0]),
        (&hello(1, OWN, &[1, 2]), two_of(RELATIVE, &[1, 2, 3]), None, [0, 0]),
        (&copy, two_of(RELATIVE, &[1, 2, 3]), None, [2, 0]),
        (&copy, two_of(RELATIVE, &[1, 2, 3, 4]), None, [0, 0]),
        (&copy, as_far, None, [0, 0]),
        (&copy, two_of(STRANGER, &[1, 2, 3]), None, [0, 0]),
        (&copy, vec![hello(8, RELATIVE, &[8])], None, [0, 0]),
        (&copy, vec![hello(8, STRANGER, &[8])], Some(STRANGER), [1, 0]),
    ] {
        let mut rivals = Rivals::new(vec!["n8".into()]);
        rivals.source = source.map(|cluster| Source { cluster, epoch: 0 });
        assert!(peers.iter().all(|peer| rivals.observe(SECOND, me, peer, Unknown)));
        let displacing = [11 * SECOND - 1, 11 * SECOND].map(|now| rivals.displacing(now, me).len());
        assert_eq!(displacing, expected, "{me:?}\n{peers:?}");
    }
}

#[test]
fn a_rival_is_remembered_until_it_changes_or_falls_silent_and_there_are_at_most_64() {
    let me = hello(1, OWN, &[1, 2]);
    let mut rivals = Rivals::new(Vec::new());
    rivals.observe(0, &me, &hello(2, STRANGER, &[2]), Unknown);
    assert_eq!((rivals.names(0), rivals.other_restore(0)), (vec!["n2".into()], Some("n2".into())));
    rivals.source = Some(Source { cluster: STRANGER, epoch: 0 });
    assert_eq!(rivals.other_restore(0), None);
    rivals.observe(0, &me, &hello(2, OWN, &[1, 2]), Unknown);
    assert!(rivals.names(0).is_empty());
    let mut observe = |now, n| rivals.observe(now, &me, &hello(n, STRANGER, &[1]), Unknown);
    assert!((10..74).all(|n| observe(SECOND, n)));
    assert_eq!([11 * SECOND - 1, 11 * SECOND].map(|now| observe(now, 99)), [false, true]);
}

fn original(n: u64) -> Hello {
    hello(n, OWN, &[1, 2, 3])
}

fn recovered() -> Hello {
    restored(5, hello(4, RELATIVE, &[4]))
}

#[test]
fn a_starting_member_yields_to_a_descendant_that_has_served_even_after_it_has_fallen_silent() {
    for (served, yields) in
        [(SinceStart, true), (BeforeStart, true), (Never, false), (Yields, false), (Unknown, false)]
    {
        let mut rivals = Rivals::new(Vec::new());
        rivals.recall_service();
        rivals.observe(0, &original(1), &recovered(), served);
        // A later handshake ends the memory of rivals that have fallen silent.
        rivals.observe(60 * SECOND, &original(1), &original(2), BeforeStart);
        assert_eq!(rivals.displacing(60 * SECOND, &original(1)).len(), usize::from(yields));
        assert_eq!(rivals.served() == Yields, yields, "{served:?}");
        rivals.observe(61 * SECOND, &original(1), &recovered(), Yields);
        assert!(rivals.displacing(61 * SECOND, &original(1)).is_empty());
    }
}

#[test]
fn a_descendant_stops_neither_a_serving_member_nor_one_that_rejoins_a_serving_quorum() {
    let me = original(1);
    let mut serving = Rivals::new(Vec::new());
    serving.on_ready();
    serving.observe(0, &me, &recovered(), SinceStart);
    assert!(serving.displacing(0, &me).is_empty());

    let mut starting = Rivals::new(Vec::new());
    starting.observe(0, &me, &recovered(), SinceStart);
    for (peer, served, yields) in [(2, SinceStart, 1), (3, BeforeStart, 1), (3, SinceStart, 0)] {
        starting.observe(0, &me, &original(peer), served);
        assert_eq!(starting.displacing(0, &me).len(), yields, "after n{peer}, {served:?}");
    }
}

#[test]
fn a_restored_member_that_has_served_yields_only_to_a_quorum_that_is_serving() {
    let me = recovered();
    for (has_served, source, yields) in [
        (true, BeforeStart, false),
        (true, SinceStart, true),
        (false, BeforeStart, true),
        (false, Yields, false),
    ] {
        let mut rivals = Rivals::new(vec!["n1".into()]);
        if has_served {
            rivals.recall_service();
        }
        rivals.observe(0, &me, &original(1), SinceStart);
        rivals.observe(0, &me, &original(2), source);
        assert_eq!(!rivals.displacing(0, &me).is_empty(), yields, "{has_served}, {source:?}");
    }
}

#[test]
fn a_member_that_has_just_joined_takes_no_restored_cluster_for_a_descendant() {
    let me = Hello { durable: LogId::default(), ..hello(2, OWN, &[]) };
    let mut rivals = Rivals::new(Vec::new());
    assert!(rivals.observe(0, &me, &recovered(), SinceStart));
    assert!(rivals.displacing(0, &me).is_empty());
}
