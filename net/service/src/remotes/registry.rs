//! Remote clusters, and the topics that brokers feed to them.
//!
//! All records are JSON under reserved keys. Every change is a transaction that compares and
//! rewrites one of those keys, the head. Any check that a node made against the whole registry
//! therefore still holds when the change takes effect.

mod edit;

pub(crate) use edit::Edit;
pub use edit::{FeedChange, NewFeed, NewRemote, RemoteChange};

use axum::http::Uri;
use bytes::Bytes;
use holdfast_consensus::Index;
use holdfast_fsm::records::KvValue;
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{At, View};
use holdfast_node::error::{Error, Kind};
use holdfast_node::remotes::{FEEDS, REMOTES};
use holdfast_node::seal::Sealed;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

const HEAD: &str = "_holdfast/remotes/head";

/// Another cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    /// A random id, so that a new remote with the same name does not inherit the feeds.
    id: String,
    pub url: String,
    pub user: String,
    pub note: String,
    pub sealed: Sealed,
    /// Fields that a newer build has added.
    #[serde(flatten)]
    later: Map<String, Value>,
}

impl Remote {
    /// The authenticated data with which its credential is encrypted.
    pub(crate) fn purpose(&self, name: &str) -> Vec<u8> {
        purpose(name, &self.url, &self.user)
    }
}

/// None of the three parts contains a line break, so the encoding is unambiguous.
fn purpose(name: &str, url: &str, user: &str) -> Vec<u8> {
    format!("{name}\n{url}\n{user}").into_bytes()
}

/// A topic of this cluster whose records go to a topic of a remote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feed {
    pub remote: String,
    remote_id: String,
    /// The topic on the remote.
    pub topic: String,
    pub parent: String,
    pub parent_incarnation: u64,
    /// The index of the entry that created it. That entry does not know its own index, and stores
    /// zero.
    pub attachment: u64,
    pub paused: bool,
    /// For each partition the first record that is sent; 0 for those that are missing.
    pub from: BTreeMap<u32, u64>,
    #[serde(flatten)]
    later: Map<String, Value>,
}

#[derive(Serialize, Deserialize)]
struct Head {
    /// A random, constant salt, so that one key file yields different keys in each cluster.
    salt: String,
}

/// All remotes and feeds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Registry {
    head: Option<KvValue>,
    /// The registry includes all changes up to this entry.
    pub applied: Index,
    /// `None` before the first remote.
    pub(crate) salt: Option<String>,
    /// By name, each with the entry that wrote it last.
    pub remotes: BTreeMap<String, (Remote, u64)>,
    pub feeds: Vec<Feed>,
    /// The keys of feeds whose parent or remote is gone. They are ignored, and later changes delete
    /// them.
    orphans: Vec<Bytes>,
}

impl Registry {
    /// Reads the whole registry. Call it on a blocking thread.
    pub(crate) fn read(view: &View) -> Result<Self, Error> {
        // Read the head first, so that a concurrent change is detected.
        let At { value: head, applied } = view.kv_get(HEAD.as_bytes())?;
        let salt = head.as_ref().map(|row| parsed::<Head>(HEAD.as_bytes(), row)).transpose()?;
        let mut registry =
            Self { head, applied, salt: salt.map(|head| head.salt), ..Self::default() };
        for (key, row) in rows(view, REMOTES)? {
            let name = String::from_utf8_lossy(&key[REMOTES.len()..]).into_owned();
            registry.remotes.insert(name, (parsed(&key, &row)?, row.modified));
        }
        for (key, row) in rows(view, FEEDS)? {
            let mut feed: Feed = parsed(&key, &row)?;
            if feed.attachment == 0 {
                feed.attachment = row.modified;
            }
            let parent = view.topic(&feed.parent)?.value.map(|topic| topic.stamp.incarnation);
            let remote = registry.remotes.get(&feed.remote).map(|(remote, _)| &remote.id);
            match parent == Some(feed.parent_incarnation) && remote == Some(&feed.remote_id) {
                true => registry.feeds.push(feed),
                false => registry.orphans.push(key),
            }
        }
        registry.feeds.sort_by(|a, b| (&a.remote, &a.topic).cmp(&(&b.remote, &b.topic)));
        Ok(registry)
    }

    /// The remote of this name, and the entry that wrote it last.
    pub(crate) fn remote(&self, name: &str) -> Result<&(Remote, u64), Error> {
        let why = || format!("there is no remote {name:?}; `holdfast remote list` shows them");
        let missing = || Error::new(Kind::NotFound, "remote_not_found", why());
        self.remotes.get(name).ok_or_else(missing)
    }
}

fn rows(view: &View, prefix: &str) -> Result<Vec<(Bytes, KvValue)>, Error> {
    let mut all: Vec<(Bytes, KvValue)> = Vec::new();
    loop {
        let after = all.last().map(|(key, _)| &key[..]);
        let page = view.kv_scan(prefix.as_bytes(), after, LIST_MAX)?.value;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
}

fn parsed<T: DeserializeOwned>(key: &[u8], row: &KvValue) -> Result<T, Error> {
    serde_json::from_slice(&row.value).map_err(|e| {
        let key = String::from_utf8_lossy(key);
        Error::internal(format!("the key {key} is not valid ({e}); correct or delete it"))
    })
}

fn remote_key(name: &str) -> Bytes {
    format!("{REMOTES}{name}").into()
}

/// The two names together may be longer than a key.
fn feed_key(remote: &str, topic: &str) -> Bytes {
    format!("{FEEDS}{remote}/{}", holdfast_node::hex::hex(&Sha256::digest(topic)[..16])).into()
}

/// Returns a URL's host and port in canonical form.
fn canonical_address(url: &str) -> Result<(String, u16), Error> {
    // The error does not quote the URL, which may contain a password.
    let wrong = |why: &str| Error::invalid(format!("url: {why}, as in https://other.example:7600"));
    let uri: Uri = url.parse().map_err(|_| wrong("give a URL"))?;
    let (Some(scheme), Some(at)) = (uri.scheme_str(), uri.authority()) else {
        return Err(wrong("give a scheme and a host"));
    };
    if at.as_str().contains('@') {
        return Err(wrong(
            "pass the user and the credential separately, so that the credential is encrypted",
        ));
    }
    let usual =
        [("http", 80), ("https", 443)].into_iter().find(|(of, _)| scheme.eq_ignore_ascii_case(of));
    let port = match at.as_str() == at.host() {
        true => usual.map(|(_, port)| port),
        false => at.port_u16(),
    };
    let host = at.host().trim_end_matches('.').trim_matches(['[', ']']).to_ascii_lowercase();
    let host = host.parse::<std::net::IpAddr>().map_or(host, |ip| ip.to_canonical().to_string());
    let port = port.filter(|port| *port != 0 && !host.is_empty());
    Ok((host, port.ok_or_else(|| wrong("give a host and its port"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_do_not_change() {
        let remote = r#"{"id":"1f","url":"https://far:1","user":"u","note":"","sealed":{"key":"k","nonce":"n","text":"t"},"later":1}"#;
        let parsed: Remote = serde_json::from_str(remote).expect("a remote");
        assert_eq!(serde_json::to_string(&parsed).expect("JSON"), remote);
        assert_eq!(parsed.purpose("far"), b"far\nhttps://far:1\nu");
        let feed = r#"{"remote":"far","remote_id":"1f","topic":"t","parent":"p","parent_incarnation":3,"attachment":4,"paused":false,"from":{"0":7}}"#;
        let parsed: Feed = serde_json::from_str(feed).expect("a feed");
        assert_eq!(serde_json::to_string(&parsed).expect("JSON"), feed);
    }

    #[test]
    fn addresses_are_canonical_and_errors_omit_passwords() {
        let at = |url| canonical_address(url).map_err(|why| why.message);
        assert_eq!(at("HTTPS://Other.Example./v1"), Ok(("other.example".to_owned(), 443)));
        assert_eq!(at("kafka://[0:0::1]:9092"), Ok(("::1".to_owned(), 9092)));
        for bad in ["", "other:1", "kafka://other", "http://a:99999", "http://:1", "http://a:b@c"] {
            assert!(at(bad).is_err_and(|why| !why.contains("a:b")), "{bad}");
        }
    }
}
