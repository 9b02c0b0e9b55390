//! The simulation of an embedder's state machine.

mod counter;
mod gallery;
mod reports;
