//! Tests in virtual time that take several CPU seconds: large values, and procedures with many steps.
#![forbid(unsafe_code)]

#[expect(dead_code, reason = "the simulator's pages use the rest")]
#[path = "../../../sim/tests/system/browser/chromium.rs"]
mod chromium;
#[path = "../common/mod.rs"]
mod common;
mod crash_points;
#[path = "../disputed_pair.rs"]
mod disputed_pair;
mod etcd_ranges;
mod failed_calls;
mod group_members;
mod history;
mod history_keys;
mod moves;
mod page;
#[path = "../platform/mod.rs"]
mod platform;
mod preferred;
mod replacing;
mod tombstones;
