//! Tokens: 256 random bits each, of which the cluster keeps a hash alone.

pub use crate::hex::hex;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use std::io;

/// How a token begins, so that people and scanners of source code know one when they see it.
pub const MARK: &str = "hf_";

/// A new token.
pub fn fresh() -> io::Result<String> {
    Ok(format!("{MARK}{}", random_hex::<32>()?))
}

/// So many random bytes in hexadecimal.
pub fn random_hex<const BYTES: usize>() -> io::Result<String> {
    let mut bytes = [0; BYTES];
    holdfast_host::clock::fill_random(&mut bytes)?;
    Ok(hex(&bytes))
}

/// What is kept of a token. Whoever looks one up compares hashes, which nobody can choose bit by bit.
pub fn digest(token: &str) -> [u8; 32] {
    Sha256::digest(token.as_bytes()).into()
}

/// The cache key of a user that a certificate names. No token has this digest, because its input is not UTF-8.
pub(super) fn digest_of_name(name: &str) -> [u8; 32] {
    Sha256::new().chain_update([0xff]).chain_update(name).finalize().into()
}

fn mac(key: &[u8], parts: &[&[u8]]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    for part in parts {
        // With its length, so that no two lists of parts are the same bytes.
        mac.update(&(part.len() as u64).to_le_bytes());
        mac.update(part);
    }
    mac
}

/// The text without the tokens in it: somebody may write one where its id belongs.
pub(super) fn masked(text: &str) -> String {
    let mut parts = text.split(MARK);
    let mut safe = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        safe += MARK;
        safe += "...";
        safe += part.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
    }
    safe
}

/// An HMAC-SHA-256 of these parts.
pub(super) fn seal(key: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    mac(key, parts).finalize().into_bytes().into()
}

/// True if this is the seal of these parts; compared in constant time.
pub(super) fn is_seal(key: &[u8], parts: &[&[u8]], seal: &[u8]) -> bool {
    mac(key, parts).verify_slice(seal).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_long_and_never_the_same() {
        let (one, two) = (fresh().expect("randomness"), fresh().expect("randomness"));
        assert_eq!(one.len(), MARK.len() + 64);
        assert_ne!(one, two);
        assert_ne!(digest(&one), digest(&two));
    }

    #[test]
    fn a_text_says_that_there_was_a_token_and_not_which() {
        assert_eq!(masked("DELETE /v1/tokens/hf_0aF9/x hf_"), "DELETE /v1/tokens/hf_.../x hf_...");
        assert_eq!(masked("create topic half_hf"), "create topic half_hf");
    }

    #[test]
    fn a_seal_is_that_of_its_key_and_of_each_part() {
        let parts: [&[u8]; 2] = [b"ab", b"c"];
        let good = seal(b"key", &parts);
        assert!(is_seal(b"key", &parts, &good));
        assert!(!is_seal(b"other", &parts, &good) && !is_seal(b"key", &[b"a", b"bc"], &good));
        assert!(!is_seal(b"key", &parts, &good[1..]));
    }
}
