//! The TLS flags of client commands.

use super::context::context;
use super::{CONNECTION, Failure};
use clap::Args;
use holdfast_client::tls::{BadFile, Files, Tls};
use holdfast_node::auth::access_file::LocalAccess;
use holdfast_node::client::load_once;
use std::path::PathBuf;

#[derive(Args, Clone, Debug, Default)]
pub(super) struct TlsArgs {
    /// CA certificates for verifying https:// endpoints (PEM) [default: those of the login, or the system's]
    #[arg(id = "trusted_ca", long = "ca", value_name = "FILE", env = "HOLDFAST_CA")]
    #[arg(alias = "cacert", help_heading = CONNECTION)]
    ca: Option<PathBuf>,
    /// Client certificate, for nodes that require one (PEM)
    #[arg(id = "shown_cert", long = "cert", value_name = "FILE", env = "HOLDFAST_CERT")]
    #[arg(help_heading = CONNECTION)]
    cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(id = "shown_key", long = "key", value_name = "FILE", env = "HOLDFAST_KEY")]
    #[arg(help_heading = CONNECTION)]
    key: Option<PathBuf>,
}

impl TlsArgs {
    /// The files that the flags name, or else the variables, or else `saved`.
    pub(super) fn files(&self, saved: Files) -> Files {
        let variables = Files::from_environment();
        let or = |flag: &Option<PathBuf>, variable| flag.clone().or(variable);
        let ca = or(&self.ca, variables.ca).or(saved.ca);
        // A certificate and its key come from the same login, or neither does.
        match (or(&self.cert, variables.cert), or(&self.key, variables.key)) {
            (None, None) => Files { ca, cert: saved.cert, key: saved.key },
            (cert, key) => Files { ca, cert, key },
        }
    }

    /// Makes this process use [`Self::files`].
    ///
    /// # Errors
    /// Exit 2 names the file that cannot be used.
    pub(super) fn apply(&self, saved: Files) -> Result<(), Failure> {
        if [&self.ca, &self.cert, &self.key].iter().any(|file| file.is_some()) {
            trust(Tls::new(self.files(saved)).map_err(unusable)?);
        } else if saved != Files::default() {
            // Read at the first https:// endpoint, so that `--data-dir` can still select the node's own files.
            context().default_tls_files.get_or_init(|| self.files(saved));
        }
        Ok(())
    }
}

/// Sets this command's TLS settings, unless it already has some.
pub(super) fn trust(tls: Tls) {
    context().trust.get_or_init(|| tls);
}

/// Uses the CA and the certificate of a local node. TLS flags and variables take precedence.
pub(super) fn trust_node(node: &LocalAccess) -> Result<(), Failure> {
    if context().trust.get().is_none()
        && let Some(tls) = node.tls().map_err(Failure::environment)?
    {
        trust(tls);
    }
    Ok(())
}

pub(super) fn trusted() -> Result<Tls, BadFile> {
    load_once(&context().trust, || {
        context().default_tls_files.get().cloned().unwrap_or_else(Files::from_environment)
    })
}

/// The TLS settings for a connection of the Rust client. `None` leaves them to the environment.
pub(super) fn current() -> Result<Option<Tls>, Failure> {
    let is_set = context().trust.get().is_some() || context().default_tls_files.get().is_some();
    is_set.then(trusted).transpose().map_err(unusable)
}

fn unusable(file: BadFile) -> Failure {
    Failure::usage(file.to_string())
}
