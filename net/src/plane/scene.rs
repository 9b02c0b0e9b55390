//! The summary of partition ownership that the API reports and plans from.

pub(crate) use holdfast_controller::ownership::{LISTED, Ownership as Scene};
