//! The certificate authority of `holdfast cert` and `holdfast dev --tls`.

use super::AUTHORITY_SECONDS;
use holdfast_host::config::TlsTable;
use holdfast_host::tls::Security;
use holdfast_node::stderr::say;
use holdfast_node::text::read_text;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use time::{Duration, OffsetDateTime};

/// Every member is also reached from its own machine.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The file modes of a key and of a certificate.
const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// An authority in a directory.
pub(crate) struct Authority {
    dir: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

fn failed(what: impl Display) -> io::Error {
    io::Error::other(format!("cannot create a certificate: {what}"))
}

fn params(name: &str, names: &[&str], seconds: u64) -> io::Result<CertificateParams> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, name);
    // Tolerate a clock that is some hours slow.
    params.not_before = OffsetDateTime::now_utc() - Duration::DAY;
    params.not_after = OffsetDateTime::now_utc() + std::time::Duration::from_secs(seconds);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

impl Authority {
    /// Opens the authority with this common name in `dir`, or creates it. An existing one is never replaced, because
    /// nodes and clients trust it.
    ///
    /// # Errors
    /// The files cannot be read or written, or the certificate is there without its key.
    pub(crate) fn open(dir: &Path, name: &str) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let file = dir.join("ca.crt");
        let key_file = dir.join("ca.key");
        let mut params = params(name, &[], AUTHORITY_SECONDS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = if key_file.try_exists()? {
            let pem = read_text(&key_file).map_err(io::Error::other)?;
            KeyPair::from_pem(&pem).map_err(foreign_authority)?
        } else if file.try_exists()? {
            return Err(failed(
                "ca.crt is there, but ca.key is not; use the directory that has both, or an empty one for a new CA",
            ));
        } else {
            let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
            Staged::write(key_file, &key.serialize_pem(), SECRET)?.publish()?;
            key
        };
        if !file.try_exists()? {
            let certificate = params.self_signed(&key).map_err(failed)?;
            Staged::write(file, &certificate.pem(), PUBLIC)?.publish()?;
        }
        Ok(Self { dir: dir.to_owned(), issuer: Issuer::new(params, key) })
    }

    /// Where its certificate is.
    pub(crate) fn file(&self) -> PathBuf {
        self.dir.join("ca.crt")
    }

    /// Makes a certificate for a node at these hosts, and returns where it and its key are.
    ///
    /// # Errors
    /// The files cannot be written, or the node's peers would reject the certificate.
    pub(crate) fn issue(
        &self,
        name: &str,
        hosts: &[&str],
        seconds: u64,
    ) -> io::Result<(PathBuf, PathBuf)> {
        let mut params = params(name, &[&[name], hosts, &LOOPBACK].concat(), seconds)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A member dials others, and is dialled.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        let at = |end: &str| self.dir.join(format!("{name}.{end}"));
        let key = Staged::write(at("key"), &key.serialize_pem(), SECRET)?;
        let certificate = Staged::write(at("crt"), &certificate.pem(), PUBLIC)?;
        self.verify(&certificate, &key)?;
        Ok((certificate.publish()?, key.publish()?))
    }

    /// Verifies a certificate as a node will. That fails if `ca.crt` has expired, or has another name or key.
    fn verify(&self, certificate: &Staged, key: &Staged) -> io::Result<()> {
        let mut table = TlsTable::default();
        table.ca = Some(self.file());
        table.cert = Some(certificate.temporary.clone());
        table.key = Some(key.temporary.clone());
        let security = Security::of(&table).map_err(foreign_authority)?;
        match security.iter().all(|security| security.warnings().is_empty()) {
            true => Ok(()),
            false => Err(foreign_authority("nodes would reject its certificates")),
        }
    }
}

fn foreign_authority(why: impl Display) -> io::Error {
    failed(format!(
        "the CA is unusable ({why}); if another tool has created it, issue the certificate with that tool. For a \
         new CA, use an empty directory"
    ))
}

/// A file under a temporary name, which is removed unless it is published.
struct Staged {
    temporary: PathBuf,
    target: PathBuf,
}

impl Staged {
    fn write(target: PathBuf, text: &str, mode: u32) -> io::Result<Self> {
        let temporary = target.with_added_extension(format!("{}.tmp", std::process::id()));
        let mut file = File::options().write(true).create_new(true).mode(mode).open(&temporary)?;
        let staged = Self { temporary, target };
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        Ok(staged)
    }

    fn publish(self) -> io::Result<PathBuf> {
        fs::rename(&self.temporary, &self.target)?;
        File::open(self.target.with_file_name("."))?.sync_all()?;
        Ok(self.target.clone())
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.temporary)
            && error.kind() != io::ErrorKind::NotFound
        {
            say(format_args!("cannot remove {}: {error}", self.temporary.display()));
        }
    }
}
