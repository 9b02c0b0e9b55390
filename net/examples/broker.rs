//! A small broker beside a node, over HTTP: it keeps records in the directories of the partitions, and copies them
//! when a partition moves. This file is an example and a test. Run one beside each node of `holdfast dev`:
//!
//! ```sh
//! cargo run -p holdfast-net --example broker -- http://127.0.0.1:7600 .holdfast-dev/n1 \
//!   n1=127.0.0.1:7900 n2=127.0.0.1:7901 n3=127.0.0.1:7902
//! ```
//!
//! A record is a line. Each request is a line as well, on a connection of its own: `append orders/0 TEXT`,
//! `read orders/0 FIRST`, and from one broker to another `close orders/0`. The answer begins with `ok NUMBER`, or
//! with `no` if nothing was done: another broker has the partition, or will have it in a moment.
#![forbid(unsafe_code)]

use holdfast_net::client::once;
use hyper::Method;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

type Failed = Box<dyn Error + Send + Sync>;

const WITHIN: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The records of a partition in one directory.
struct Copy {
    dir: PathBuf,
    file: File,
    count: u64,
    accepts: bool,
    /// When `accepts` was last decided. Earlier responses from the node are stale.
    since: Instant,
}

impl Copy {
    /// Opens the copy. The directory then contains a file that the node did not create, so the node
    /// leaves moving the partition to the broker.
    fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join("records");
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let text = fs::read(&path)?;
        // What follows the last whole line was never acknowledged.
        let end = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        file.set_len(end as u64)?;
        let count = text[..end].iter().filter(|byte| **byte == b'\n').count() as u64;
        Ok(Self { dir: dir.to_owned(), file, count, accepts: false, since: Instant::now() })
    }

    fn append(&mut self, records: &[String]) -> io::Result<()> {
        let text: String = records.iter().map(|record| format!("{record}\n")).collect();
        self.file.write_all(text.as_bytes())?;
        self.file.sync_data()?;
        self.count += records.len() as u64;
        Ok(())
    }

    fn read(&self, first: usize) -> io::Result<String> {
        let text = fs::read_to_string(self.dir.join("records"))?;
        Ok(text.split_inclusive('\n').skip(first).collect())
    }

    fn decide(&mut self, accepts: bool) {
        (self.accepts, self.since) = (accepts, Instant::now());
    }
}

pub(crate) struct Broker {
    /// Base URL of the API of its node.
    node: String,
    data_dir: PathBuf,
    /// Where the brokers listen, by the names of their nodes.
    brokers: BTreeMap<String, String>,
    copies: Mutex<BTreeMap<String, Copy>>,
}

impl Broker {
    pub(crate) fn new(node: &str, dir: &Path, brokers: &BTreeMap<String, String>) -> Arc<Self> {
        let (node, data_dir, brokers) = (node.to_owned(), dir.to_owned(), brokers.clone());
        Arc::new(Self { node, data_dir, brokers, copies: Mutex::default() })
    }

    /// A real broker would have a lock for each partition.
    fn copies(&self) -> MutexGuard<'_, BTreeMap<String, Copy>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn run(self: Arc<Self>, listener: TcpListener) {
        tokio::spawn(Arc::clone(&self).serve(listener));
        loop {
            if let Err(why) = self.follow().await {
                eprintln!("tried again: {why}");
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    async fn serve(self: Arc<Self>, listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let broker = Arc::clone(&self);
            tokio::spawn(async move {
                let mut stream = BufReader::new(stream);
                let mut line = String::new();
                stream.read_line(&mut line).await?;
                let answer = broker.answer(line.trim_end()).unwrap_or_else(|| "no\n".to_owned());
                stream.write_all(answer.as_bytes()).await
            });
        }
    }

    fn answer(&self, line: &str) -> Option<String> {
        let (verb, rest) = line.split_once(' ')?;
        let (name, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let mut copies = self.copies();
        let copy = copies.get_mut(name)?;
        match verb {
            "append" if copy.accepts => {
                if copy.append(&[rest.to_owned()]).is_err() {
                    // Opened anew, it ends with the last whole record.
                    copies.remove(name);
                    return None;
                }
                Some(format!("ok {}\n", copy.count - 1))
            }
            "read" => Some(format!("ok {}\n{}", copy.count, copy.read(rest.parse().ok()?).ok()?)),
            "close" => {
                copy.decide(false);
                Some(format!("ok {}\n", copy.count))
            }
            _ => None,
        }
    }

    /// Reconciles the copies with the partitions that its node owns or is receiving.
    async fn follow(&self) -> Result<(), Failed> {
        let begun = Instant::now();
        let mut had = BTreeSet::new();
        for row in self.partitions().await? {
            // The node is about to make it.
            let Some(dir) = row["here"]["dir"].as_str() else { continue };
            let (name, dir) = (name(&row), self.data_dir.join(dir));
            had.insert(dir.clone());
            if row["here"]["owns"] == true {
                self.own(name, &dir, row["moving"].is_null(), begun)?;
            } else if let Err(why) = self.take_over(&name, &dir, &row).await {
                eprintln!("takeover of {name} will be retried: {why}");
            }
        }
        self.give_up(&had, begun);
        Ok(())
    }

    async fn partitions(&self) -> Result<Vec<Value>, Failed> {
        let (mut rows, mut after) = (Vec::new(), String::new());
        loop {
            let path = format!("/v1/partitions?here=true&level=linearizable{after}");
            let page = once(&self.node, Method::GET, &path, "".into(), WITHIN).await?.json();
            rows.extend(page["partitions"].as_array().ok_or("the node does not serve")?.clone());
            match page["next"].as_str() {
                Some(next) => after = format!("&after={next}"),
                None => return Ok(rows),
            }
        }
    }

    /// Handles a partition that this node owns. It accepts records once the node has confirmed,
    /// after the file was created, that the partition is not moving.
    fn own(&self, name: String, dir: &Path, stays: bool, begun: Instant) -> io::Result<()> {
        let mut copies = self.copies();
        if copies.get(&name).is_none_or(|copy| copy.dir != dir) {
            if !stays && !dir.join("records").exists() {
                // There is nothing to copy, and the nodes do the rest.
                return Ok(());
            }
            copies.insert(name.clone(), Copy::open(dir)?);
        }
        if let Some(copy) = copies.get_mut(&name).filter(|copy| stays && copy.since < begun) {
            copy.accepts = true;
        }
        Ok(())
    }

    /// Copies the records of a partition that moves here, and then owns it.
    async fn take_over(&self, name: &str, dir: &Path, row: &Value) -> Result<(), Failed> {
        let owner = row["node"].as_str().and_then(|owner| self.brokers.get(owner));
        let owner = owner.ok_or("the address of the owner's broker is unknown")?;
        let mut copy = Copy::open(dir)?;
        // Most of it while the owner goes on, and the rest once that one accepts no more.
        for verb in ["read", "close", "read"] {
            let Some((count, records)) =
                ask(owner, &format!("{verb} {name} {}", copy.count)).await?
            else {
                return Ok(());
            };
            copy.append(&records)?;
            if verb == "close" && count < copy.count {
                return Err("the owner has fewer records than were copied".into());
            }
            if verb == "read" && count != copy.count {
                return Err("the owner closed the connection in the middle of its response".into());
            }
        }
        let path = format!(
            "/v1/partitions/{name}/complete?move={}&length={}",
            row["moving"]["move"], copy.count
        );
        let answer = once(&self.node, Method::POST, &path, "".into(), WITHIN).await?;
        match answer.status.is_success() {
            true => Ok(()),
            false => Err(answer.json()["message"].to_string().into()),
        }
    }

    /// Closes the copies of partitions that have moved away. The node removes them once the new
    /// owner has all records.
    fn give_up(&self, had: &BTreeSet<PathBuf>, begun: Instant) {
        self.copies().retain(|name, copy| {
            if had.contains(&copy.dir) || copy.since >= begun {
                return true;
            }
            if let Err(why) = fs::write(copy.dir.join("closed"), copy.count.to_string()) {
                eprintln!("the directory of {name} is gone: {why}");
            }
            false
        });
    }
}

fn name(row: &Value) -> String {
    format!("{}/{}", row["topic"].as_str().unwrap_or_default(), row["partition"])
}

/// Sends a request to a broker. Returns the number in the response and the lines after it, or
/// `None` if the broker did nothing.
pub(crate) async fn ask(broker: &str, line: &str) -> io::Result<Option<(u64, Vec<String>)>> {
    let mut stream = TcpStream::connect(broker).await?;
    stream.write_all(format!("{line}\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    // A line without its end is what a broker leaves that dies while it answers.
    let lines = answer.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    let mut lines = lines.map(str::to_owned);
    let number = lines.next().and_then(|first| first.strip_prefix("ok ")?.parse().ok());
    Ok(number.map(|number| (number, lines.collect())))
}

#[tokio::main]
async fn main() -> Result<(), Failed> {
    const USAGE: &str = "broker URL-OF-ITS-NODE DATA-DIR-OF-ITS-NODE NODE=HOST:PORT...";
    let mut args = std::env::args().skip(1);
    let (node, dir) = args.next().zip(args.next()).ok_or(USAGE)?;
    let brokers = args.map(|arg| {
        let (name, at) = arg.split_once('=').ok_or(USAGE)?;
        Ok::<_, Failed>((name.to_owned(), at.to_owned()))
    });
    let brokers = brokers.collect::<Result<BTreeMap<_, _>, _>>()?;
    let status = once(&node, Method::GET, "/v1/status?scope=local", "".into(), WITHIN).await?;
    let me = status.json()["name"].as_str().unwrap_or_default().to_owned();
    let listener = TcpListener::bind(brokers.get(&me).ok_or(USAGE)?).await?;
    Broker::new(&node, Path::new(&dir), &brokers).run(listener).await;
    Ok(())
}
