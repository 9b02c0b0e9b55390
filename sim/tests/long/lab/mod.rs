//! The simulation of an embedder's state machine.

mod applications;
mod counter;
mod deadlines;
mod gallery;
mod reports;
mod stores;
mod upgrades;
