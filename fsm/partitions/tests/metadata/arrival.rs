//! Which moves count as clearly unfinished.

use super::covering::{Files, Side};
use bytes::Bytes;
use holdfast_partitions::guard::Keep;
use holdfast_partitions::guard::cover::{Party, unfinished};
use holdfast_partitions::stamp::CopyStamp;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

impl Party for Side {
    type Error = Keep;

    fn copy(&self) -> &CopyStamp {
        &self.copy
    }

    async fn ask(&self, question: Bytes) -> Result<Bytes, Keep> {
        self.storage.respond(&question)
    }
}

fn verdict(source: Files<'_>, target: Files<'_>) -> Option<String> {
    let source = Side::source(source);
    let target = Side::owner(target);
    let check = pin!(unfinished(&source, &target, 1));
    let Poll::Ready(gap) = check.poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("both sides respond immediately");
    };
    gap.expect("both sides respond").map(|gap| gap.to_string())
}

const SEGMENTS: Files<'static> = &[("9.index", b"x"), ("9.log", b"abc"), ("10.log", b"def")];

#[test]
fn a_target_that_has_only_the_start_of_the_records_is_unfinished() {
    let cases: [(Files<'_>, &str); 4] = [
        (&[], "lacks the file \"10.log\""),
        (&[("9.log", b"abc")], "lacks the file \"10.log\""),
        (&[("9.log", b"abc"), ("10.log", b"de")], "has the file \"10.log\" only up to offset 2"),
        (&[("9.log", b"a"), ("10.log", b"def")], "has the file \"9.log\" only up to offset 1"),
    ];
    for (target, expected) in cases {
        assert_eq!(verdict(SEGMENTS, target).as_deref(), Some(expected));
    }
}

#[test]
fn a_broker_with_its_own_layout_is_not_held_back() {
    let targets: [(&str, Files<'_>); 6] = [
        ("identical", SEGMENTS),
        ("no index yet", &[("9.log", b"abc"), ("10.log", b"def")]),
        ("expired segments left out", &[("10.log", b"def")]),
        ("compressed", &[("9.log", b"z"), ("10.log", b"z")]),
        ("merged", &[("0.log", b"abcdef")]),
        ("declared", &[("holdfast-ignore", b"*.index\nbefore 11.log\n")]),
    ];
    for (what, target) in targets {
        assert_eq!(verdict(SEGMENTS, target), None, "{what}");
    }
    assert_eq!(verdict(&[("log", b"abc\0\0\0")], &[("log", b"abc")]), None, "preallocated");
    assert_eq!(verdict(&[("log", b"")], &[]), None, "no records");
}
