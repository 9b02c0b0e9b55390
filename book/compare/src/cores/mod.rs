//! The core of Holdfast beside other cores: three members in memory on one thread, without disk or network.
//!
//! A batch of commands is proposed, and messages are handed over until it is committed. Every member keeps its
//! log and reads each committed command; a round counts only if all three have read all of them.

mod holdfast;
mod omnipaxos;
mod openraft;
mod raft_rs;

use crate::error::CompareError;
use crate::spread::{Spread, short};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use serde::Serialize;
use std::error::Error;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

const COMMAND_BYTES: usize = 128;
const MEMBERS: [u64; 3] = [1, 2, 3];

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Debug, Args)]
pub(crate) struct CoresArgs {
    /// Cores to measure, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "holdfast,raft-rs,openraft,omnipaxos")]
    peers: Vec<Peer>,
    /// Commands that are proposed together, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,64", value_parser = clap::value_parser!(u16).range(1..=4096))]
    batches: Vec<u16>,
    /// Commands of a round, each with a new cluster
    #[arg(long, default_value_t = 51_200, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    commands: u32,
    /// Rounds of each core
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Print JSON: an array with an object for each row
    #[arg(long)]
    json: bool,
}

#[derive(Copy, Clone, Debug, ValueEnum)]
enum Peer {
    Holdfast,
    RaftRs,
    Openraft,
    Omnipaxos,
}

impl Peer {
    const fn name(self) -> &'static str {
        match self {
            Self::Holdfast => "holdfast",
            Self::RaftRs => "raft-rs",
            Self::Openraft => "openraft",
            Self::Omnipaxos => "omnipaxos",
        }
    }

    /// Commands a second.
    fn rate(self, work: Work) -> Result<f64, CompareError> {
        let took = match self {
            Self::Holdfast => work.time::<holdfast::Three>(),
            Self::RaftRs => work.time::<raft_rs::Three>(),
            Self::Openraft => work.time::<openraft::Three>(),
            Self::Omnipaxos => work.time::<omnipaxos::Three>(),
        };
        let took = took.map_err(|e| CompareError::peer(self.name(), "commit", e))?;
        Ok((work.batch * work.batches) as f64 / took.as_secs_f64())
    }
}

/// Three members of one core.
trait Cluster: Sized {
    /// With a leader, and nothing under way.
    fn elected() -> Outcome<Self>;
    /// Commits batch after batch; returns the bytes of commands that each member has read.
    fn commit(&mut self, work: Work) -> Outcome<[usize; 3]>;
}

#[derive(Copy, Clone, Debug)]
struct Work {
    batch: usize,
    batches: usize,
}

impl Work {
    /// One batch. Each command has memory of its own, which all members may share.
    fn commands(self) -> impl Iterator<Item = Bytes> {
        (0..self.batch).map(|_| Bytes::from(vec![7; COMMAND_BYTES]))
    }

    const fn bytes(self) -> usize {
        self.batch * self.batches * COMMAND_BYTES
    }

    fn time<C: Cluster>(self) -> Outcome<Duration> {
        let mut cluster = C::elected()?;
        let began = Instant::now();
        let read = cluster.commit(self)?;
        let took = began.elapsed();
        if read != [self.bytes(); 3] {
            return Err(format!("the members read {read:?} of {} bytes", self.bytes()).into());
        }
        Ok(took)
    }
}

/// Where a member stands among the three.
const fn place(member: u64) -> usize {
    member as usize - 1
}

#[derive(Debug, Serialize)]
struct Row {
    core: &'static str,
    batch: usize,
    commands_per_s: Spread,
}

/// Measures by turns.
///
/// # Errors
/// [`CompareError::Peer`] if a core did not commit everything.
pub(crate) fn run(args: &CoresArgs) -> Result<(), CompareError> {
    let mut rows = Vec::new();
    for batch in args.batches.iter().copied().map(usize::from) {
        let work = Work { batch, batches: (args.commands as usize).div_ceil(batch) };
        let mut rates = vec![Vec::new(); args.peers.len()];
        for round in 1..=args.rounds {
            eprintln!("batches of {batch}, round {round}");
            for (peer, rates) in args.peers.iter().zip(&mut rates) {
                rates.push(peer.rate(work)?);
            }
        }
        for (peer, rates) in args.peers.iter().zip(rates) {
            rows.push(Row { core: peer.name(), batch, commands_per_s: Spread::of(rates) });
        }
    }
    crate::print(args.json, &rows, table)
}

fn table(rows: &[Row]) -> String {
    let mut text =
        "| core | batch | commands a second | least | most |\n|---|---|---|---|---|\n".to_owned();
    for Row { core, batch, commands_per_s: Spread { min, median, max } } in rows {
        let [median, min, max] = [*median, *min, *max].map(short);
        let _ = writeln!(text, "| {core} | {batch} | {median} | {min} | {max} |");
    }
    text
}
