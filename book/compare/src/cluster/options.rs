//! The options that all cluster benchmarks share.

use crate::error::CompareError;
use clap::Args;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// Where a benchmark runs, and how it prints.
#[derive(Debug, Args)]
pub(crate) struct RunOptions {
    /// Directory on the file system to measure; a scratch directory is made in it and removed
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// First of 30 ports on loopback
    #[arg(long, default_value_t = 17_600, value_parser = clap::value_parser!(u16).range(1..=65_500))]
    pub(crate) port: u16,
    /// Print JSON: an array with an object for each row
    #[arg(long)]
    pub(crate) json: bool,
}

impl RunOptions {
    /// A scratch directory that is removed when dropped.
    pub(crate) fn scratch(&self) -> Result<TempDir, CompareError> {
        tempfile::Builder::new()
            .prefix("holdfast-compare-")
            .tempdir_in(&self.dir)
            .map_err(|e| CompareError::disk("make a scratch directory in", &self.dir, &e))
    }
}

/// The options of a benchmark that runs the `holdfast` binary.
#[derive(Debug, Args)]
pub(crate) struct ClusterOptions {
    #[command(flatten)]
    pub(crate) run: RunOptions,
    /// The holdfast binary; built from this checkout if omitted
    #[arg(long)]
    holdfast: Option<PathBuf>,
    /// Longest wait before each load for the members to become idle; 0 does not wait
    #[arg(long, default_value_t = 60)]
    settle_seconds: u32,
}

impl ClusterOptions {
    pub(crate) fn settle_limit(&self) -> Duration {
        Duration::from_secs(self.settle_seconds.into())
    }

    /// The given binary, or one that is built with the profile for servers.
    pub(crate) fn holdfast(&self) -> Result<PathBuf, CompareError> {
        if let Some(program) = &self.holdfast {
            return Ok(program.clone());
        }
        let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        eprintln!("building holdfast");
        let mut command = Command::new("cargo");
        command.args(["build", "--quiet", "--profile", "dist", "-p", "holdfast-net"]);
        command.arg("--target-dir").arg(top.join("target")).current_dir(&top);
        let status =
            command.status().map_err(|e| CompareError::disk("run", Path::new("cargo"), &e))?;
        if !status.success() {
            let step = "build holdfast".to_owned();
            return Err(CompareError::Child { step, status: status.to_string() });
        }
        Ok(top.join("target/dist/holdfast"))
    }
}
