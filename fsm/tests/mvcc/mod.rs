//! Revision history and leases. The simulator compares random commands with a model; these tests cover known faults of
//! other implementations, and limits that it is too small to reach.

mod history;
mod limits;
mod pages;
pub(crate) mod samples;
mod space;
mod watches;
