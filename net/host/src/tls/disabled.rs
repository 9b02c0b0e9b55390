//! Replaces TLS in a build without the feature `tls`.
//!
//! Invariant: any TLS setting is an error, so a host never uses plaintext where TLS was requested.

mod failure;

#[doc(hidden)]
pub use failure::{HANDSHAKE, TlsFailure};

use crate::config::{ConfigError, TlsTable, wrong};
use crate::metrics::Metrics;
use crate::wording::FrontEnd;
use holdfast_socket::stream::Stream;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;

/// A node's TLS configuration. In this build it cannot be constructed.
#[derive(Debug)]
pub struct Security(Infallible);

impl Security {
    /// Returns `None` if the table is empty.
    ///
    /// # Errors
    /// The table has a setting.
    pub fn of(table: &TlsTable) -> Result<Option<Self>, ConfigError> {
        if *table == TlsTable::default() {
            return Ok(None);
        }
        Err(wrong(
            "tls",
            "this program was built without TLS; enable Holdfast's Cargo feature `tls`",
        ))
    }

    pub(crate) async fn accept_peer(&self, _: TcpStream, _: FrontEnd) -> io::Result<Stream> {
        match self.0 {}
    }

    pub(crate) async fn dial_peer(&self, _: &str, _: &str, _: TcpStream) -> io::Result<Stream> {
        match self.0 {}
    }

    pub(crate) fn may_be_plain(&self, _: &io::Error) -> bool {
        match self.0 {}
    }

    pub(crate) fn covers_peers(&self) -> bool {
        match self.0 {}
    }

    pub(crate) fn explain_dial(&self, _: io::Error) -> io::Error {
        match self.0 {}
    }
}

pub(crate) async fn watch(security: Arc<Security>, _: Arc<Metrics>, _: bool) {
    match security.0 {}
}
