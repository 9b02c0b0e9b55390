//! Settings of a host.

#[doc(hidden)]
pub mod path;
mod timing;
mod tls;

pub use timing::{Timing, at_least};
pub use tls::{ClientCerts, Plaintext, Ports, TlsTable};

use thiserror::Error;

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{key}: {problem}")]
pub struct ConfigError {
    /// The key as it is written in the configuration file.
    pub key: String,
    /// What is wrong and what to do, in one sentence.
    pub problem: String,
}

#[doc(hidden)]
pub fn wrong(key: &str, problem: impl Into<String>) -> ConfigError {
    ConfigError { key: key.to_owned(), problem: problem.into() }
}

#[doc(hidden)]
pub fn check_name(key: &str, name: &str) -> Result<(), ConfigError> {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || name.len() > 64 || !name.chars().all(good) {
        return Err(wrong(
            key,
            format!(
                "{name:?} is not a valid node name; use 1 to 64 letters, digits, dots, - and _"
            ),
        ));
    }
    Ok(())
}
