//! Fuzzes the log inspection tools. See [`holdfast_fuzz::dump`].
#![forbid(unsafe_code)]
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| holdfast_fuzz::dump::check(data));

#[cfg(not(fuzzing))]
fn main() -> Result<(), &'static str> {
    Err("run this target with `fuzz/run dump`")
}
