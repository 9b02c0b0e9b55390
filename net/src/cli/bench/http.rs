//! Load over HTTP: each client has a connection of its own.

use super::Shared;
use super::lean::LeanClient;
use super::requests::{Fate, Request};
use crate::cli::ask::describe;
use crate::cli::failover::{HEAD_START, race};
use bytes::Bytes;
use holdfast_node::client::{Answer, ClientError};
use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::json;

const BATCH: &str = "/v1/batch";

pub(super) struct Caller {
    /// Selects the endpoint, modulo their number.
    turn: usize,
    connection: Option<LeanClient>,
}

impl Caller {
    pub(super) const fn new(turn: usize) -> Self {
        Self { turn, connection: None }
    }

    pub(super) fn move_on(&mut self) {
        *self = Self::new(self.turn + 1);
    }

    /// Connects to the first endpoint that responds, starting with this client's own.
    async fn connect(&mut self, shared: &Shared) -> Result<LeanClient, ClientError> {
        let mut order = shared.endpoints.clone();
        order.rotate_left(self.turn % shared.endpoints.len());
        let live = race(&order, HEAD_START, shared.timeout).await?;
        self.turn += order.iter().position(|endpoint| *endpoint == live.endpoint).unwrap_or(0);
        LeanClient::replacing(live.client).await
    }

    /// Sends the operations in one request, and returns the outcome of each.
    pub(super) async fn attempt(&mut self, shared: &Shared, requests: &[Request]) -> Vec<Fate> {
        let all = |fate| vec![fate; requests.len()];
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => match self.connect(shared).await {
                Ok(connection) => connection,
                Err(e) => return all(Fate::Refused(e.to_string())),
            },
        };
        let (method, path, body) = encode(requests);
        let reads = method == Method::GET;
        let answer = match connection.request(&method, &path, &body, shared.timeout).await {
            Ok(answer) => answer,
            Err(e) => return all(Fate::Unknown(e.to_string())),
        };
        self.connection = Some(connection).filter(|it| !it.is_closed());
        // A read of a missing key counts as a success.
        if reads && (answer.status.is_success() || answer.status == StatusCode::NOT_FOUND) {
            return all(Fate::Acked(None));
        }
        if path != BATCH || !answer.status.is_success() {
            let outcome: Outcome = serde_json::from_slice(&answer.body).unwrap_or_default();
            return all(Outcome { status: answer.status.as_u16(), ..outcome }.fate(&answer));
        }
        match serde_json::from_slice(&answer.body) {
            Ok(Outcomes { outcomes }) if outcomes.len() == requests.len() => {
                outcomes.into_iter().map(|outcome| outcome.fate(&answer)).collect()
            }
            _ => all(Fate::Unknown("the answer has not one outcome for each write".to_owned())),
        }
    }
}

fn encode(requests: &[Request]) -> (Method, String, Bytes) {
    match requests {
        [Request::Put { key, value }] => {
            (Method::PUT, format!("/v1/kv/{key}"), Bytes::from(value.clone()))
        }
        [Request::Create { name }] => {
            let body = json!({ "name": name, "partitions": 1 }).to_string();
            (Method::POST, "/v1/topics".to_owned(), Bytes::from(body))
        }
        [Request::Get { key, linearizable }] => {
            let level = if *linearizable { "linearizable" } else { "local" };
            (Method::GET, format!("/v1/kv/{key}?level={level}"), Bytes::new())
        }
        // A single swap is a batch too, because its expected value may be too long for a URL.
        writes => {
            let writes = Writes { writes: writes.iter().filter_map(Write::of).collect() };
            let body = serde_json::to_vec(&writes).expect("text and numbers");
            (Method::POST, BATCH.to_owned(), Bytes::from(body))
        }
    }
}

#[derive(Serialize)]
struct Writes<'a> {
    writes: Vec<Write<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Write<'a> {
    Put {
        key: &'a str,
        value: &'a str,
    },
    #[serde(rename = "put")]
    Swap {
        key: &'a str,
        value: &'a str,
        expected: Option<&'a str>,
        absent: bool,
    },
    CreateTopic {
        name: &'a str,
        partitions: u32,
    },
}

impl<'a> Write<'a> {
    fn of(request: &'a Request) -> Option<Self> {
        Some(match request {
            Request::Put { key, value } => Self::Put { key, value },
            Request::Swap { key, expected, value } => {
                Self::Swap { key, value, expected: expected.as_deref(), absent: expected.is_none() }
            }
            Request::Create { name } => Self::CreateTopic { name, partitions: 1 },
            Request::Get { .. } => return None,
        })
    }
}

#[derive(Deserialize)]
struct Outcomes {
    outcomes: Vec<Outcome>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Outcome {
    status: u16,
    index: Option<u64>,
    may_commit: bool,
    message: Option<String>,
}

impl Outcome {
    fn fate(self, within: &Answer) -> Fate {
        let why = || self.message.unwrap_or_else(|| describe(within));
        match self.status {
            200..300 => Fate::Acked(self.index),
            412 => Fate::Missed,
            _ if self.may_commit => Fate::Unknown(why()),
            _ => Fate::Refused(why()),
        }
    }
}
