//! Encrypts the credentials of remotes. The key is in a file on each node and never in the store,
//! so logs, snapshots and exports do not reveal them.
//!
//! The cipher is AES-256-GCM with a random nonce. HKDF-SHA256 derives its key from a line of the
//! file and the cluster's salt. The credential's purpose is authenticated data, so it cannot be
//! decrypted for another address.
//!
//! The `sealed` field of a remote has three parts:
//!
//! | field | value |
//! |---|---|
//! | `key` | the id of the encryption key: four bytes in hexadecimal |
//! | `nonce` | 12 random bytes, in Base64 |
//! | `text` | the credential encrypted with AES-256-GCM, followed by the authentication tag, in Base64 |
//!
//! The associated data is the remote's name, URL and user, joined by line feeds.
//!
//! The AES key and the key id are derived with HKDF-SHA256 from one line of the key file, using the
//! text of the cluster's salt. The info string is `holdfast remote credential` for the AES key and
//! `holdfast remote key name` for the key id.

use crate::text::read_text;
use crate::text::tidy;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64ct::{Base64, Encoding};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// Shortest key, in characters.
const KEY_MIN: usize = 32;

/// A credential as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The name of the key that decrypts it. The name reveals nothing about the key.
    pub key: String,
    nonce: String,
    text: String,
}

/// The keys of a file. The first one encrypts, and all of them decrypt.
pub struct Keys(Vec<String>);

impl Keys {
    /// Reads one key per line. Ignores empty lines, lines that start with `#`, and surrounding
    /// quotes.
    pub fn read(file: &Path) -> Result<Self, String> {
        Self::parse(&read_text(file)?)
            .map_err(|why| format!("{}: {why}; `openssl rand -hex 32` makes a key", file.display()))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let lines = (1..).zip(text.split('\n').map(|line| tidy(line).0));
        let mut keys = Vec::new();
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            if line.len() < KEY_MIN || !line.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(format!(
                    "line {number} is not {KEY_MIN} or more characters of ASCII without a space"
                ));
            }
            keys.push(line.to_owned());
        }
        match keys.is_empty() {
            true => Err("it holds no key".to_owned()),
            false => Ok(Self(keys)),
        }
    }

    /// The keys for the cluster with this salt.
    pub fn salted(&self, salt: &str) -> Result<Sealer, String> {
        let all = self.0.iter().map(|line| derived(line, salt)).collect::<Result<_, _>>();
        all.map(Sealer).map_err(|_| "no key can be derived".to_owned())
    }
}

fn derived(line: &str, salt: &str) -> Result<(String, LessSafeKey), Unspecified> {
    let secret = Salt::new(HKDF_SHA256, salt.as_bytes()).extract(line.as_bytes());
    let (mut name, mut key) = ([0; 32], [0; 32]);
    secret.expand(&[b"holdfast remote key name"], HKDF_SHA256)?.fill(&mut name)?;
    secret.expand(&[b"holdfast remote credential"], HKDF_SHA256)?.fill(&mut key)?;
    let name = u32::from_be_bytes([name[0], name[1], name[2], name[3]]);
    Ok((format!("{name:08x}"), LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key)?)))
}

/// Encrypts and decrypts for one cluster.
pub struct Sealer(Vec<(String, LessSafeKey)>);

impl Sealer {
    /// The name of the key that encrypts.
    pub fn current(&self) -> &str {
        &self.0[0].0
    }

    pub fn seal(&self, credential: &str, purpose: &[u8]) -> Result<Sealed, String> {
        let ((name, key), mut text) = (&self.0[0], credential.as_bytes().to_vec());
        // Invariant: every nonce is 96 fresh random bits. They come from the environment, so that a simulation repeats.
        let mut nonce = [0; NONCE_LEN];
        holdfast_env::clock::fill_random(&mut nonce)
            .map_err(|e| format!("the system gives no random bytes: {e}"))?;
        let unique = Nonce::assume_unique_for_key(nonce);
        key.seal_in_place_append_tag(unique, Aad::from(purpose), &mut text)
            .map_err(|_| "it cannot be sealed".to_owned())?;
        let (nonce, text) = (Base64::encode_string(&nonce), Base64::encode_string(&text));
        Ok(Sealed { key: name.clone(), nonce, text })
    }

    pub fn open(&self, sealed: &Sealed, purpose: &[u8]) -> Result<String, String> {
        let named: Vec<_> = self.0.iter().filter(|(name, _)| *name == sealed.key).collect();
        if named.is_empty() {
            return Err(format!("the key {:?} is not in this node's file; add it", sealed.key));
        }
        let opened = named.into_iter().find_map(|(_, key)| {
            let nonce = Nonce::try_assume_unique_for_key(&Base64::decode_vec(&sealed.nonce).ok()?);
            let mut text = Base64::decode_vec(&sealed.text).ok()?;
            let plain = key.open_in_place(nonce.ok()?, Aad::from(purpose), &mut text).ok()?;
            String::from_utf8(plain.to_vec()).ok()
        });
        opened.ok_or_else(|| "it was changed, or sealed for another address".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef0123456789abcdef";
    const NEW: &str = "fedcba9876543210fedcba9876543210";

    fn sealer(file: &str, salt: &str) -> Sealer {
        Keys::parse(file).and_then(|keys| keys.salted(salt)).expect("good")
    }

    #[test]
    fn decryption_needs_the_same_key_salt_and_purpose() {
        let sealed = sealer(OLD, "salt").seal("secret", b"there").expect("sealed");
        let both = sealer(&format!("# the new one\r\n {NEW} \r\n\r\n'{OLD}'"), "salt");
        assert_eq!(both.open(&sealed, b"there").as_deref(), Ok("secret"));
        assert_ne!(both.current(), sealed.key);
        assert!(both.open(&sealed, b"elsewhere").is_err());
        for other in [sealer(NEW, "salt"), sealer(OLD, "pepper")] {
            assert!(other.open(&sealed, b"there").is_err_and(|why| why.contains("add it")));
        }
        let again = sealer(OLD, "salt").seal("secret", b"there").expect("sealed");
        assert!(both.open(&Sealed { nonce: again.nonce, ..sealed }, b"there").is_err());
    }

    /// The ciphertext comes from Python's `cryptography`, following the documented format.
    #[test]
    fn ciphertext_from_another_library_decrypts() {
        let sealed = Sealed {
            key: "f7a2ff05".into(),
            nonce: "AAECAwQFBgcICQoL".into(),
            text: "1d+4sDfudXFOvRI4lALKWkkR72dCqA==".into(),
        };
        assert_eq!(sealer(OLD, "salt").open(&sealed, b"there").as_deref(), Ok("secret"));
    }

    #[test]
    fn invalid_key_error_names_the_line_but_not_the_key() {
        let why = |text: &str| Keys::parse(text).err().expect("refused");
        assert_eq!(why("# none\n"), "it holds no key");
        let short = why(&format!("{OLD}\nhunter2\n"));
        assert!(short.starts_with("line 2 ") && !short.contains("hunter2"), "{short}");
        assert!(why(&format!("{OLD} # old")).starts_with("line 1 "));
    }
}
