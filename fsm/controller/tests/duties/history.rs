use crate::host::{Host, SECOND};
use holdfast_controller::history::History;
use holdfast_controller::records::{Codec, Rules};
use holdfast_controller::{Duty, Proposal};
use holdfast_fsm::mvcc::{Head, MvccCommand};

fn with_history() -> (Host, History) {
    let mut host = Host::new();
    host.commit(MvccCommand::Enable.encode(0).expect("encodes"));
    (host, History::default())
}

fn head(host: &Host) -> Head {
    host.view.history().expect("read").value.expect("history is on")
}

#[test]
fn leases_expire_within_one_poll_and_an_idle_leader_records_log_time_until_then() {
    let (mut host, mut duty) = with_history();
    for lease in 1..=300 {
        host.commit(MvccCommand::Grant { lease, ttl: 11 }.encode(0).unwrap());
    }
    host.run(&mut duty, 11 * SECOND);
    assert_eq!(host.proposed, vec![Proposal::History(MvccCommand::Renew(Vec::new())); 2]);
    host.run(&mut duty, History::POLL);
    assert_eq!(head(&host).leases, 0);
    host.run(&mut duty, 60 * SECOND);
    assert_eq!(host.proposed.len(), 302);
}

#[test]
fn history_is_trimmed_to_its_size_at_once_and_to_its_age_later() {
    let (mut host, mut duty) = with_history();
    host.put(Rules::KEY, Rules { keep_history_bytes: Some(100_000), ..Rules::default() }.encode());
    (0..3000).for_each(|_| host.put("k", "v"));
    host.run(&mut duty, History::POLL);
    let trimmed = head(&host);
    assert!((99_000..=100_000).contains(&trimmed.bytes), "{trimmed:?}");
    let Proposal::History(MvccCommand::Trim(aim)) = host.proposed[0] else { panic!("it trims") };
    assert_eq!(aim.bytes, 99_610, "a trim aims one part in 256 below the limit");
    host.proposed.clear();
    host.run(&mut duty, 900 * SECOND);
    assert_eq!(head(&host), trimmed);
    host.run(&mut duty, 60 * SECOND);
    assert_eq!((head(&host).floor, head(&host).rows), (trimmed.revision, 2));
    assert_eq!(host.proposed.len(), 1);
}
