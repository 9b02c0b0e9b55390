//! The checks of Holdfast's fuzz targets, as plain functions. The targets call them with generated
//! inputs, and this crate's tests call them with the committed corpora.
#![forbid(unsafe_code)]

pub mod commands;
pub mod dump;
pub mod frame;
pub mod header;
pub mod image;
pub mod record;
pub mod recovery;
pub mod value;

// Instrumented code needs the fuzzer's runtime, even in a test.
#[cfg(fuzzing)]
use libfuzzer_sys as _;

pub use holdfast_server::fuzz as etcd;
