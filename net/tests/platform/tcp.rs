//! Blocking connections on the simulated network.

use super::block_on;
use holdfast_env::timeout;
use holdfast_socket::transport::Transport;
use std::cell::Cell;
use std::io::{self, Read, Write};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The counterpart of `std::net::TcpStream`.
pub(crate) struct TcpStream {
    stream: Transport,
    read_timeout: Cell<Option<Duration>>,
}

impl TcpStream {
    pub(crate) fn connect((host, port): (&str, u16)) -> io::Result<Self> {
        let stream = block_on(Transport::connect(&format!("{host}:{port}")))?;
        Ok(Self { stream, read_timeout: Cell::new(None) })
    }

    pub(crate) fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        self.read_timeout.set(timeout);
        Ok(())
    }
}

impl Read for TcpStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.stream.read(into);
        match self.read_timeout.get() {
            Some(within) => {
                block_on(timeout(within, read)).map_err(|_| io::ErrorKind::WouldBlock)?
            }
            None => block_on(read),
        }
    }
}

impl Write for TcpStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        block_on(self.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        block_on(self.stream.flush())
    }
}
