//! The results of the race.

use super::floor::Floor;
use crate::cluster::load::{Load, Measured, Sample, Way};
use crate::usage::Footprint;
use serde::Serialize;
use std::collections::BTreeMap;

/// The samples of each way, one for each round.
pub(super) type Samples = BTreeMap<Way, Vec<Sample>>;

#[derive(Debug, Serialize)]
#[serde(tag = "table", rename_all = "snake_case")]
pub(super) enum Row {
    Load(Comparison),
    Failover(Comparison),
    /// The peak of any member during all writes to this many keys.
    Memory {
        keys: u32,
        holdfast: Footprint,
        etcd: Footprint,
    },
    /// One client at the leader.
    Floor {
        #[serde(flatten)]
        floor: Floor,
        #[serde(flatten)]
        writes: Comparison,
    },
}

impl Row {
    pub(super) fn memory(keys: u32, loads: &[Samples]) -> Self {
        let peak = |ways: &[Way]| {
            let samples = loads.iter().flatten().filter(|(way, _)| ways.contains(way));
            samples.flat_map(|(_, it)| it).fold(Footprint::default(), |peak, it| peak.max(it.peak))
        };
        let holdfast = peak(&[Way::Binary, Way::Http, Way::Batch]);
        Self::Memory { keys, holdfast, etcd: peak(&[Way::Etcd]) }
    }
}

/// One load on each way that took part.
#[derive(Debug, Default, Serialize)]
pub(super) struct Comparison {
    pub(super) what: &'static str,
    pub(super) clients: u64,
    pub(super) keys: u32,
    /// Holdfast over the binary protocol.
    pub(super) binary: Option<Measured>,
    /// Holdfast over HTTP.
    pub(super) holdfast: Option<Measured>,
    /// Holdfast over HTTP, with several writes in each request.
    pub(super) batch: Option<Measured>,
    pub(super) bare: Option<Measured>,
    pub(super) etcd: Option<Measured>,
}

impl Comparison {
    pub(super) fn of(load: Load, samples: &Samples) -> Self {
        let measured = |way| samples.get(&way).map(|rounds| Measured::of(rounds));
        Self {
            what: load.op.word(),
            clients: load.clients,
            keys: load.keys,
            binary: measured(Way::Binary),
            holdfast: measured(Way::Http),
            batch: measured(Way::Batch),
            bare: measured(Way::Bare),
            etcd: measured(Way::Etcd),
        }
    }
}
