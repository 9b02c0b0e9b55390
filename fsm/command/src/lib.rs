//! What clients of the metadata store ask, what they are told, and what the limits are.
//!
//! Programs that only talk to a cluster need these values, and neither the log nor the store.
#![forbid(unsafe_code)]

pub mod answer;
pub mod command;
pub mod expire;
pub mod levels;
pub mod once;
pub mod reap;
pub mod rules;
pub mod streams;
pub mod topics;
pub mod transaction;

pub use answer::{Answer, Current};
pub use command::{Command, CreateTopic, DeleteTopic, PutMember, SessionRef};
pub use expire::{Expire, ExpireAnswer, Expired};
pub use once::{Once, OnceAnswer, Ticket};
pub use rules::Rule;
pub use transaction::{Compare, Operation, Transaction, TransactionAnswer, TransactionRule};
