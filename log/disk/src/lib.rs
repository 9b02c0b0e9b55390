//! A file system abstraction for testing that a program survives crashes. It is independent of logs
//! and consensus.
//!
//! - [`Disk`] and [`DiskFile`]: the operations that durable storage needs.
//! - [`RealDisk`]: a directory on the real file system.
//! - [`MemDisk`]: an in-memory disk that simulates power loss and I/O errors.
//! - [`Overlay`]: a copy-on-write view of another disk, for dry runs.
//! - [`layer`]: wrappers that override some operations of another disk.
//! - [`atomic_file`]: atomic replacement of small files.
//!
//! # Example
//!
//! Only synced data is certain to survive a power failure:
//!
//! ```
//! use holdfast_disk::mem_disk::LoseAll;
//! use holdfast_disk::{Disk, DiskFile, MemDisk, Mode};
//!
//! # fn main() -> std::io::Result<()> {
//! let disk = MemDisk::new();
//! let file = disk.open("journal", Mode::CreateNew)?;
//! file.write_at(0, b"synced")?;
//! file.sync()?;
//! disk.sync_dir("")?; // Makes the file's name durable.
//! file.write_at(6, b", not synced")?;
//!
//! let after = disk.crash(&mut LoseAll);
//! assert_eq!(after.files()["journal"], b"synced");
//! # Ok(())
//! # }
//! ```
// `unsafe_code` is denied by the workspace; only the map module expects it, with a reason.

pub mod atomic_file;
mod disk;
pub mod layer;
pub mod mem_disk;
pub mod overlay;
#[cfg(unix)]
pub mod real;
mod remedy;
mod rng;
mod space;
#[cfg(feature = "text")]
pub mod text;
#[doc(hidden)]
pub mod tree;

pub use disk::{Disk, DiskFile, Mode};
pub use mem_disk::{MemDisk, MemFile};
pub use overlay::Overlay;
#[cfg(unix)]
pub use real::{RealDisk, RealFile, Watch};
pub use remedy::remedy;
pub use space::{grow_within, is_full, shrink_to};
