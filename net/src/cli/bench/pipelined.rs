//! Load over the binary protocol: as in a program, many callers share a client.

use super::{Failure, Fate, Request};
use crate::cli::credentials::token_for;
use holdfast_client::{Client, Credentials, Error, Level, Options};
use std::time::Duration;

/// Clients with a connection to each node of their own.
pub(super) fn clients(
    endpoints: &[String],
    connections: u32,
    timeout: Duration,
) -> Result<Vec<Client>, Failure> {
    let options = Options { timeout, name: "holdfast bench".to_owned() };
    let credentials =
        Credentials { tls: crate::client::given_trust(), token: token_for(endpoints) };
    let client = |_| Client::with_credentials(endpoints, options.clone(), credentials.clone());
    let clients = (0..connections).map(client).collect::<Result<_, _>>();
    clients.map_err(|e| Failure::usage(e.to_string()))
}

/// Asks once; the client itself turns to others where that is safe.
pub(super) async fn attempt(client: &Client, request: Request) -> Fate {
    let done = match request {
        Request::Put { key, value } => client.put(key, value).await.map(Some),
        Request::Create { name } => client.create_topic(&name, 1, None).await.map(Some),
        Request::Get { key, linearizable } => {
            let level = if linearizable { Level::Linearizable } else { Level::Local };
            client.get(key, level).await.map(|_| None)
        }
    };
    match done {
        Ok(index) => Fate::Acked(index),
        Err(Error::Unknown(_)) => Fate::Unknown,
        Err(_) => Fate::Refused,
    }
}
