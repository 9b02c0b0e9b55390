//! The placements and links of the [model](super::model).

#[doc(inline)]
pub use crate::model::placement::{Attached, Placed, Placements};
