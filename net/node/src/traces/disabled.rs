//! Replaces the module in a build without the `traces` feature. A configuration that asks for traces is rejected.

mod table;

pub use table::TracesTable;

use crate::error::Error;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_host::config::{ConfigError, wrong};
use holdfast_host::internal::StageTimes;
use holdfast_host::tls::Security;
use hyper::{HeaderMap, Method, StatusCode};
use std::sync::{Arc, OnceLock};

pub enum Traces {}
pub enum RequestSpan {}
pub enum CallSpan {}

pub(crate) fn check(table: &TracesTable) -> Result<TracesTable, ConfigError> {
    if table.endpoint.as_ref().is_some_and(|endpoint| !endpoint.trim().is_empty()) {
        let why = "is set, but this node was built without the `traces` feature; remove it, or use a full build";
        return Err(wrong("traces.endpoint", why));
    }
    Ok(TracesTable::default())
}

pub fn start(_: &TracesTable, _node: &str, _: Option<&Security>) -> Result<Option<Traces>, String> {
    Ok(None)
}

pub fn start_http_span(_: &Method, _route: &'static str, _: &HeaderMap) -> Option<RequestSpan> {
    None
}

pub fn start_binary_span(_method: &'static str) -> Option<RequestSpan> {
    None
}

pub(crate) fn call(_: &Call) -> Option<CallSpan> {
    None
}

impl Traces {
    pub async fn end(self) {
        match self {}
    }
}

impl RequestSpan {
    pub fn call(&self, _: &Call) -> CallSpan {
        match *self {}
    }

    pub fn end(self, _: Option<&Error>) {
        match self {}
    }

    pub async fn until<T>(self, _: impl Future<Output = T>, _: fn(&T) -> StatusCode) -> T {
        match self {}
    }
}

impl CallSpan {
    pub fn steps(&self) -> Arc<OnceLock<StageTimes>> {
        match *self {}
    }

    pub fn end(self, _: &Outcome) {
        match self {}
    }
}
