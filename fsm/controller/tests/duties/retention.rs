use crate::host::{Host, SECOND};
use holdfast_controller::Duty;
use holdfast_controller::retention::Retention;
use holdfast_fsm::streams::{APPENDED_MAX, Append, Settings, StreamCommand, StreamOperation};
use holdfast_fsm::view::{LIST_MAX, Position};

/// Returns a host whose stream has more events than one trim removes.
fn with_events(retention_ms: u64) -> Host {
    let mut host = Host::new();
    let settings = Settings { retention_ms: Some(retention_ms), ..Settings::default() };
    let create = StreamCommand::Create { name: "s".into(), settings, at_ms: 1 };
    let events = vec!["event".into(); APPENDED_MAX];
    let deed = StreamOperation::Append(Append { events, ..Append::default() });
    let append = StreamCommand::With { name: "s".into(), incarnation: None, deed };
    for command in [&create, &append, &append, &append] {
        host.commit(command.encode(None, 0).expect("encodes"));
    }
    host
}

fn events(host: &Host) -> usize {
    let read = host.view.events("s", &Position::After(0), LIST_MAX).expect("read");
    read.value.expect("the stream exists").events.len()
}

#[test]
fn events_stay_for_their_retention_and_are_then_removed_within_one_poll() {
    let (mut host, mut retention) = (with_events(3000), Retention::default());
    host.run(&mut retention, 3 * SECOND);
    assert_eq!((host.proposed.len(), events(&host)), (0, 3 * APPENDED_MAX));
    host.run(&mut retention, Retention::POLL);
    assert_eq!(events(&host), 0);
    let trims = host.proposed.len();
    host.run(&mut retention, 120 * SECOND);
    assert_eq!(host.proposed.len(), trims, "an empty stream needs no entries");
}

#[test]
fn only_the_leader_records_log_time_while_events_wait() {
    for (is_leader, entries) in [(false, 0), (true, 2)] {
        let mut host = with_events(3_600_000);
        host.observed.is_leader = is_leader;
        host.run(&mut Retention::default(), 130 * SECOND);
        assert_eq!((host.proposed.len(), events(&host)), (entries, 3 * APPENDED_MAX));
    }
}
