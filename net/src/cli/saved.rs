//! The file in which `holdfast login` saves tokens.
//!
//! It is a flat JSON object of strings, because earlier releases read it too. They ignore and
//! preserve keys that are not endpoints:
//!
//! | key | value |
//! |---|---|
//! | an endpoint | its token |
//! | `last login` | the endpoints of the last login, separated by commas |
//! | `cluster of ID` | the id of the cluster that issued the token with this id |
//! | `ca of ID`, `cert of ID`, `key of ID` | the absolute paths of the TLS files that its login used |

use super::Failure;
use super::client::normalized;
use super::credentials::variable;
use super::replacement::Replacement;
use holdfast_client::tls::Files;
use holdfast_env::text::decode;
use holdfast_server::http::hex;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// The file is smaller than this, in bytes. That is enough for tens of thousands of logins.
const FILE_MAX: u64 = 16 << 20;
const LAST_LOGIN: &str = "last login";
const CLUSTER_OF: &str = "cluster of ";
const TLS_FILES_OF: [&str; 3] = ["ca of ", "cert of ", "key of "];

/// The id by which the cluster lists and revokes a token.
pub(super) fn token_id(token: &str) -> String {
    hex(&Sha256::digest(token)[..8])
}

fn path() -> Option<PathBuf> {
    let base = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let base = base.or_else(|| variable("HOME").map(|home| Path::new(&home).join(".config")))?;
    Some(base.join("holdfast").join("tokens.json"))
}

/// The saved logins.
#[derive(Default)]
pub(super) struct Saved(BTreeMap<String, String>);

impl Saved {
    /// Reads the file. A missing file means no logins, and so does another user's file, which
    /// `sudo` may leave in `HOME`.
    pub(super) fn read() -> Result<Self, Failure> {
        use ErrorKind::{NotADirectory, NotFound, PermissionDenied};
        let Some(path) = path() else { return Ok(Self::default()) };
        let unusable = |why: &dyn std::fmt::Display| {
            let path = path.display();
            Failure::environment(format!("cannot use {path}: {why}; delete it and log in again"))
        };
        let mut bytes = Vec::new();
        match fs::File::open(&path).and_then(|file| file.take(FILE_MAX).read_to_end(&mut bytes)) {
            Ok(length) if length as u64 == FILE_MAX => return Err(unusable(&"it is too large")),
            Ok(_) => {}
            Err(e) if matches!(e.kind(), NotFound | NotADirectory | PermissionDenied) => {
                return Ok(Self::default());
            }
            Err(e) => return Err(unusable(&e)),
        }
        let text = decode(&bytes).map_err(|_| unusable(&"it is not UTF-8 text"))?;
        // The parser's message could quote a token.
        let entries: BTreeMap<String, String> = serde_json::from_str(&text)
            .map_err(|e| unusable(&format_args!("line {} is not valid", e.line())))?;
        Ok(Self(entries.into_iter().map(|(key, value)| (normalized(&key), value)).collect()))
    }

    /// Replaces the file atomically, and returns its path.
    pub(super) fn write(&self) -> Result<PathBuf, Failure> {
        let path = path().ok_or_else(|| {
            Failure::environment(
                "cannot save the token: set HOME or XDG_CONFIG_HOME, or use --print",
            )
        })?;
        let write = || -> io::Result<()> {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            let new = Replacement::create(&path)?;
            new.file().write_all(&serde_json::to_vec_pretty(&self.0)?)?;
            new.commit()
        };
        write()
            .map_err(|e| Failure::environment(format!("cannot write {}: {e}", path.display())))?;
        Ok(path)
    }

    /// Each endpoint with its token.
    pub(super) fn tokens(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().filter(|(key, _)| key.contains("://"))
    }

    pub(super) fn token(&self, endpoint: &str) -> Option<&String> {
        self.0.get(&normalized(endpoint))
    }

    /// The cluster that issued this token. A login that an earlier release has saved may lack it.
    pub(super) fn cluster_of(&self, token: &str) -> Option<&String> {
        self.0.get(&format!("{CLUSTER_OF}{}", token_id(token)))
    }

    /// The TLS files of the logins to these endpoints.
    ///
    /// Invariant: a login's CA is trusted, and its certificate is presented, only at the endpoints of that login. So
    /// there are no files unless all `https://` endpoints have the same ones.
    pub(super) fn tls_files(&self, endpoints: &[String]) -> Files {
        let of = |endpoint: &String| {
            let id = token_id(self.token(endpoint)?);
            let [ca, cert, key] =
                TLS_FILES_OF.map(|kind| self.0.get(&format!("{kind}{id}")).map(PathBuf::from));
            Some(Files { ca, cert, key })
        };
        let mut all =
            endpoints.iter().filter(|url| normalized(url).starts_with("https://")).map(of);
        let first = all.next().flatten();
        all.all(|files| files == first).then_some(first).flatten().unwrap_or_default()
    }

    /// Records the TLS files of the login that returned this token.
    pub(super) fn set_tls_files(&mut self, token: &str, files: Files) -> Result<(), Failure> {
        for (kind, file) in TLS_FILES_OF.iter().zip([files.ca, files.cert, files.key]) {
            let Some(file) = file else { continue };
            let path =
                std::path::absolute(&file).ok().and_then(|it| it.to_str().map(str::to_owned));
            let path = path.ok_or_else(|| {
                let file = file.display();
                Failure::usage(format!(
                    "cannot save the path {file}; rename the file, or use --print"
                ))
            })?;
            self.0.insert(format!("{kind}{}", token_id(token)), path);
        }
        Ok(())
    }

    pub(super) fn last_login(&self) -> Option<&String> {
        self.0.get(LAST_LOGIN)
    }

    /// Records a login, and makes its endpoints the default.
    pub(super) fn add(&mut self, endpoints: &[String], token: &str, cluster: Option<String>) {
        let endpoints: Vec<String> = endpoints.iter().map(|url| normalized(url)).collect();
        self.0.insert(LAST_LOGIN.to_owned(), endpoints.join(","));
        self.0.extend(endpoints.into_iter().map(|endpoint| (endpoint, token.to_owned())));
        self.0.extend(cluster.map(|id| (format!("{CLUSTER_OF}{}", token_id(token)), id)));
        self.prune();
    }

    /// Removes a token from all its endpoints.
    pub(super) fn remove(&mut self, token: &str) {
        self.0.retain(|_, value| value != token);
        self.prune();
    }

    /// Drops the entries that describe tokens which are no longer saved.
    fn prune(&mut self) {
        let ids: Vec<String> = self.tokens().map(|(_, token)| token_id(token)).collect();
        let logged_in = |list: &String| list.split(',').any(|url| self.token(url).is_some());
        let keeps_default = self.last_login().is_some_and(logged_in);
        let kinds = [&[CLUSTER_OF][..], &TLS_FILES_OF].concat();
        self.0.retain(|key, _| match kinds.iter().find_map(|kind| key.strip_prefix(kind)) {
            Some(id) => ids.iter().any(|saved| saved == id),
            None => key != LAST_LOGIN || keeps_default,
        });
    }
}
