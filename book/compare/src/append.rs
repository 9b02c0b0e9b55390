//! Appends batches to each log with one sync each, beside a bare file.

use crate::Options;
use crate::batch::Payloads;
use crate::device::Device;
use crate::error::CompareError;
use crate::peers::{Kind, Peer};
use crate::report::{Report, median, rounded};
use std::time::{Duration, Instant};

/// Entries per sync, and bytes of each payload.
const SHAPES: [(usize, usize); 4] = [(1, 128), (16, 128), (256, 128), (256, 1024)];
const HEADER: &str = "log | 1 x 128 B | 16 x 128 B | 256 x 128 B | 256 x 1 KiB";
/// Batches before anything is measured.
const WARM: usize = 8;
const ROUNDS: usize = 15;
const TURN: Duration = Duration::from_millis(60);

/// A peer and what was measured of it so far.
struct Turns {
    kind: Kind,
    peer: Box<dyn Peer>,
    payloads: Payloads,
    next: u64,
    rates: Vec<f64>,
    /// Bytes written to the device for each entry, by round.
    written: Vec<f64>,
}

impl Turns {
    /// How long the peer took. Making the entries is nobody's time: a node has them before its log does.
    fn append(&mut self, count: usize, bytes: usize) -> Result<Duration, CompareError> {
        let batch = self.payloads.batch(self.next, count, bytes);
        self.next += count as u64;
        self.peer.ready(&batch);
        let began = Instant::now();
        self.peer.append(&batch)?;
        Ok(began.elapsed())
    }

    /// Appends for this long, and at least once.
    fn turn(
        &mut self,
        shape: (usize, usize),
        time: Duration,
        device: &Device,
    ) -> Result<(), CompareError> {
        let (before, first) = (device.written()?, self.next);
        let mut took = Duration::ZERO;
        while took < time {
            took += self.append(shape.0, shape.1)?;
        }
        let entries = (self.next - first) as f64;
        self.rates.push(entries / took.as_secs_f64());
        if let (Some(before), Some(after)) = (before, device.written()?) {
            self.written.push(after.saturating_sub(before) as f64 / entries);
        }
        Ok(())
    }
}

pub(crate) fn run(options: &Options, report: &mut Report) -> Result<(), CompareError> {
    let mut rows = vec!["raw, entries per second".to_owned()];
    rows.extend(Kind::ALL[1..].iter().map(|kind| kind.name().to_owned()));
    rows.push("bytes that holdfast writes to the device per entry".to_owned());
    for shape in SHAPES {
        for (row, figure) in rows.iter_mut().zip(measure(options, shape)?) {
            *row += &format!(" | {}", rounded(figure));
        }
    }
    rows.into_iter().for_each(|row| report.add("log-append", HEADER, row));
    Ok(())
}

/// Returns one column: the rate of the bare file, the ratio of each other log to it, and Holdfast's bytes per entry.
fn measure(options: &Options, shape: (usize, usize)) -> Result<Vec<f64>, CompareError> {
    let scratch = options.scratch()?;
    let device = Device::under(scratch.path())?;
    let mut all = Vec::new();
    for kind in Kind::ALL {
        let peer = kind.create(&scratch.path().join(kind.name()))?;
        let (payloads, rates) = (Payloads::new(), Vec::new());
        let mut one = Turns { kind, peer, payloads, next: 1, rates, written: Vec::new() };
        for _ in 0..WARM {
            one.append(shape.0, shape.1)?;
        }
        all.push(one);
    }
    for round in 0..ROUNDS {
        // The first log differs between rounds, so that none always follows the same neighbour.
        for n in 0..Kind::ALL.len() {
            all[(round + n) % Kind::ALL.len()].turn(shape, TURN, &device)?;
        }
    }
    let raw = &all[0].rates;
    let mut column = vec![median(raw.clone())];
    column.extend(all[1..].iter().map(|it| median(it.rates.iter().zip(raw).map(|(a, b)| a / b))));
    let ours = all.iter().filter(|it| it.kind == Kind::Holdfast);
    column.push(median(ours.flat_map(|it| it.written.clone())));
    Ok(column)
}
