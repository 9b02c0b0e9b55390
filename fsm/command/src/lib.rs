//! The commands, responses and limits of Holdfast's metadata store.
//!
//! This crate is internal, and may change in any release. Use it only through the crates that re-export its items.
//!
//! Clients can use these types without depending on the log or the store.
//!
//! # Example
//!
//! ```
//! use holdfast_command::{Command, Rule, SessionRef, command};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let put = Command::KvPut { key: "color".into(), value: "green".into() };
//! put.validate()?;
//!
//! // A session makes retries safe: the store executes each sequence number once.
//! let session = Some(SessionRef { client: 12, sequence: 1 });
//! let bytes = put.encode(session)?;
//! assert_eq!(command::decode(&bytes)?, (session, put));
//!
//! let empty_key = Command::KvDelete { key: "".into() };
//! assert_eq!(empty_key.validate(), Err(Rule::KvKey));
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]

pub mod answer;
pub mod assign;
pub mod checked;
pub mod child;
pub mod command;
mod effects;
pub mod expire;
pub mod levels;
#[doc(hidden)]
pub mod mvcc;
pub mod once;
mod payload;
pub mod policy;
pub mod reap;
pub mod rules;
pub mod streams;
pub mod topics;
pub mod transaction;

pub use answer::{Answer, Current};
pub use command::{Command, CreateTopic, DeleteTopic, PutMember, SessionRef};
pub use effects::Effects;
pub use expire::{Expire, ExpireAnswer, Expired};
pub use once::{Once, OnceAnswer, Ticket};
pub use payload::{Change, Changes, Payload};
pub use rules::Rule;
pub use transaction::{Compare, Operation, Transaction, TransactionAnswer, TransactionRule};
