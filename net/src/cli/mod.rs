//! The command line.

mod ask;
mod bench;
mod broker;
mod cert;
mod check;
mod client;
mod cluster;
mod config;
mod context;
mod credentials;
mod data;
mod decoded;
mod dev;
mod dev_dir;
mod diff;
mod dump;
mod endpoints;
mod explain;
mod failover;
mod health;
mod image;
mod init;
mod input;
mod link;
mod listen;
mod listing;
mod lock;
mod login;
mod logs;
mod manual;
mod node;
mod partition;
mod recover;
mod remote;
mod repair;
mod replacement;
mod rules;
mod saved;
mod schema;
mod serve;
mod show;
mod signals;
mod states;
mod stream;
mod syntax;
mod tls;
mod users;
mod watch;

#[doc(hidden)]
pub use syntax::command;

use clap::{Args, Parser, Subcommand};
use context::context;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use holdfast_consensus::fault::HasRemedy;
use holdfast_env::{self as env, process};
use holdfast_host::internal::FrontEnd;
use holdfast_node::config::duration;
use holdfast_node::stderr::{note, say, speak_json, speaks_json};
use holdfast_node::text::{controls_terminal, for_terminal};
use std::ffi::OsString;
use std::fmt;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::Ordering;

/// Replicated metadata that survives kill -9.
#[derive(Parser)]
#[command(name = "holdfast", version, disable_help_subcommand = true)]
#[command(
    after_help = "Run `holdfast COMMAND --help` for details. Durations take a unit: 500ms, 30s, 5m, 1h, 7d.
Connection flags (--endpoint, --timeout, --token-file, --ca, --cert, --key) and --json may come
before or after the command."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a local development cluster on loopback
    ///
    /// Runs one process per node, and prints `ready` once all of them are ready and serve etcd's API. If a
    /// node exits, prints the command that restarts it. Ctrl-C or closing the terminal stops all nodes.
    #[command(verbatim_doc_comment)]
    Dev(dev::DevArgs),
    /// Run one node
    ///
    /// Flags override environment variables, which override the configuration file.
    #[command(verbatim_doc_comment)]
    Serve(Box<serve::ServeArgs>),
    /// Check the configuration of a node
    #[command(subcommand)]
    Config(Box<config::ConfigCommand>),
    /// Prepare a node's data directory for a new cluster
    ///
    /// Run it once on every initial member, as the node's user and before the node starts. It marks the
    /// directory, and the node removes the mark when it has bootstrapped. A node that later loses its
    /// directory therefore waits, instead of creating a second cluster. The mark expires after an hour,
    /// so start the node within that time.
    ///
    /// Exits with 1 if the directory is in use or has belonged to a cluster.
    #[command(verbatim_doc_comment)]
    Init(init::InitArgs),
    /// Create TLS certificates for the members
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// Show each member's role, log indexes, build and problems
    ///
    /// The table covers the metadata group. It is followed by the members that block new features, and by
    /// the health of every Raft group. The JSON is that of `GET /v1/status`.
    ///
    /// Exits with 0 even if the cluster is unhealthy, so scripts should use `holdfast health`.
    #[command(verbatim_doc_comment)]
    Status {
        #[command(flatten)]
        local: credentials::LocalArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Report the cluster's health as an exit status, for scripts
    Health {
        #[command(flatten)]
        local: credentials::LocalArgs,
        #[command(flatten)]
        args: health::HealthArgs,
    },
    /// Add, remove and list members, and set the cluster's rules
    ///
    /// A membership command waits until its change is complete. After --timeout it exits with 3 and prints
    /// the current members; run it again to resume. Repeating a completed removal exits with 0, but a name
    /// that is neither a member nor one of the last 64 removed members exits with 1. The JSON is that of
    /// `/v1/members`.
    ///
    /// During a replacement, two members have the same name. `transfer` and `replace` then mean the voter,
    /// `forget` means the unreachable member, and the other commands need the member's id.
    #[command(verbatim_doc_comment)]
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Create, alter, list, describe and delete topics
    #[command(subcommand)]
    Topic(data::TopicCommand),
    /// List partitions and their owners, or move a partition
    #[command(subcommand)]
    Partition(partition::PartitionCommand),
    /// Count the partitions of each node, drain a node, or rebalance
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Manage the JSON Schemas of a topic, and validate documents
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Manage links that feed one topic from another
    #[command(subcommand)]
    Link(link::LinkCommand),
    /// Manage remote clusters and the topics that feed them
    #[command(subcommand)]
    Remote(remote::RemoteCommand),
    /// List brokers and their liveness, or remove a dead one
    #[command(subcommand)]
    Broker(broker::BrokerCommand),
    /// Manage event streams, and append or read events
    #[command(subcommand)]
    Stream(stream::StreamCommand),
    /// Read, write, delete and watch keys
    #[command(subcommand)]
    Kv(data::KvCommand),
    /// Run a command while holding an exclusive lock
    ///
    /// The lock is the key `locks/NAME`, so the caller needs write permission for it. Its value identifies
    /// the holder. The exit status is the command's: 128 plus the number of a signal that killed it, 127 if
    /// it was not found, and 126 if it could not be executed.
    ///
    /// Renewal starts after a third of the TTL. Until one is confirmed, another starts at the next endpoint
    /// every fifteenth of the TTL. The lock is lost if none is confirmed within four fifths of the TTL, or
    /// if the key is deleted. The command and its descendants then receive SIGTERM, and SIGKILL by 95% of
    /// the TTL. The exit status is 3.
    ///
    /// The command's parent is a second process, `lock-keeper`. It stops the command in the same way if
    /// `holdfast lock` is killed, or is suspended until the lock is lost, as by Ctrl-Z. The command can
    /// still outlive the lock if both processes are killed or suspended at once, if the machine is paused,
    /// or if its clock runs much slower than the leader's. The protected resource must therefore check the
    /// fencing token in HOLDFAST_FENCE, which increases with each holder.
    ///
    /// SIGTERM, SIGHUP, SIGINT and SIGQUIT are forwarded to the command and its descendants; SIGUSR1,
    /// SIGUSR2 and SIGALRM to the command alone. After an interrupted command, its descendants receive
    /// SIGTERM, and the lock is held until they exit. After a normal exit, background processes keep
    /// running WITHOUT the lock.
    #[command(verbatim_doc_comment)]
    Lock(lock::LockArgs),
    /// Manage users and their roles
    #[command(subcommand)]
    User(users::UserCommand),
    /// Manage roles and their grants
    #[command(subcommand)]
    Role(users::RoleCommand),
    /// Create, list and revoke access tokens
    #[command(subcommand)]
    Token(users::TokenCommand),
    /// Log in, and make this cluster the default for later commands
    ///
    /// Saves a new token in `~/.config/holdfast/tokens.json` (or under XDG_CONFIG_HOME), with the
    /// endpoints, the cluster id and the paths of the TLS files.
    #[command(verbatim_doc_comment)]
    Login(login::LoginArgs),
    /// Show the current user, its grants and the cluster
    Whoami(ClientArgs),
    /// Revoke and remove the token that `login` saved
    ///
    /// Also removes the default endpoints. If revoking fails, the token stays saved. Tokens from
    /// HOLDFAST_TOKEN and --token-file are not affected.
    #[command(verbatim_doc_comment)]
    Logout(login::LogoutArgs),
    /// Back up a running cluster or a stopped node to an image file
    ///
    /// The image has the metadata and the streams, with every write that was acknowledged before the
    /// command started. Writes are not blocked. --timeout limits silence, not the whole transfer.
    ///
    /// The file gets its name only once it is complete and verified. A killed export leaves nothing behind,
    /// except on a file system without O_TMPFILE, such as NFS. There it leaves `FILE.partial-*`, which the
    /// next export into that directory removes.
    #[command(verbatim_doc_comment)]
    Export(image::ExportArgs),
    /// Verify an exported image and summarize its contents
    ///
    /// Checks every byte, and warns if the cluster used streams and the image lacks them. Like `import`, it
    /// also reads the file of `etcdctl snapshot save` from a Holdfast cluster.
    #[command(verbatim_doc_comment)]
    Verify(image::ImageArgs),
    /// Restore a cluster from an exported image. Run it on every node
    ///
    /// Stop all nodes, run this on each, and start them. It verifies the image, checks the free space and
    /// sets the node's old state aside. If it fails or is killed, run it again.
    #[command(verbatim_doc_comment)]
    Restore(image::RestoreArgs),
    /// Restore an exported image as the first member of a new cluster
    ///
    /// Exits with 1 if the image or the directory is invalid. If an import fails or is killed, run it
    /// again.
    #[command(verbatim_doc_comment)]
    Import(image::ImportArgs),
    /// Rebuild a cluster from one member after a permanent loss of quorum
    ///
    /// Makes this directory's member the only member, and keeps every entry in its log. To restore a
    /// backup, use `holdfast restore` instead.
    ///
    /// Without --others-are-lost, prints the last entries that it would keep and exits with 1. That changes
    /// nothing and works on a read-only disk, unless it has an interrupted recovery to complete.
    #[command(verbatim_doc_comment)]
    Recover(recover::RecoverArgs),
    /// Inspect the log of a data directory (read-only)
    ///
    /// These commands take no lock, and work while the node is running. `t2.i6` is the entry with term 2
    /// and index 6.
    #[command(verbatim_doc_comment)]
    #[command(subcommand)]
    Log(logs::LogCommand),
    /// Inspect a snapshot or an exported image
    #[command(subcommand)]
    Snapshot(states::SnapshotCommand),
    /// Explain what a restart would do with a data directory (read-only)
    ///
    /// Runs the real startup code with all writes kept in memory, so it takes as long as a start. It cannot
    /// predict what peers will report, and does not check for free disk space. Run it as the node's user.
    /// If the node is running, it shows what a start would find if the process died now.
    ///
    /// Exits with 0 if the node would start or wait for a cluster, 1 if it would fail to start or be
    /// fenced, and 3 if a file cannot be read.
    ///
    /// JSON fields: `end` (`runs`, `waits`, `refused`), `refused_by` (`home` for the identity and log,
    /// `plane` for the partition directories, `store`, `replica`), `why`, `start`, `live`, `identity`,
    /// `plan`, `replica`, `store`, `log` and `changes`.
    #[command(verbatim_doc_comment)]
    ExplainRestart(explain::ExplainArgs),
    /// Benchmark a cluster, or verify a benchmark's acknowledged writes
    ///
    /// Its keys and topics start with `bench-`, and remain in the cluster. Ctrl-C ends the run early and
    /// prints the results.
    ///
    /// JSON fields: `op`, `protocol`, `clients`, `batch`, `sessions`, `seconds`, `ops`, `ops_per_s`,
    /// `p50_ms`, `p99_ms`, `max_ms`, `errors`, `per_second` (the operations of each complete second),
    /// `longest_gap_ms` (between any two acknowledgements, which is the downtime of a failover) and
    /// `missed` (lost or duplicated swaps, which make the exit status 1).
    #[command(verbatim_doc_comment)]
    Bench(bench::BenchArgs),
    /// Print a shell completion script
    Completion(manual::CompletionArgs),
    /// Generate man pages
    #[command(hide = true)]
    Man(manual::ManArgs),
}

impl Command {
    /// The connection flags of a client command.
    fn client(&self) -> Option<&ClientArgs> {
        Some(match self {
            Self::Status { client, .. } => client,
            Self::Health { args, .. } => &args.client,
            Self::Cluster(command) => command.client(),
            Self::Topic(command) => command.client(),
            Self::Partition(command) => command.client(),
            Self::Node(command) => command.client(),
            Self::Schema(command) => command.client(),
            Self::Link(command) => command.client(),
            Self::Remote(command) => command.client(),
            Self::Broker(command) => command.client(),
            Self::Stream(command) => command.client(),
            Self::Kv(command) => command.client(),
            Self::Lock(args) => args.client(),
            Self::User(command) => &command.by().client,
            Self::Role(command) => &command.by().client,
            Self::Token(command) => &command.by().client,
            Self::Login(args) => &args.client,
            Self::Whoami(client) => client,
            Self::Logout(args) => &args.client,
            Self::Export(args) => &args.client,
            _ => return None,
        })
    }

    /// The data directory whose node and secret a client command uses, if any.
    fn local_node(&self, client: &ClientArgs) -> Option<PathBuf> {
        use cluster::ClusterCommand::{Cancel, Close, Forget, Join, Open, Promote, Replace};
        let given = match self {
            Self::Status { local, .. }
            | Self::Health { local, .. }
            | Self::Cluster(
                Join { local, .. }
                | Promote { local, .. }
                | Forget { local, .. }
                | Replace { local, .. }
                | Cancel { local, .. },
            )
            | Self::Partition(partition::PartitionCommand::Repair(repair::RepairArgs {
                local,
                ..
            }))
            | Self::Topic(data::TopicCommand::Delete { local, .. })
            | Self::Stream(stream::StreamCommand::Abandon { local, .. }) => local.data_dir.clone(),
            Self::Export(args) if args.data_dir.is_some() => {
                return args.data_dir.clone().filter(|_| args.local);
            }
            // These select their own credentials.
            Self::User(_)
            | Self::Role(_)
            | Self::Token(_)
            | Self::Logout(_)
            | Self::Cluster(Open { .. } | Close { .. }) => return None,
            _ => None,
        };
        given.or_else(|| credentials::default_directory(client))
    }

    /// True if standard output is for a program.
    fn json(&self) -> bool {
        if let Some(client) = self.client() {
            return client.json;
        }
        match self {
            Self::Dev(_) | Self::Serve(_) | Self::Completion(_) | Self::Man(_) => false,
            Self::Config(command) => command.json(),
            Self::Init(args) => args.json,
            Self::Cert(command) => command.json(),
            Self::Verify(args) => args.json,
            Self::Restore(args) => args.json,
            Self::Import(args) => args.json,
            Self::Recover(args) => args.json,
            Self::Log(command) => command.json(),
            Self::Snapshot(command) => command.json(),
            Self::ExplainRestart(args) => args.json,
            Self::Bench(args) => args.json,
            _ => false,
        }
    }
}

/// Endpoints of the cluster that `dev` starts.
const DEV_ENDPOINTS: [&str; 3] =
    ["http://127.0.0.1:7600", "http://127.0.0.1:7601", "http://127.0.0.1:7602"];

/// The help heading of the flags that select and reach a cluster.
const CONNECTION: &str = "Connection options";

/// The flags of every client command.
#[derive(Args, Clone, Debug)]
struct ClientArgs {
    /// Base URL of a node. Repeat the flag or separate URLs with commas to fail over between nodes
    /// [default: the endpoints of the last login, or the dev cluster]
    #[arg(long = "endpoint", value_name = "URL", env = "HOLDFAST_ENDPOINT")]
    #[arg(alias = "endpoints", help_heading = CONNECTION)]
    endpoints: Vec<String>,
    /// Print only JSON on standard output
    #[arg(long)]
    json: bool,
    /// Timeout of each request with its retries, or of the wait for a change; a bare number is seconds
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration::seconds)]
    #[arg(alias = "command-timeout", help_heading = CONNECTION)]
    timeout: f64,
    #[command(flatten)]
    tls: tls::TlsArgs,
    /// File with an access token [default: HOLDFAST_TOKEN, or else the token of `holdfast login`]
    #[arg(long, value_name = "FILE", help_heading = CONNECTION)]
    token_file: Option<PathBuf>,
}

impl ClientArgs {
    fn endpoints(&self) -> Vec<String> {
        endpoints::select(&self.endpoints).0
    }

    fn timeout(&self) -> Result<std::time::Duration, Failure> {
        std::time::Duration::try_from_secs_f64(self.timeout)
            .ok()
            .filter(|t| !t.is_zero() && t.as_secs() < 86_400)
            .ok_or_else(|| Failure::usage("--timeout must be above 0 and below 86400 seconds"))
    }
}

/// Why a command failed, with its exit status.
#[derive(Debug)]
struct Failure {
    status: u8,
    message: String,
    /// The API's error response or a substitute, printed with `--json`.
    answer: Option<serde_json::Value>,
}

impl Failure {
    /// A check failed, or the request was rejected (exit 1).
    fn check(message: impl Into<String>) -> Self {
        Self { status: 1, message: message.into(), answer: None }
    }

    /// The command line is invalid (exit 2).
    fn usage(message: impl Into<String>) -> Self {
        Self { status: 2, message: message.into(), answer: None }
    }

    /// The cluster, the network or a file is unavailable (exit 3).
    fn environment(message: impl Into<String>) -> Self {
        Self { status: 3, message: message.into(), answer: None }
    }
}

impl Failure {
    /// Sets the object that is printed with `--json`.
    fn with(mut self, answer: serde_json::Value) -> Self {
        self.answer = Some(answer).filter(serde_json::Value::is_object);
        self
    }

    /// The output with `--json`, if the command printed nothing else.
    fn json(&self) -> serde_json::Value {
        if let Some(answer) = &self.answer {
            return answer.clone();
        }
        let code = match self.status {
            1 => "check_failed",
            2 => "usage",
            _ => "environment",
        };
        serde_json::json!({ "code": code, "message": self.to_string() })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The message of an error, with the commands for its remedy.
fn with_commands(error: &impl HasRemedy) -> String {
    FrontEnd::Executable.explain(error)
}

/// Reports a usage error, as JSON if that was requested.
fn report_usage_error(error: &clap::Error, args: &[String]) -> u8 {
    let text = error.to_string();
    let why = text.trim_prefix("error: ");
    let why = why.split("\n\nUsage:").next().unwrap_or(why);
    let why = why.split("\n\nFor more information").next().unwrap_or(why).trim();
    if args.iter().take_while(|arg| *arg != "--").any(|arg| arg == "--json") {
        print_line(&Failure::usage(why).json().to_string());
    }
    if speaks_json() {
        say(why);
    } else if args.iter().any(|arg| arg.contains(controls_terminal)) {
        // clap would print such an argument as it is, among its own colour codes.
        note(text.trim_end());
    } else if print_from_clap(error).is_err() {
        // Standard error is closed. The exit status still reports the error.
    }
    2
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    if let Some(code) = crate::schema_worker().or_else(lock::run_as_keeper) {
        return code;
    }
    let status = execute(std::env::args_os().collect()).now_or_never();
    ExitCode::from(status.expect("outside a simulation, a command blocks on its own runtime"))
}

/// Runs a command line that starts with the program's name, and returns its exit status. The variables and the standard
/// streams are those of the calling process, which may be simulated.
#[doc(hidden)]
pub fn execute(args: Vec<OsString>) -> LocalBoxFuture<'static, u8> {
    parse_and_run(args).boxed_local()
}

async fn parse_and_run(raw: Vec<OsString>) -> u8 {
    let args: Vec<_> = raw.iter().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect();
    speak_json(args.first().is_some_and(|verb| verb == "serve") && config::logs_json(&args));
    let cli = match syntax::parse(&raw) {
        Ok(cli) => cli,
        Err(e) if e.use_stderr() => return report_usage_error(&syntax::escaped(e), &args),
        Err(e) => {
            // `--help` and `--version` are not failures.
            if let Err(broken) = print_from_clap(&e) {
                exit_on_output_error(&broken);
            }
            return 0;
        }
    };
    let json = cli.command.json();
    match run(cli.command).await {
        Ok(()) => 0,
        Err(failure) => {
            if json && !context().has_printed.load(Ordering::Relaxed) {
                print_line(&failure.json().to_string());
            }
            say(format_args!("{failure}"));
            failure.status
        }
    }
}

async fn run(command: Command) -> Result<(), Failure> {
    // Only client commands: a node authenticates as a member, not as the user who started it.
    if let Some(client) = command.client() {
        endpoints::reject_plural(&client.endpoints)?;
        credentials::load(client.token_file.as_deref(), &client.endpoints, &client.tls)?;
        command.local_node(client).as_deref().map_or(Ok(()), credentials::act_as_owner)?;
    }
    let threads = if matches!(command, Command::Dev(_) | Command::Bench(_)) { 2 } else { 1 };
    let running = match command {
        Command::Dev(args) => dev::run(args).boxed_local(),
        Command::Serve(args) => return serve::run(*args).await,
        Command::Config(command) => return config::run(&command),
        Command::Init(args) => return init::run(args),
        Command::Cert(command) => return cert::run(&command),
        Command::Status { client, .. } => show::status(client).boxed_local(),
        Command::Health { args, .. } => health::run(args).boxed_local(),
        Command::Cluster(command) => cluster::cluster(command).boxed_local(),
        Command::Topic(command) => data::topic(command).boxed_local(),
        Command::Partition(command) => partition::partition(command).boxed_local(),
        Command::Node(command) => node::node(command).boxed_local(),
        Command::Schema(command) => schema::schema(command).boxed_local(),
        Command::Link(command) => link::link(command).boxed_local(),
        Command::Remote(command) => remote::remote(command).boxed_local(),
        Command::Broker(command) => broker::broker(command).boxed_local(),
        Command::Stream(command) => stream::stream(command).boxed_local(),
        Command::Kv(command) => data::kv(command).boxed_local(),
        Command::Lock(args) => lock::lock(args).boxed_local(),
        Command::User(command) => users::user(command).boxed_local(),
        Command::Role(command) => users::role(command).boxed_local(),
        Command::Token(command) => users::token(command).boxed_local(),
        Command::Login(args) => login::login(args).boxed_local(),
        Command::Whoami(args) => login::whoami(args).boxed_local(),
        Command::Logout(args) => login::logout(args).boxed_local(),
        Command::Export(args) => image::export(args).boxed_local(),
        Command::Verify(args) => return image::verify(&args),
        Command::Restore(args) => return image::restore(args),
        Command::Import(args) => return image::import(&args),
        Command::Recover(args) => return recover::run(&args),
        Command::Log(command) => return logs::run(command),
        Command::Snapshot(command) => return states::run(&command),
        Command::ExplainRestart(args) => return explain::run(&args),
        Command::Bench(args) => bench::run(args).boxed_local(),
        Command::Completion(args) => {
            manual::completion(&args, syntax::command());
            return Ok(());
        }
        Command::Man(args) => return manual::man(&args, syntax::command()),
    };
    on_runtime(threads, running).await
}

/// Runs a command on a new runtime, or as the current task of a simulation. It takes a trait object, so that the
/// runtime is compiled only once.
async fn on_runtime(
    threads: usize,
    command: LocalBoxFuture<'_, Result<(), Failure>>,
) -> Result<(), Failure> {
    if !env::has_threads() {
        return command.await;
    }
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("holdfast-io")
        .enable_all()
        .build()
        .map_err(|e| Failure::environment(format!("cannot start the I/O threads: {e}")))?
        .block_on(command)
}

/// Prints help or a usage error. clap adds colours, but can write only to the real streams.
fn print_from_clap(message: &clap::Error) -> std::io::Result<()> {
    match process::simulated() {
        None => message.print(),
        Some(_) if message.use_stderr() => write!(process::stderr(), "{message}"),
        Some(_) => write!(process::stdout(), "{message}"),
    }
}

/// Prints a line to standard output. A closed pipe (`holdfast status | head -1`) ends the process
/// quietly. Any other error ends it with status 3, so that truncated output is not mistaken for a
/// result.
fn print_line(text: &str) {
    print_bytes(text.as_bytes());
}

/// As [`print_line`], of bytes that need not be text.
fn print_bytes(bytes: &[u8]) {
    print_parts(&[bytes, b"\n"]);
}

/// Prints these bytes, and adds no newline. A terminal gets no character that would control it.
fn print_parts(parts: &[&[u8]]) {
    context().has_printed.store(true, Ordering::Relaxed);
    let mut out = process::stdout();
    let printed = if process::is_terminal(&std::io::stdout()) {
        out.write_all(for_terminal(&String::from_utf8_lossy(&parts.concat())).as_bytes())
    } else {
        parts.iter().try_for_each(|part| out.write_all(part))
    };
    // Flush now, so that an error on buffered bytes is reported too.
    if let Err(e) = printed.and_then(|()| out.flush()) {
        exit_on_output_error(&e);
    }
}

/// Ends the process because standard output cannot be written.
fn exit_on_output_error(e: &std::io::Error) -> ! {
    if e.kind() == std::io::ErrorKind::BrokenPipe {
        std::process::exit(0);
    }
    say(format_args!("cannot write standard output: {e}"));
    std::process::exit(3);
}
