//! Certificate expiry times and warnings.

use super::{PemFiles, Plan};
use holdfast_socket::tls::{BadFile, format_duration};
use rustls::pki_types::CertificateDer;
use x509_cert::Certificate;
use x509_cert::der::Decode;

const DAY: u64 = 86_400;
/// The longest time before expiry at which a warning is logged.
const WARN_BEFORE: u64 = 30 * DAY;

/// The validity period of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Expiry {
    /// `certificate` or `authority`.
    pub what: &'static str,
    /// The file.
    pub file: String,
    from: u64,
    /// In seconds of Unix time.
    pub until: u64,
}

impl Expiry {
    /// Returns a warning if the certificate expires soon after `now`, in Unix seconds. Short-lived
    /// certificates are usually renewed in the last third of their life, so warnings start only in
    /// the last fifth.
    pub fn warning(&self, now: u64) -> Option<String> {
        let Self { what, file, from, until } = self;
        let warn_before = WARN_BEFORE.min(until.saturating_sub(*from) / 5);
        let left = until.saturating_sub(now);
        if left > warn_before {
            return None;
        }
        Some(match left {
            0 => format!(
                "the {what} in {file} has expired and is rejected: replace the file; no restart is needed"
            ),
            _ => format!(
                "the {what} in {file} expires in {}: replace the file; no restart is needed",
                format_duration(left)
            ),
        })
    }
}

/// Returns the expiry of the node's chain and of its CA. A chain expires with its earliest
/// certificate. Of the CAs that issued it the latest counts, because the file holds two during a
/// rotation.
pub(super) fn of(plan: &Plan, pem: &PemFiles) -> Result<Vec<Expiry>, BadFile> {
    let mut all = Vec::new();
    let chain = parsed(&pem.node.identity(&plan.files)?.map(|key| key.cert).unwrap_or_default());
    if let Some(file) = &plan.files.cert {
        let first = chain.iter().map(validity).min_by_key(|(_, until)| *until);
        all.extend(first.map(|(from, until)| ("certificate", file, from, until)));
    }
    if let Some(file) = &plan.files.ca {
        let issued = |ca: &Certificate| {
            let subject = ca.tbs_certificate().subject();
            chain.iter().any(|link| link.tbs_certificate().issuer() == subject)
        };
        let authorities = parsed(&pem.node.authorities(&plan.files)?);
        let last = authorities.iter().max_by_key(|ca| (issued(ca), validity(ca).1)).map(validity);
        all.extend(last.map(|(from, until)| ("authority", file, from, until)));
    }
    let expiry = |(what, file, from, until): (_, &std::path::PathBuf, _, _)| Expiry {
        what,
        file: file.display().to_string(),
        from,
        until,
    };
    Ok(all.into_iter().map(expiry).collect())
}

fn parsed(all: &[CertificateDer<'_>]) -> Vec<Certificate> {
    all.iter().filter_map(|der| Certificate::from_der(der).ok()).collect()
}

/// Start and end of a certificate's validity, in seconds of Unix time.
fn validity(certificate: &Certificate) -> (u64, u64) {
    let validity = certificate.tbs_certificate().validity();
    let [from, until] = [validity.not_before, validity.not_after].map(|t| t.to_unix_duration());
    (from.as_secs(), until.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_starts_shortly_before_expiry() {
        let expiry = |days: u64| Expiry {
            what: "certificate",
            file: "n1.crt".into(),
            from: 0,
            until: days * DAY,
        };
        let (year, week) = (expiry(365), expiry(7));
        assert_eq!(year.warning(300 * DAY), None);
        assert!(year.warning(340 * DAY).is_some_and(|text| text.contains("in 25 days")));
        assert!(year.warning(366 * DAY).is_some_and(|text| text.contains("has expired")));
        assert_eq!(week.warning(5 * DAY), None, "it will be renewed");
        assert!(week.warning(6 * DAY).is_some_and(|text| text.contains("in 24 hours")));
    }
}
