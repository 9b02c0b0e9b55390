//! The settings of a member.

use crate::error::{Error, ErrorKind};
use crate::host::Host;
use holdfast_durable::internal::StoreSettings;
use holdfast_durable::replicated::Replicated;
use holdfast_host::config::Timing;
use holdfast_host::internal::{FrontEnd, Listener, address_of};
use holdfast_host::peer::auth::Token;
use std::any::Any;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::TcpListener;

/// Configures and starts a [`Host`]. The [crate's documentation](crate) has an example.
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    pub(crate) inner: holdfast_host::Builder,
    pub(crate) timeout: Duration,
    pub(crate) accept_loss: bool,
    /// An invalid setting, which `start` reports.
    pub(crate) invalid: Option<Error>,
}

impl Builder {
    /// A member with this name, which keeps its log and state in `data_dir`.
    pub fn new(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        let inner = holdfast_host::Builder::new(name, data_dir).front_end(FrontEnd::Crate);
        Self { inner, timeout: Duration::from_secs(10), accept_loss: false, invalid: None }
    }

    /// The members' names and `HOST:PORT` peer addresses. To bootstrap, give every member the same list, in the same order. To join, list
    /// at least one existing member. Afterwards the list only supplies addresses.
    pub fn initial_members(
        self,
        members: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) -> Self {
        Self { inner: self.inner.initial_members(members), ..self }
    }

    /// Whether an empty directory creates a cluster with the other initial members. By default it waits for
    /// [`Host::join`]. A directory that belongs to a cluster ignores this.
    ///
    /// Set it only for the first start of a new cluster. Otherwise a member that loses its directory can create a second one.
    pub fn bootstrap(self, bootstrap: bool) -> Self {
        Self { inner: self.inner.bootstrap(bootstrap), ..self }
    }

    /// A secret that peers must prove to know, such as the output of `openssl rand -hex 32`. It does not encrypt their
    /// traffic.
    pub fn peer_token(self, token: &str) -> Self {
        match Token::parse(token) {
            Ok(token) => Self { inner: self.inner.peer_token(token), ..self },
            Err(why) => Self { invalid: Some(Error::new(ErrorKind::Invalid, why)), ..self },
        }
    }

    /// Mutual TLS between the members, from PEM files that are reloaded when they change. The certificate must be valid
    /// for the host in this member's address.
    #[cfg(feature = "tls")]
    pub fn tls(
        self,
        ca: impl Into<PathBuf>,
        cert: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        Self { inner: self.inner.tls(ca, cert, key), ..self }
    }

    /// Allows unencrypted traffic beyond loopback, for example inside a service mesh that encrypts it. By default such
    /// an address needs TLS.
    pub fn insecure_plaintext(self, insecure_plaintext: bool) -> Self {
        Self { inner: self.inner.insecure_plaintext(insecure_plaintext), ..self }
    }

    /// Allows a plaintext listener beyond loopback without a token. Any host that reaches it can then act as a member.
    pub fn insecure_peers(self, insecure_peers: bool) -> Self {
        Self { inner: self.inner.insecure_peers(insecure_peers), ..self }
    }

    /// The heartbeat interval and the shortest election timeout. The defaults are 50 and 150 milliseconds.
    pub fn timing(self, heartbeat: Duration, election: Duration) -> Self {
        let [heartbeat_ms, election_min_ms] = [heartbeat, election]
            .map(|it| u32::try_from(it.as_millis()).unwrap_or(u32::MAX).into());
        let timing = Timing { heartbeat_ms, election_min_ms, election_max_ms: 2 * election_min_ms };
        Self { inner: self.inner.timing(timing), ..self }
    }

    /// How long a call may take. The default is 10 seconds. See also [`Host::with_timeout`].
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// The number of entries between two snapshots. The default is 8192, or more while the state is larger than they are.
    pub fn snapshot_entries(self, entries: u64) -> Self {
        Self { inner: self.inner.snapshot_entries(entries), ..self }
    }

    /// The time between two comparisons of the members' states. The default is 10 seconds, and [`Duration::MAX`] turns
    /// them off. It is at least one second per megabyte of state. The leader's setting counts, but a member also starts
    /// a comparison after it has restarted or installed a snapshot.
    pub fn compare_states(self, interval: Duration) -> Self {
        Self { inner: self.inner.compare_states(interval), ..self }
    }

    /// A value for [`Store::open`](crate::Store::open), which gets it from
    /// [`Directory::settings`](crate::store::Directory::settings). It is for this member's own settings, such as the size
    /// of a cache, and must not change what a command does. [`Builder::recover`] and the other offline calls pass it on too.
    pub fn store_settings(self, settings: impl Any + Send + Sync) -> Self {
        Self { inner: self.inner.store_settings(StoreSettings::new(settings)), ..self }
    }

    /// Starts a member whose peers connect to `peers`. It returns once the directory is open; [`Host::ready`] waits for
    /// the cluster. `A` is an [`App`](crate::App), or [`OnDisk`](crate::OnDisk) for a [`Store`](crate::Store).
    ///
    /// # Errors
    /// A setting is invalid, the directory cannot be opened, or this build cannot read its data.
    pub async fn start<A: Replicated>(self, peers: TcpListener) -> Result<Host<A>, Error> {
        self.invalid.map_or(Ok(()), Err)?;
        let address = address_of(&peers).map_err(|error| Error::of_host(&error.into()))?;
        let started = self.inner.start_app_on::<A>(address, peers.into()).await;
        let inner = started.map_err(|error| Error::of_host(&error))?;
        Ok(Host { inner, timeout: self.timeout })
    }

    /// Like [`Builder::start`], for the simulator. It also returns the underlying host.
    #[doc(hidden)]
    pub async fn start_on<A: Replicated>(
        self,
        address: SocketAddr,
        peers: Listener,
        segment_bytes: u64,
    ) -> Result<(Host<A>, holdfast_host::Host<A::Machine>), Error> {
        self.invalid.map_or(Ok(()), Err)?;
        let started =
            self.inner.segment_bytes(segment_bytes).start_app_on::<A>(address, peers).await;
        let inner = started.map_err(|error| Error::of_host(&error))?;
        Ok((Host { inner: inner.clone(), timeout: self.timeout }, inner))
    }
}
