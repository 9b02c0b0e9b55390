//! A request is a line on a connection of its own. The answer is `no REASON`, or `ok NUMBER LINES` and so many lines.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(10);
/// Longest request, in bytes.
pub(crate) const REQUEST_MAX: u16 = u16::MAX;

/// A number and lines; or why nothing was done.
pub(crate) type Reply = Result<(u64, Vec<String>), String>;

/// A line that has come whole.
fn line(from: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    from.read_line(&mut line)?;
    match line.strip_suffix('\n') {
        Some(whole) => Ok(whole.trim_end_matches('\r').to_owned()),
        None => Err(io::Error::other("a line is too long, or was cut short")),
    }
}

/// Asks a broker. After an error nobody knows whether it was done.
pub(crate) fn ask(broker: &str, request: &str) -> io::Result<Reply> {
    let at = broker.to_socket_addrs()?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let mut stream = TcpStream::connect_timeout(&at, WITHIN)?;
    stream.set_read_timeout(Some(WITHIN))?;
    stream.write_all(format!("{request}\n").as_bytes())?;
    let mut answer = BufReader::new(stream);
    let head = line(&mut answer)?;
    if let Some(why) = head.strip_prefix("no ") {
        return Ok(Err(why.to_owned()));
    }
    let numbers = head.strip_prefix("ok ").and_then(|rest| rest.split_once(' '));
    let numbers = numbers.and_then(|(a, b)| a.parse().ok().zip(b.parse::<u64>().ok()));
    let (number, lines) = numbers.ok_or_else(|| io::Error::other(head.clone()))?;
    Ok(Ok((number, (0..lines).map(|_| line(&mut answer)).collect::<Result<_, _>>()?)))
}

/// Answers one client after the other. An error is told as `unknown`: what was asked for may have been done.
pub(crate) fn serve(listener: &TcpListener, answer: impl Fn(&str) -> io::Result<Reply>) {
    let one = |mut stream: TcpStream| {
        stream.set_read_timeout(Some(WITHIN))?;
        stream.set_write_timeout(Some(WITHIN))?;
        let request = line(&mut BufReader::new((&stream).take(REQUEST_MAX.into())));
        let unread = |why| {
            Ok(Err(format!("send one complete UTF-8 line of at most {REQUEST_MAX} bytes: {why}")))
        };
        let text = match request.map_or_else(unread, |request| answer(&request)) {
            Ok(Ok((number, lines))) => {
                let head = format!("ok {number} {}\n", lines.len());
                lines.iter().fold(head, |text, line| text + line + "\n")
            }
            Ok(Err(why)) => format!("no {why}\n"),
            Err(why) => format!("unknown {why}\n"),
        };
        stream.write_all(text.as_bytes())
    };
    for stream in listener.incoming() {
        if let Err(why) = stream.and_then(one) {
            tracing::debug!("failed to respond to a client: {why}");
        }
    }
}
