//! How a node judges its peers and their brokers.

use crate::host::{Host, SECOND, voters};
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Term};
use holdfast_controller::Peer;
use holdfast_controller::records::brokers::{Registration, member_named, renewable_key};

#[test]
fn a_peer_is_empty_without_a_cluster_or_with_only_the_id_of_this_one() {
    for (cluster, members, durable, connections, is_empty) in [
        (0, 3, 5, 1, true),
        (7, 0, 0, 2, true),
        (8, 0, 0, 0, false),
        (7, 3, 0, 1, false),
        (7, 0, 5, 1, false),
    ] {
        let hello = Hello {
            protocol: 1,
            name: "n2".into(),
            member: MemberId(2),
            cluster: ClusterId(cluster),
            epoch: 0,
            group: 0,
            boot: 1,
            term: Term(0),
            durable: LogId::new(0, durable),
            commit: Index(0),
            initial_members: None,
            membership: voters(1..=members),
            http: String::new(),
            build: String::new(),
            newest_type: 0,
            volume: 2,
        };
        let peer = Peer::new(hello, connections, ClusterId(7), false);
        assert_eq!((peer.is_empty, peer.is_connected), (is_empty, connections != 0), "{peer:?}");
    }
}

#[test]
fn a_leader_is_new_for_two_election_timeouts_unless_it_has_heard_from_all() {
    for (led_for, term, silent, expected) in [
        (0, 1, Some(0), false),
        (0, 2, Some(0), true),
        (0, 1, Some(6 * SECOND), false),
        (0, 1, Some(6 * SECOND + 1), true),
        (6 * SECOND - 1, 1, None, true),
        (6 * SECOND, 2, None, false),
    ] {
        let mut host = Host::new();
        host.set_peer(3, true, silent);
        host.observed.election_timeout = 3 * SECOND;
        host.observed.term = Term(term);
        host.observed.leader_since = Some(host.observed.now - led_for);
        assert_eq!(host.observed.is_new_leader(), expected, "{led_for} {term} {silent:?}");
    }
}

#[test]
fn a_broker_belongs_to_the_voter_of_its_name_and_stops_before_its_lease_ends() {
    let mut members = voters(1..=2);
    members.names.insert(MemberId(9), "n2".into());
    assert_eq!(["n2", "n3"].map(|name| member_named(name, &members)), [Some(MemberId(2)), None]);
    let registration = Registration { lease_ms: 30_000, ..Registration::default() };
    assert_eq!((registration.serves_for_ms(), registration.beats_every_ms()), (24_000, 5_000));
    assert_eq!(renewable_key("n1"), "_holdfast/brokers/renewable/n1");
}
