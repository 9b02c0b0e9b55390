//! The requests of an import. They use etcd's JSON gateway, because `/v1` accepts only smaller keys and values.

use crate::cli::ask::{Ask, ask_identified, expect_success};
use crate::cli::data::etcd_dump::{Header, Record};
use crate::cli::{ClientArgs, Failure};
use base64ct::{Base64, Encoding};
use holdfast_fsm::mvcc::OPS_MAX;
use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Most operations in one transaction. Each is a nested transaction, which counts as one more.
pub(super) const OPERATIONS_MAX: usize = OPS_MAX - 1;
/// Most keys in one page.
const PAGE_KEYS: usize = 1000;

/// What a transaction does with one key.
pub(super) enum Operation<'a> {
    Put(&'a Record),
    /// Fails if the key exists.
    Create(&'a Record),
    Delete(&'a Record),
    IsAbsent(&'a Record),
    HasValue(&'a Record),
    Nothing,
}

impl Operation<'_> {
    fn request(&self) -> Value {
        let key = |record: &Record| Base64::encode_string(&record.key);
        let value = |record: &Record| Base64::encode_string(&record.value);
        let put = |it: &Record| json!({ "request_put": { "key": key(it), "value": value(it) } });
        let absent =
            |it: &Record| json!({ "key": key(it), "target": "CREATE", "create_revision": 0 });
        let nested = match *self {
            Self::Put(it) => json!({ "success": [put(it)] }),
            Self::Create(it) => json!({ "compare": [absent(it)], "success": [put(it)] }),
            Self::Delete(it) => {
                json!({ "success": [{ "request_delete_range": { "key": key(it) } }] })
            }
            Self::IsAbsent(it) => json!({ "compare": [absent(it)] }),
            Self::HasValue(it) => {
                json!({ "compare": [{ "key": key(it), "target": "VALUE", "value": value(it) }] })
            }
            Self::Nothing => json!({}),
        };
        json!({ "request_txn": nested })
    }
}

/// Keys of the cluster in ascending order, without their values.
#[derive(Deserialize)]
pub(super) struct Page {
    #[serde(default, rename = "kvs")]
    pub(super) records: Vec<Record>,
    #[serde(default)]
    pub(super) more: bool,
}

#[derive(Deserialize)]
struct Transacted {
    header: Header,
    #[serde(default)]
    responses: Vec<Value>,
}

pub(super) struct Gateway<'a>(pub(super) &'a ClientArgs);

impl Gateway<'_> {
    /// The cluster's revision. Its empty transaction also checks the endpoint before anything is written to it.
    pub(super) async fn revision(&self) -> Result<u64, Failure> {
        let transacted: Transacted = self.call("/v3/kv/txn", &json!({ "success": [] })).await?;
        Ok(transacted.header.revision().unwrap_or(0))
    }

    /// Runs an operation for each record in one transaction. Returns the records whose comparison has failed.
    pub(super) async fn failing<'r>(
        &self,
        records: Vec<&'r Record>,
        operation: impl Fn(&'r Record) -> Operation<'r>,
    ) -> Result<Vec<&'r Record>, Failure> {
        if records.is_empty() {
            return Ok(records);
        }
        let requests: Value = records.iter().map(|record| operation(record).request()).collect();
        let Transacted { responses, .. } =
            self.call("/v3/kv/txn", &json!({ "success": requests })).await?;
        if responses.len() != records.len() {
            return Err(unexpected());
        }
        let results = records.into_iter().zip(responses);
        let failed = results.filter(|(_, response)| response["response_txn"]["succeeded"] != true);
        Ok(failed.map(|(record, _)| record).collect())
    }

    /// The first keys under a prefix, or those that follow the key `after`.
    pub(super) async fn page(&self, prefix: &[u8], after: Option<&[u8]>) -> Result<Page, Failure> {
        let start = match after {
            Some(key) => [key, &[0]].concat(),
            None if prefix.is_empty() => vec![0],
            None => prefix.to_vec(),
        };
        let range = json!({
            "key": Base64::encode_string(&start),
            "range_end": Base64::encode_string(&end_of(prefix)),
            "keys_only": true,
            "limit": PAGE_KEYS,
        });
        self.call("/v3/kv/range", &range).await
    }

    async fn call<T: DeserializeOwned>(&self, path: &str, body: &Value) -> Result<T, Failure> {
        let request = Ask { method: Method::POST, path, body: body.to_string().into() };
        let (answer, cluster) = ask_identified(self.0, request).await?;
        // etcd accepts the same request.
        if cluster.is_none() {
            return Err(Failure::usage(
                "the endpoint is not a Holdfast node; --endpoint names the target of the import",
            ));
        }
        serde_json::from_value(expect_success(answer)?.json()).map_err(|_| unexpected())
    }
}

/// The first key above all that have this prefix. In etcd's API, a zero byte means that the range has no end.
fn end_of(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|byte| *byte < u8::MAX) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat(),
        None => vec![0],
    }
}

fn unexpected() -> Failure {
    Failure::environment("unexpected response of etcd's API; check the endpoint")
}
