//! Members ask each other over HTTP: for their status, and the leader for a change of the members. Each such
//! request carries a proof that its sender knows what all members know: the peers' token, or where there is none
//! a secret in the state. Neither crosses the wire.

use super::token::{hex, is_seal, seal};
use super::{Auth, Local, Shown};
use hyper::Method;

/// Tells these proofs from those of a handshake.
const PURPOSE: &[u8] = b"holdfast member request 1";
/// How the header begins that carries one.
pub(crate) const SCHEME: &str = "Holdfast-Member ";

/// What is proved: the method, and the path with its query.
fn request(method: &Method, path: &str) -> String {
    format!("{method} {path}")
}

/// The word that this node gives for a request of its own; `None` if it shares nothing with the others yet.
pub async fn vouch(auth: &Auth, node: &dyn Local, method: &Method, path: &str) -> Option<String> {
    let key = key(auth, node).await?;
    let name = &node.config().name;
    let request = request(method, path);
    let seal = seal(&key, &[PURPOSE, name.as_bytes(), request.as_bytes()]);
    Some(format!("{SCHEME}{name} {}", hex(&seal)))
}

/// Reads such a word.
pub fn heard(text: &str, method: &Method, path: &str) -> Option<Shown> {
    let (name, seal) = text.strip_prefix(SCHEME)?.split_once(' ')?;
    let seal = crate::hex::unhex(seal)?.to_vec();
    Some(Shown::Member { name: name.to_owned(), seal, request: request(method, path) })
}

pub(super) async fn is_member(
    auth: &Auth,
    node: &dyn Local,
    name: &str,
    request: &str,
    seal: &[u8],
) -> bool {
    match key(auth, node).await {
        Some(key) => is_seal(&key, &[PURPOSE, name.as_bytes(), request.as_bytes()], seal),
        None => false,
    }
}

async fn key(auth: &Auth, node: &dyn Local) -> Option<Vec<u8>> {
    if let Some(token) = &node.config().token {
        return Some(token.key().to_vec());
    }
    let book = auth.book(node.view()?).await.ok()?;
    book.state.as_ref()?.record.members.clone().map(String::into_bytes)
}
