//! Replicates your own database.
//!
//! Implement [`Store`](crate::Store), and start it as [`OnDisk`](crate::OnDisk). Every method of [`Host`](crate::Host)
//! then works as it does for an [`App`](crate::App). The examples `accounts` and `sqlite` show complete stores.

#[doc(inline)]
pub use holdfast_durable::protocol::Protocol;
#[doc(inline)]
pub use holdfast_durable::replicated::Replicated;
#[doc(inline)]
pub use holdfast_durable::store::{Directory, Error, Note, Result, check};
#[doc(inline)]
pub use holdfast_durable::store::{Disk, DiskFile, Mode, RealDisk, RealFile};
