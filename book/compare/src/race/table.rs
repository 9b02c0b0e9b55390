//! The results of the race as Markdown tables.

use super::floor::Floor;
use super::rows::{Comparison, Row};
use crate::cluster::DEFAULT_KEYS;
use crate::cluster::load::{BATCH, Measured};
use crate::markdown::{join, table};
use crate::usage::Footprint;

struct Metric {
    name: &'static str,
    of: fn(&Measured) -> f64,
    digits: usize,
    more_is_better: bool,
}

const LOAD_METRICS: [Metric; 4] = [
    Metric { name: "per second", of: |m| m.ops_per_s, digits: 0, more_is_better: true },
    Metric { name: "p50, ms", of: |m| m.p50_ms, digits: 2, more_is_better: false },
    Metric { name: "p99, ms", of: |m| m.p99_ms, digits: 2, more_is_better: false },
    Metric { name: "CPU time, us", of: |m| m.cpu_us, digits: 0, more_is_better: false },
];
const GAP: Metric =
    Metric { name: "longest gap, ms", of: |m| m.longest_gap_ms, digits: 0, more_is_better: false };

/// A ratio to etcd is above 1 where Holdfast is better.
pub(super) fn render(rows: &[Row]) -> String {
    let [mut loads, mut bare, mut memory, mut floors, mut failovers] = [const { Vec::new() }; 5];
    for row in rows {
        match row {
            Row::Load(row) => {
                loads.extend(beside_etcd(row, &LOAD_METRICS, true));
                bare.extend(beside_bare(row));
            }
            Row::Failover(row) => failovers.extend(beside_etcd(row, &[GAP], false)),
            Row::Memory { keys, holdfast, etcd } => memory.push(memory_line(*keys, holdfast, etcd)),
            Row::Floor { floor, writes } => floors.extend(floor_lines(floor, writes)),
        }
    }
    let first = "what | clients | | binary | ratio | HTTP | ratio";
    join([
        table(&format!("{first} | HTTP, {BATCH} per request | ratio | etcd"), loads),
        table(
            "what | clients | HTTP, per second | bare hyper, per second | fraction | HTTP, CPU us | bare hyper, CPU us",
            bare,
        ),
        table(
            "keys | Holdfast VmHWM, MiB | etcd VmHWM, MiB | ratio | Holdfast RssAnon, MiB | etcd RssAnon, MiB | ratio",
            memory,
        ),
        table(
            "one client at the leader | p50, ms | multiple of sync + round trip | multiple of three syncs + round trip",
            floors,
        ),
        table(&format!("{first} | etcd"), failovers),
    ])
}

fn beside_etcd(row: &Comparison, metrics: &[Metric], with_batch: bool) -> Vec<String> {
    let Some(etcd) = &row.etcd else { return Vec::new() };
    let label = match row.keys {
        DEFAULT_KEYS => format!("{} | {}", row.what, row.clients),
        keys => format!("{}, {keys} keys | {}", row.what, row.clients),
    };
    let line = |(position, metric): (usize, &Metric)| {
        let (theirs, digits) = ((metric.of)(etcd), metric.digits);
        let cells = |ours: &Option<Measured>| {
            let Some(ours) = ours.as_ref().map(metric.of) else { return " | ".to_owned() };
            let ratio = if metric.more_is_better { ours / theirs } else { theirs / ours };
            format!("{ours:.digits$} | {ratio:.2}")
        };
        let mut ours = vec![cells(&row.binary), cells(&row.holdfast)];
        ours.extend(with_batch.then(|| cells(&row.batch)));
        let label = if position == 0 { &label } else { " | " };
        format!("{label} | {} | {} | {theirs:.digits$}", metric.name, ours.join(" | "))
    };
    metrics.iter().enumerate().map(line).collect()
}

fn beside_bare(row: &Comparison) -> Option<String> {
    let (http, bare) = (row.holdfast.as_ref()?, row.bare.as_ref()?);
    let fraction = http.ops_per_s / bare.ops_per_s;
    Some(format!(
        "{} | {} | {:.0} | {:.0} | {fraction:.2} | {:.0} | {:.0}",
        row.what, row.clients, http.ops_per_s, bare.ops_per_s, http.cpu_us, bare.cpu_us
    ))
}

fn memory_line(keys: u32, holdfast: &Footprint, etcd: &Footprint) -> String {
    let cells = |ours: f64, theirs: f64| format!("{ours:.0} | {theirs:.0} | {:.2}", theirs / ours);
    let peak = cells(holdfast.vm_hwm_mib, etcd.vm_hwm_mib);
    format!("{keys} | {peak} | {}", cells(holdfast.rss_anon_mib, etcd.rss_anon_mib))
}

fn floor_lines(floor: &Floor, writes: &Comparison) -> Vec<String> {
    let parts = [
        ("4 KiB write and sync", floor.sync_ms),
        ("one of three syncs at once", floor.three_syncs_ms),
        ("loopback round trip", floor.round_trip_ms),
    ];
    let mut lines = Vec::from(parts.map(|(name, ms)| format!("{name} | {ms:.3} |  | ")));
    let ways = [("binary", &writes.binary), ("HTTP", &writes.holdfast), ("etcd", &writes.etcd)];
    for (name, measured) in ways {
        let Some(Measured { p50_ms, .. }) = measured else { continue };
        let [one, three] =
            [floor.sync_ms, floor.three_syncs_ms].map(|sync| p50_ms / (sync + floor.round_trip_ms));
        lines.push(format!("write, {name} | {p50_ms:.3} | {one:.2} | {three:.2}"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(ops_per_s: f64, cpu_us: f64) -> Option<Measured> {
        let rest = Measured { p50_ms: 1.0, longest_gap_ms: 50.0, ..Measured::default() };
        Some(Measured { ops_per_s, cpu_us, ..rest })
    }

    fn comparison(what: &'static str) -> Comparison {
        Comparison {
            what,
            clients: 64,
            keys: DEFAULT_KEYS,
            binary: measured(5000.0, 50.0),
            holdfast: measured(3000.0, 100.0),
            batch: measured(4000.0, 80.0),
            bare: measured(12_000.0, 10.0),
            etcd: measured(1000.0, 200.0),
        }
    }

    fn assert_lines(rows: &[Row], lines: &[&str]) {
        let text = render(rows);
        for line in lines {
            assert!(text.lines().any(|it| it == *line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn a_ratio_above_one_is_in_our_favour() {
        let footprint =
            |mib| Footprint { vm_hwm_mib: mib, rss_anon_mib: 10.0, ..Footprint::default() };
        let rows = [
            Row::Load(comparison("put")),
            Row::Load(Comparison { keys: 7, batch: None, bare: None, ..comparison("put") }),
            Row::Failover(comparison("killed")),
            Row::Memory { keys: 7, holdfast: footprint(20.0), etcd: footprint(60.0) },
        ];
        let lines = [
            "| put | 64 | per second | 5000 | 5.00 | 3000 | 3.00 | 4000 | 4.00 | 1000 |",
            "|  |  | CPU time, us | 50 | 4.00 | 100 | 2.00 | 80 | 2.50 | 200 |",
            "| put, 7 keys | 64 | per second | 5000 | 5.00 | 3000 | 3.00 |  |  | 1000 |",
            "| killed | 64 | longest gap, ms | 50 | 1.00 | 50 | 1.00 | 50 |",
            "| 7 | 20 | 60 | 3.00 | 10 | 10 | 1.00 |",
        ];
        assert_lines(&rows, &lines);
    }

    #[test]
    fn limits_of_the_machine_are_divisors() {
        let floor = Floor { sync_ms: 0.4, three_syncs_ms: 0.7, round_trip_ms: 0.1 };
        let rows = [Row::Load(comparison("put")), Row::Floor { floor, writes: comparison("put") }];
        let lines = [
            "| put | 64 | 3000 | 12000 | 0.25 | 100 | 10 |",
            "| write, binary | 1.000 | 2.00 | 1.25 |",
        ];
        assert_lines(&rows, &lines);
    }
}
