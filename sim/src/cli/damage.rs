//! `damage`: a directory is damaged on purpose.

use super::{ENVIRONMENT, FAILED, USAGE, parse_count, print};
use clap::Args;
use holdfast_log::{Disk, RealDisk};
use holdfast_sim::damage::{Change, DamageError, Step, Wish, plan};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::ExitCode;

/// What a running node holds locked.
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
    flip: Vec<Wish>,
    /// Overwrite a range of a file with zeros, as if its sectors had never been written.
    #[arg(long, value_name = "FILE:OFFSET:LEN", value_parser = parse_zero)]
    zero: Vec<Wish>,
    /// Truncate a file to this length.
    #[arg(long, value_name = "FILE:LEN", value_parser = parse_cut)]
    cut: Vec<Wish>,
    /// Remove a file.
    #[arg(long, value_name = "FILE", value_parser = parse_lose)]
    lose: Vec<Wish>,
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

/// A file of the directory: relative, and nothing that leads out of it.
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

fn parse_flip(text: &str) -> Result<Wish, String> {
    let mut parts = text.split(':');
    let (Some(file), Some(offset)) = (parts.next(), parts.next()) else {
        return Err("expected FILE:OFFSET or FILE:OFFSET:BIT".to_owned());
    };
    let bit = parts.next().map_or(Ok(0), number)?;
    if bit > 7 || parts.next().is_some() {
        return Err("the bit must be between 0 and 7".to_owned());
    }
    Ok(Wish::Flip { file: file_of(file)?, offset: number(offset)?, bit })
}

fn parse_zero(text: &str) -> Result<Wish, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let [file, offset, len] = parts[..] else { return Err("expected FILE:OFFSET:LEN".to_owned()) };
    Ok(Wish::Zero { file: file_of(file)?, offset: number(offset)?, len: number(len)? })
}

fn parse_cut(text: &str) -> Result<Wish, String> {
    let (file, len) = text.split_once(':').ok_or("expected FILE:LEN")?;
    Ok(Wish::Cut { file: file_of(file)?, len: number(len)? })
}

fn parse_lose(text: &str) -> Result<Wish, String> {
    Ok(Wish::Lose { file: file_of(text)? })
}

impl Damage {
    pub(crate) fn execute(self) -> ExitCode {
        let wishes = self.wishes();
        if wishes.is_empty() {
            eprintln!(
                "nothing to corrupt: pass --entry, --random, --flip, --zero, --cut or \
                 --lose (`holdfast log dump DIR` lists the log's contents)"
            );
            return ExitCode::from(USAGE);
        }
        match self.carry_out(&wishes) {
            Ok(steps) => print(&self.report(&steps)).err().unwrap_or(ExitCode::SUCCESS),
            Err(code) => code,
        }
    }

    fn wishes(&self) -> Vec<Wish> {
        let entries = self.entry.iter().map(|index| Wish::Entry { index: *index });
        let random = self.random.map(|bits| Wish::Random { bits });
        let files = [&self.flip, &self.zero, &self.cut, &self.lose];
        entries.chain(random).chain(files.into_iter().flatten().cloned()).collect()
    }

    fn carry_out(&self, wishes: &[Wish]) -> Result<Vec<Step>, ExitCode> {
        let said = |e: &dyn std::fmt::Display| {
            eprintln!("{}: {e}", self.dir.display());
            ExitCode::from(ENVIRONMENT)
        };
        if !self.dir.join("log").is_dir() {
            let why = "no log found; pass a node's data directory, which contains `log`";
            return Err(said(&why));
        }
        let disk = RealDisk::open(&self.dir).map_err(|e| said(&e))?;
        // Nothing is damaged below the feet of a node that runs.
        let _lock = disk.lock(LOCK).map_err(|e| match e.kind() {
            ErrorKind::WouldBlock => said(
                &"a running node is using this directory; stop it, or corrupt a copy (`cp -a`)",
            ),
            _ => said(&e),
        })?;
        let refused = |e: DamageError| {
            said(&e);
            ExitCode::from(if matches!(e, DamageError::Nothing(_)) { FAILED } else { ENVIRONMENT })
        };
        let steps = plan(&disk, wishes, self.seed).map_err(refused)?;
        if !self.dry_run {
            steps.iter().try_for_each(|step| step.carry_out(&disk)).map_err(refused)?;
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
