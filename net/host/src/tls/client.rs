//! The user that a client's certificate names.

use super::Security;
use holdfast_socket::stream::Stream;
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;

/// The subject of a client certificate that the handshake has verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Certified {
    /// Its common name.
    pub name: String,
    /// When the certificate expires, in milliseconds of Unix time. A connection can outlive it.
    pub expires_ms: u64,
}

impl Security {
    /// The subject of the client's certificate, if `tls.cert_users` is on and it has exactly one common name.
    #[doc(hidden)]
    pub fn certified(&self, stream: &Stream) -> Option<Certified> {
        let (Stream::Tls(stream), true) = (stream, self.plan.cert_users) else { return None };
        let leaf = Certificate::from_der(stream.get_ref().1.peer_certificates()?.first()?).ok()?;
        let signed = leaf.tbs_certificate();
        // With several names, the issuer may have checked another one than the one that is used here.
        if signed.subject().iter().filter(|part| part.oid == COMMON_NAME).count() != 1 {
            return None;
        }
        let expires = signed.validity().not_after.to_unix_duration();
        Some(Certified {
            name: signed.subject().common_name().ok()??.value().into_owned(),
            expires_ms: u64::try_from(expires.as_millis()).ok()?,
        })
    }
}
