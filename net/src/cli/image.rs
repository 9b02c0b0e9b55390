//! `holdfast export`, `verify` and `import`: the state as a file.

use super::{ClientArgs, Failure, print_line};
use crate::client::{Client, ClientError};
use crate::clock;
use crate::config::check_name;
use crate::stderr::say;
use clap::Args;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_consensus::{ClusterId, MemberId};
use holdfast_fsm::StoreOptions;
use holdfast_fsm::backup::{self, BackupError, Beginning, Checker, Frames, last_state};
use holdfast_fsm::header::Header;
use holdfast_fsm::records::TableId;
use holdfast_log::{HomeOptions, IdentityState, LogOptions, RealDisk, inspect};
use serde_json::{Value, json};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Somebody who waits for longer is told how far it is, and then again as often.
const TELL_EVERY: Duration = Duration::from_secs(2);

#[derive(Args)]
pub(super) struct ExportArgs {
    /// Where to write the image; what is there is replaced once the new one is whole
    file: PathBuf,
    /// Take the last state that this data directory leads to; its node must not run
    #[arg(long, value_name = "DIR", conflicts_with = "endpoints")]
    data_dir: Option<PathBuf>,
    /// Take what one node has, even if no majority is there to confirm that it is all
    #[arg(long, conflicts_with = "data_dir")]
    local: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Args)]
pub(super) struct ImageArgs {
    /// The image
    file: PathBuf,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

#[derive(Args)]
pub(super) struct ImportArgs {
    /// The image
    file: PathBuf,
    /// Name of the node that begins with this state
    #[arg(long)]
    name: String,
    /// Its data directory, which must be empty
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// Says how far something is that takes long.
pub(super) struct Progress {
    what: &'static str,
    bytes: u64,
    told: Instant,
}

impl Progress {
    pub(super) fn new(what: &'static str) -> Self {
        Self { what, bytes: 0, told: Instant::now() }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.told.elapsed() >= TELL_EVERY {
            self.told = Instant::now();
            say(format_args!("{}: {} MiB", self.what, self.bytes >> 20));
        }
    }
}

/// An image that is being written. It gets its name once it is whole and synced, and leaves nothing behind else.
pub(super) struct Written {
    to: PathBuf,
    partial: PathBuf,
    file: BufWriter<File>,
    checker: Checker,
    progress: Progress,
}

impl Written {
    pub(super) fn create(to: &Path) -> Result<Self, Failure> {
        // What a link leads to is replaced, and not the link; a device or a pipe is neither.
        let to = fs::canonicalize(to).unwrap_or_else(|_| to.to_owned());
        let is_file = fs::metadata(&to).map_or(true, |about| about.is_file());
        if !is_file || to == Path::new("-") {
            let why = "is no file; an image needs one, which is replaced whole";
            return Err(Failure::usage(format!("{} {why}", to.display())));
        }
        let mut partial = to.as_os_str().to_owned();
        // Another export to the same name may be under way.
        partial.push(format!(".partial-{:016x}", random()?));
        let partial = PathBuf::from(partial);
        // The state holds hashes of passwords.
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial);
        let file = file.map_err(|e| unwritten(&partial, &e))?;
        let (file, checker) = (BufWriter::new(file), Checker::default());
        Ok(Self { to, partial, file, checker, progress: Progress::new("written") })
    }

    fn take(&mut self, part: &[u8]) -> Result<(), Failure> {
        self.checker.take(part).map_err(failed)?;
        self.file.write_all(part).map_err(|e| unwritten(&self.partial, &e))?;
        self.progress.add(part.len());
        Ok(())
    }

    fn finish(mut self) -> Result<Header, Failure> {
        let header = std::mem::take(&mut self.checker).finish().map_err(failed)?;
        let mut done = || -> io::Result<()> {
            self.file.flush()?;
            self.file.get_ref().sync_all()?;
            fs::rename(&self.partial, &self.to)?;
            let beside = self.to.parent().filter(|dir| !dir.as_os_str().is_empty());
            File::open(beside.unwrap_or(Path::new(".")))?.sync_all()
        };
        done().map_err(|e| unwritten(&self.to, &e))?;
        Ok(header)
    }

    /// Writes all of a state.
    pub(super) fn all(mut self, image: &mut impl SnapshotSource) -> Result<Header, Failure> {
        while let Some(part) = image.next_chunk().map_err(|e| failed(e.into()))? {
            self.take(&part)?;
        }
        self.finish()
    }
}

impl Drop for Written {
    fn drop(&mut self) {
        // After a success it has another name.
        fs::remove_file(&self.partial).ok();
    }
}

fn unwritten(path: &Path, error: &io::Error) -> Failure {
    Failure::environment(format!("{}: {error}", path.display()))
}

pub(super) fn failed(error: BackupError) -> Failure {
    match error {
        BackupError::Read(_) | BackupError::Store(_) | BackupError::Log(_) => {
            Failure::environment(error.to_string())
        }
        BackupError::Image(_) | BackupError::Home(_) | BackupError::Refused(_) => {
            Failure::check(error.to_string())
        }
    }
}

/// Files that another user makes in a directory keep its node from starting.
pub(super) fn owned(dir: &Path) -> Result<(), Failure> {
    let about = fs::metadata(dir).map_err(|e| unwritten(dir, &e))?;
    if about.uid() == rustix::process::geteuid().as_raw() {
        return Ok(());
    }
    let why = "belongs to another user: run this as the one that its node runs as (`sudo -u`)";
    Err(Failure::check(format!("{} {why}", dir.display())))
}

/// How a directory is opened whose node does not run.
pub(super) fn stopped(dir: &Path) -> Result<(RealDisk, HomeOptions), Failure> {
    owned(dir)?;
    let unread = |e: &dyn std::fmt::Display| {
        Failure::environment(format!("data directory {}: {e}", dir.display()))
    };
    let disk = RealDisk::open(dir).map_err(|e| unread(&e))?;
    let identity = inspect::identity(&disk).map_err(|e| unread(&e))?;
    // To open an empty directory would make it somebody's.
    let identity = identity.filter(|identity| identity.state == IdentityState::Formed);
    let identity = identity.ok_or_else(|| {
        Failure::check(format!("{} holds no member of a cluster, and no state", dir.display()))
    })?;
    Ok((disk, home(identity.name)?))
}

pub(super) fn home(name: String) -> Result<HomeOptions, Failure> {
    let fresh_member = MemberId(random()?);
    Ok(HomeOptions { name, fresh_member, log: LogOptions::default() })
}

/// Never zero, which means "nobody" and "none".
pub(super) fn random() -> Result<u64, Failure> {
    let number = clock::random_u64();
    number.map(|n| n.max(1)).map_err(|e| Failure::environment(format!("no random numbers: {e}")))
}

pub(super) async fn export(args: ExportArgs) -> Result<(), Failure> {
    let header = match &args.data_dir {
        Some(dir) => {
            let (disk, options) = stopped(dir)?;
            let mut state = last_state(disk, &options, StoreOptions::new, false).map_err(failed)?;
            if let Some((from, to)) = state.lost {
                say(format_args!(
                    "entries {from} to {to} do not verify: the image ends before them"
                ));
            }
            if state.last.index > state.committed {
                say(format_args!(
                    "entries after {} are in the image, and may never have been acknowledged",
                    state.committed
                ));
            }
            Written::create(&args.file)?.all(&mut state.image)?
        }
        None => download(&args).await?,
    };
    tell(&args.file, &header, args.client.json);
    // A cluster that has streams has placed their group by an entry of this type.
    if header.newest_type >= holdfast_fsm::command::kind::STREAM {
        say("streams are not in the image: they lie in a group of their own");
    }
    Ok(())
}

/// From the first endpoint that has a state to give.
async fn download(args: &ExportArgs) -> Result<Header, Failure> {
    let mut last = Failure::usage("no endpoint was given");
    // A state may be large: what is limited is the time without news.
    let silence = args.client.timeout()?;
    let level = if args.local { "local" } else { "linearizable" };
    // Each node says why it cannot before it is given up.
    let endpoints = args.client.endpoints();
    let within = silence.mul_f64(0.9).as_millis() / endpoints.len().max(1) as u128;
    let path = format!("/v1/export?level={level}&timeout_ms={}", within.max(1));
    for endpoint in endpoints {
        let mut client = match Client::connect(&endpoint).await {
            Ok(client) => client,
            Err(ClientError::Endpoint(e)) => {
                return Err(Failure::usage(ClientError::Endpoint(e).to_string()));
            }
            Err(e) => {
                last = Failure::environment(e.to_string());
                continue;
            }
        };
        let mut written = Written::create(&args.file)?;
        let answer = client.download(&path, silence, |part| written.take(part)).await?;
        match answer {
            Ok(None) => return written.finish(),
            Ok(Some(refusal)) => {
                last = super::ask::refused(&refusal);
                let else_ = "the state of a node that does not run is taken with --data-dir";
                last.message = format!("{endpoint}: {}; {else_}", last.message);
            }
            Err(e) => last = Failure::environment(e.to_string()),
        }
    }
    Err(last)
}

pub(super) fn verify(args: &ImageArgs) -> Result<(), Failure> {
    let header = checked(&args.file)?;
    tell(&args.file, &header, args.json);
    Ok(())
}

/// What an image holds, once every byte of it was checked.
pub(super) fn checked(file: &Path) -> Result<Header, Failure> {
    let image = File::open(file).map_err(|e| unwritten(file, &e))?;
    let mut progress = Progress::new("checked");
    backup::check(image, |bytes| progress.add(bytes)).map_err(|e| {
        let failure = failed(e);
        Failure { message: format!("{}: {}", file.display(), failure.message), ..failure }
    })
}

fn told(header: &Header) -> Value {
    let rows =
        TableId::ALL.map(|table| (format!("{table:?}").to_lowercase(), header.counts.of(table)));
    json!({
        "cluster": header.cluster.to_string(),
        "applied": header.last.index.0,
        "term": header.last.term.0,
        "members": header.membership.names.values().collect::<Vec<_>>(),
        "rows": rows.into_iter().collect::<std::collections::BTreeMap<_, _>>(),
        "digest": format!("{:032x}", header.digest),
    })
}

fn tell(file: &Path, header: &Header, json: bool) {
    if json {
        return print_line(&told(header).to_string());
    }
    print_line(&format!(
        "{} is whole: the state of cluster {} through {}, with {} topics and {} keys",
        file.display(),
        header.cluster,
        header.last,
        header.counts.of(TableId::Topics),
        header.counts.of(TableId::Kv),
    ));
}

/// Something that a directory holds; what every file system begins with does not count.
fn first_in(dir: &Path) -> io::Result<Option<String>> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name != "lost+found" {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

pub(super) fn import(args: &ImportArgs) -> Result<(), Failure> {
    check_name("--name", &args.name).map_err(|e| Failure::usage(e.to_string()))?;
    checked(&args.file)?;
    let image = File::open(&args.file).map_err(|e| unwritten(&args.file, &e))?;
    let disk = RealDisk::create(&args.data_dir).map_err(|e| unwritten(&args.data_dir, &e))?;
    owned(&args.data_dir)?;
    if let Some(name) = first_in(&args.data_dir).map_err(|e| unwritten(&args.data_dir, &e))? {
        let dir = args.data_dir.display();
        return Err(Failure::check(format!(
            "{dir} is not empty: it holds {name}; nothing was changed"
        )));
    }
    let cluster = ClusterId(u128::from(random()?) << 64 | u128::from(random()?));
    let beginning = Beginning { cluster, epoch: random()?, state_epoch: clock::wall_millis() };
    let frames = Frames::new(BufReader::new(image));
    let header =
        backup::found(disk, &home(args.name.clone())?, beginning, frames).map_err(failed)?;
    if args.json {
        print_line(&told(&header).to_string());
    } else {
        print_line(&format!(
            "{} is the only member of the new cluster {cluster}, with the state through {}. Start it, and let others join \
             with `holdfast cluster join`",
            args.name, header.last
        ));
    }
    Ok(())
}
