//! Challenge-response authentication with the shared peer token.
//!
//! Each side sends a fresh nonce and computes HMAC-SHA-256 over its role, both nonces and the bytes
//! that it authenticates. The roles differ, so a proof cannot be reflected. The nonces are fresh,
//! so it cannot be replayed. The token is never sent.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::fmt;

/// Shortest token that is accepted, in characters.
pub const TOKEN_MIN_CHARS: usize = 32;

/// Fresh random bytes of one handshake.
pub type Nonce = [u8; 32];

/// A proof: an HMAC-SHA-256, or nothing where no token is configured.
pub type Proof = Option<[u8; 32]>;

/// The token that all peers share. Its `Debug` output is redacted.
#[derive(Clone)]
pub struct Token {
    key: Vec<u8>,
    /// Further tokens that peers may use during a rotation.
    accepted: Vec<Vec<u8>>,
}

impl Token {
    /// Parses a token from the contents of its file, ignoring surrounding whitespace.
    ///
    /// Lines of the form `accept TOKEN` may follow it. Peers may use those tokens too, so that the
    /// token can be rotated node by node.
    ///
    /// # Errors
    /// A message with the remedy if a token is shorter than [`TOKEN_MIN_CHARS`].
    pub fn parse(text: &str) -> Result<Self, String> {
        // A line break alone separates nothing, because a token may span several lines.
        let keys = text.split("\naccept ").map(str::trim).map(|text| {
            let found = text.chars().count();
            if found < TOKEN_MIN_CHARS {
                return Err(format!(
                    "the token has {found} characters and needs at least {TOKEN_MIN_CHARS}; make one with: openssl rand -hex 32"
                ));
            }
            Ok(text.as_bytes().to_vec())
        });
        let mut keys = keys.collect::<Result<Vec<_>, _>>()?;
        Ok(Self { key: keys.remove(0), accepted: keys })
    }

    /// Returns the HMAC key, for authentication outside the handshake.
    #[doc(hidden)]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns every key that a peer may use.
    #[doc(hidden)]
    pub fn accepted_keys(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.key).chain(&self.accepted).map(Vec::as_slice)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// The side of the connection that produces a proof.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Side {
    /// The one that dialled.
    Dialer,
    /// The one that accepted.
    Listener,
}

/// Both nonces of one handshake.
#[derive(Copy, Clone, Debug)]
pub struct Nonces {
    /// The dialler's.
    pub dialer: Nonce,
    /// The listener's.
    pub listener: Nonce,
}

fn mac(key: &[u8], side: Side, nonces: &Nonces, body: &[u8]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.update(match side {
        Side::Dialer => b"holdfast peer proof 1, dialer  ",
        Side::Listener => b"holdfast peer proof 1, listener",
    });
    mac.update(&nonces.dialer);
    mac.update(&nonces.listener);
    mac.update(body);
    mac
}

/// The proof of `side` for `body`.
#[must_use]
pub fn prove(token: Option<&Token>, side: Side, nonces: &Nonces, body: &[u8]) -> Proof {
    token.map(|token| mac(token.key(), side, nonces, body).finalize().into_bytes().into())
}

/// True if `proof` is the valid proof of `side` for `body`. The comparison takes constant time.
#[must_use]
pub fn verify(
    token: Option<&Token>,
    side: Side,
    nonces: &Nonces,
    body: &[u8],
    proof: &Proof,
) -> bool {
    match (token, proof) {
        (Some(token), Some(proof)) => token
            .accepted_keys()
            .any(|key| mac(key, side, nonces, body).verify_slice(proof).is_ok()),
        (None, None) => true,
        // Only one side has a token, so the configurations do not match.
        (Some(_), None) | (None, Some(_)) => false,
    }
}

/// Returns a fresh nonce from the system's generator.
///
/// # Errors
/// The system's error. No handshake is possible without randomness.
pub fn fresh_nonce() -> std::io::Result<Nonce> {
    let mut nonce = [0; 32];
    crate::clock::fill_random(&mut nonce)?;
    Ok(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(text: &str) -> Token {
        Token::parse(text).expect("long enough")
    }

    const NONCES: Nonces = Nonces { dialer: [1; 32], listener: [2; 32] };
    const LONG: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn token_needs_32_characters() {
        assert!(Token::parse(&LONG[..31]).is_err());
        assert!(Token::parse(&format!(" {}\n", &LONG[..31])).is_err());
        assert!(Token::parse(LONG).is_ok());
        assert!(Token::parse(&format!("{LONG}\naccept \n")).is_err());
    }

    #[test]
    fn only_an_accept_line_starts_another_token() {
        let wrapped = format!("{LONG}\n{LONG}");
        let both = token(&format!("{wrapped}\r\naccept {LONG}\r\n"));
        assert_eq!(Vec::from_iter(both.accepted_keys()), [wrapped.as_bytes(), LONG.as_bytes()]);
    }

    #[test]
    fn proof_is_bound_to_token_side_nonces_and_body() {
        let good = token(LONG);
        let proof = prove(Some(&good), Side::Dialer, &NONCES, b"body");
        assert!(verify(Some(&good), Side::Dialer, &NONCES, b"body", &proof));
        assert!(!verify(Some(&good), Side::Listener, &NONCES, b"body", &proof));
        assert!(!verify(Some(&good), Side::Dialer, &NONCES, b"other", &proof));
        let swapped = Nonces { dialer: [2; 32], listener: [1; 32] };
        assert!(!verify(Some(&good), Side::Dialer, &swapped, b"body", &proof));
        let bad = token("another token of more than 32 characters");
        assert!(!verify(Some(&bad), Side::Dialer, &NONCES, b"body", &proof));
    }

    #[test]
    fn a_token_on_one_side_only_never_verifies() {
        let good = token(LONG);
        assert!(!verify(Some(&good), Side::Dialer, &NONCES, b"", &None));
        let proof = prove(Some(&good), Side::Dialer, &NONCES, b"");
        assert!(!verify(None, Side::Dialer, &NONCES, b"", &proof));
        assert!(verify(None, Side::Dialer, &NONCES, b"", &None));
    }
}
