//! Connects to nodes with the certificates and tokens of this command.

use super::context::context;
use super::tls;
use bytes::Bytes;
use holdfast_client::address::BaseUrl;
use holdfast_node::client::{Answer, Client, ClientError};
use holdfast_node::stderr::say;
use hyper::Method;
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// As long as a connect may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends these credentials from the next connection on.
pub(super) fn set_credentials(authorization: BTreeMap<String, String>) {
    set_credentials_with_issuers(authorization, BTreeMap::new());
}

/// As [`set_credentials`], but an endpoint in `issuers` gets its credentials only if it belongs to that cluster.
pub(super) fn set_credentials_with_issuers(
    authorization: BTreeMap<String, String>,
    issuers: BTreeMap<String, String>,
) {
    let context = context();
    for (table, entries) in [(&context.issuers, issuers), (&context.credentials, authorization)] {
        let entries = entries.into_iter().map(|(endpoint, value)| (normalized(&endpoint), value));
        *table.write().unwrap_or_else(PoisonError::into_inner) = entries.collect();
    }
}

/// Invariant: a token that was saved with its issuer is sent only to a node that reports that cluster.
pub(super) fn may_send(issuer: Option<&str>, cluster: Option<&str>) -> bool {
    issuer.is_none() || issuer == cluster
}

/// The canonical spelling of an endpoint.
pub(super) fn normalized(endpoint: &str) -> String {
    BaseUrl::parse(endpoint).map_or_else(|| endpoint.to_owned(), |url| url.to_string())
}

pub(super) fn credentials_for(endpoint: &str) -> Option<String> {
    let context = context();
    let authorization = context.credentials.read().unwrap_or_else(PoisonError::into_inner);
    authorization.get(&normalized(endpoint)).or_else(|| authorization.get("")).cloned()
}

/// The cluster that issued the saved token of this endpoint.
pub(super) fn issuer(endpoint: &str) -> Option<String> {
    context()
        .issuers
        .read()
        .unwrap_or_else(PoisonError::into_inner)
        .get(&normalized(endpoint))
        .cloned()
}

/// Connects with the credentials of this endpoint, unless another cluster issued them.
pub(super) async fn connect(endpoint: &str) -> Result<Client, ClientError> {
    let mut client = Client::connect_with(endpoint, tls::trusted).await?;
    let issuer = issuer(endpoint);
    let cluster = if issuer.is_some() { client.identify().await? } else { None };
    // A port that requires TLS rejects plaintext only after it was sent. Identifying has tested that already.
    if issuer.is_none() && is_plaintext_beyond_loopback(endpoint) {
        client.probe(PROBE_TIMEOUT).await?;
    }
    if may_send(issuer.as_deref(), cluster.as_deref()) {
        client.authorization = credentials_for(endpoint);
    } else if !context().has_warned.swap(true, Ordering::Relaxed) {
        say(format_args!(
            "{endpoint} is not a member of the cluster that you logged in to, so the saved token is not sent; \
             run `holdfast login` or `holdfast logout --forget`"
        ));
    }
    Ok(client)
}

fn is_plaintext_beyond_loopback(endpoint: &str) -> bool {
    BaseUrl::parse(endpoint).is_some_and(|url| !url.tls && !url.at.is_loopback())
}

/// Connects, sends one request, and closes the connection.
pub(super) async fn once(
    endpoint: &str,
    method: Method,
    path: &str,
    body: Bytes,
    within: Duration,
) -> Result<Answer, ClientError> {
    connect(endpoint).await?.request(method, path, body, within).await
}
