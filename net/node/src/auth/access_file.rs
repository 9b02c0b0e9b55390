//! The local access file, `access.json`. It holds the owner's secret, and the access policy that
//! applies until the node can read its store.
//!
//! Each start writes the file into the data directory, readable only by its owner. It contains the
//! API's address and a secret that makes its holder an administrator on this node until the node
//! stops. An operator uses it on a member's machine to create the first administrator, or to
//! recover from lost passwords. It grants nothing new, because the directory's owner can already
//! read and change the whole state.

use super::token;
use crate::config::Config;
use holdfast_client::tls::{Files, Tls};
use holdfast_env as env;
use holdfast_log::disk::atomic_file;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

const FILE: &str = holdfast_log::layout::ACCESS;
/// The size limit for reading the file.
const BYTES_MAX: u64 = 1 << 20;

/// Which callers need credentials, from the most open policy to the strictest.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Policy {
    /// No caller: there is no administrator, and the cluster is open.
    Nobody,
    /// Every caller, except local ones on a node with `insecure_loopback`. There is no administrator, so only the
    /// secret in the data directory is accepted.
    #[default]
    Strangers,
    /// Every caller.
    Everybody,
}

/// The contents of the file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalAccess {
    /// Base URL of the API, for callers on this machine.
    pub endpoint: String,
    /// A token that makes its holder an administrator on this node.
    pub secret: String,
    /// The last known policy. After a restart it applies until the node can read the current one.
    #[serde(default)]
    pub(crate) asks: Policy,
    /// This node bootstraps a cluster whose members must authenticate each other, and has not committed its policy yet.
    #[serde(default)]
    pub(crate) founds: bool,
    /// The node's TLS files, so that commands with `--data-dir` need no TLS flags.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) certificates: Option<Certificates>,
}

/// Absolute paths of the files that a node uses to connect to other nodes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificates {
    ca: Option<String>,
    cert: Option<String>,
    key: Option<String>,
}

impl Certificates {
    /// Omits paths that are not UTF-8, because JSON cannot store them.
    pub(crate) fn of(files: &Files) -> Self {
        let text = |path: &Option<PathBuf>| Some(path.as_ref()?.to_str()?.to_owned());
        Self { ca: text(&files.ca), cert: text(&files.cert), key: text(&files.key) }
    }
}

impl LocalAccess {
    /// Reads the file of the node that runs on this directory.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn read(dir: &Path) -> io::Result<Self> {
        let text = atomic_file::read(&env::open_disk(dir)?, FILE, BYTES_MAX)?
            .ok_or(io::ErrorKind::NotFound)?;
        serde_json::from_slice(&text).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
    }

    /// The node's CA and certificate, if its API uses TLS. Environment variables take precedence.
    ///
    /// # Errors
    /// The CA file cannot be used.
    pub fn tls(&self) -> Result<Option<Tls>, String> {
        let Some(Certificates { ca, cert, key }) = &self.certificates else { return Ok(None) };
        if !self.endpoint.starts_with("https://") {
            return Ok(None);
        }
        let path = |text: &Option<String>| text.as_ref().map(PathBuf::from);
        let given = Files::from_environment();
        let given = Files { ca: given.ca.or_else(|| path(ca)), ..given };
        let tls = match given.cert.is_some() {
            true => Tls::new(given),
            // Only the service may be able to read the key, and most nodes require no client certificate.
            false => Tls::new(Files { cert: path(cert), key: path(key), ..given.clone() })
                .or_else(|_| Tls::new(given)),
        };
        tls.map(Some).map_err(|bad| format!("{bad}; pass the node's CA certificate with --ca"))
    }
}

/// The access file of a running node.
#[derive(Clone)]
pub struct LocalAccessFile {
    dir: PathBuf,
    pub(crate) contents: LocalAccess,
}

impl LocalAccessFile {
    /// Prepares the initial contents. Nothing is written yet, because the directory may belong to
    /// another node.
    pub(crate) fn open(config: &Config, tls: bool) -> io::Result<Self> {
        let dir = config.data_dir.clone();
        let before = LocalAccess::read(&dir).ok();
        let contents = LocalAccess {
            endpoint: match tls {
                // Its certificate names the host that others use.
                true => config.http_advertise.clone(),
                false => endpoint(config.http_addr),
            },
            secret: token::fresh()?,
            asks: before.as_ref().map(|contents| contents.asks).unwrap_or_default(),
            founds: before.is_some_and(|contents| contents.founds),
            certificates: None,
        };
        Ok(Self { dir, contents })
    }

    /// The secret that makes its holder an administrator at this node.
    pub fn secret(&self) -> &str {
        &self.contents.secret
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Replaces the file. This waits for the disk, so call it on a clone: requests lock the original.
    pub(crate) fn write(&self) -> io::Result<()> {
        env::open_disk(&self.dir)?.replace_private(FILE, &serde_json::to_vec(&self.contents)?)
    }
}

/// Returns the API's URL for callers on this machine.
fn endpoint(listens: SocketAddr) -> String {
    let ip = match listens.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    format!("http://{}", SocketAddr::new(ip, listens.port()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    fn config(dir: &Path) -> Config {
        let text = "name = 'n1'\nhttp_addr = '0.0.0.0:7600'\ncluster_state = 'new'\n\
             initial_members = [{ name = 'n1', peer = '127.0.0.1:7700' }]";
        let settings: Settings = toml::from_str(text).expect("settings");
        Settings { data_dir: Some(dir.into()), ..settings }.validate().expect("valid")
    }

    #[test]
    fn node_without_a_file_rejects_remote_callers() {
        let dir = tempfile::tempdir().expect("a directory");
        let access_file = LocalAccessFile::open(&config(dir.path()), false).expect("randomness");
        assert_eq!(access_file.contents.asks, Policy::Strangers);
    }

    #[test]
    fn secret_is_private_and_changes_at_each_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = config(dir.path());
        let mut access_file = LocalAccessFile::open(&config, false).expect("randomness");
        access_file.contents.asks = Policy::Everybody;
        access_file.write().expect("written");
        let rights = fs::metadata(dir.path().join(FILE)).expect("there").permissions().mode();
        assert_eq!(rights & 0o777, 0o600);
        let contents = LocalAccess::read(dir.path()).expect("a valid file");
        assert!(contents == access_file.contents);
        assert_eq!(contents.endpoint, "http://127.0.0.1:7600");
        let next = LocalAccessFile::open(&config, false).expect("randomness");
        assert_eq!(next.contents.asks, Policy::Everybody, "the policy survives a restart");
        assert_ne!(next.contents.secret, contents.secret);
    }
}
