//! Fuzzes the opening of a log. See [`holdfast_fuzz::recovery`].
#![forbid(unsafe_code)]
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| holdfast_fuzz::recovery::check(data));

#[cfg(not(fuzzing))]
fn main() -> Result<(), &'static str> {
    Err("run this target with `fuzz/run recovery`")
}
