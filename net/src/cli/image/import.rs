//! `holdfast import`: bootstraps a cluster of one member from an image.

use super::{AccessArgs, Failure, Input, summary, warn_of_streams};
use crate::cli::print_line;
use crate::cli::recover::ADD_THE_OTHERS;
use clap::Args;
use holdfast_fsm::records::TableId;
use holdfast_node::config::check_name;
use holdfast_node::restore::import_named;
use std::fs;
use std::path::PathBuf;

#[derive(Args)]
pub(in crate::cli) struct ImportArgs {
    /// The image, or `-` for standard input
    file: PathBuf,
    /// Name of the first node of the new cluster
    #[arg(long)]
    name: String,
    /// Its data directory, which must not hold a member. Partition records in it are kept
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    #[command(flatten)]
    access: AccessArgs,
    /// Print only JSON on standard output
    #[arg(long)]
    pub(in crate::cli) json: bool,
}

pub(in crate::cli) fn import(args: &ImportArgs) -> Result<(), Failure> {
    check_name("--name", &args.name).map_err(|e| Failure::usage(e.to_string()))?;
    let (mut image, dir) =
        (Input::open(&args.file, "imported", "import")?, args.data_dir.as_path());
    let (image_name, existed) = (image.name.clone(), dir.exists());
    let (contents, cluster) =
        import_named(&mut image, &image_name, dir, &args.name, args.access.returning())
            .inspect_err(|_| {
                if !existed && let Err(e) = fs::remove_dir(dir) {
                    tracing::debug!("the new directory was not removed: {e}");
                }
            })?;
    warn_of_streams(&contents);
    if args.json {
        let mut json = super::json(&contents);
        json["cluster"] = cluster.to_string().into();
        json["members"] = vec![args.name.as_str()].into();
        print_line(&json.to_string());
    } else {
        let partitions = match contents.metadata.counts.of(TableId::Assignments) {
            0 => "",
            _ => ". Each node adopts the partition records in its directory",
        };
        print_line(&format!(
            "{} is the only member of the new cluster {cluster}, with the state through {}: {}. {ADD_THE_OTHERS}. \
             Do not import on them{partitions}",
            args.name,
            contents.metadata.last,
            summary(&contents)
        ));
    }
    Ok(())
}
