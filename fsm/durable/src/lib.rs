//! Turns a plain in-memory type into a durable Holdfast state machine.
#![forbid(unsafe_code)]
