//! `play`: serves the playground on loopback, or writes its tours as static pages.

use super::{ENVIRONMENT, Exit, FAILED, fail};
use clap::Args;
use holdfast_sim::playground::{Playground, Response, static_tours};
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

/// A browser opens up to six connections, and may leave them idle.
const CONNECTIONS: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);
const LONGEST_REQUEST: usize = 512 << 10;
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; frame-ancestors 'none'";

/// Drive a simulated cluster from a browser.
#[derive(Args)]
pub(crate) struct Play {
    /// The port on 127.0.0.1. With 0 the system chooses one.
    #[arg(long, default_value_t = 7480)]
    port: u16,
    /// Write the tours to this directory as static pages, instead of serving anything.
    #[arg(long, value_name = "DIR", conflicts_with = "port")]
    export: Option<PathBuf>,
}

struct Request {
    method: String,
    path: String,
    body: Vec<u8>,
}

impl Play {
    pub(crate) fn execute(self) -> Exit {
        if let Some(directory) = &self.export {
            return export(directory);
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port));
        let (port, bound) = (self.port, listener.and_then(|it| Ok((it.local_addr()?, it))));
        let (address, listener) = bound.map_err(|e| {
            let advice = "choose another port with --port";
            fail(ENVIRONMENT, format!("cannot listen on 127.0.0.1:{port}: {e}; {advice}"))
        })?;
        println!("the playground is at http://{address}/ (press Ctrl-C to stop)");
        // A world stays on one thread, so the connections hand their requests to this one.
        let (submit, requests) = channel::<(Request, Sender<Response>)>();
        thread::scope(|scope| {
            for _ in 0..CONNECTIONS {
                scope.spawn(|| {
                    // A connection fails when a browser drops it, which affects nothing else.
                    listener.incoming().flatten().for_each(|stream| drop(serve(stream, &submit)));
                });
            }
            let mut playground = Playground::default();
            for (request, reply) in &requests {
                drop(reply.send(playground.respond(&request.method, &request.path, &request.body)));
            }
        });
        Ok(())
    }
}

fn export(directory: &Path) -> Exit {
    let files = static_tours().map_err(|why| fail(FAILED, why))?;
    let failed = |path: &Path, e: io::Error| fail(ENVIRONMENT, format!("{}: {e}", path.display()));
    fs::create_dir_all(directory).map_err(|e| failed(directory, e))?;
    for (name, text) in &files {
        let path = directory.join(name);
        fs::write(&path, text).map_err(|e| failed(&path, e))?;
    }
    println!("wrote {} files; open {}", files.len(), directory.join("index.html").display());
    Ok(())
}

fn serve(mut stream: TcpStream, submit: &Sender<(Request, Sender<Response>)>) -> io::Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let Response { status, media_type, body } = match read_request(&mut stream)? {
        Ok(request) => {
            let (reply, response) = channel();
            submit.send((request, reply)).map_err(io::Error::other)?;
            response.recv().map_err(io::Error::other)?
        }
        Err(rejection) => rejection,
    };
    let head = format!(
        "HTTP/1.1 {status} \r\nContent-Type: {media_type}; charset=utf-8\r\nContent-Length: {}\r\n\
         Content-Security-Policy: {POLICY}\r\nX-Content-Type-Options: nosniff\r\n\
         Cache-Control: no-store\r\nConnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all((head + &body).as_bytes())
}

/// Reads one request, or returns the response that rejects it.
fn read_request(stream: &mut impl Read) -> io::Result<Result<Request, Response>> {
    let (mut bytes, mut chunk) = (Vec::new(), [0; 16 << 10]);
    loop {
        match stream.read(&mut chunk)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => bytes.extend(&chunk[..read]),
        }
        if let Some(request) = parse(&bytes).transpose() {
            return Ok(request);
        }
    }
}

/// Returns `None` while the request is incomplete.
fn parse(bytes: &[u8]) -> Result<Option<Request>, Response> {
    let too_long = || Response::text(413, format!("a request has at most {LONGEST_REQUEST} bytes"));
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut head = httparse::Request::new(&mut headers);
    let start = match head
        .parse(bytes)
        .map_err(|e| Response::text(400, format!("this is not HTTP: {e}")))?
    {
        httparse::Status::Complete(start) => start,
        httparse::Status::Partial if bytes.len() > LONGEST_REQUEST => return Err(too_long()),
        httparse::Status::Partial => return Ok(None),
    };
    let header = |name: &str| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        found.map(|header| String::from_utf8_lossy(header.value))
    };
    // Another site must not use the playground, neither directly nor by pointing its name at loopback.
    let host = header("host").unwrap_or_default();
    let is_loopback = matches!(host.split(':').next(), Some("127.0.0.1" | "localhost"));
    if !is_loopback || header("origin").is_some_and(|origin| origin != format!("http://{host}")) {
        return Err(Response::text(403, "open the playground at 127.0.0.1 or localhost"));
    }
    let length = header("content-length").map_or(Ok(0), |length| length.trim().parse::<usize>());
    let length = length.ok().filter(|length| *length <= LONGEST_REQUEST).ok_or_else(too_long)?;
    let path = head.path.and_then(|path| path.split('?').next()).unwrap_or_default().to_owned();
    let method = head.method.unwrap_or_default().to_owned();
    Ok(bytes.get(start..start + length).map(|body| Request { method, path, body: body.to_vec() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_and_oversized_requests_are_rejected() {
        let body = |headers: &str| {
            let request = parse(format!("POST /save?x HTTP/1.1\r\n{headers}\r\n\r\nab").as_bytes());
            request.map(|it| it.map(|it| it.body.len())).map_err(|response| response.status)
        };
        assert_eq!(
            body("Host: localhost:1\r\nOrigin: http://localhost:1\r\nContent-Length: 2"),
            Ok(Some(2))
        );
        assert_eq!(body("Host: 127.0.0.1:1\r\nContent-Length: 3"), Ok(None));
        assert_eq!(body("Host: example.org:1"), Err(403));
        assert_eq!(body("Host: 127.0.0.1:1\r\nOrigin: http://example.org"), Err(403));
        assert_eq!(body("Host: 127.0.0.1:1\r\nContent-Length: 99999999999"), Err(413));
    }
}
