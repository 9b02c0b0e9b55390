//! The `group-host` subcommand: one `holdfast-host` process with a counter in each Raft group.
//!
//! It prints a [`Report`] as a line of JSON once all its groups are ready. Each line on standard input is then a
//! [`Request`], to which it responds with another report.

use crate::cluster::{MEMBERS, VALUE_BYTES};
use crate::error::CompareError;
use crate::loopback;
use clap::Args;
use holdfast_host::{App, AppMachine, Builder, CallError, Group, Host};
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(5);

#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    /// The number of this host, from 0
    #[arg(long)]
    member: u16,
    /// The port of host 0; the others follow
    #[arg(long)]
    port: u16,
    #[arg(long)]
    dir: PathBuf,
    /// Number of groups, including group 0
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    groups: u64,
}

/// Asks for a load. Without writers, it only asks for the status.
#[derive(Copy, Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct Request {
    /// Writers on all hosts together. Writer `w` runs on host `w % 3` and writes to group `w % groups`.
    pub(super) writers: usize,
    pub(super) seconds: u64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Report {
    /// The latency of each acknowledged write.
    pub(super) micros: Vec<u32>,
    /// The duration of the load.
    pub(super) seconds: f64,
    pub(super) errors: u64,
    pub(super) last_error: Option<String>,
    /// The number of groups that this host leads.
    pub(super) leads: usize,
    /// The sum of the terms of all groups. It grows with each election.
    pub(super) terms: u64,
}

impl Report {
    /// Adds the writes of another report.
    pub(super) fn add_writes(&mut self, other: Self) {
        self.micros.extend(other.micros);
        self.seconds = self.seconds.max(other.seconds);
        self.errors += other.errors;
        self.last_error = other.last_error.or(self.last_error.take());
    }
}

/// Counts the bytes of its commands.
#[derive(Default, Deserialize, Serialize)]
struct Counter(u64);

impl App for Counter {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, command: String) {
        self.0 += command.len() as u64;
    }
}

#[derive(Clone)]
enum AnyGroup {
    Primary(Host<AppMachine<Counter>>),
    Additional(Group<AppMachine<Counter>>),
}

impl AnyGroup {
    async fn execute(&self, command: &<Counter as App>::Command) -> Result<(), CallError> {
        match self {
            Self::Primary(host) => host.execute(command, WRITE_TIMEOUT).await,
            Self::Additional(group) => group.execute(command, WRITE_TIMEOUT).await,
        }
    }

    fn leader(&self) -> Option<String> {
        match self {
            Self::Primary(host) => host.leader(),
            Self::Additional(group) => group.leader(),
        }
    }

    fn term(&self) -> u64 {
        match self {
            Self::Primary(host) => host.status().replica.as_ref().map_or(0, |it| it.hard.term.0),
            Self::Additional(group) => group.status().replica.hard.term.0,
        }
    }
}

fn name(member: u16) -> String {
    format!("m{member}")
}

async fn open(args: &HostArgs) -> Result<Vec<AnyGroup>, Box<dyn Error>> {
    let listener = TcpListener::bind(loopback::address(args.port + args.member)).await?;
    let host = Builder::new(name(args.member), &args.dir)
        .initial_members((0..MEMBERS).map(|n| (name(n), loopback::address(args.port + n))))
        .bootstrap(true)
        .start_app::<Counter>(listener)
        .await?;
    host.ready().await?;
    let mut groups = vec![AnyGroup::Primary(host.clone())];
    for number in 1..args.groups {
        let group = host.open_app::<Counter>(number).await?;
        group.ready().await;
        groups.push(AnyGroup::Additional(group));
    }
    Ok(groups)
}

async fn write(group: AnyGroup, began: Instant, duration: Duration) -> Report {
    let (command, mut report) = ("v".repeat(VALUE_BYTES), Report::default());
    while began.elapsed() < duration {
        let sent = Instant::now();
        match group.execute(&command).await {
            Ok(()) => report.micros.push(sent.elapsed().as_micros().try_into().unwrap_or(u32::MAX)),
            Err(e) => {
                report.errors += 1;
                report.last_error = Some(e.to_string());
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
    Report { seconds: began.elapsed().as_secs_f64(), ..report }
}

async fn respond(member: u16, groups: &[AnyGroup], request: Request) -> Report {
    let (began, duration) = (Instant::now(), Duration::from_secs(request.seconds));
    let writers: JoinSet<_> = (usize::from(member)..request.writers)
        .step_by(MEMBERS.into())
        .map(|writer| write(groups[writer % groups.len()].clone(), began, duration))
        .collect();
    let mut report = Report::default();
    for writes in writers.join_all().await {
        report.add_writes(writes);
    }
    report.leads = groups.iter().filter(|group| group.leader() == Some(name(member))).count();
    report.terms = groups.iter().map(AnyGroup::term).sum();
    report
}

fn serve(args: &HostArgs) -> Result<(), Box<dyn Error>> {
    let runtime = tokio::runtime::Runtime::new()?;
    let groups = runtime.block_on(open(args))?;
    let print_response = |request| {
        let report = runtime.block_on(respond(args.member, &groups, request));
        serde_json::to_string(&report).map(|line| println!("{line}"))
    };
    print_response(Request::default())?;
    for line in io::stdin().lines() {
        print_response(serde_json::from_str(&line?)?)?;
    }
    Ok(())
}

/// Serves requests until standard input ends.
pub(crate) fn run(args: &HostArgs) -> Result<(), CompareError> {
    serve(args).map_err(|e| CompareError::peer("holdfast-host", "run the groups", e))
}
