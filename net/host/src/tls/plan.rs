//! Validates the TLS settings.

use super::PemFiles;
use crate::config::{ClientCerts, ConfigError, Plaintext, Ports, TlsTable, path, wrong};
use holdfast_socket::tls::{BadFile, Files};
use std::path::PathBuf;

/// A node's validated TLS settings.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Plan {
    /// This node's certificate and key, and the authorities of the members.
    pub files: Files,
    /// Additional CAs for clients.
    pub(super) clients: Files,
    pub(super) client_certs: ClientCerts,
    pub(super) cert_users: bool,
    /// Whether connections without TLS are served as well.
    pub plaintext: Plaintext,
    pub(super) ports: Ports,
}

impl Plan {
    /// Validates the `[tls]` table. Returns `None` if it is empty.
    ///
    /// # Errors
    /// [`ConfigError`] names a missing key that the other keys require.
    pub fn of(table: &TlsTable) -> Result<Option<Self>, ConfigError> {
        if *table == TlsTable::default() {
            return Ok(None);
        }
        let absolute = |key: &str, file: &Option<PathBuf>| {
            let given = file.as_ref().filter(|file| !file.is_empty());
            given.map(|file| path::absolute(key, file)).transpose()
        };
        let files = Files {
            ca: absolute("tls.ca", &table.ca)?,
            cert: absolute("tls.cert", &table.cert)?,
            key: absolute("tls.key", &table.key)?,
        };
        let clients =
            Files { ca: absolute("tls.client_ca", &table.client_ca)?, ..Files::default() };
        if files.cert.is_none() {
            let why =
                "is required when [tls] is configured; set it to this node's certificate file";
            return Err(wrong("tls.cert", why));
        }
        if files.key.is_none() {
            return Err(wrong("tls.key", "is missing; set it to the private key file of tls.cert"));
        }
        let plan = Self {
            files,
            clients,
            client_certs: table.client_certs.unwrap_or_default(),
            cert_users: table.cert_users.unwrap_or_default(),
            plaintext: table.plaintext.unwrap_or_default(),
            ports: table.ports.unwrap_or_default(),
        };
        if plan.files.ca.is_none() && plan.peers() {
            let why = "is missing; set it to the CA file that signs the members' certificates, or set \
                       tls.ports = \"http\"";
            return Err(wrong("tls.ca", why));
        }
        let has_ca = plan.files.ca.is_some() || plan.clients.ca.is_some();
        if plan.client_certs != ClientCerts::None && !has_ca {
            let why = "is required by tls.client_certs; set it to the CA file that signs the clients' \
                       certificates";
            return Err(wrong("tls.client_ca", why));
        }
        if plan.cert_users && (plan.client_certs == ClientCerts::None || !plan.http()) {
            let why = "needs client certificates on the HTTP port; set tls.client_certs to \"optional\" or \
                       \"required\", and tls.ports to \"all\" or \"http\"";
            return Err(wrong("tls.cert_users", why));
        }
        Ok(Some(plan))
    }

    /// The value of every key that has one, defaults included.
    pub fn effective(&self) -> TlsTable {
        TlsTable {
            cert: self.files.cert.clone(),
            key: self.files.key.clone(),
            ca: self.files.ca.clone(),
            client_ca: self.clients.ca.clone(),
            client_certs: Some(self.client_certs),
            cert_users: Some(self.cert_users),
            ports: Some(self.ports),
            plaintext: Some(self.plaintext),
        }
    }

    /// True if the client port uses TLS.
    pub fn http(&self) -> bool {
        self.ports != Ports::Peers
    }

    /// True if the peer port uses TLS.
    pub fn peers(&self) -> bool {
        self.ports != Ports::Http
    }

    /// True if a member cannot be reached without a certificate.
    pub fn requires_certificates(&self) -> bool {
        self.peers() && self.plaintext == Plaintext::Refuse
    }

    /// True if the node advertises an `https://` URL. It does not while it also accepts plaintext,
    /// because some clients may not support TLS yet.
    pub fn advertises_https(&self) -> bool {
        self.http() && self.plaintext == Plaintext::Refuse
    }

    pub(super) fn read(&self) -> Result<PemFiles, BadFile> {
        Ok(PemFiles { node: self.files.read()?, clients: self.clients.read()? })
    }
}
