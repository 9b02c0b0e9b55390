//! What every command takes that asks nodes over TLS.

use super::{Command, Failure};
use clap::Args;
use holdfast_client::tls::{Files, Tls};
use holdfast_node::client;
use std::path::PathBuf;

#[derive(Args, Clone, Debug, Default)]
pub(super) struct TlsArgs {
    /// CA certificates for verifying https:// endpoints (PEM) [default: the system's]
    #[arg(id = "trusted_ca", long = "ca", value_name = "FILE", env = "HOLDFAST_CA")]
    ca: Option<PathBuf>,
    /// Client certificate, for nodes that require one (PEM)
    #[arg(id = "shown_cert", long = "cert", value_name = "FILE", env = "HOLDFAST_CERT")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(id = "shown_key", long = "key", value_name = "FILE", env = "HOLDFAST_KEY")]
    key: Option<PathBuf>,
}

impl TlsArgs {
    /// From here on this process trusts what the flags name, and the variables where there is no flag.
    ///
    /// # Errors
    /// Exit 2 names the file that cannot be used.
    pub(super) fn apply(&self) -> Result<(), Failure> {
        if [&self.ca, &self.cert, &self.key].iter().all(|file| file.is_none()) {
            // Read when the first https:// endpoint is asked.
            return Ok(());
        }
        let variables = Files::from_environment();
        let or = |flag: &Option<PathBuf>, variable| flag.clone().or(variable);
        let files = Files {
            ca: or(&self.ca, variables.ca),
            cert: or(&self.cert, variables.cert),
            key: or(&self.key, variables.key),
        };
        client::trust(Tls::new(files).map_err(|bad| Failure::usage(bad.to_string()))?);
        Ok(())
    }
}

impl Command {
    /// Of a command that asks nodes.
    pub(super) fn tls(&self) -> Option<&TlsArgs> {
        match self {
            Self::Bench(args) => Some(&args.tls),
            other => other.client().map(|client| &client.tls),
        }
    }
}
