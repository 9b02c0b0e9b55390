//! Measures the writes per second of three members in this process, beside one SQLite that syncs each write.

use holdfast::store::Result;
use holdfast::{Builder, OnDisk};
use holdfast_sqlite::{Sqlite, Statement, Value};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

const USAGE: &str = "use: holdfast-sqlite CLIENTS SECONDS";
const NAMES: [&str; 3] = ["n1", "n2", "n3"];
const CREATE: &str = "CREATE TABLE events (id INTEGER PRIMARY KEY, body TEXT)";
const INSERT: &str = "INSERT INTO events (body) VALUES (?)";
const BODY_BYTES: usize = 100;

async fn replicated(directory: &Path, clients: u64, length: Duration) -> Result<f64> {
    let mut listeners = Vec::new();
    let mut members = Vec::new();
    for name in NAMES {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        members.push((name, listener.local_addr()?));
        listeners.push(listener);
    }
    let mut hosts = Vec::new();
    for (name, peers) in NAMES.into_iter().zip(listeners) {
        let builder = Builder::new(name, directory.join(name)).initial_members(members.clone());
        hosts.push(builder.bootstrap(true).start::<OnDisk<Sqlite>>(peers).await?);
    }
    hosts[0].execute(&Statement::new(CREATE, [])).await??;
    hosts[0].transfer(NAMES[0]).await?;
    let started = Instant::now();
    let client = |_| {
        let host = hosts[0].clone();
        tokio::spawn(async move {
            let insert = Statement::new(INSERT, [Value::Text("x".repeat(BODY_BYTES))]);
            let mut count = 0_u32;
            while started.elapsed() < length {
                host.execute(&insert).await??;
                count += 1;
            }
            Result::Ok(count)
        })
    };
    let mut count = 0;
    for client in Vec::from_iter((0..clients).map(client)) {
        count += client.await??;
    }
    let rate = f64::from(count) / started.elapsed().as_secs_f64();
    for host in hosts {
        host.stop().await?;
    }
    Ok(rate)
}

fn alone(directory: &Path, length: Duration) -> Result<f64> {
    let connection = rusqlite::Connection::open(directory.join("alone.sqlite"))?;
    connection.execute_batch(&format!(
        "PRAGMA fullfsync = ON; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {CREATE}"
    ))?;
    let mut insert = connection.prepare(INSERT)?;
    let started = Instant::now();
    let mut count = 0_u32;
    while started.elapsed() < length {
        insert.execute(["x".repeat(BODY_BYTES)])?;
        count += 1;
    }
    Ok(f64::from(count) / started.elapsed().as_secs_f64())
}

#[tokio::main]
async fn main() -> Result<()> {
    let number = |text: String| text.parse::<u64>().ok().filter(|number| *number > 0);
    let numbers: Option<Vec<_>> = std::env::args().skip(1).map(number).collect();
    let Some([clients, seconds]) = numbers.as_deref() else { return Err(USAGE.into()) };
    let length = Duration::from_secs(*seconds);
    let directory = tempfile::tempdir()?;
    let rate = replicated(directory.path(), *clients, length).await?;
    println!("three members, {clients} clients: {rate:.0} writes per second");
    println!("one synced SQLite: {:.0} writes per second", alone(directory.path(), length)?);
    Ok(())
}
