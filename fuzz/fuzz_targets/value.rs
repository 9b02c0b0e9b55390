//! Fuzzes the codec of an application's values. See [`holdfast_fuzz::value`].
#![forbid(unsafe_code)]
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| holdfast_fuzz::value::check(data));

#[cfg(not(fuzzing))]
fn main() -> Result<(), &'static str> {
    Err("run this target with `fuzz/run value`")
}
