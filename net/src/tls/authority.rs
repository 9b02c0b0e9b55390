//! The certificate authority of `holdfast dev --tls`.

use holdfast_node::text::read_text;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use std::fmt::Display;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use time::{Duration, OffsetDateTime};

/// Some clients reject a longer validity.
const NODE_DAYS: i64 = 365;
const AUTHORITY_DAYS: i64 = 3650;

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

fn params(name: &str, names: &[&str], days: i64) -> io::Result<CertificateParams> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, name);
    // Tolerate a clock that is some hours slow.
    params.not_before = OffsetDateTime::now_utc() - Duration::DAY;
    params.not_after = OffsetDateTime::now_utc() + Duration::days(days);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

impl Authority {
    /// Opens the authority in `dir`, or creates it. Reusing it keeps existing clients' trust valid.
    ///
    /// # Errors
    /// The files cannot be read or written.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let (file, key) = (dir.join("ca.crt"), dir.join("ca.key"));
        let mut params = params("Holdfast dev", &[], AUTHORITY_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = if file.is_file() && key.is_file() {
            KeyPair::from_pem(&read_text(&key).map_err(io::Error::other)?).map_err(failed)?
        } else {
            let made = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
            write(&key, &made.serialize_pem(), SECRET)?;
            write(&file, &params.self_signed(&made).map_err(failed)?.pem(), PUBLIC)?;
            made
        };
        Ok(Self { dir: dir.to_owned(), issuer: Issuer::new(params, key) })
    }

    /// Where its certificate is.
    pub(crate) fn file(&self) -> PathBuf {
        self.dir.join("ca.crt")
    }

    /// Makes a certificate for a node on this machine, and returns where it and its key are.
    ///
    /// # Errors
    /// The files cannot be written.
    pub(crate) fn issue(&self, name: &str) -> io::Result<(PathBuf, PathBuf)> {
        let mut params = params(name, &[name, "localhost", "127.0.0.1", "::1"], NODE_DAYS)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A member dials others, and is dialled.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        let at = |end: &str| self.dir.join(format!("{name}.{end}"));
        write(&at("key"), &key.serialize_pem(), SECRET)?;
        write(&at("crt"), &certificate.pem(), PUBLIC)?;
        Ok((at("crt"), at("key")))
    }
}

fn write(file: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut options = std::fs::File::options();
    let mut out = options.write(true).create(true).truncate(true).mode(mode).open(file)?;
    out.write_all(text.as_bytes())
}
