//! `damage`: corrupts a data directory on purpose.

use super::{ENVIRONMENT, Exit, FAILED, USAGE, fail, parse_count, print};
use clap::Args;
use holdfast_log::{Disk, RealDisk};
use holdfast_sim::damage::{Change, Corruption, DamageError, Step, plan};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::PathBuf;

/// The file that a running node locks.
const LOCK: &str = "lock";

/// Corrupt a data directory on purpose, to see how its node recovers. Use it on a copy.
#[derive(Args)]
pub(crate) struct Damage {
    /// The data directory of a stopped node.
    dir: PathBuf,
    /// Flip a bit in the log entry with this index.
    #[arg(long, value_name = "INDEX")]
    entry: Vec<u64>,
    /// Flip a bit in this many log records, chosen by --seed.
    #[arg(long, value_name = "BITS", value_parser = parse_count)]
    random: Option<usize>,
    /// Flip a bit in a file: `FILE:OFFSET`, or `FILE:OFFSET:BIT` with a bit from 0 to 7.
    #[arg(long, value_name = "FILE:OFFSET[:BIT]", value_parser = parse_flip)]
    flip: Vec<Corruption>,
    /// Overwrite a range of a file with zeros, as if its sectors had never been written.
    #[arg(long, value_name = "FILE:OFFSET:LEN", value_parser = parse_zero)]
    zero: Vec<Corruption>,
    /// Truncate a file to this length.
    #[arg(long, value_name = "FILE:LEN", value_parser = parse_cut)]
    cut: Vec<Corruption>,
    /// Remove a file.
    #[arg(long, value_name = "FILE", value_parser = parse_lose)]
    lose: Vec<Corruption>,
    /// Seed for the random choices.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Print the planned corruption without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Print one JSON object to standard output.
    #[arg(long)]
    json: bool,
}

/// Accepts a relative path that stays inside the data directory.
fn file_of(text: &str) -> Result<String, String> {
    let inside = |part: &str| !part.is_empty() && part != "." && part != "..";
    match text.split('/').all(inside) && text != LOCK {
        true => Ok(text.to_owned()),
        false => Err(format!(
            "{text:?} is not a path inside a data directory; expected a path such as log/NAME"
        )),
    }
}

fn number<T: std::str::FromStr<Err: std::fmt::Display>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|e| format!("{text:?}: {e}"))
}

fn parse_flip(text: &str) -> Result<Corruption, String> {
    let mut parts = text.split(':');
    let (Some(file), Some(offset)) = (parts.next(), parts.next()) else {
        return Err("expected FILE:OFFSET or FILE:OFFSET:BIT".to_owned());
    };
    let bit = parts.next().map_or(Ok(0), number)?;
    if bit > 7 || parts.next().is_some() {
        return Err("the bit must be between 0 and 7".to_owned());
    }
    Ok(Corruption::Flip { file: file_of(file)?, offset: number(offset)?, bit })
}

fn parse_zero(text: &str) -> Result<Corruption, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let [file, offset, len] = parts[..] else { return Err("expected FILE:OFFSET:LEN".to_owned()) };
    Ok(Corruption::Zero { file: file_of(file)?, offset: number(offset)?, len: number(len)? })
}

fn parse_cut(text: &str) -> Result<Corruption, String> {
    let (file, len) = text.split_once(':').ok_or("expected FILE:LEN")?;
    Ok(Corruption::Cut { file: file_of(file)?, len: number(len)? })
}

fn parse_lose(text: &str) -> Result<Corruption, String> {
    Ok(Corruption::Lose { file: file_of(text)? })
}

impl Damage {
    pub(crate) fn execute(self) -> Exit {
        let requests = self.requests();
        if requests.is_empty() {
            eprintln!(
                "nothing to corrupt: pass --entry, --random, --flip, --zero, --cut or \
                 --lose (`holdfast log dump DIR` lists the log's contents)"
            );
            return Err(USAGE.into());
        }
        print(&self.report(&self.carry_out(&requests)?))
    }

    fn requests(&self) -> Vec<Corruption> {
        let entries = self.entry.iter().map(|index| Corruption::Entry { index: *index });
        let random = self.random.map(|bits| Corruption::Random { bits });
        let files = [&self.flip, &self.zero, &self.cut, &self.lose];
        entries.chain(random).chain(files.into_iter().flatten().cloned()).collect()
    }

    fn carry_out(&self, requests: &[Corruption]) -> Exit<Vec<Step>> {
        let report =
            |e: &dyn std::fmt::Display| fail(ENVIRONMENT, format!("{}: {e}", self.dir.display()));
        if !self.dir.join("log").is_dir() {
            let why = "no log found; pass a node's data directory, which contains `log`";
            return Err(report(&why));
        }
        let disk = RealDisk::open(&self.dir).map_err(|e| report(&e))?;
        // The lock prevents corrupting the files of a running node.
        let _lock = disk.lock(LOCK).map_err(|e| match e.kind() {
            ErrorKind::WouldBlock => report(
                &"a running node is using this directory; stop it, or corrupt a copy (`cp -a`)",
            ),
            _ => report(&e),
        })?;
        let exit_code = |e: DamageError| {
            let code = if matches!(e, DamageError::Nothing(_)) { FAILED } else { ENVIRONMENT };
            fail(code, format!("{}: {e}", self.dir.display()))
        };
        let steps = plan(&disk, requests, self.seed).map_err(exit_code)?;
        if !self.dry_run {
            steps.iter().try_for_each(|step| step.carry_out(&disk)).map_err(exit_code)?;
        }
        Ok(steps)
    }

    fn report(&self, steps: &[Step]) -> String {
        if self.json {
            let all: Vec<Value> = steps.iter().map(as_json).collect();
            return format!("{}\n", json!({ "done": !self.dry_run, "damage": all }));
        }
        let mut lines: Vec<String> = steps.iter().map(Step::to_string).collect();
        if self.dry_run {
            lines.push("nothing was changed".to_owned());
        }
        lines.join("\n") + "\n"
    }
}

fn as_json(step: &Step) -> Value {
    let (kind, offset, len, bit) = match step.change {
        Change::Flip(offset, bit) => ("flip", Some(offset), None, Some(bit)),
        Change::Zero(offset, len) => ("zero", Some(offset), Some(len), None),
        Change::Cut(len, _) => ("cut", None, Some(len), None),
        Change::Lose => ("lose", None, None, None),
    };
    json!({
        "file": step.file, "kind": kind, "offset": offset, "len": len, "bit": bit,
        "hits": step.hits,
    })
}
