//! TLS settings.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// `[tls]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct TlsTable {
    /// This node's certificate, followed by any intermediates (PEM)
    #[cfg_attr(
        feature = "clap",
        arg(id = "tls_cert", long = "tls-cert", env = "HOLDFAST_TLS_CERT", value_name = "FILE")
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert: Option<PathBuf>,
    /// Private key of that certificate (PEM)
    #[cfg_attr(
        feature = "clap",
        arg(id = "tls_key", long = "tls-key", env = "HOLDFAST_TLS_KEY", value_name = "FILE")
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// CA certificates for verifying members (PEM). Required with a certificate, unless only the HTTP port uses TLS
    #[cfg_attr(
        feature = "clap",
        arg(id = "tls_ca", long = "tls-ca", env = "HOLDFAST_TLS_CA", value_name = "FILE")
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Additional CA certificates, for verifying clients only (PEM)
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "tls_client_ca",
            long = "tls-client-ca",
            env = "HOLDFAST_TLS_CLIENT_CA",
            value_name = "FILE"
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<PathBuf>,
    /// Whether clients must present a certificate [default: none]
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "tls_client_certs",
            long = "tls-client-certs",
            env = "HOLDFAST_TLS_CLIENT_CERTS",
            ignore_case = true
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certs: Option<ClientCerts>,
    /// Treat the common name of a client certificate as the name of a user [default: false]
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "tls_cert_users",
            long = "tls-cert-users",
            env = "HOLDFAST_TLS_CERT_USERS",
            value_name = "BOOL",
            num_args = 0..=1,
            default_missing_value = "true",
            require_equals = true,
            value_parser = clap::builder::BoolishValueParser::new()
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert_users: Option<bool>,
    /// Which ports use TLS [default: all]
    #[cfg_attr(
        feature = "clap",
        arg(id = "tls_ports", long = "tls-ports", env = "HOLDFAST_TLS_PORTS", ignore_case = true)
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports: Option<Ports>,
    /// Plaintext on TLS ports: `accept` only while migrating a cluster to TLS, with insecure_plaintext [default: refuse]
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "tls_plaintext",
            long = "tls-plaintext",
            env = "HOLDFAST_TLS_PLAINTEXT",
            ignore_case = true
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plaintext: Option<Plaintext>,
}

impl TlsTable {
    /// True if no key is set.
    #[doc(hidden)]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Whether clients authenticate with a certificate.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum ClientCerts {
    /// No certificate is requested.
    #[default]
    None,
    /// A certificate is verified if the client presents one.
    Optional,
    /// Every client needs a valid certificate.
    Required,
}

/// Which ports speak TLS.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum Ports {
    /// Both.
    #[default]
    All,
    /// Only the peer port, for example behind a proxy that terminates TLS.
    Peers,
    /// Only the HTTP port.
    Http,
}

/// How a TLS port treats plaintext connections.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum Plaintext {
    /// Reject them.
    #[default]
    Refuse,
    /// Accept them, and fall back to plaintext for peers without TLS.
    Accept,
}
