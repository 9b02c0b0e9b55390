//! A connection for a load generator. It has no task of its own and keeps no headers, so a request takes about half
//! the processor time.

use bytes::{Buf, Bytes, BytesMut};
use holdfast_env::timeout;
use holdfast_node::client::{Answer, Client, ClientError, RESPONSE_MAX, RawConnection};
use holdfast_socket::transport::Transport;
use httparse::Status;
use hyper::{HeaderMap, Method, StatusCode};
use std::io::{self, Write};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const HEADERS_MAX: usize = 64;
const READ_BYTES: usize = 4096;

/// An HTTP/1.1 connection with one request in flight.
pub(super) struct LeanClient {
    stream: Transport,
    endpoint: String,
    prefix: String,
    /// The lines of the headers that every request has.
    headers: String,
    output: Vec<u8>,
    input: BytesMut,
    is_closed: bool,
}

/// What the head of a response says about its body.
struct Head {
    status: StatusCode,
    /// `None` if the body is chunked.
    length: Option<usize>,
    closes: bool,
}

impl LeanClient {
    /// Opens a lean connection to the client's endpoint, with its credentials.
    pub(super) async fn replacing(client: Client) -> Result<Self, ClientError> {
        let authorization = client.authorization.as_ref();
        let authorization = authorization.map(|value| format!("authorization: {value}\r\n"));
        let RawConnection { stream, endpoint, host, prefix } = client.into_raw().await?;
        Ok(Self {
            stream,
            endpoint,
            prefix,
            headers: format!("host: {host}\r\n{}", authorization.unwrap_or_default()),
            output: Vec::new(),
            input: BytesMut::new(),
            is_closed: false,
        })
    }

    /// Like [`Client::request`], but the response has no headers. `path` must be escaped.
    pub(super) async fn request(
        &mut self,
        method: &Method,
        path: &str,
        body: &[u8],
        within: Duration,
    ) -> Result<Answer, ClientError> {
        let why = match timeout(within, self.exchange(method, path, body)).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("nothing within {} ms", within.as_millis()),
        };
        Err(ClientError::NoAnswer { endpoint: self.endpoint.clone(), why })
    }

    /// True if the last response has ended the connection.
    pub(super) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    async fn exchange(&mut self, method: &Method, path: &str, body: &[u8]) -> io::Result<Answer> {
        let Self { prefix, headers, output, .. } = self;
        output.clear();
        write!(output, "{method} {prefix}{path} HTTP/1.1\r\n{headers}")?;
        if method != Method::GET {
            write!(output, "content-length: {}\r\n", body.len())?;
        }
        output.extend_from_slice(b"\r\n");
        output.extend_from_slice(body);
        self.stream.write_all(&self.output).await?;
        self.stream.flush().await?;
        let head = self.parse(parse_head).await?;
        self.is_closed = head.closes;
        let body = match head.length {
            Some(length) => self.take(length).await?,
            None => self.take_chunks().await?,
        };
        Ok(Answer { status: head.status, headers: HeaderMap::new(), body })
    }

    /// Reads until `parser` has a complete item, and consumes that.
    async fn parse<T>(
        &mut self,
        parser: impl Fn(&[u8]) -> io::Result<Status<(usize, T)>>,
    ) -> io::Result<T> {
        loop {
            if let Status::Complete((bytes, item)) = parser(&self.input)? {
                self.input.advance(bytes);
                return Ok(item);
            }
            self.fill().await?;
        }
    }

    async fn take(&mut self, length: usize) -> io::Result<Bytes> {
        while self.input.len() < length {
            self.fill().await?;
        }
        Ok(self.input.split_to(length).freeze())
    }

    async fn take_chunks(&mut self) -> io::Result<Bytes> {
        let parse_size = |input: &[u8]| httparse::parse_chunk_size(input).map_err(invalid);
        let mut body = BytesMut::new();
        loop {
            let size = usize::try_from(self.parse(parse_size).await?).map_err(invalid)?;
            if body.len().saturating_add(size) > RESPONSE_MAX {
                return Err(invalid("it is too large"));
            }
            body.extend(self.take(size).await?);
            if self.take(2).await? != "\r\n" {
                return Err(invalid("a chunk does not end with a line break"));
            }
            if size == 0 {
                return Ok(body.freeze());
            }
        }
    }

    async fn fill(&mut self) -> io::Result<()> {
        if self.input.len() > RESPONSE_MAX {
            return Err(invalid("it is too large"));
        }
        self.input.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed")),
            _ => Ok(()),
        }
    }
}

fn parse_head(input: &[u8]) -> io::Result<Status<(usize, Head)>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let Status::Complete(bytes) = response.parse(input).map_err(invalid)? else {
        return Ok(Status::Partial);
    };
    let header = |name: &str| {
        let found = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        found.and_then(|header| str::from_utf8(header.value).ok())
    };
    let has = |name, value: &str| header(name).is_some_and(|it| it.eq_ignore_ascii_case(value));
    let length = match header("content-length") {
        _ if has("transfer-encoding", "chunked") => None,
        Some(digits) => Some(digits.parse().map_err(invalid)?),
        None => return Err(invalid("it has no length")),
    };
    let status = StatusCode::from_u16(response.code.unwrap_or_default()).map_err(invalid)?;
    Ok(Status::Complete((bytes, Head { status, length, closes: has("connection", "close") })))
}

fn invalid(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the response is invalid: {why}"))
}
