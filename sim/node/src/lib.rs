//! Runs whole Holdfast nodes in a deterministic simulation.
//!
//! `holdfast-sim` drives one replica per node. This crate runs everything around the replica too: the peer transport,
//! startup, additional groups, the background duties and the service layer. That code is the production code. Its
//! futures run on a seeded executor in virtual time, through the interface of `holdfast-env`.
//!
//! | module | purpose |
//! |---|---|
//! | `world` | the executor, machines, disks and the network |
//! | `clients` | callers, watchers, brokers and the operator; each checks the responses that it receives |
//! | `check` | the committed logs with their model, the specification of rights, and the final checks |
//! | `embedded` | a second cluster, whose members embed the crate `holdfast` |
//! | `focus` | the features on which a seed spends its calls |
//! | `setup`, `plan` | the settings of a seed, and the one thing that it does besides its workload |
//! | `nemesis`, `waits` | faults at random times, on events, and inside operations |
//! | `lasting` | slow disks and bad links, under which the cluster must keep writing |
//! | `storage` | small disks, disk errors, corruption and its remedies |
//! | `drills` | the plans that the operator carries out |
//! | `testbed` | the same executor and network under the control of an ordinary test |
//!
//! This crate has no stable interface.
//!
//! To keep runs deterministic, write `biased;` in every `select!`, and read the time from
//! `holdfast_env::clock`. Do not let the futures in a `FuturesUnordered` wait on a `watch` channel,
//! because tokio wakes its receivers in random order. There is no tokio runtime, so code that uses
//! tokio's timers or sockets directly panics.
//!
//! The grammar in `sim/src/generator` generates the calls. Their arguments come from the model's
//! state, or lie just inside or just outside the caller's grants. A test fails if a method of
//! `Service` has no generator; to add one, implement `Call` in `clients`.
#![forbid(unsafe_code)]

mod check;
#[macro_use]
mod clients;
mod drills;
mod embedded;
mod focus;
mod lasting;
mod marks;
mod nemesis;
mod plan;
mod run;
mod second_event;
mod setup;
mod shrink;
mod slots;
mod storage;
pub mod testbed;
mod waits;
mod world;

pub use clients::generated_methods;
pub use embedded::embedded_methods;
pub use marks::MARKS;
pub use plan::plan_of;
pub use run::{Run, Source, log_prefix, mistakes_of, run};
pub use shrink::shrink;
