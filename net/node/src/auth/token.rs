//! Bearer tokens of 256 random bits. The cluster stores only their hashes.

pub use crate::hex::hex;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use std::io;

/// The prefix that lets people and secret scanners recognise a token.
pub const PREFIX: &str = "hf_";

/// A new token.
pub fn fresh() -> io::Result<String> {
    Ok(format!("{PREFIX}{}", random_hex::<32>()?))
}

/// Returns `BYTES` random bytes in hexadecimal.
pub fn random_hex<const BYTES: usize>() -> io::Result<String> {
    let mut bytes = [0; BYTES];
    holdfast_host::clock::fill_random(&mut bytes)?;
    Ok(hex(&bytes))
}

/// Returns a token's stored hash. Lookups compare hashes, so their timing does not help to guess a
/// token.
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
        // The length prefix makes the encoding of the parts unambiguous.
        mac.update(&(part.len() as u64).to_le_bytes());
        mac.update(part);
    }
    mac
}

/// Redacts the tokens in a text. A caller may send a token where its id is expected.
pub(super) fn masked(text: &str) -> String {
    let mut parts = text.split(PREFIX);
    let mut safe = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        safe += PREFIX;
        safe += "...";
        safe += part.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
    }
    safe
}

/// An HMAC-SHA-256 of these parts.
pub(super) fn sign(key: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    mac(key, parts).finalize().into_bytes().into()
}

/// True if `signature` is the HMAC of these parts. The comparison takes constant time.
pub(super) fn verify_signature(key: &[u8], parts: &[&[u8]], signature: &[u8]) -> bool {
    mac(key, parts).verify_slice(signature).is_ok()
}

/// Returns a token's public id. It is a prefix of the hexadecimal hash, and cannot authenticate.
pub fn id(hash: &str) -> &str {
    hash.get(..16).unwrap_or(hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_long_and_never_the_same() {
        let (one, two) = (fresh().expect("randomness"), fresh().expect("randomness"));
        assert_eq!(one.len(), PREFIX.len() + 64);
        assert_ne!(one, two);
        assert_ne!(digest(&one), digest(&two));
    }

    #[test]
    fn tokens_in_text_are_masked() {
        assert_eq!(masked("DELETE /v1/tokens/hf_0aF9/x hf_"), "DELETE /v1/tokens/hf_.../x hf_...");
        assert_eq!(masked("create topic half_hf"), "create topic half_hf");
    }

    #[test]
    fn signature_depends_on_the_key_and_each_part() {
        let parts: [&[u8]; 2] = [b"ab", b"c"];
        let good = sign(b"key", &parts);
        assert!(verify_signature(b"key", &parts, &good));
        assert!(
            !verify_signature(b"other", &parts, &good)
                && !verify_signature(b"key", &[b"a", b"bc"], &good)
        );
        assert!(!verify_signature(b"key", &parts, &good[1..]));
    }
}
