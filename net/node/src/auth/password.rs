//! Passwords: hashed with Argon2id on threads that may wait, one at a time, so that a flood of wrong ones takes
//! no more than a part of one processor.
//!
//! A wrong password is answered late, and every address has only so many attempts under way: that is what slows
//! guesses down. Nothing is remembered against a user, so nobody is locked out by the guesses of others.

use super::token::seal;
use argon2::{Argon2, PasswordHasher, PasswordVerifier};
use holdfast_env as env;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Shortest password, in characters, and longest one, in bytes.
const LENGTH: (usize, usize) = (8, 1024);
/// Hashes at once: each takes 19 MiB and some hundredths of a second.
const AT_ONCE: usize = 1;
/// Attempts under way, of one address and of all.
const FROM_ONE: usize = 16;
const FROM_ALL: usize = 64;
/// How long whoever gave a wrong password waits for the answer.
const WRONG_AFTER: Duration = Duration::from_secs(1);
/// Passwords that were proved lately, and need no hash again.
const PROVED_MAX: usize = 4096;

/// Why a password was neither proved nor refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unproved {
    #[error("too many password checks are queued; try again in a moment, or use a token")]
    Busy,
    #[error("a password must have at least {} characters and at most {} bytes", LENGTH.0, LENGTH.1)]
    Length,
    #[error("the password cannot be hashed: {0}")]
    Failed(String),
}

/// Checks a password that is to be stored.
fn check(password: &str) -> Result<(), Unproved> {
    let good = password.chars().count() >= LENGTH.0 && password.len() <= LENGTH.1;
    good.then_some(()).ok_or(Unproved::Length)
}

/// A user whose password is to be proved.
pub(super) struct Known {
    /// The id of the user.
    pub(super) id: String,
    /// What is stored of the password.
    pub(super) hash: String,
}

/// The passwords of one node.
pub(super) struct Passwords {
    /// Of this process, for what it remembers.
    key: [u8; 32],
    hashing: Arc<Semaphore>,
    under_way: Mutex<BTreeMap<IpAddr, usize>>,
    /// Passwords with their users and hashes, sealed: another password or hash is another seal.
    proved: Mutex<HashSet<[u8; 32]>>,
}

impl Passwords {
    pub(super) fn new() -> io::Result<Self> {
        let mut key = [0; 32];
        holdfast_host::clock::fill_random(&mut key)?;
        let hashing = Arc::new(Semaphore::new(AT_ONCE));
        Ok(Self { key, hashing, under_way: Mutex::default(), proved: Mutex::default() })
    }

    /// What is stored of a new password.
    pub(super) async fn hash(&self, password: &str) -> Result<String, Unproved> {
        check(password)?;
        let password = password.to_owned();
        self.on_thread(move || hash(&password)).await?
    }

    /// True if the password is that of the user. `None` takes as long and is false, so that nobody learns who
    /// there is.
    pub(super) async fn prove(
        &self,
        from: Option<IpAddr>,
        known: Option<Known>,
        password: &str,
    ) -> Result<bool, Unproved> {
        if password.len() > LENGTH.1 {
            return Ok(false);
        }
        let seal = known.as_ref().map(|known| {
            seal(&self.key, &[known.id.as_bytes(), known.hash.as_bytes(), password.as_bytes()])
        });
        let proved = || self.proved.lock().unwrap_or_else(PoisonError::into_inner);
        if seal.is_some_and(|seal| proved().contains(&seal)) {
            return Ok(true);
        }
        let _place = Place::take(self, from.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)))?;
        let password = password.to_owned();
        let is_right = self
            .on_thread(move || match known {
                Some(known) => Argon2::default()
                    .verify_password(password.as_bytes(), known.hash.as_str())
                    .is_ok(),
                None => hash(&password).is_err(),
            })
            .await?;
        match seal {
            Some(seal) if is_right => {
                let mut proved = proved();
                if proved.len() >= PROVED_MAX {
                    proved.clear();
                }
                proved.insert(seal);
                Ok(true)
            }
            _ => {
                env::sleep(WRONG_AFTER).await;
                Ok(false)
            }
        }
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Unproved> {
        let place = Arc::clone(&self.hashing).acquire_owned().await;
        let place = place.map_err(|e| Unproved::Failed(e.to_string()))?;
        let work = move || {
            // Kept until the hash is done, whether or not anybody still waits for it.
            let _place = place;
            work()
        };
        env::blocking(work).await.map_err(|e| Unproved::Failed(e.to_string()))
    }
}

fn hash(password: &str) -> Result<String, Unproved> {
    let failed = |e: &dyn std::fmt::Display| Unproved::Failed(e.to_string());
    let mut salt = [0; 16];
    holdfast_host::clock::fill_random(&mut salt).map_err(|e| failed(&e))?;
    let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), &salt);
    hash.map(|hash| hash.to_string()).map_err(|e| failed(&e))
}

/// An attempt under way.
struct Place<'a> {
    of: &'a Passwords,
    from: IpAddr,
}

impl<'a> Place<'a> {
    fn take(of: &'a Passwords, from: IpAddr) -> Result<Self, Unproved> {
        let mut under_way = of.under_way.lock().unwrap_or_else(PoisonError::into_inner);
        let all: usize = under_way.values().sum();
        let own = under_way.get(&from).copied().unwrap_or_default();
        if all >= FROM_ALL || own >= FROM_ONE {
            return Err(Unproved::Busy);
        }
        under_way.insert(from, own + 1);
        Ok(Self { of, from })
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut under_way = self.of.under_way.lock().unwrap_or_else(PoisonError::into_inner);
        match under_way.get_mut(&self.from) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(under_way.remove(&self.from)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_password_is_proved_for_its_user_and_hash_alone() {
        let passwords = Passwords::new().expect("randomness");
        let hash = passwords.hash("correct horse").await.expect("hashed");
        assert!(hash.starts_with("$argon2id$") && !hash.contains("correct"), "{hash}");
        let known = || Some(Known { id: "1".into(), hash: hash.clone() });
        assert!(passwords.prove(None, known(), "correct horse").await.expect("checked"));
        // The second time without a hash: nobody else may be needed for it.
        let _all = passwords.hashing.try_acquire().expect("nothing is hashed now");
        assert!(passwords.prove(None, known(), "correct horse").await.expect("remembered"));
        assert!(matches!(passwords.hash("short").await, Err(Unproved::Length)));
    }

    #[tokio::test]
    async fn an_address_has_a_share_of_the_attempts_and_others_have_theirs() {
        let passwords = Passwords::new().expect("randomness");
        let from = |last| IpAddr::V4(Ipv4Addr::new(10, 0, 0, last));
        let flood: Vec<_> = (0..FROM_ONE).map(|_| Place::take(&passwords, from(1))).collect();
        assert!(flood.iter().all(Result::is_ok));
        assert!(matches!(Place::take(&passwords, from(1)), Err(Unproved::Busy)));
        assert!(Place::take(&passwords, from(2)).is_ok(), "nobody else is kept out");
        drop(flood);
        assert!(passwords.under_way.lock().expect("unpoisoned").is_empty());
    }
}
