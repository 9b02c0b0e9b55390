//! Authenticates HTTP requests between members, such as status queries and forwarded membership
//! changes.
//!
//! Each request carries an HMAC under a key that all members share: the peer token, or a secret in
//! the store if there is no token. The key is never sent.

use super::token::{hex, sign, verify_signature};
use super::{Auth, Local, PresentedCredentials};
use hyper::Method;

/// Separates these HMACs from those of the peer handshake.
const PURPOSE: &[u8] = b"holdfast member request 1";
/// The scheme of the `Authorization` header.
pub(crate) const SCHEME: &str = "Holdfast-Member ";

/// Returns the signed text: the method, and the path with its query.
fn request(method: &Method, path: &str) -> String {
    format!("{method} {path}")
}

/// Returns the `Authorization` header for a request from this node, or `None` if the members share
/// no key yet.
pub async fn sign_request(
    auth: &Auth,
    node: &dyn Local,
    method: &Method,
    path: &str,
) -> Option<String> {
    let key = key(auth, node).await?;
    let name = &node.config().name;
    let request = request(method, path);
    let signature = sign(&key, &[PURPOSE, name.as_bytes(), request.as_bytes()]);
    Some(format!("{SCHEME}{name} {}", hex(&signature)))
}

/// Parses a member's `Authorization` header.
pub fn parse_header(text: &str, method: &Method, path: &str) -> Option<PresentedCredentials> {
    let (name, signature) = text.strip_prefix(SCHEME)?.split_once(' ')?;
    let signature = crate::hex::unhex(signature)?.to_vec();
    Some(PresentedCredentials::Member {
        name: name.to_owned(),
        signature,
        request: request(method, path),
    })
}

pub(super) async fn is_member(
    auth: &Auth,
    node: &dyn Local,
    name: &str,
    request: &str,
    signature: &[u8],
) -> bool {
    let signs = |key: &[u8]| {
        verify_signature(key, &[PURPOSE, name.as_bytes(), request.as_bytes()], signature)
    };
    match &node.config().token {
        Some(token) => token.accepted_keys().any(signs),
        None => key(auth, node).await.is_some_and(|key| signs(&key)),
    }
}

async fn key(auth: &Auth, node: &dyn Local) -> Option<Vec<u8>> {
    if let Some(token) = &node.config().token {
        return Some(token.key().to_vec());
    }
    let cache = auth.cache(node.view()?).await.ok()?;
    cache.state.as_ref()?.record.members.clone().map(String::into_bytes)
}
