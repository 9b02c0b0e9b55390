//! The core of Holdfast beside other cores: three members in memory on one thread, without disk or network.
//!
//! A batch of commands is proposed, and messages are handed over until it is committed. Every member keeps its
//! log and reads each committed command; a round counts only if all three have read all of them.

mod holdfast;
mod omnipaxos;
mod openraft;
mod raft_rs;

use crate::error::CompareError;
use crate::report::{Report, median, rounded};
use bytes::Bytes;
use std::error::Error;
use std::time::{Duration, Instant};

const COMMAND_BYTES: usize = 128;
/// Commands of a round. Each round has a new cluster.
const COMMANDS: usize = 51_200;
const ROUNDS: usize = 9;
const MEMBERS: [u64; 3] = [1, 2, 3];

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Copy, Clone, Debug)]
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

pub(crate) fn run(report: &mut Report) -> Result<(), CompareError> {
    let peers = [Peer::Holdfast, Peer::RaftRs, Peer::Openraft, Peer::Omnipaxos];
    let mut rates = peers.map(|_| [Vec::new(), Vec::new()]);
    for _ in 0..ROUNDS {
        for (peer, rates) in peers.iter().zip(&mut rates) {
            for (batch, rates) in [1, 64].into_iter().zip(rates) {
                rates.push(peer.rate(Work { batch, batches: COMMANDS / batch })?);
            }
        }
    }
    for (peer, rates) in peers.iter().zip(rates) {
        let [single, batched] = rates.map(|rates| rounded(median(rates)));
        let row = format!("{} | {single} | {batched}", peer.name());
        report.add("cores", "core | batches of 1 | batches of 64", row);
    }
    Ok(())
}
