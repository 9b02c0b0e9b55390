//! Tests of the store in which real threads race.
#![forbid(unsafe_code)]

#[path = "../common/mod.rs"]
mod common;
mod growth;
mod overlay;
