//! The file with the keys for the credentials of remotes, and an independent reader of the encrypted format.

use super::{SECOND, World};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac::{HMAC_SHA256, Key, Tag, sign};
use base64ct::{Base64, Encoding};
use holdfast_consensus::Micros;
use holdfast_consensus::rng::SplitMix64;
use serde_json::Value;
use std::io;

/// How often the operator replaces the file of each machine.
pub(crate) const PERIOD: Micros = SECOND;
const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "a-longer-key/that+is=not_hexadecimal";

/// The lines of the file, or `None` if it is missing.
#[derive(Copy, Clone, Debug)]
pub(crate) struct KeyFile(Option<&'static [&'static str]>);

impl KeyFile {
    pub(crate) fn of(world: &World, machine: usize, time: Micros) -> Self {
        let seed = world.setup.seed ^ ((time / PERIOD) << 8) ^ machine as u64;
        Self(match SplitMix64::new(seed).next_u64() % 32 {
            0 => None,
            1 => Some(&[]),
            2 => Some(&[OLD, "0123456789abcdef0123456789abcde"]),
            3 => Some(&["a key that is long enough but has spaces"]),
            4..8 => Some(&[OLD]),
            8..12 => Some(&[NEW]),
            12..22 => Some(&[OLD, NEW]),
            _ => Some(&[NEW, OLD]),
        })
    }

    pub(super) fn contents(self) -> io::Result<Vec<u8>> {
        Ok(format!("# keys\n\n{}", self.0.ok_or(io::ErrorKind::NotFound)?.join(" \r\n")).into())
    }

    /// The names of its keys. An invalid file has none.
    pub(crate) fn names(self, salt: &str) -> Vec<Value> {
        let lines = self.0.filter(|lines| lines.iter().all(|line| [OLD, NEW].contains(line)));
        lines.into_iter().flatten().map(|line| name(line, salt).into()).collect()
    }
}

/// The first block of HKDF-SHA256.
fn derive(line: &str, salt: &str, label: &str) -> Tag {
    let secret = sign(&Key::new(HMAC_SHA256, salt.as_bytes()), line.as_bytes());
    sign(&Key::new(HMAC_SHA256, secret.as_ref()), format!("holdfast remote {label}\x01").as_bytes())
}

fn name(line: &str, salt: &str) -> String {
    holdfast_node::hex::hex(&derive(line, salt, "key name").as_ref()[..4])
}

pub(crate) fn decrypt(sealed: &Value, salt: &str, purpose: &str) -> Option<String> {
    let line = [OLD, NEW].into_iter().find(|line| sealed["key"] == name(line, salt))?;
    let key = UnboundKey::new(&AES_256_GCM, derive(line, salt, "credential").as_ref()).ok()?;
    let bytes = |field: &str| Base64::decode_vec(sealed[field].as_str()?).ok();
    let (nonce, mut text) = (Nonce::try_assume_unique_for_key(&bytes("nonce")?), bytes("text")?);
    let plain = LessSafeKey::new(key).open_in_place(nonce.ok()?, Aad::from(purpose), &mut text);
    String::from_utf8(plain.ok()?.to_vec()).ok()
}
