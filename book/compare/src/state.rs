//! What the metadata store costs as it grows, beside bare redb that inserts rows of the same size.

use crate::error::CompareError;
use crate::spread::Spread;
use bytes::Bytes;
use clap::Args;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Body, ClusterId, Entries, Entry, LogId};
use holdfast_fsm::records::Record;
use holdfast_fsm::view::{Cache, Family};
use holdfast_fsm::{Command, CreateTopic, Metastore, ReadError, StoreOptions, View};
use holdfast_log::RealDisk;
use redb::{Database, Durability, TableDefinition};
use serde::Serialize;
use std::error::Error;
use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// Writes of one transaction.
const BATCH: u64 = 64;
/// Operations that are timed together.
const SAMPLE: u64 = 4 * BATCH;
const ROUNDS: usize = 15;
/// Writes between two checkpoints while the stores are filled.
const FILL: u64 = 50_000;
const TABLE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");
const OPTIONS: StoreOptions = StoreOptions::new(ClusterId(1), 1);

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Debug, Args)]
pub(crate) struct StateArgs {
    /// Directory on the file system to measure; scratch directories are made in it and removed
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// How many keys or topics the store holds, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "10000,100000,1000000", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    sizes: Vec<u64>,
    /// Print JSON: an array with an object for each row
    #[arg(long)]
    json: bool,
}

#[derive(Copy, Clone, Debug)]
enum Kind {
    Keys,
    Topics,
}

/// Medians, in microseconds an operation.
#[derive(Debug, Serialize)]
struct Row {
    what: &'static str,
    size: u64,
    write_us: f64,
    redb_write_us: f64,
    read_us: f64,
    /// Of rows that were just read.
    read_again_us: f64,
    /// Of the same rows, once a cache has them.
    cached_us: f64,
}

/// Names that follow each other lie anywhere in the tree.
fn name(number: u64) -> String {
    format!("{:016x}", SplitMix64::new(number).next_u64())
}

/// Microseconds for each operation of a sample.
fn timed(sample: impl FnOnce() -> Outcome<()>) -> Outcome<f64> {
    let began = Instant::now();
    sample()?;
    Ok(began.elapsed().as_secs_f64() * 1e6 / SAMPLE as f64)
}

struct Stores {
    kind: Kind,
    ours: Metastore<RealDisk>,
    bare: Database,
}

impl Stores {
    fn entries(&self, numbers: Range<u64>) -> Outcome<Entries> {
        let entry = |number| {
            let name = name(number);
            let command = match self.kind {
                Kind::Keys => {
                    Command::KvPut { key: name.into(), value: Bytes::from_static(&[7; 256]) }
                }
                Kind::Topics => Command::CreateTopic(CreateTopic {
                    name,
                    partitions: 3,
                    retention_ms: None,
                    created_at_ms: 1,
                }),
            };
            Ok(Entry {
                id: LogId::new(1, number + 1),
                time: 0,
                body: Body::Command(command.encode(None)?),
            })
        };
        Ok(Entries::new(numbers.map(entry).collect::<Outcome<_>>()?)
            .ok_or("entries out of order")?)
    }

    /// The first row as ours stores it.
    fn row(&self) -> Outcome<Vec<u8>> {
        let (view, name) = (self.ours.view(), name(0));
        let row = match self.kind {
            Kind::Keys => view.kv_get(name.as_bytes())?.value.map(|row| row.encode()),
            Kind::Topics => view.topic(&name)?.value.map(|row| row.encode()),
        };
        Ok(row.ok_or("the first row is missing")?)
    }

    fn insert(&self, names: &[String], row: &[u8], durability: Durability) -> Outcome<()> {
        let mut transaction = self.bare.begin_write()?;
        transaction.set_durability(durability)?;
        let mut table = transaction.open_table(TABLE)?;
        names.iter().try_for_each(|name| table.insert(name.as_bytes(), row).map(drop))?;
        drop(table);
        Ok(transaction.commit()?)
    }

    fn held(&self) -> u64 {
        self.ours.applied().last.index.0
    }

    fn fill(&mut self, size: u64) -> Outcome<()> {
        while self.held() < size {
            let numbers = self.held()..size.min(self.held() + FILL);
            self.ours.apply(&self.entries(numbers.clone())?, &mut Vec::new())?;
            self.ours.checkpoint()?;
            self.insert(
                &numbers.map(name).collect::<Vec<_>>(),
                &self.row()?,
                Durability::Immediate,
            )?;
        }
        Ok(())
    }

    fn read(&self, names: &[String]) -> Outcome<()> {
        let view = self.ours.view();
        for name in names {
            let found = match self.kind {
                Kind::Keys => view.kv_get(name.as_bytes())?.value.is_some(),
                Kind::Topics => view.topic(name)?.value.is_some(),
            };
            found.then_some(()).ok_or("a row that was written is missing")?;
        }
        Ok(())
    }

    /// A sample of reads through a cache that has all the rows.
    fn cached<T>(
        &self,
        family: Family,
        names: &[String],
        read: impl Fn(&View, &str) -> Result<T, ReadError>,
    ) -> Outcome<f64> {
        let mut cache = Cache::new(self.ours.view(), family, names.len());
        let mut pass = || {
            for name in names {
                std::hint::black_box(
                    cache.get(name.as_bytes(), |view| read(view, name).map(Arc::new))?,
                );
            }
            Ok(())
        };
        pass()?;
        timed(pass)
    }

    /// One sample of each column.
    fn round(&mut self) -> Outcome<[f64; 5]> {
        let (held, row) = (self.held(), self.row()?);
        let batches = (held..held + SAMPLE).step_by(BATCH as usize);
        let batches: Vec<_> =
            batches.map(|at| self.entries(at..at + BATCH)).collect::<Outcome<_>>()?;
        let new: Vec<_> = (held..held + SAMPLE).map(name).collect();
        let mut random = SplitMix64::new(held);
        let old: Vec<_> = (0..SAMPLE).map(|_| name(random.between(0, held))).collect();
        let apply = |batch| self.ours.apply(batch, &mut Vec::new()).map(drop);
        let write = timed(|| Ok(batches.iter().try_for_each(apply)?))?;
        let insert = |names| self.insert(names, &row, Durability::None);
        let bare = timed(|| new.chunks(BATCH as usize).try_for_each(insert))?;
        let (read, again) = (timed(|| self.read(&old))?, timed(|| self.read(&old))?);
        let cached = match self.kind {
            Kind::Keys => {
                self.cached(Family::Keys, &old, |view, key| view.kv_get(key.as_bytes()))?
            }
            Kind::Topics => self.cached(Family::Topics, &old, View::topic)?,
        };
        Ok([write, bare, read, again, cached])
    }
}

fn measure(dir: &Path, (what, kind): (&'static str, Kind), size: u64) -> Outcome<Row> {
    let scratch = tempfile::Builder::new().prefix("holdfast-compare-").tempdir_in(dir)?;
    let ours = Metastore::open(RealDisk::open(scratch.path())?, OPTIONS)?;
    let bare = Database::builder()
        .set_cache_size(OPTIONS.cache_bytes)
        .create(scratch.path().join("bare"))?;
    let mut stores = Stores { kind, ours, bare };
    stores.fill(size)?;
    let rounds: Vec<_> = (0..ROUNDS).map(|_| stores.round()).collect::<Outcome<_>>()?;
    let median =
        |column: usize| Spread::of(rounds.iter().map(|round| round[column]).collect()).median;
    let [write_us, redb_write_us, read_us, read_again_us, cached_us] = std::array::from_fn(median);
    Ok(Row { what, size, write_us, redb_write_us, read_us, read_again_us, cached_us })
}

/// Measures each size with keys and with topics.
///
/// # Errors
/// [`CompareError::Peer`] if a store failed.
pub(crate) fn run(args: &StateArgs) -> Result<(), CompareError> {
    let mut rows = Vec::new();
    for kind in [("keys", Kind::Keys), ("topics", Kind::Topics)] {
        for &size in &args.sizes {
            eprintln!("{size} {}", kind.0);
            let row = measure(&args.dir, kind, size);
            rows.push(row.map_err(|e| CompareError::peer("the store", "measure", e))?);
        }
    }
    crate::print(args.json, &rows, table)
}

fn table(rows: &[Row]) -> String {
    let mut text = "| state | write, us | bare redb, us | read, us | read again, us | cached, us |\n|---|---|---|---|---|---|\n".to_owned();
    for Row { what, size, write_us, redb_write_us, read_us, read_again_us, cached_us } in rows {
        let _ = writeln!(
            text,
            "| {size} {what} | {write_us:.1} | {redb_write_us:.1} | {read_us:.2} | {read_again_us:.2} | {cached_us:.2} |"
        );
    }
    text
}
