//! Fuzzes decoding and applying commands. See [`holdfast_fuzz::commands`].
#![forbid(unsafe_code)]
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| holdfast_fuzz::commands::check(data));
