//! `holdfast recover`: continues with one member after a majority was permanently lost.
//!
//! 1. The member's last state, with its streams, is written to an image in its data directory.
//! 2. A record of the recovery is written. While it exists no node starts on the directory, and this command resumes
//!    where it was interrupted.
//! 3. The files of the old member move into a folder of their own. Nothing is removed.
//! 4. The image is restored under a new identity.
//! 5. The image and the record move into that folder too.

use super::image::offline::{self, State};
use super::image::{Input, Written, owned, random, restore};
use super::{Failure, print_line};
use clap::Args;
use holdfast_consensus::LogId;
use holdfast_fsm::backup::RECOVERY;
use holdfast_host::clock;
use holdfast_log::home::group_dir;
use holdfast_log::{IdentityState, RealDisk, inspect};
use holdfast_node::stderr::say;
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const IMAGE: &str = "recovery.image";
/// What belongs to the old member. Its identity goes first: older builds start on nothing without it.
const OLD: [&str; 8] = ["identity", "formed", "held", "peers", "peers.new", "store", "snap", "log"];

#[derive(Args)]
pub(super) struct RecoverArgs {
    /// Data directory of the member with the newest state. Its node must be stopped
    dir: PathBuf,
    /// Confirm that a majority is permanently lost, and that no other member will run on its old directory again
    #[arg(long)]
    others_are_lost: bool,
    /// Recover even if the member is fenced, has corrupt entries or has lost its streams
    #[arg(long)]
    accept_loss: bool,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// The record of a recovery.
#[derive(Debug, Serialize, Deserialize)]
struct Account {
    /// By the clock of this machine, in milliseconds since 1970.
    at_ms: u64,
    name: String,
    cluster: String,
    old_member: String,
    /// The recovery epoch whose members are shut out.
    old_epoch: u64,
    /// That of the new member.
    epoch: u64,
    /// The last entry of the state, as term and index.
    through: (u64, u64),
    /// Up to here entries were known to be committed. Later ones may or may not have been acknowledged.
    known_committed: u64,
    /// Entries that did not verify and are not in the state.
    lost: Option<(u64, u64)>,
    /// Why the old member was held, if it was.
    held: Option<String>,
    /// The streams, if the cluster had any. Earlier releases did not recover them.
    #[serde(default)]
    streams: Option<StreamsAccount>,
}

#[derive(Debug, Serialize, Deserialize)]
struct StreamsAccount {
    group: u64,
    /// The last recovered entry of the group, as term and index. `None` if the streams are lost.
    through: Option<(u64, u64)>,
    /// The loss that `--accept-loss` accepted, if any.
    loss: Option<String>,
}

pub(super) fn run(args: &RecoverArgs) -> Result<(), Failure> {
    let dir = &args.dir;
    let disk = RealDisk::open(dir).map_err(|e| undone(dir, &e))?;
    owned(dir)?;
    if disk.is_locked("lock").map_err(|e| undone(dir, &e))? {
        let why = "a process is running on this directory: stop it first";
        return Err(Failure::check(format!("{}: {why}", dir.display())));
    }
    let account = match account(dir)? {
        Some(account) => account,
        None => take_state(args)?,
    };
    let identity = inspect::identity(&disk).map_err(|e| undone(dir, &e))?;
    let is_new = identity.is_some_and(|identity| {
        identity.state == IdentityState::Formed && identity.epoch == account.epoch
    });
    if !is_new {
        let image = Input::open(&dir.join(IMAGE), "restored", "verify")?;
        set_aside(dir, account.streams.as_ref()).map_err(|e| undone(dir, &e))?;
        restore(image, dir, &account.name, (None, account.epoch))?;
    }
    let kept = finish(dir).map_err(|e| undone(dir, &e))?;
    tell(args, &account, &kept);
    Ok(())
}

fn undone(dir: &Path, error: &dyn std::fmt::Display) -> Failure {
    let again = "nothing is lost; run the same command again to resume";
    Failure::environment(format!("{}: {error}; {again}", dir.display()))
}

/// That of an earlier run, which was cut short.
fn account(dir: &Path) -> Result<Option<Account>, Failure> {
    match fs::read(dir.join(RECOVERY)) {
        Ok(text) => serde_json::from_slice(&text).map(Some).map_err(|e| undone(dir, &e)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(undone(dir, &e)),
    }
}

/// Why recovering from this state may lose acknowledged writes that another member has.
fn risk(state: &State) -> Option<String> {
    if !state.membership.names.contains_key(&state.identity.member) {
        return Some(
            "its log does not list it as a member, so others may have continued without it"
                .to_owned(),
        );
    }
    let corrupt = state.lost.map(|(from, to)| format!("entries {from} to {to} are corrupt"));
    corrupt.or_else(|| state.held.as_ref().map(|why| format!("it is fenced: {why}")))
}

/// Fails unless the operator has confirmed the recovery, and accepted each loss.
fn confirm(
    args: &RecoverArgs,
    state: &State,
    streams: Option<&StreamsAccount>,
) -> Result<(), Failure> {
    let name = &state.identity.name;
    let loss = risk(state).or_else(|| streams?.loss.clone());
    if !args.others_are_lost {
        let through = streams.and_then(|streams| streams.through);
        let streams = through
            .map(|(term, index)| format!(" and the streams through {}", LogId::new(term, index)));
        return Err(Failure::check(format!(
            "{name} holds the state through {}{}{}. Compare this with the other surviving members, and recover the one \
             with the highest term (t), then the highest index (i). Ignore members that have left or were replaced. If a \
             majority is permanently lost, and no other member will run on its old directory again, confirm with \
             --others-are-lost",
            state.last,
            streams.unwrap_or_default(),
            loss.map(|loss| format!(", but {loss}")).unwrap_or_default(),
        )));
    }
    match loss.filter(|_| !args.accept_loss) {
        Some(loss) => Err(Failure::check(format!(
            "{name}: {loss}. Another member may have more; --accept-loss recovers this one anyway"
        ))),
        None => Ok(()),
    }
}

/// Writes the image of the old member's last state, and the record of the recovery.
fn take_state(args: &RecoverArgs) -> Result<Account, Failure> {
    let dir = &args.dir;
    let mut state = offline::state(dir, 0, args.accept_loss)?;
    let streams = offline::streams(dir, &mut state, args.accept_loss)?;
    let streams_account =
        streams.as_ref().map(|offline::Streams { group, state }| StreamsAccount {
            group: *group,
            through: state.as_ref().ok().map(|state| (state.last.term.0, state.last.index.0)),
            loss: match state {
                Ok(state) => {
                    risk(state).map(|why| format!("in the streams (group {group}), {why}"))
                }
                Err(failure) => Some(failure.message.clone()),
            },
        });
    confirm(args, &state, streams_account.as_ref())?;
    let account = Account {
        at_ms: clock::wall_millis(),
        name: state.identity.name.clone(),
        cluster: state.identity.cluster.to_string(),
        old_member: state.identity.member.to_string(),
        old_epoch: state.identity.epoch,
        epoch: random()?,
        through: (state.last.term.0, state.last.index.0),
        known_committed: state.committed.0,
        lost: state.lost.map(|(from, to)| (from.0, to.0)),
        held: state.held.clone(),
        streams: streams_account,
    };
    let mut streams = streams.and_then(|streams| streams.state.ok());
    let states = streams.iter_mut().chain([&mut state]);
    Written::create(&dir.join(IMAGE))?.all(states.map(|state| &mut state.image))?;
    write(dir, &account).map_err(|e| undone(dir, &e))?;
    Ok(account)
}

/// The account is there whole or not at all.
fn write(dir: &Path, account: &Account) -> io::Result<()> {
    let fresh = dir.join(format!("{RECOVERY}.new"));
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&fresh)?;
    file.write_all(&serde_json::to_vec_pretty(account)?)?;
    file.sync_all()?;
    fs::rename(fresh, dir.join(RECOVERY))?;
    File::open(dir)?.sync_all()
}

/// Folders of recoveries, of which a directory may have seen several.
fn folder(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("before-recovery-{number}"))
}

/// Behind the highest that there is: somebody may have removed an older one.
fn free(dir: &Path) -> io::Result<u32> {
    let mut free = 1;
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let number = name.strip_prefix("before-recovery-").and_then(|n| n.parse::<u32>().ok());
        free = free.max(number.map_or(1, |number| number.saturating_add(1)));
    }
    Ok(free)
}

/// Moves what is left of the old member, and of a new one that was cut short, into a folder of its own.
fn set_aside(dir: &Path, streams: Option<&StreamsAccount>) -> io::Result<()> {
    let aside = folder(dir, free(dir)?);
    let streams = streams.map(|streams| group_dir(streams.group));
    for name in OLD.into_iter().chain(streams.as_deref()) {
        let (from, to) = (dir.join(name), aside.join(name));
        let parents = [to.parent().unwrap_or(&aside), from.parent().unwrap_or(dir)];
        DirBuilder::new().recursive(true).mode(0o700).create(parents[0])?;
        match fs::rename(&from, &to) {
            Ok(()) => parents.into_iter().try_for_each(|dir| File::open(dir)?.sync_all())?,
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(e),
        }
    }
    File::open(&aside)?.sync_all()?;
    File::open(dir)?.sync_all()
}

/// Puts image and account to what they tell of. From then on a node may start.
fn finish(dir: &Path) -> io::Result<PathBuf> {
    let aside = folder(dir, free(dir)?.saturating_sub(1));
    for name in [IMAGE, RECOVERY] {
        match fs::rename(dir.join(name), aside.join(name)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => File::open(&aside)?.sync_all()?,
        }
    }
    File::open(dir)?.sync_all()?;
    Ok(aside)
}

/// The groups in this directory that were not recovered: abandoned streams, or those of a program that embeds the node.
fn other_groups(dir: &Path, account: &Account) -> Vec<String> {
    let streams = account.streams.as_ref().map(|streams| streams.group.to_string());
    let entries = fs::read_dir(dir.join("groups")).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| Some(name) != streams.as_ref()).collect()
}

fn tell(args: &RecoverArgs, account: &Account, kept: &Path) {
    if let Some(held) = &account.held {
        say(format_args!("{} was fenced: {held}", account.name));
    }
    if let Some(loss) = account.streams.as_ref().and_then(|streams| streams.loss.as_ref()) {
        say(loss);
    }
    for group in other_groups(&args.dir, account) {
        say(format_args!("groups/{group} was not recovered: it still has its old members"));
    }
    let streams = match account.streams.as_ref().map(|streams| streams.through) {
        Some(Some((_, index))) => format!(" and the streams through i{index}"),
        Some(None) => " and without its streams".to_owned(),
        None => String::new(),
    };
    let kept = kept.display().to_string();
    print_line(&match args.json {
        true => serde_json::json!({ "done": true, "kept": kept, "account": account }).to_string(),
        false => format!(
            "{} is now the only member of cluster {}, with the state through i{}{streams}. Start it, then start the \
             other nodes with empty data directories and add them with `holdfast cluster join`. The old files are in {kept}",
            account.name, account.cluster, account.through.1
        ),
    });
}
