//! The settings of a broker's node.

use super::{Node, Records};
use crate::{Error, ErrorKind};
use holdfast_host::internal::FrontEnd;
use holdfast_host::peer::auth::Token;
use holdfast_node::config::{ClusterState, Config, ConfigError, File, MemberEntry, Note};
use holdfast_node::restore::ReturningAccess;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::TcpListener;

/// Configures and starts a [`Node`]. The [module's documentation](super) has an example.
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    file: File,
    token: Option<Result<Token, Error>>,
    pub(super) accept_loss: bool,
    pub(super) returning_access: ReturningAccess,
}

impl Builder {
    /// A node with this name, which keeps its metadata and its partitions in `data_dir`.
    pub fn new(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        let mut file = File::default();
        (file.settings.name, file.settings.data_dir) = (Some(name.into()), Some(data_dir.into()));
        Self::of(file)
    }

    /// A node with the settings in a configuration file of `holdfast serve`. Use it for the settings that have no method
    /// here. Omit those for logs and traces, because your program installs the `tracing` subscriber. A file cannot
    /// enable [`Builder::bootstrap`].
    ///
    /// # Errors
    /// The file cannot be read or is invalid.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let without_flag = |why: ConfigError| match why.key.as_str() {
            "--config" => invalid(why.problem),
            _ => invalid(why),
        };
        let (file, notes) = File::read(path.as_ref()).map_err(without_flag)?;
        warn_of(&notes);
        Ok(Self::of(file))
    }

    const fn of(file: File) -> Self {
        Self { file, token: None, accept_loss: false, returning_access: ReturningAccess::Reject }
    }

    /// The members' names and `HOST:PORT` peer addresses. To bootstrap, give every node the same list, in the same order.
    /// To join, list this node and at least one member.
    pub fn initial_members(
        mut self,
        members: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) -> Self {
        let members = members.into_iter().map(|(name, peer)| MemberEntry {
            name: name.to_string(),
            peer: peer.to_string(),
            http: None,
        });
        self.file.settings.initial_members = Some(members.collect());
        self
    }

    /// Whether an empty directory creates a cluster with the other initial members. By default it waits for
    /// `holdfast cluster join`. A directory that belongs to a cluster ignores this.
    ///
    /// Set it only for the first start of a new cluster, or run `holdfast init` on the directory instead. Otherwise a node
    /// that loses its directory can create a second cluster.
    pub fn bootstrap(mut self, bootstrap: bool) -> Self {
        let state = if bootstrap { ClusterState::New } else { ClusterState::Existing };
        self.file.settings.cluster_state = Some(state);
        self
    }

    /// Where the node listens for its peers. The default is its own address in [`Builder::initial_members`].
    pub fn peer_addr(mut self, address: impl Display) -> Self {
        self.file.settings.peer_addr = Some(address.to_string());
        self
    }

    /// Where the node serves its HTTP API to operators and to other members. The default is `127.0.0.1:7600`.
    pub fn http_addr(mut self, address: impl Display) -> Self {
        self.file.settings.http_addr = Some(address.to_string());
        self
    }

    /// A secret that peers must prove to know, such as the output of `openssl rand -hex 32`. It does not encrypt their
    /// traffic. A peer address beyond loopback needs it unless the peers use TLS.
    pub fn peer_token(self, token: &str) -> Self {
        Self { token: Some(Token::parse(token).map_err(invalid)), ..self }
    }

    /// TLS for both listeners, from PEM files that are reloaded when they change. It is mutual between the members.
    pub fn tls(
        mut self,
        ca: impl Into<PathBuf>,
        cert: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        let tls = &mut self.file.tables.tls;
        (tls.ca, tls.cert, tls.key) = (Some(ca.into()), Some(cert.into()), Some(key.into()));
        self
    }

    /// Allows unencrypted traffic beyond loopback, for example inside a service mesh that encrypts it. By default such
    /// an address needs TLS.
    pub fn insecure_plaintext(mut self, insecure_plaintext: bool) -> Self {
        self.file.settings.insecure_plaintext = Some(insecure_plaintext);
        self
    }

    /// Gives every caller on this machine full access to the HTTP API, until the cluster has an administrator. That
    /// includes other accounts, and the clients of a local proxy. The methods of [`Node`] do not need it.
    pub fn insecure_loopback(mut self, insecure_loopback: bool) -> Self {
        self.file.settings.insecure_loopback = Some(insecure_loopback);
        self
    }

    /// The heartbeat interval and the shortest election timeout. The defaults are 50 and 150 milliseconds.
    pub fn timing(mut self, heartbeat: Duration, election: Duration) -> Self {
        let settings = &mut self.file.settings;
        [settings.heartbeat_ms, settings.election_min_ms] =
            [heartbeat, election].map(|it| Some(super::metadata::millis(it)));
        settings.election_max_ms = None;
        self
    }

    /// The node's name and data directory.
    pub(super) fn home(&self) -> Result<(String, PathBuf), Error> {
        let home = self.file.settings.name.clone().zip(self.file.settings.data_dir.clone());
        home.ok_or_else(|| invalid("the configuration file must set name and data_dir"))
    }

    /// How long a call may wait for the cluster. The default is 10 seconds, and a longer one than 5 minutes is shortened to that.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.file.settings.write_timeout_ms = Some(super::metadata::millis(timeout));
        self
    }

    /// Opens both listeners and starts the node. It returns once the directory is open; [`Node::ready`] waits for the
    /// cluster. If this future is dropped, the node stops.
    ///
    /// # Errors
    /// A setting is invalid, an address is in use, or the directory cannot be opened.
    pub async fn start(self, records: impl Records) -> Result<Node, Error> {
        let (File { mut settings, tables }, token) = (self.file, self.token.transpose()?);
        let has_members = settings.initial_members.as_ref().is_some_and(|it| !it.is_empty());
        if settings.cluster_state == Some(ClusterState::New) && !has_members {
            return Err(invalid(
                "initial_members: is missing; to bootstrap, list every member, including this one",
            ));
        }
        if token.is_some() {
            // The checks know only a token in a file. The listener gets this one below.
            settings.insecure_peers = Some(true);
        }
        let checked = settings.check_with(tables).map_err(invalid)?;
        warn_of(&checked.notes);
        let (http, http_addr) = listen("http_addr", checked.http.to_string()).await?;
        let (peers, peer_addr) = listen("peer_addr", checked.peer.to_string()).await?;
        let config = checked.clone().listening(http_addr, peer_addr).map_err(invalid)?;
        let config = Config { token: token.or(config.token.clone()), ..config };
        // Signals belong to the program.
        let running = checked
            .builder(config, false)
            .front_end(FrontEnd::Broker)
            .start(peers)
            .map_err(|why| super::failure(ErrorKind::Storage, why))?;
        Node::run(running, http, records).await
    }
}

fn warn_of(notes: &[Note]) {
    for note in notes.iter().filter(|note| note.warning) {
        tracing::warn!("{}", note.text);
    }
}

async fn listen(key: &str, at: String) -> Result<(TcpListener, std::net::SocketAddr), Error> {
    let bound = TcpListener::bind(&at).await.and_then(|it| it.local_addr().map(|addr| (it, addr)));
    bound.map_err(|why| {
        invalid(format!("{key}: cannot listen on {at}: {why}; choose another address"))
            .caused_by(why)
    })
}

fn invalid(why: impl Display) -> Error {
    Error::new(ErrorKind::Invalid, why)
}
