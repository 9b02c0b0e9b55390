//! Trusted CA certificates and their expiry.
//!
//! A trust anchor in rustls has no validity period, so rustls alone would trust an expired CA forever.

use super::{BadFile, Files, Material};
use rustls::pki_types::{TrustAnchor, UnixTime};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use std::sync::Arc;
use x509_cert::Certificate;
use x509_cert::der::Decode;

/// The certificate chains only to CA certificates that have expired.
#[derive(Debug, thiserror::Error)]
#[error("the CA certificate has expired")]
pub(super) struct ExpiredCa;

/// Trusted CA certificates, each with the last second of its validity.
#[derive(Clone, Debug, Default)]
pub struct Anchors(Vec<(TrustAnchor<'static>, u64)>);

impl Anchors {
    /// Adds the certificates of the CA file in `files`, whose content is in `material`.
    ///
    /// # Errors
    /// [`BadFile`] if the file does not contain usable certificates.
    pub fn add(&mut self, files: &Files, material: &Material) -> Result<(), BadFile> {
        let roots = material.roots(files)?.roots;
        for (root, der) in roots.into_iter().zip(material.authorities(files)?) {
            // A certificate that rustls accepts stays trusted if its dates cannot be parsed.
            let until = Certificate::from_der(&der).map_or(u64::MAX, |parsed| {
                parsed.tbs_certificate().validity().not_after.to_unix_duration().as_secs()
            });
            self.0.push((root, until));
        }
        Ok(())
    }

    /// All certificates, including expired ones.
    #[must_use]
    pub fn roots(&self) -> RootCertStore {
        self.0.iter().map(|(root, _)| root.clone()).collect()
    }

    /// Checks that a certificate which verifies against [`Anchors::roots`] does not depend on an expired CA.
    /// If any CA has expired, `verifies` must repeat the verification against the remaining ones.
    ///
    /// # Errors
    /// The handshake error for a certificate whose CA has expired.
    pub fn reject_expired(
        &self,
        now: UnixTime,
        verifies: impl FnOnce(RootCertStore) -> bool,
    ) -> Result<(), Error> {
        let valid = || self.0.iter().filter(|(_, until)| now.as_secs() <= *until);
        if valid().count() == self.0.len()
            || verifies(valid().map(|(root, _)| root.clone()).collect())
        {
            return Ok(());
        }
        Err(CertificateError::Other(OtherError(Arc::new(ExpiredCa))).into())
    }
}
