//! A replicated job queue with exactly-once retries, and leases that expire at a deadline. The book shows how to run it.

use holdfast::{App, Builder, Context, Host};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, env, error::Error, io, time::Duration};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const USAGE: &str = "use: push KEY TEXT | claim KEY MILLISECONDS | complete KEY JOB LEASE | cancel KEY JOB | wait | \
    list | status | join NAME | replace NAME | backup; KEY is unique to a request, and the same in its retries";

/// Version 2 adds `Cancel`. The parameter lets one source file play both versions in an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Queue<const VERSION: u16> {
    pub(crate) ready: BTreeMap<u64, String>,
    pub(crate) leased: BTreeMap<u64, Lease>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) id: u64,
    expires: Duration,
    text: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Push(String),
    Claim(Duration),
    Complete { job: u64, lease: u64 },
    Expire,
    Cancel(u64),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Reply {
    Pushed(u64),
    Claimed { job: u64, lease: u64, text: String },
    Done,
    NotFound,
}

impl<const VERSION: u16> App for Queue<VERSION> {
    type Command = Command;
    type Reply = Reply;

    // ANCHOR: version
    const VERSION: u16 = VERSION;

    fn needs(command: &Command) -> u16 {
        if matches!(command, Command::Cancel(_)) { 2 } else { 1 }
    }
    // ANCHOR_END: version

    // ANCHOR: deadline
    fn deadline(&self, _version: u16) -> Option<Duration> {
        self.leased.values().map(|lease| lease.expires).min()
    }

    fn deadline_command() -> Option<Command> {
        Some(Command::Expire)
    }
    // ANCHOR_END: deadline

    fn apply(&mut self, command: Command, context: &Context) -> Reply {
        let (index, now) = (context.index(), context.time());
        match command {
            Command::Push(text) => {
                self.ready.insert(index, text);
                Reply::Pushed(index)
            }
            // ANCHOR: claim
            Command::Claim(duration) => {
                let Some((job, text)) = self.ready.pop_first() else { return Reply::NotFound };
                let expires = now.saturating_add(duration);
                self.leased.insert(job, Lease { id: index, expires, text: text.clone() });
                Reply::Claimed { job, lease: index, text }
            }
            // ANCHOR_END: claim
            Command::Complete { job, lease } => {
                let mut held = self.leased.extract_if(job..=job, |_, it| it.id == lease);
                held.next().map_or(Reply::NotFound, |_| Reply::Done)
            }
            Command::Expire => {
                let expired = self.leased.extract_if(.., |_, lease| lease.expires <= now);
                self.ready.extend(expired.map(|(job, lease)| (job, lease.text)));
                Reply::Done
            }
            Command::Cancel(job) => {
                self.ready.remove(&job).map_or(Reply::NotFound, |_| Reply::Done)
            }
        }
    }
}

async fn respond<const V: u16>(
    host: &Host<Queue<V>>,
    line: &str,
) -> Result<String, Box<dyn Error>> {
    let ok = |done: Result<(), holdfast::Error>| Ok(done.map(|()| "ok".to_owned())?);
    let (key, command) = match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["push", key, ref words @ ..] => (key, Command::Push(words.join(" "))),
        ["claim", key, millis] => (key, Command::Claim(Duration::from_millis(millis.parse()?))),
        ["complete", key, job, lease] => {
            (key, Command::Complete { job: job.parse()?, lease: lease.parse()? })
        }
        ["cancel", key, job] => (key, Command::Cancel(job.parse()?)),
        ["wait"] => return ok(host.wait_for(|queue| !queue.ready.is_empty()).await),
        ["list"] => return Ok(host.read(|queue| format!("{queue:?}")).await?),
        ["status"] => return Ok(format!("{:?}", host.status())),
        ["join", name] => return ok(host.join(name).await),
        ["replace", name] => return ok(host.replace(name).await),
        ["backup"] => return Ok(format!("saved through {}", host.backup("queue.backup").await?)),
        _ => return Err(USAGE.into()),
    };
    Ok(format!("{:?}", host.execute_once(key, &command).await?))
}

async fn serve<const V: u16>(host: Host<Queue<V>>, client: TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new(client).lines();
    while let Some(line) = lines.next_line().await? {
        let response = respond(&host, &line).await.unwrap_or_else(|e| format!("error: {e}"));
        lines.get_mut().write_all(format!("{response}\n").as_bytes()).await?;
    }
    Ok(())
}

async fn run<const V: u16>() -> Result<(), Box<dyn Error>> {
    let setting = |key| env::var(key).map_err(|e| format!("{key}: {e}"));
    let (name, members) = (setting("QUEUE_NAME")?, setting("QUEUE_MEMBERS")?);
    let members: Option<Vec<_>> = members.split(',').map(|m| m.split_once('=')).collect();
    let members = members.ok_or("QUEUE_MEMBERS must be NAME=HOST:PORT,NAME=HOST:PORT,...")?;
    let mut builder = Builder::new(&name, format!("queue-data/{name}"))
        .bootstrap(env::var("QUEUE_BOOTSTRAP").is_ok_and(|value| value == "1"))
        .initial_members(members);
    // ANCHOR: disaster
    if let Some(file) = env::var_os("QUEUE_RESTORE") {
        builder = builder.restore_from(file);
    }
    if env::var_os("QUEUE_LAST_ENTRY").is_some() {
        println!("{}", builder.last_entry::<Queue<V>>().await?);
        return Ok(());
    }
    if env::var_os("QUEUE_RECOVER").is_some() {
        println!("recovered through {}", builder.recover::<Queue<V>>().await?);
        return Ok(());
    }
    // ANCHOR_END: disaster
    let clients = TcpListener::bind(setting("QUEUE_CLIENT")?).await?;
    let host = builder.start::<Queue<V>>(TcpListener::bind(setting("QUEUE_PEER")?).await?).await?;
    loop {
        tokio::select! {
            client = clients.accept() => tokio::spawn(serve(host.clone(), client?.0)),
            result = host.stopped() => return Ok(result?),
        };
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    match env::var("QUEUE_VERSION").as_deref() {
        Ok("1") => run::<1>().await,
        Ok("2") | Err(_) => run::<2>().await,
        Ok(_) => Err("QUEUE_VERSION must be 1 or 2".into()),
    }
}
