//! A request is a line on a connection of its own. The response is `no REASON`, `unknown REASON`, or `ok NUMBER LINES`
//! and that many lines.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(10);
pub(crate) const CLIENTS_MAX: usize = 16;
/// The longest line, in bytes.
const LINE_MAX: u16 = u16::MAX;
/// The longest record, in bytes: half of a line, so that it can be forwarded to a topic of any name.
const TEXT_MAX: usize = LINE_MAX as usize / 2;
/// The most lines that may follow a request.
const BATCH_MAX: u64 = 1000;
const USAGE: &str = "expected `append TOPIC/PARTITION TEXT`, `send TOPIC/PARTITION TEXT` or `read TOPIC/PARTITION FIRST`";

/// A number and lines.
pub(crate) type Reply = (u64, Vec<String>);

/// The line that reports a failed request.
#[derive(Debug)]
pub(crate) struct Refused(String);

impl Refused {
    /// The request had no effect.
    pub(crate) fn no(why: impl Display) -> Self {
        Self(format!("no {why}"))
    }

    /// The request may have taken effect.
    pub(crate) fn unknown(why: impl Display) -> Self {
        Self(format!("unknown {why}"))
    }
}

impl From<io::Error> for Refused {
    fn from(why: io::Error) -> Self {
        Self::unknown(why)
    }
}

/// A partition, as in `orders/0`. Brokers also name the topic's incarnation: `orders/0@6`.
pub(crate) struct Target {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) incarnation: Option<u64>,
}

impl Target {
    fn parse(text: &str) -> Option<Self> {
        let (name, incarnation) = match text.split_once('@') {
            Some((name, incarnation)) => (name, Some(incarnation.parse().ok()?)),
            None => (text, None),
        };
        let (topic, partition) = name.split_once('/')?;
        Some(Self { topic: topic.to_owned(), partition: partition.parse().ok()?, incarnation })
    }

    pub(crate) fn fits(&self, incarnation: u64, partitions: u32) -> bool {
        self.partition < partitions && self.incarnation.is_none_or(|it| it == incarnation)
    }
}

pub(crate) enum Request {
    /// Stores a record, if this node owns the partition.
    Append(Target, String),
    /// Accepts a record, and forwards it to the owner.
    Send(Target, String),
    /// Returns the length of a partition, and its records from an offset.
    Read(Target, u64),
    /// A ticket, and the records of a partition that moves here.
    Receive(String, Vec<String>),
}

impl Request {
    /// Returns `None` for `passes`, which asks for the progress of the demonstration.
    fn read(from: &mut impl BufRead) -> Result<Option<Self>, Refused> {
        let mut next = || {
            line(from).map_err(|why| {
                Refused::no(format!("send complete UTF-8 lines of at most {LINE_MAX} bytes: {why}"))
            })
        };
        let (head, usage) = (next()?, || Refused::no(USAGE));
        let target = |text| Target::parse(text).ok_or_else(usage);
        let number = |text: &str| text.parse::<u64>().map_err(|_| usage());
        Ok(Some(match head.splitn(3, ' ').collect::<Vec<_>>()[..] {
            [_, _, text] if text.len() > TEXT_MAX => {
                return Err(Refused::no(format!("a record has at most {TEXT_MAX} bytes")));
            }
            ["append", to, text] => Self::Append(target(to)?, text.to_owned()),
            ["send", to, text] => Self::Send(target(to)?, text.to_owned()),
            ["read", from, first] => Self::Read(target(from)?, number(first)?),
            ["receive", ticket] => Self::Receive(ticket.to_owned(), Vec::new()),
            ["receive", ticket, count] if number(count)? <= BATCH_MAX => {
                let lines = (0..number(count)?).map(|_| next());
                Self::Receive(ticket.to_owned(), lines.collect::<Result<_, _>>()?)
            }
            ["passes"] => return Ok(None),
            _ => return Err(usage()),
        }))
    }
}

/// Reads a complete line.
fn line(from: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    from.take(LINE_MAX.into()).read_line(&mut line)?;
    match line.strip_suffix('\n') {
        Some(whole) => Ok(whole.trim_end_matches('\r').to_owned()),
        None => Err(io::Error::other("a line is too long, or was cut short")),
    }
}

/// Sends a request to a broker. The inner error is a rejection. After the outer one, the request may have taken effect.
pub(crate) fn ask(broker: &str, request: &str) -> io::Result<Result<Reply, String>> {
    let at = broker.to_socket_addrs()?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let mut stream = TcpStream::connect_timeout(&at, WITHIN)?;
    stream.set_read_timeout(Some(WITHIN))?;
    stream.set_write_timeout(Some(WITHIN))?;
    stream.write_all(format!("{request}\n").as_bytes())?;
    let mut response = BufReader::new(stream);
    let head = line(&mut response)?;
    if let Some(why) = head.strip_prefix("no ") {
        return Ok(Err(why.to_owned()));
    }
    let numbers = head.strip_prefix("ok ").and_then(|rest| rest.split_once(' '));
    let numbers = numbers.and_then(|(a, b)| a.parse().ok().zip(b.parse::<u64>().ok()));
    let (number, lines) = numbers.ok_or_else(|| io::Error::other(head.clone()))?;
    Ok(Ok((number, (0..lines).map(|_| line(&mut response)).collect::<Result<_, _>>()?)))
}

/// The addresses of the brokers, by the names of their nodes.
#[derive(Clone)]
pub(crate) struct Peers(Arc<BTreeMap<String, String>>);

impl Peers {
    pub(crate) fn new(brokers: &[(String, String)]) -> Self {
        Self(Arc::new(brokers.iter().cloned().collect()))
    }

    /// Sends a request and any lines that follow it to the broker of a node. Returns the number in the response.
    pub(crate) async fn ask(
        &self,
        node: &str,
        mut request: String,
        lines: Vec<String>,
    ) -> io::Result<u64> {
        let failed = |why: &dyn Display| io::Error::other(format!("the broker of {node}: {why}"));
        let at = self.0.get(node).ok_or_else(|| failed(&"--brokers does not name it"))?.clone();
        if !lines.is_empty() {
            request = format!("{request} {}\n{}", lines.len(), lines.join("\n"));
        }
        let response = tokio::task::spawn_blocking(move || ask(&at, &request)).await?;
        Ok(response.map_err(|why| failed(&why))?.map_err(|why| failed(&why))?.0)
    }
}

/// Serves [`CLIENTS_MAX`] clients at a time.
pub(crate) fn serve(
    listener: &TcpListener,
    answer: impl Fn(Option<Request>) -> Result<Reply, Refused> + Sync,
) {
    let one = |mut stream: TcpStream| {
        stream.set_read_timeout(Some(WITHIN))?;
        stream.set_write_timeout(Some(WITHIN))?;
        let text = match Request::read(&mut BufReader::new(&stream)).and_then(&answer) {
            Ok((number, lines)) => {
                let head = format!("ok {number} {}\n", lines.len());
                lines.iter().fold(head, |text, line| text + line + "\n")
            }
            Err(Refused(why)) => why.replace('\n', " ") + "\n",
        };
        stream.write_all(text.as_bytes())
    };
    let accept = || {
        for stream in listener.incoming() {
            if let Err(why) = stream.and_then(one) {
                tracing::debug!("failed to respond to a client: {why}");
            }
        }
    };
    std::thread::scope(|scope| (0..CLIENTS_MAX).for_each(|_| drop(scope.spawn(accept))));
}
