//! The decisions of one replica's driver, as tables. Jobs take no time and the test plays the peers, so times are exact.

mod apply_lane;
mod calls;
mod digests;
mod duties;
mod log_lane;
mod repair;
mod retention;
mod rig;
mod storage;
mod transfers;
