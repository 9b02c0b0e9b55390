use crate::common::replica::{COMPACTED, Replica, SECOND, all, delete, put};
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::mvcc::MvccCommand::{Compact, Trim};
use holdfast_fsm::mvcc::{KeyRange, KeyValue, Notification, Retention, WatchRequest, Watchers};
use std::assert_matches;

fn watch(replica: &Replica, keys: KeyRange, start: Option<u64>) -> Watchers {
    let mut watchers = Watchers::default();
    watchers
        .create(WatchRequest { start, progress: true, ..WatchRequest::of(keys) }, &replica.head());
    assert_matches!(watchers.poll(&replica.head()), Some(Notification::Created { id: 0, .. }));
    watchers
}

/// Describes everything that the stream sends, with the smallest possible pages.
fn sent(replica: &Replica, watchers: &mut Watchers) -> Vec<String> {
    let (head, mut sent) = (replica.head(), Vec::new());
    loop {
        sent.extend(std::iter::from_fn(|| watchers.poll(&head)));
        let Some(from) = watchers.wanted(&head) else { return sent.iter().map(describe).collect() };
        let page = replica.store.view().key_events(from..=u64::MAX, 0).expect("read").value;
        sent.extend(watchers.deliver(&page.expect("not trimmed")));
    }
}

fn describe(notification: &Notification) -> String {
    let value = |it: &Option<KeyValue>| it.as_ref().map_or('-', |it| char::from(it.value[0]));
    match notification {
        Notification::Events { revision, events, .. } => {
            events.iter().fold(format!("{revision}:"), |text, it| {
                format!("{text} {}{}", value(&it.previous), value(&it.current))
            })
        }
        Notification::Progress { revision, .. } => format!("progress {revision}"),
        Notification::Compacted { floor, .. } => format!("compacted {floor}"),
        other => format!("{other:?}"),
    }
}

/// etcd-io/etcd#18089 and #10681
#[test]
fn change_at_floor_includes_previous_value() {
    for (change, event) in [(delete(all()), "3: x-"), (put("a", "y", 0), "3: xy")] {
        let mut replica = Replica::new();
        for command in [put("a", "x", 0), change, put("b", "z", 0), Compact(3), Trim(COMPACTED)] {
            replica.commit(&command);
        }
        assert_eq!(sent(&replica, &mut watch(&replica, all(), Some(3))), [event, "4: -z"]);
        assert_eq!(sent(&replica, &mut watch(&replica, all(), Some(2))), ["compacted 3"]);
    }
}

/// etcd-io/etcd#15220
#[test]
fn progress_follows_all_earlier_events_and_no_revision_is_split() {
    let mut replica = Replica::new();
    let mut watchers = watch(&replica, all(), None);
    for command in [put("a", "x", 0), put("b", "y", 0), delete(all())] {
        replica.commit(&command);
    }
    watchers.tick(&replica.head());
    watchers.request_progress(&replica.head());
    let expected = ["progress 1", "2: -x", "3: -y", "4: x- y-", "progress 4"];
    assert_eq!(sent(&replica, &mut watchers), expected);
}

/// etcd-io/etcd#17507
#[test]
fn watcher_without_events_gets_requested_progress() {
    let mut replica = Replica::new();
    replica.commit(&put("other", "x", 0));
    let mut watchers = watch(&replica, KeyRange::single("a"), Some(1));
    watchers.request_progress(&replica.head());
    assert_eq!(sent(&replica, &mut watchers), ["progress 2"]);
}

/// etcd-io/etcd#20221
#[test]
fn progress_never_moves_future_watcher_back() {
    let mut replica = Replica::new();
    let mut watchers = watch(&replica, KeyRange::single("other"), Some(4));
    watchers.request_progress(&replica.head());
    assert!(watchers.owes_progress(), "any write must wake the stream");
    replica.commit(&put("a", "x", 0));
    watchers.tick(&replica.head());
    assert_eq!(sent(&replica, &mut watchers), [""; 0]);
    replica.commit(&put("a", "y", 0));
    assert_eq!(sent(&replica, &mut watchers), ["progress 3"]);
}

#[test]
fn open_watcher_survives_compaction_during_grace_period() {
    let (mut replica, trim) = (Replica::new(), Trim(Retention { grace: SECOND, ..COMPACTED }));
    let [mut fast, mut slow] = [(); 2].map(|()| watch(&replica, all(), None));
    for command in [put("a", "x", 0), put("a", "y", 0), Compact(3), trim.clone()] {
        replica.commit(&command);
    }
    assert_eq!(sent(&replica, &mut fast), ["2: -x", "3: xy"]);
    replica.now = SECOND;
    replica.commit(&trim);
    assert_eq!(sent(&replica, &mut slow), ["compacted 3"]);
    assert_eq!(slow.bytes(), 0);
}

#[test]
fn matching_many_watchers_with_many_events_is_split_into_steps() {
    let (mut replica, mut watchers) = (Replica::new(), Watchers::default());
    for _ in 0..2000 {
        watchers.create(WatchRequest::of(KeyRange::single("other")), &replica.head());
        watchers.poll(&replica.head());
    }
    for _ in 0..200 {
        replica.commit(&put("a", "x", 0));
    }
    let page = replica.store.view().key_events(2..=u64::MAX, usize::MAX).unwrap().value.unwrap();
    assert_eq!((watchers.deliver(&page), watchers.wanted(&replica.head())), (None, Some(2)));
    assert_eq!((watchers.deliver(&page), watchers.wanted(&replica.head())), (None, None));
}

#[test]
fn a_page_moves_all_watchers_that_it_misses_in_one_step() {
    let mut replica = Replica::new();
    let mut watchers = Watchers::default();
    for key in (0..10_000).map(|n| n.to_string()).chain(["hit".to_owned()]) {
        watchers.create(WatchRequest::of(KeyRange::single(key)), &replica.head());
    }
    replica.commit(&put("first", "x", 0));
    sent(&replica, &mut watchers);
    for _ in 0..200 {
        replica.commit(&put("5000-missed", "x", 0));
    }
    replica.commit(&put("hit", "x", 0));
    let page = replica.store.view().key_events(3..=u64::MAX, usize::MAX).unwrap().value.unwrap();
    assert_eq!(watchers.deliver(&page).as_ref().map(describe).as_deref(), Some("203: -x"));
    assert_eq!(watchers.wanted(&replica.head()), None);
}

#[test]
fn watchers_at_the_shared_position_are_compacted_and_a_late_one_joins_them() {
    let mut replica = Replica::new();
    let mut watchers = watch(&replica, KeyRange::single("a"), None);
    replica.commit(&put("b", "x", 0));
    assert_eq!(sent(&replica, &mut watchers), [""; 0]);
    let late = WatchRequest { start: Some(2), ..WatchRequest::of(KeyRange::single("b")) };
    watchers.create(late, &replica.head());
    replica.commit(&put("a", "y", 0));
    watchers.request_progress(&replica.head());
    assert_eq!(sent(&replica, &mut watchers)[1..], ["2: -x", "3: -y", "progress 3"]);
    for command in [put("a", "z", 0), put("c", "z", 0), Compact(5), Trim(COMPACTED)] {
        replica.commit(&command);
    }
    assert_eq!(sent(&replica, &mut watchers), ["compacted 5"; 2]);
    assert_eq!(watchers.bytes(), 0);
}

#[test]
fn watch_resumes_below_the_floor_only_if_automatic_compaction_passed_none_of_its_events() {
    let mut replica = Replica::new();
    replica.commit(&put("quiet/a", "x", 0));
    let start = replica.commit(&put("jobs/500-kept", "x", 0)) + 1;
    for n in 0..1000 {
        replica.commit(&put(&format!("jobs/{n}"), "x", 0));
    }
    replica.commit(&delete(KeyRange::prefix("jobs/1")));
    for n in 200..1000 {
        replica.commit(&delete(KeyRange::single(format!("jobs/{n}"))));
    }
    let last = replica.commit(&put("busy", "x", 0));
    while replica.head().floor < last {
        replica.commit(&Trim(Retention { age: 0, ..COMPACTED }));
    }
    let news = replica.commit(&put("quiet/a", "y", 0));
    let end = replica.commit(&delete(KeyRange::single("quiet/a"))) + 1;
    let resumed = |replica: &Replica, keys| {
        let request = WatchRequest { start: Some(start), ..WatchRequest::of(keys) };
        replica.store.view().resume_watch(request).unwrap().value.unwrap().start.unwrap()
    };
    let prefixes = ["quiet/", "absent/", "jobs/1", "jobs/99"].map(KeyRange::prefix);
    assert_eq!(prefixes.map(|it| resumed(&replica, it)), [news, end, start, start]);
    let keys = ["jobs/500-kept", "jobs/505", "jobs/2"].map(KeyRange::single);
    assert_eq!(keys.map(|it| resumed(&replica, it)), [end, start, start]);
    replica.commit(&Compact(news));
    assert_eq!(resumed(&replica, KeyRange::prefix("absent/")), start);
}
