//! `holdfast restore`: the same command on every node restores a cluster from an image.

use super::{AccessArgs, Failure, Input, summary, warn_of_streams};
use crate::cli::config::Sources;
use crate::cli::{print_line, say};
use clap::Args;
use holdfast_fsm::backup::Contents;
use holdfast_host::config::path;
use holdfast_node::restore::{Restored, ReturningAccess, compare, restore_member, undo};
use holdfast_node::stderr::format_time;
use serde_json::json;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

#[derive(Args)]
pub(in crate::cli) struct RestoreArgs {
    /// The image
    #[arg(required_unless_present = "undo")]
    file: Option<PathBuf>,
    /// The node's configuration file, which provides the defaults of the next three options
    #[arg(long, value_name = "FILE", env = "HOLDFAST_CONFIG")]
    config: Option<PathBuf>,
    /// Name of this node
    #[arg(long)]
    name: Option<String>,
    /// Its data directory. Partition records in it are kept
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Names of all nodes to restore, in the same order on each [default: those in initial_members]
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    members: Vec<String>,
    /// Change nothing, and print which users, tokens and topics would return or vanish. Exits with 1 if the restore needs --accept-returning-access
    #[arg(long, conflicts_with = "undo")]
    dry_run: bool,
    #[command(flatten)]
    access: AccessArgs,
    /// Put back the state that was last set aside, unless another member has run on the directory since
    #[arg(long, conflicts_with = "file")]
    undo: bool,
    /// Print only JSON on standard output
    #[arg(long)]
    pub(in crate::cli) json: bool,
}

fn required<T>(value: Option<T>, flag: &str) -> Result<T, Failure> {
    value.ok_or_else(|| {
        Failure::usage(format!("pass the node's configuration file with --config, or else {flag}"))
    })
}

pub(in crate::cli) fn restore(args: RestoreArgs) -> Result<(), Failure> {
    let settings = Sources::of_file(args.config).read()?.settings();
    let dir = required(args.data_dir.or(settings.data_dir), "--data-dir")?;
    let dir = path::absolute("data_dir", &dir).map_err(|why| Failure::usage(why.to_string()))?;
    let Some(file) = args.file else { return put_back(&dir, args.json) };
    let access = args.access.returning();
    if args.dry_run {
        return preview(&file, &dir, access, args.json);
    }
    let name = args.name.or(settings.name);
    let mut listed =
        Vec::from_iter(settings.initial_members.into_iter().flatten().map(|member| member.name));
    // A node that has joined later need not list itself.
    listed.extend(name.clone().filter(|name| !listed.is_empty() && !listed.contains(name)));
    let members = if args.members.is_empty() { listed } else { names(&args.members) };
    let name = required(name, "--name")?;
    let first = required(members.first(), "--members")?;
    if file == Path::new("-") || file.exists() && !file.is_file() {
        return Err(Failure::usage(
            "the image is verified before anything changes, so it must be a regular file",
        ));
    }
    let mut for_checking = Input::open(&file, "verified", "restore")?;
    let mut for_import = Input::open(&file, "restored", "restore")?;
    let modified = modified(&file);
    let image_name = for_checking.name.clone();
    let readers: [&mut dyn Read; 2] = [&mut for_checking, &mut for_import];
    let Restored { contents, kept, comparison } =
        restore_member(readers, &image_name, &dir, &name, &members, access)?;
    warn_of_streams(&contents);
    let kept = kept.map(|folder| dir.join(folder).display().to_string());
    if kept.is_none() {
        say(format_args!(
            "{} had no member. Unless this is a new disk, check that it is the data directory of {name}",
            dir.display()
        ));
    }
    if args.json {
        let mut json = super::json(&contents);
        json["members"] = members.into();
        json["modified"] = modified.into();
        json["kept"] = kept.into();
        json["comparison"] = json!(comparison);
        print_line(&json.to_string());
        return Ok(());
    }
    print_line(&describe(&contents, modified.as_deref()));
    print_line(&comparison.to_string());
    if let Some(kept) = kept {
        print_line(&format!("The previous state of {name} is in {kept}."));
    }
    print_line(&format!(
        "{first} starts from its copy of the image, and adds the other nodes. Once you have run this command on all of \
         {}, start them and follow `holdfast health`.",
        members.join(", ")
    ));
    Ok(())
}

/// Prints what a restore would change.
fn preview(file: &Path, dir: &Path, access: ReturningAccess, as_json: bool) -> Result<(), Failure> {
    let mut image = Input::open(file, "verified", "restore")?;
    let image_name = image.name.clone();
    let (contents, comparison) = compare(&mut image, &image_name, dir)?;
    warn_of_streams(&contents);
    let modified = modified(file);
    let mut json = super::json(&contents);
    json["modified"] = json!(modified);
    json["comparison"] = json!(comparison);
    if !as_json {
        print_line(&describe(&contents, modified.as_deref()));
        print_line(&comparison.to_string());
    }
    if comparison.returns_access() && access == ReturningAccess::Reject {
        let why = "access may return, so the restore needs --accept-returning-access";
        return Err(Failure::check(why).with(json));
    }
    print_line(&if as_json { json.to_string() } else { "Nothing was changed.".to_owned() });
    Ok(())
}

fn describe(contents: &Contents, modified: Option<&str>) -> String {
    format!(
        "The image has the state of cluster {} through {}: {}. Its file is dated {}.",
        contents.metadata.cluster,
        contents.metadata.last,
        summary(contents),
        modified.unwrap_or("at an unknown time")
    )
}

/// The modification time of the file, in UTC. An image itself has no date.
fn modified(file: &Path) -> Option<String> {
    let since = file.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(format_time(since))
}

/// The names in a list whose items may have addresses, as in `initial_members`.
fn names(items: &[String]) -> Vec<String> {
    let names = items
        .iter()
        .map(|item| item.split_once('=').map_or(item.as_str(), |(name, _)| name).trim());
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

fn put_back(dir: &Path, as_json: bool) -> Result<(), Failure> {
    let folder = undo(dir)?;
    print_line(&match as_json {
        true => json!({ "done": true, "from": folder }).to_string(),
        false => format!(
            "The state in {folder} is back in place, and the node starts as the member that it was."
        ),
    });
    Ok(())
}
