//! The simulator's tests that need a browser and a port.
#![forbid(unsafe_code)]

mod browser;
