//! Password hashing and verification with Argon2id. Hashes run one at a time on a blocking thread,
//! so a flood of wrong passwords uses at most one core.
//!
//! Two measures slow down guessing: the response to a wrong password is delayed, and each address
//! has a limit of attempts in flight. Failures are not counted per user, so an attacker cannot lock
//! a user out.

use super::token::sign;
use argon2::{Argon2, Params, PasswordHasher, PasswordVerifier};
use holdfast_env as env;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Shortest password, in characters, and longest one, in bytes.
const LENGTH: (usize, usize) = (8, 1024);
/// The number of concurrent hashes. Each takes 19 MiB and tens of milliseconds.
const CONCURRENT_HASHES: usize = 1;
/// The limits of attempts in flight, per address and in total.
const ATTEMPTS_PER_ADDRESS: usize = 16;
const ATTEMPTS_MAX: usize = 64;
/// The delay before the response to a wrong password.
const FAILURE_DELAY: Duration = Duration::from_secs(1);
/// The capacity of the cache of verified passwords, which need not be hashed again.
const VERIFIED_MAX: usize = 4096;

/// Why a password could not be hashed or checked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PasswordError {
    #[error("too many password checks are queued; try again in a moment, or use a token")]
    Busy,
    #[error("a password must have at least {} characters and at most {} bytes", LENGTH.0, LENGTH.1)]
    Length,
    #[error("the password cannot be hashed: {0}")]
    Failed(String),
}

/// Checks a password that is to be stored.
fn check(password: &str) -> Result<(), PasswordError> {
    let good = password.chars().count() >= LENGTH.0 && password.len() <= LENGTH.1;
    good.ok_or(PasswordError::Length)
}

/// The stored record that a password is verified against.
pub(super) struct StoredPassword {
    /// The id of the user.
    pub(super) id: String,
    /// The password's hash.
    pub(super) hash: String,
}

/// A node's password verifier.
pub(super) struct Passwords {
    /// This process's random HMAC key for the cache.
    key: [u8; 32],
    hashing: Arc<Semaphore>,
    in_flight: Mutex<BTreeMap<IpAddr, usize>>,
    /// The HMAC of user id, hash and password for each verified login. A password change therefore
    /// invalidates the entry.
    verified: Mutex<HashSet<[u8; 32]>>,
}

impl Passwords {
    pub(super) fn new() -> io::Result<Self> {
        let mut key = [0; 32];
        holdfast_host::clock::fill_random(&mut key)?;
        let hashing = Arc::new(Semaphore::new(CONCURRENT_HASHES));
        Ok(Self { key, hashing, in_flight: Mutex::default(), verified: Mutex::default() })
    }

    /// Validates and hashes a new password.
    pub(super) async fn hash(&self, password: &str) -> Result<String, PasswordError> {
        check(password)?;
        let password = password.to_owned();
        self.on_thread(move || hash(&password)).await?
    }

    /// True if the password matches. An unknown user (`None`) fails after the same time, so timing
    /// does not reveal which users exist.
    pub(super) async fn verify(
        &self,
        from: Option<IpAddr>,
        stored: Option<StoredPassword>,
        password: &str,
    ) -> Result<bool, PasswordError> {
        if password.len() > LENGTH.1 {
            return Ok(false);
        }
        let signature = stored.as_ref().map(|stored| {
            sign(&self.key, &[stored.id.as_bytes(), stored.hash.as_bytes(), password.as_bytes()])
        });
        let verified = || self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        if signature.is_some_and(|signature| verified().contains(&signature)) {
            return Ok(true);
        }
        let _permit = Attempt::start(self, from.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)))?;
        let password = password.to_owned();
        let is_correct = self
            .on_thread(move || match stored {
                Some(stored) => Argon2::default()
                    .verify_password(password.as_bytes(), stored.hash.as_str())
                    .is_ok(),
                None => hash(&password).is_err(),
            })
            .await?;
        match signature {
            Some(signature) if is_correct => {
                let mut verified = verified();
                if verified.len() >= VERIFIED_MAX {
                    verified.clear();
                }
                verified.insert(signature);
                Ok(true)
            }
            _ => {
                env::sleep(FAILURE_DELAY).await;
                Ok(false)
            }
        }
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PasswordError> {
        let permit = Arc::clone(&self.hashing).acquire_owned().await;
        let permit = permit.map_err(|e| PasswordError::Failed(e.to_string()))?;
        let work = move || {
            // Hold the permit until the hash is done, even if the caller has left.
            let _permit = permit;
            work()
        };
        env::blocking(work).await.map_err(|e| PasswordError::Failed(e.to_string()))
    }
}

fn hash(password: &str) -> Result<String, PasswordError> {
    let failed = |e: &dyn std::fmt::Display| PasswordError::Failed(e.to_string());
    let mut salt = [0; 16];
    holdfast_host::clock::fill_random(&mut salt).map_err(|e| failed(&e))?;
    // A hash records its parameters, so verification follows this choice.
    let params = match env::simulation() {
        Some(_) => Params::new(Params::MIN_M_COST, 1, 1, None).map_err(|e| failed(&e))?,
        None => Params::DEFAULT,
    };
    let hash = Argon2::from(params).hash_password_with_salt(password.as_bytes(), &salt);
    hash.map(|hash| hash.to_string()).map_err(|e| failed(&e))
}

/// Counts an attempt as in flight until it is dropped.
struct Attempt<'a> {
    passwords: &'a Passwords,
    from: IpAddr,
}

impl<'a> Attempt<'a> {
    fn start(passwords: &'a Passwords, from: IpAddr) -> Result<Self, PasswordError> {
        let mut in_flight = passwords.in_flight.lock().unwrap_or_else(PoisonError::into_inner);
        let all: usize = in_flight.values().sum();
        let own = in_flight.get(&from).copied().unwrap_or_default();
        if all >= ATTEMPTS_MAX || own >= ATTEMPTS_PER_ADDRESS {
            return Err(PasswordError::Busy);
        }
        in_flight.insert(from, own + 1);
        Ok(Self { passwords, from })
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let mut in_flight = self.passwords.in_flight.lock().unwrap_or_else(PoisonError::into_inner);
        match in_flight.get_mut(&self.from) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(in_flight.remove(&self.from)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[tokio::test]
    async fn verified_password_is_cached() {
        let passwords = Passwords::new().expect("randomness");
        let hash = passwords.hash("correct horse").await.expect("hashed");
        assert!(
            hash.starts_with("$argon2id$v=19$m=19456,t=2,") && !hash.contains("correct"),
            "{hash}"
        );
        let stored = || Some(StoredPassword { id: "1".into(), hash: hash.clone() });
        assert!(passwords.verify(None, stored(), "correct horse").await.expect("checked"));
        // The second check uses the cache, so it succeeds without a hashing permit.
        let _all = passwords.hashing.try_acquire().expect("nothing is hashed now");
        assert!(passwords.verify(None, stored(), "correct horse").await.expect("remembered"));
        assert_matches!(passwords.hash("short").await, Err(PasswordError::Length));
    }

    #[tokio::test]
    async fn attempts_are_limited_per_address() {
        let passwords = Passwords::new().expect("randomness");
        let from = |last| IpAddr::V4(Ipv4Addr::new(10, 0, 0, last));
        let flood: Vec<_> =
            (0..ATTEMPTS_PER_ADDRESS).map(|_| Attempt::start(&passwords, from(1))).collect();
        assert!(flood.iter().all(Result::is_ok));
        assert_matches!(Attempt::start(&passwords, from(1)).err(), Some(PasswordError::Busy));
        assert!(Attempt::start(&passwords, from(2)).is_ok(), "other addresses are unaffected");
        drop(flood);
        assert!(passwords.in_flight.lock().expect("unpoisoned").is_empty());
    }
}
