//! Runs replicas of the previous release together with those of this checkout, as in a rolling upgrade. They share no
//! types, and exchange only bytes in the wire format. A seed determines timing, network faults and crashes.
#![forbid(unsafe_code)]

mod world;

use bytes::Bytes;
use std::collections::BTreeMap;
use std::process::ExitCode;

/// The code that a member runs.
#[derive(Copy, Clone, Debug)]
enum Build {
    Today,
    Released,
}

#[path = "."]
mod old {
    use crate::no_gate as gate;
    use released as build;
    pub(crate) mod member;
}

#[path = "."]
mod new {
    use today as build;
    #[expect(clippy::duplicate_mod, reason = "one host, compiled against each build")]
    pub(crate) mod member;
    use crate::Build;
    use build::capabilities::Capabilities;

    /// Filters a message by the receiver's capabilities, as the transport does.
    fn gate(message: build::message::Message, to: Build) -> Option<build::message::Message> {
        let theirs = match to {
            Build::Today => Capabilities::THIS_BUILD,
            Build::Released => of_release(),
        };
        theirs.pass(message).ok()
    }

    /// The release's capabilities, as far as they affect the messages of a replica.
    fn of_release() -> Capabilities {
        let announced = released::capabilities::Capabilities::THIS_BUILD;
        let mut capabilities = Capabilities::default();
        capabilities.message = announced.message;
        capabilities.outcome = announced.outcome;
        capabilities.refusal = announced.refusal;
        capabilities
    }
}

/// A release has only peers of its own build or a newer one, and they support all its messages.
const fn no_gate<M>(message: M, _: Build) -> Option<M> {
    Some(message)
}

/// An input to a member. Members are numbered from 0, and each call has a unique number.
enum Input {
    Wake,
    /// Its oldest job ends.
    Work,
    Message {
        from: usize,
        bytes: Bytes,
    },
    /// Appends the number to the replicated list.
    Push(u64),
    Read(u64),
    Transfer {
        call: u64,
        to: usize,
    },
}

/// An effect of a member's step.
enum Output {
    Job,
    Send { to: usize, bytes: Bytes },
    Committed(u64),
    Refused(u64),
    Readable(u64),
    Leads { term: u64 },
    Applied { index: u64, digest: u128 },
    Installed,
}

/// A member of any build.
trait Member {
    fn step(&mut self, now: u64, input: Input) -> Result<Vec<Output>, String>;
    fn deadline(&self) -> Option<u64>;
    /// Cuts the member's power and restarts it from its synced data.
    fn restart(&mut self, now: u64) -> Result<(), String>;
    fn list(&self) -> Vec<u64>;
}

fn main() -> ExitCode {
    let given = std::env::args().nth(1).unwrap_or_else(|| "0..100".to_owned());
    let seeds =
        given.split_once("..").and_then(|(a, b)| Some(a.parse::<u64>().ok()?..b.parse().ok()?));
    let Some(seeds) = seeds.filter(|seeds| !seeds.is_empty()) else {
        eprintln!("{given:?} are no seeds; write A..B, with A below B");
        return ExitCode::from(2);
    };
    let (mut seen, mut failed) = (BTreeMap::new(), 0);
    for seed in seeds.clone() {
        if let Err(why) = world::run(seed, &mut seen) {
            failed += 1;
            eprintln!("seed {seed} failed: {why}");
        }
        if seed % 20 == 19 {
            eprintln!("{} of {} seeds", seed + 1 - seeds.start, seeds.end - seeds.start);
        }
    }
    println!("{:<24}{:>10}{:>10}", "", "today", "released");
    for (what, [new, old]) in &seen {
        println!("{what:<24}{new:>10}{old:>10}");
    }
    println!("{} seeds, {failed} failed", seeds.end - seeds.start);
    ExitCode::from(u8::from(failed > 0))
}
