//! `holdfast init`: lets a data directory bootstrap a cluster once.

use super::config::Sources;
use super::{Failure, print_line};
use clap::Args;
use holdfast_node::config::path;
use holdfast_node::restore::init;
use serde_json::json;
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct InitArgs {
    /// The node's configuration file
    #[arg(long, value_name = "FILE", env = "HOLDFAST_CONFIG")]
    config: Option<PathBuf>,
    /// Its data directory [default: the configured one]
    #[arg(long, value_name = "DIR", env = "HOLDFAST_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// Print only JSON on standard output
    #[arg(long)]
    pub(super) json: bool,
}

pub(super) fn run(args: InitArgs) -> Result<(), Failure> {
    let settings = Sources::of_file(args.config).read()?.settings();
    let dir = args.data_dir.or(settings.data_dir).filter(|dir| !dir.is_empty());
    let dir = dir.ok_or_else(|| {
        Failure::usage("pass the node's configuration file with --config, or else --data-dir")
    })?;
    let dir = path::absolute("data_dir", &dir).map_err(|why| Failure::usage(why.to_string()))?;
    init(&dir)?;
    let dir = dir.display().to_string();
    print_line(&match args.json {
        true => json!({ "data_dir": dir }).to_string(),
        false => format!(
            "{dir} is ready for a new cluster. Run this command on every initial member, and start each within an hour."
        ),
    });
    Ok(())
}
