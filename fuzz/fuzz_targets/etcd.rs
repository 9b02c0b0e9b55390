//! Fuzzes the requests of etcd's API. See `net/server/src/etcd/fuzz.rs`.
#![forbid(unsafe_code)]
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| holdfast_fuzz::etcd::check(data));

#[cfg(not(fuzzing))]
fn main() -> Result<(), &'static str> {
    Err("run this target with `fuzz/run etcd`")
}
