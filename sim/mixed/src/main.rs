//! Replicas of the first release beside those of this checkout, as in a rolling upgrade. They share no type:
//! all that passes between them are the bytes of the wire format. Time, network and crashes come from a seed.
#![forbid(unsafe_code)]

mod world;

use bytes::Bytes;
use std::collections::BTreeMap;
use std::process::ExitCode;

#[path = "."]
mod old {
    use released as build;
    pub(crate) mod member;

    const fn gate(message: build::message::Message, _: bool) -> Option<build::message::Message> {
        Some(message)
    }
}

#[path = "."]
mod new {
    use today as build;
    #[expect(clippy::duplicate_mod, reason = "one host, compiled against either build")]
    pub(crate) mod member;
    use build::capabilities::Capabilities;

    /// What the transport lets through to a member.
    fn gate(message: build::message::Message, to_old: bool) -> Option<build::message::Message> {
        let theirs = if to_old { Capabilities::FIRST_RELEASE } else { Capabilities::THIS_BUILD };
        theirs.pass(message).ok()
    }
}

/// What happens to a member. Members are counted from 0, and a call is named by a number that no other has.
enum Input {
    Wake,
    /// Its oldest job ends.
    Work,
    Message {
        from: usize,
        bytes: Bytes,
    },
    /// The number is to be put at the end of the replicated list.
    Push(u64),
    Read(u64),
    Transfer {
        call: u64,
        to: usize,
    },
}

/// What a member does.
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

/// A member of either build.
trait Member {
    fn step(&mut self, now: u64, input: Input) -> Result<Vec<Output>, String>;
    fn deadline(&self) -> Option<u64>;
    /// It loses its power, and starts from what was synced.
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
