//! Decides which addresses of a node may carry unencrypted traffic.

use super::{Config, ConfigError, Plaintext};
use holdfast_host::internal::LoopbackOnly;
use holdfast_host::tls::Security;
use std::fmt::Display;

const WITHOUT_TLS: LoopbackOnly = LoopbackOnly {
    remedy: "configure [tls], for which `holdfast cert create` writes the certificates. To allow plaintext, as a \
             cluster that already runs without TLS requires, set insecure_plaintext (HOLDFAST_INSECURE_PLAINTEXT=true)",
};
const WITH_PARTIAL_TLS: LoopbackOnly = LoopbackOnly {
    remedy: "tls.ports or tls.plaintext allows that, so remove the setting, or confirm it with insecure_plaintext \
             (HOLDFAST_INSECURE_PLAINTEXT=true)",
};

/// Rejects plaintext beyond loopback, unless `insecure_plaintext` allows it. `http` and `peer` are the listen addresses.
pub(crate) fn check(
    config: &Config,
    security: Option<&Security>,
    http: &impl Display,
    peer: &impl Display,
) -> Result<(), ConfigError> {
    if config.insecure_plaintext {
        return Ok(());
    }
    let plan = security.map(Security::plan);
    let loopback_only = if plan.is_some() { WITH_PARTIAL_TLS } else { WITHOUT_TLS };
    let strict = plan.filter(|plan| plan.plaintext == Plaintext::Refuse);
    if !strict.is_some_and(|plan| plan.http()) {
        loopback_only.check("http_addr", &http.to_string())?;
    }
    if !strict.is_some_and(|plan| plan.peers()) {
        loopback_only.check("peer_addr", &peer.to_string())?;
        loopback_only.check_peers(&config.name, &config.peers())?;
    }
    Ok(())
}
