//! Loopback addresses, and the round-trip time of a TCP connection.

use crate::error::CompareError;
use crate::spread::Spread;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Instant;

const MESSAGE_BYTES: usize = 256;

pub(crate) fn address(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// Listens on a loopback port. Port 0 selects a free one.
pub(crate) fn listen(port: u16) -> Result<TcpListener, CompareError> {
    TcpListener::bind(address(port)).map_err(|e| {
        CompareError::peer("harness", "listen", format!("port {port}: {e}; choose another --port"))
    })
}

/// The median round trip in milliseconds to a thread that echoes on `echo`. The client connects to `via`, which is
/// the address of `echo` or of a relay to it.
pub(crate) fn round_trip_ms(echo: &TcpListener, via: SocketAddr, samples: u32) -> io::Result<f64> {
    let mut client = TcpStream::connect(via)?;
    let (mut server, _) = echo.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let echoing = thread::spawn(move || -> io::Result<()> {
        let mut message = [0; MESSAGE_BYTES];
        for _ in 0..samples {
            server.read_exact(&mut message)?;
            server.write_all(&message)?;
        }
        Ok(())
    });
    let (mut message, mut times) = ([1; MESSAGE_BYTES], Vec::new());
    for _ in 0..samples {
        let began = Instant::now();
        client.write_all(&message)?;
        client.read_exact(&mut message)?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    echoing.join().map_err(|_| io::Error::other("the echo thread panicked"))??;
    Ok(Spread::of(times).median)
}
