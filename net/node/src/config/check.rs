//! Checks a configuration as a whole.

use super::advertise::{AddressSettings, check_hint};
use super::limits::{at_least, scrub_mib_per_s, segment_bytes};
use super::tables::{ReadyTable, Tables};
use super::{
    ClusterState, Config, ConfigError, File, MemberEntry, Note, Settings, Timing, check_name,
    encryption, level, path, wrong,
};
use crate::text::read_text;
use crate::traces;
use holdfast_client::address::{BaseUrl, HostPort};
use holdfast_consensus::replica::{Lag, SnapshotPolicy};
use holdfast_host::peer::auth::Token;
use holdfast_host::peer::is_loopback;
use holdfast_host::tls::{Names, Security};
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const MEMBERS: &str = "initial_members";

/// A configuration that has passed all checks that need no DNS lookup.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Checked {
    /// Complete except for listen addresses that were given as host names.
    config: Config,
    given: Settings,
    pub tables: Tables,
    /// This node's certificates, if it has any.
    pub security: Option<Arc<Security>>,
    /// Where the HTTP API is to listen.
    pub http: HostPort,
    /// Where the peer listener is to listen.
    pub peer: HostPort,
    /// The newest entry type that the node uses.
    pub newest_type: u16,
    /// How far it may fall behind and stay ready.
    pub lag: Lag,
    /// The notes to log at startup.
    pub notes: Vec<Note>,
}

impl Settings {
    /// Checks everything but the names of hosts.
    ///
    /// # Errors
    /// The first [`ConfigError`].
    #[doc(hidden)]
    pub fn check(self) -> Result<Checked, ConfigError> {
        self.check_with(Tables::default())
    }

    /// As [`Settings::check`], with the tables beside the settings.
    ///
    /// # Errors
    /// The first [`ConfigError`].
    #[doc(hidden)]
    pub fn check_with(self, tables: Tables) -> Result<Checked, ConfigError> {
        let checked = self.assemble(tables)?;
        let security = checked.security.as_deref();
        encryption::check(&checked.config, security, &checked.http, &checked.peer)?;
        checked.finished()
    }

    /// Checks each setting, and fills in the defaults.
    pub(super) fn assemble(self, tables: Tables) -> Result<Checked, ConfigError> {
        let security = Security::of(&tables.tls)?;
        let (traces, remotes) = (traces::check(&tables.traces)?, tables.remotes.checked()?);
        let tables = Tables { traces, remotes, ..tables };
        let lag = tables.ready.lag()?;
        tables.memory.check().and(tables.disk.check())?;
        let given = self.clone();
        let name = self.name.ok_or_else(|| wrong("name", "is missing; name this node"))?;
        check_name("name", &name)?;
        let data_dir = self.data_dir.filter(|dir| !dir.is_empty());
        let data_dir = data_dir
            .ok_or_else(|| wrong("data_dir", "is missing; set it to this node's data directory"))?;
        let mut members = self.initial_members.unwrap_or_default();
        let (addresses, mut notes) = check_members(&mut members)?;
        let newest_type = tables.upgrade.newest_type(&mut notes)?;
        let state = self.cluster_state.unwrap_or_default();
        // A joining node need not be listed. It dials the members and advertises its own address.
        if state == ClusterState::New || self.peer_addr.is_none() {
            check_listed(&name, &members)?;
        }
        let data_dir = absolute_data_dir(&data_dir, &mut notes)?;
        let (own, others): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|(n, _)| *n == name);
        let own = own.into_iter().next().map(|(_, address)| address);
        let (http, peer) = listeners(self.http_addr, self.peer_addr, own.as_ref())?;
        let token = read_token(self.peer_token_file.as_deref(), &mut notes)?;
        let timing = Timing::new(self.heartbeat_ms, self.election_min_ms, self.election_max_ms)?;
        let snapshot_entries = at_least("snapshot_entries", self.snapshot_entries, 8192, 1)?;
        let kept_entries = at_least("kept_entries", self.kept_entries, snapshot_entries, 0)?;
        let write_timeout = at_least("write_timeout_ms", self.write_timeout_ms, 10_000, 1)?;
        let http_connections =
            at_least("http_connections", self.http_connections, super::HTTP_CONNECTIONS, 8)?;
        let given_url = self.http_advertise.as_deref();
        let addresses = AddressSettings {
            given: given_url,
            http: &http,
            peer: own.as_ref().unwrap_or(&peer),
            others: &others,
            tls: security.as_ref().is_some_and(|security| security.plan().advertises_https()),
            has_ca: security.as_ref().is_some_and(|security| security.plan().files.ca.is_some()),
        };
        let (http_advertise, url_notes) = addresses.advertised()?;
        notes.extend(url_notes);
        let (log, log_notes) = level::directives(self.log.as_deref().unwrap_or_default());
        notes.extend(log_notes);
        let config = Config {
            http_advertise,
            name,
            data_dir,
            http_addr: provisional(&http),
            peer_addr: provisional(&peer),
            members,
            cluster_state: state,
            token,
            insecure_plaintext: self.insecure_plaintext.unwrap_or(false),
            insecure_loopback: self.insecure_loopback.unwrap_or(false),
            timing,
            snapshot_entries,
            kept_entries,
            segment_bytes: segment_bytes(self.segment_bytes)?,
            scrub_mib_per_s: scrub_mib_per_s(self.scrub_mib_per_s)?,
            write_timeout: Duration::from_millis(write_timeout),
            http_connections: usize::try_from(http_connections).unwrap_or(usize::MAX),
            log_format: self.log_format.unwrap_or_default(),
            log,
        };
        let security = security.map(|tls| with_names(tls, &config, own.as_ref(), &peer));
        Ok(Checked { config, given, tables, security, http, peer, newest_type, lag, notes })
    }
}

fn check_listed(name: &str, members: &[MemberEntry]) -> Result<(), ConfigError> {
    if members.is_empty() || members.iter().any(|member| member.name == name) {
        return Ok(());
    }
    let remedy =
        "add it, or correct `name`; a node that is to join a cluster gives peer_addr instead";
    Err(wrong(MEMBERS, format!("does not list this node's own name {name}; {remedy}")))
}

/// Tells `security` the names under which others connect. `listed` is this node's entry in `initial_members`.
fn with_names(
    security: Security,
    config: &Config,
    listed: Option<&HostPort>,
    listener: &HostPort,
) -> Arc<Security> {
    let hosts = listed.into_iter().chain([listener]).filter(|at| !at.is_any());
    let mut peer: Vec<_> = hosts.map(|at| at.host.clone()).collect();
    if !peer.is_empty() {
        peer.push(config.name.clone());
        peer.dedup();
    }
    let url = BaseUrl::parse(&config.http_advertise).filter(|url| url.tls && !url.at.is_any());
    Arc::new(security.reached_as(Names { peer, http: url.map(|url| url.at.host) }))
}

impl Checked {
    /// Runs the checks that need the complete configuration.
    pub(super) fn finished(mut self) -> Result<Self, ConfigError> {
        self.peer.literal().map_or(Ok(()), |addr| self.check_token(&addr))?;
        let warnings = self.security.iter().flat_map(|security| security.warnings());
        self.notes.extend(warnings.map(Note::warning));
        Ok(self)
    }

    /// The configuration, which may lack the addresses of the listeners.
    #[doc(hidden)]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The snapshot policy, in which an entry count is fixed if it was configured.
    #[doc(hidden)]
    pub fn snapshot_policy(&self) -> SnapshotPolicy {
        let mut policy = SnapshotPolicy::default();
        policy.fixed_snapshot_entries = self.given.snapshot_entries.is_some();
        policy.fixed_kept_entries = self.given.kept_entries.is_some();
        policy
    }

    /// The value of every key that has one, defaults included.
    #[doc(hidden)]
    pub fn effective(&self) -> File {
        let Config { timing, .. } = self.config;
        let config = &self.config;
        let millis = u64::try_from(config.write_timeout.as_millis()).unwrap_or(u64::MAX);
        let settings = Settings {
            name: Some(config.name.clone()),
            data_dir: Some(config.data_dir.clone()),
            http_addr: Some(self.http.to_string()),
            http_advertise: Some(config.http_advertise.clone()),
            peer_addr: Some(self.peer.to_string()),
            initial_members: Some(config.members.clone()),
            cluster_state: Some(config.cluster_state),
            peer_token_file: self.given.peer_token_file.clone(),
            insecure_peers: Some(self.given.insecure_peers.unwrap_or(false)),
            insecure_plaintext: Some(config.insecure_plaintext),
            insecure_loopback: Some(config.insecure_loopback),
            heartbeat_ms: Some(timing.heartbeat_ms),
            election_min_ms: Some(timing.election_min_ms),
            election_max_ms: Some(timing.election_max_ms),
            // Setting the default count would also ask for standing snapshots.
            snapshot_entries: self.given.snapshot_entries,
            kept_entries: Some(config.kept_entries),
            segment_bytes: Some(config.segment_bytes),
            scrub_mib_per_s: Some(config.scrub_mib_per_s),
            write_timeout_ms: Some(millis),
            http_connections: Some(config.http_connections as u64),
            log_format: Some(config.log_format),
            log: Some(config.log.clone()),
        };
        let mut tables = Tables { ready: ReadyTable::of(self.lag), ..self.tables.clone() };
        if let Some(security) = &self.security {
            tables.tls = security.plan().effective();
        }
        File { settings, tables }
    }

    /// Completes the configuration with the bound addresses of the listeners.
    ///
    /// # Errors
    /// The peer listener would accept unauthenticated remote peers.
    #[doc(hidden)]
    pub fn listening(
        self,
        http_addr: SocketAddr,
        peer_addr: SocketAddr,
    ) -> Result<Config, ConfigError> {
        self.check_token(&peer_addr)?;
        // Only a listener knows which free port it was given.
        let http_advertise = match self.config.http_advertise.strip_suffix(":0") {
            Some(url) => format!("{url}:{}", http_addr.port()),
            None => self.config.http_advertise,
        };
        Ok(Config { http_addr, peer_addr, http_advertise, ..self.config })
    }

    /// Resolves the listeners' host names once, and completes the configuration.
    ///
    /// # Errors
    /// A name cannot be resolved.
    pub(super) fn look_up(self) -> Result<Config, ConfigError> {
        let first = |key: &str, at: &HostPort| match at.to_string().to_socket_addrs() {
            Ok(mut found) => {
                found.next().ok_or_else(|| wrong(key, format!("{at} resolves to no address")))
            }
            Err(e) => Err(wrong(key, format!("{at} cannot be looked up: {e}"))),
        };
        let (http, peer) = (first("http_addr", &self.http)?, first("peer_addr", &self.peer)?);
        self.listening(http, peer)
    }

    /// Rejects an unauthenticated peer listener beyond loopback, because any host that reaches it
    /// could vote.
    #[doc(hidden)]
    pub fn check_token(&self, peer: &SocketAddr) -> Result<(), ConfigError> {
        let has_mutual_tls =
            self.security.as_ref().is_some_and(|tls| tls.plan().requires_certificates());
        let open = self.config.token.is_none()
            && !has_mutual_tls
            && !self.given.insecure_peers.unwrap_or(false);
        if open && !is_loopback(peer) {
            return Err(wrong(
                "peer_token_file",
                format!(
                    "is missing, and peer_addr {peer} is not a loopback address: any host that reaches it could vote; give a file with a token, or certificates ([tls]), or pass --insecure-peers"
                ),
            ));
        }
        Ok(())
    }
}

/// The address of a listener, as far as it is known before a name is looked up.
fn provisional(at: &HostPort) -> SocketAddr {
    at.literal().unwrap_or_else(|| (Ipv4Addr::UNSPECIFIED, at.port).into())
}

/// Where the HTTP API and the peer listener are to listen; `own` is what the others dial.
fn listeners(
    http: Option<String>,
    peer: Option<String>,
    own: Option<&HostPort>,
) -> Result<(HostPort, HostPort), ConfigError> {
    let at = |key: &str, text: &str| HostPort::parse(text).map_err(|why| wrong(key, why));
    let peer = match peer {
        Some(text) => at("peer_addr", &text)?,
        None => own.cloned().ok_or_else(|| wrong("peer_addr", "is missing; give HOST:PORT"))?,
    };
    let http = at("http_addr", http.as_deref().unwrap_or("127.0.0.1:7600"))?;
    if http.clashes(&peer) {
        let problem = format!("{http} and peer_addr {peer} use the same port");
        return Err(wrong("http_addr", format!("{problem}; give one of them another port")));
    }
    Ok((http, peer))
}

/// A member's name and peer address.
type MemberAddress = (String, HostPort);

/// Validates the members. Returns their addresses, and notes about their entries.
fn check_members(
    members: &mut [MemberEntry],
) -> Result<(Vec<MemberAddress>, Vec<Note>), ConfigError> {
    let (mut addresses, mut notes) = (Vec::<MemberAddress>::new(), Vec::new());
    let count = members.len();
    for member in members.iter_mut() {
        check_name(MEMBERS, &member.name)?;
        let address = HostPort::parse(&member.peer)
            .map_err(|why| wrong(MEMBERS, format!("{}: peer {why}", member.name)))?;
        // No peer dials the only member of a cluster.
        if address.port == 0 && count > 1 {
            let problem = format!(
                "{}: peer {address} has port 0, which peers cannot connect to",
                member.name
            );
            return Err(wrong(MEMBERS, format!("{problem}; use HOST:PORT with a fixed port")));
        }
        member.http = member.http.take().map(|url| url.trim().to_owned());
        notes.extend(check_hint(member)?);
        if addresses.iter().any(|(name, at)| *name == member.name || *at == address) {
            return Err(wrong(
                MEMBERS,
                format!("{} or its address {} is listed twice", member.name, member.peer),
            ));
        }
        member.peer = address.to_string();
        addresses.push((member.name.clone(), address));
    }
    Ok((addresses, notes))
}

/// The directory as an absolute path.
fn absolute_data_dir(dir: &Path, notes: &mut Vec<Note>) -> Result<PathBuf, ConfigError> {
    let absolute = path::absolute("data_dir", dir)?;
    if dir.is_relative() && !dir.starts_with("~") {
        notes.push(Note::warning(format!(
            "data_dir: {} is {} only as long as the node is started from the same directory; use an absolute path",
            dir.display(),
            absolute.display()
        )));
    }
    Ok(absolute)
}

fn read_token(file: Option<&Path>, notes: &mut Vec<Note>) -> Result<Option<Token>, ConfigError> {
    const KEY: &str = "peer_token_file";
    let Some(file) = file else { return Ok(None) };
    let file = path::absolute(KEY, file)?;
    let text = read_text(&file).map_err(|why| wrong(KEY, why))?;
    let token = Token::parse(&text).map_err(|e| wrong(KEY, format!("{}: {e}", file.display())))?;
    // Removing these characters would change the token of a running cluster in the middle of an upgrade.
    if text.trim().contains(['\r', '\0', '\u{feff}', '"']) {
        notes.push(Note::warning(format!(
            "{KEY}: the token in {} contains quotes or invisible characters, which are part of it; copy this file \
             to every node unchanged, or use one line of plain ASCII on all of them",
            file.display()
        )));
    }
    Ok(Some(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Settings {
        let member = |i: u16| MemberEntry {
            name: format!("n{i}"),
            peer: format!("127.0.0.1:{}", 7700 + i),
            http: None,
        };
        Settings {
            name: Some("n1".into()),
            data_dir: Some("d".into()),
            initial_members: Some((1..=3).map(member).collect()),
            ..Settings::default()
        }
    }

    fn error_for(change: impl FnOnce(&mut Settings)) -> ConfigError {
        let mut settings = three();
        change(&mut settings);
        settings.validate().expect_err("must be refused")
    }

    #[test]
    fn a_minimal_configuration_gets_safe_defaults() {
        let config = three().validate().expect("valid");
        assert_eq!(config.cluster_state, ClusterState::Existing);
        assert_eq!(config.peer_addr.to_string(), "127.0.0.1:7701");
        assert_eq!(config.kept_entries, config.snapshot_entries);
        assert_eq!(three().check().unwrap().snapshot_policy(), SnapshotPolicy::default());
        let explicit = Settings { snapshot_entries: Some(8192), ..three() }.check().unwrap();
        assert!(explicit.snapshot_policy().fixed_snapshot_entries);
        assert_eq!(config.http_advertise, "http://127.0.0.1:7600");
        assert!(config.forming().is_empty());
        assert_eq!(config.scrub_mib_per_s, 4);
        let off = Settings { scrub_mib_per_s: Some(0), ..three() };
        assert_eq!(off.validate().expect("valid").scrub_mib_per_s, 0, "zero turns it off");
    }

    #[test]
    fn each_bad_key_is_named() {
        assert_eq!(error_for(|s| s.name = None).key, "name");
        assert_eq!(error_for(|s| s.name = Some("a b".into())).key, "name");
        assert_eq!(error_for(|s| s.data_dir = None).key, "data_dir");
        assert_eq!(error_for(|s| s.data_dir = Some("".into())).key, "data_dir");
        assert_eq!(error_for(|s| s.name = Some("n9".into())).key, "initial_members");
        assert_eq!(error_for(|s| s.heartbeat_ms = Some(150)).key, "election_min_ms");
        assert_eq!(error_for(|s| s.election_min_ms = Some(300_001)).key, "election_min_ms");
        assert_eq!(error_for(|s| s.heartbeat_ms = Some(0)).key, "heartbeat_ms");
        assert_eq!(error_for(|s| s.election_max_ms = Some(150)).key, "election_max_ms");
        assert_eq!(error_for(|s| s.snapshot_entries = Some(0)).key, "snapshot_entries");
        assert_eq!(error_for(|s| s.segment_bytes = Some(100_000)).key, "segment_bytes");
        assert_eq!(error_for(|s| s.scrub_mib_per_s = Some(1025)).key, "scrub_mib_per_s");
        assert_eq!(error_for(|s| s.http_addr = Some("nonsense".into())).key, "http_addr");
        assert_eq!(
            error_for(|s| s.peer_token_file = Some("/no/such/file".into())).key,
            "peer_token_file"
        );
    }

    #[test]
    fn advertised_urls_must_be_base_urls() {
        let bad = [
            "",
            "garbage",
            "ftp://x:1",
            "http://x",
            "http://x:99999",
            "http://x:0",
            "http://:1",
            "http://x: 1",
            "http://[::1:7600",
            "http://a:b:1",
            "http://x:+1",
        ];
        for url in bad {
            let error = error_for(|s| s.http_advertise = Some(url.into()));
            assert_eq!(error.key, "http_advertise", "{url:?}");
            assert!(error.problem.contains("HOST:PORT"), "{error}");
            let error = error_for(|s| {
                let members = s.initial_members.as_mut().expect("three");
                members[1].http = Some(url.into());
            });
            assert_eq!(error.key, "initial_members", "{url:?}");
            assert!(error.problem.starts_with("n2: http "), "{error}");
        }
        for url in
            ["http://a.b:1", "http://[::1]:7600/", "https://proxy/node1", "http://10.0.0.1:65535"]
        {
            let mut settings = three();
            settings.http_advertise = Some(url.into());
            settings.initial_members.as_mut().expect("three")[0].http = Some(url.into());
            let config = settings.validate().unwrap_or_else(|e| panic!("{url}: {e}"));
            assert_eq!(config.http_advertise, url);
        }
    }

    #[test]
    fn a_peer_listener_off_loopback_needs_a_token_or_the_flag() {
        let open = |s: &mut Settings| s.peer_addr = Some("0.0.0.0:7700".into());
        let error = error_for(open);
        assert_eq!(error.key, "peer_token_file");
        assert!(error.problem.contains("--insecure-peers"), "{error}");
        let mut settings = three();
        open(&mut settings);
        settings.insecure_peers = Some(true);
        assert!(settings.validate().is_ok());
    }

    #[test]
    fn flags_override_the_file() {
        let file: Settings = toml::from_str(
            "name = 'n1'\ndata_dir = 'x'\nheartbeat_ms = 20\n[[initial_members]]\nname = 'n1'\npeer = '127.0.0.1:1'\n",
        )
        .expect("valid TOML");
        let flags = Settings { heartbeat_ms: Some(30), ..Settings::default() };
        let config = file.overlaid(flags).validate().expect("valid");
        assert_eq!(config.timing.heartbeat_ms, 30);
        assert_eq!(config.members.len(), 1);
    }

    #[test]
    fn an_unknown_key_in_the_file_is_named() {
        let error = toml::from_str::<Settings>("heartbeat = 3").expect_err("unknown key");
        assert!(error.to_string().contains("heartbeat"), "{error}");
    }
}
