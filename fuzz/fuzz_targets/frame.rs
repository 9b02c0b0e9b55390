//! Fuzzes the frame decoder and the message codec. See [`holdfast_fuzz::frame`].
#![forbid(unsafe_code)]
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| holdfast_fuzz::frame::check(data));

#[cfg(not(fuzzing))]
fn main() -> Result<(), &'static str> {
    Err("run this target with `fuzz/run frame`")
}
