//! Exports OpenTelemetry traces, which show where a request spent its time.
//!
//! Tracing is off unless `[traces]` names a collector. It samples one in `one_in` requests, and
//! every request that its caller has sampled. A span includes the route, but never data from a
//! path, a header or a body.

mod collector;
mod environment;

use holdfast_client::address::BaseUrl;
use holdfast_host::clock;
use holdfast_host::tls::Security;
mod table;

pub use table::TracesTable;

use crate::error::{Error, Kind};
use collector::Collector;
use holdfast_consensus::Micros;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_host::config::{ConfigError, wrong};
use holdfast_host::internal::StageTimes;
use hyper::{HeaderMap, Method, StatusCode};
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{
    FutureExt, Span, SpanKind, Status, TraceContextExt, Tracer, TracerProvider,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_http::HeaderExtractor;
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

/// The default of `traces.one_in`.
const ONE_IN: u32 = 100;
/// How long a stopping node waits to export its last spans.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Set once, if this process traces.
static TRACER: OnceLock<SdkTracer> = OnceLock::new();

/// The spans that wait for the collector.
pub struct Traces(SdkTracerProvider);

/// Checks `[traces]` and fills in its defaults.
pub(crate) fn check(table: &TracesTable) -> Result<TracesTable, ConfigError> {
    let mut checked = table.clone();
    let Some(endpoint) = &table.endpoint else { return Ok(checked) };
    if endpoint.trim().is_empty() {
        checked.endpoint = None;
        return Ok(checked);
    }
    let Some(url) = BaseUrl::parse(endpoint) else {
        let why = format!(
            "{endpoint:?} is not a valid URL; use http://HOST:PORT, usually with port 4318"
        );
        return Err(wrong("traces.endpoint", why));
    };
    if table.one_in == Some(0) {
        return Err(wrong(
            "traces.one_in",
            "must be at least 1; omit `endpoint` to turn tracing off",
        ));
    }
    checked.endpoint = Some(url.to_string());
    // The default must not hide that the operator left the choice to OTEL_TRACES_SAMPLER.
    checked.one_in = table.one_in.or((!environment::has_sampler()).then_some(ONE_IN));
    Ok(checked)
}

/// Starts tracing if it is configured. Call it inside the runtime that serves requests.
pub fn start(
    table: &TracesTable,
    node: &str,
    security: Option<&Security>,
) -> Result<Option<Traces>, String> {
    let Some(endpoint) = &table.endpoint else { return Ok(None) };
    if environment::disabled() {
        tracing::info!("tracing is disabled by OTEL_SDK_DISABLED");
        return Ok(None);
    }
    let exporter = SpanExporter::builder()
        .with_http()
        .with_http_client(Collector::new(tokio::runtime::Handle::current(), security))
        .with_endpoint(format!("{}/v1/traces", endpoint.trim_end_matches('/')))
        .build()
        .map_err(|e| format!("traces cannot be sent to {endpoint}: {e}"))?;
    let resource = Resource::builder()
        .with_service_name(environment::service_name())
        .with_attribute(KeyValue::new("service.instance.id", node.to_owned()))
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .build();
    if table.one_in.is_some() && environment::has_sampler() {
        tracing::warn!("ignoring OTEL_TRACES_SAMPLER, because traces.one_in is set");
    }
    let sampler =
        table.one_in.is_none().then(environment::sampler).flatten().unwrap_or_else(|| {
            let share = 1.0 / f64::from(table.one_in.unwrap_or(ONE_IN));
            Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(share)))
        });
    let provider = SdkTracerProvider::builder()
        .with_sampler(sampler)
        .with_resource(resource)
        .with_batch_exporter(exporter)
        .build();
    if TRACER.set(provider.tracer("holdfast")).is_err() {
        return Err("tracing is already started in this process".to_owned());
    }
    tracing::info!("sending traces to {endpoint}");
    Ok(Some(Traces(provider)))
}

impl Traces {
    /// Flushes the remaining spans, for at most a second.
    pub async fn end(self) {
        let end = move || self.0.shutdown_with_timeout(FLUSH_TIMEOUT);
        match tokio::task::spawn_blocking(end).await {
            Ok(Ok(())) => {}
            Ok(Err(e)) => tracing::debug!("the last traces were not sent: {e}"),
            Err(e) => tracing::debug!("the last traces were not sent: {e}"),
        }
    }
}

/// The span of a traced request.
pub struct RequestSpan(Context);

/// Starts the span of an HTTP request, if this process traces.
pub fn start_http_span(
    method: &Method,
    route: &'static str,
    headers: &HeaderMap,
) -> Option<RequestSpan> {
    let tracer = TRACER.get()?;
    let parent = TraceContextPropagator::new().extract(&HeaderExtractor(headers));
    let span = tracer
        .span_builder(format!("{method} {route}"))
        .with_kind(SpanKind::Server)
        .with_attributes([
            KeyValue::new("http.request.method", method.to_string()),
            KeyValue::new("http.route", route),
        ])
        .start_with_context(tracer, &parent);
    Some(RequestSpan(parent.with_span(span)))
}

/// Starts the span of a request of the binary protocol, if this process traces and samples it.
pub fn start_binary_span(method: &'static str) -> Option<RequestSpan> {
    let (tracer, root) = (TRACER.get()?, Context::new());
    let span = tracer.span_builder(format!("binary {method}")).with_kind(SpanKind::Server);
    let mut span = span.start_with_context(tracer, &root);
    span.span_context().is_sampled().then(|| {
        span.set_attribute(KeyValue::new("rpc.system", "holdfast"));
        span.set_attribute(KeyValue::new("rpc.method", method));
        RequestSpan(root.with_span(span))
    })
}

impl RequestSpan {
    /// Traces a call that this request makes.
    pub fn call(&self, call: &Call) -> CallSpan {
        CallSpan::new(self.0.clone(), call)
    }

    /// Ends the span. As in HTTP, it has failed only if the error is the server's.
    pub fn end(self, error: Option<&Error>) {
        let span = self.0.span();
        if let Some(why) = error {
            span.set_attribute(KeyValue::new("error.type", why.code));
            if matches!(why.kind, Kind::Internal | Kind::Unavailable | Kind::DiskFull) {
                span.set_status(Status::error(why.code));
            }
        }
        span.end();
    }

    /// Runs `response` inside the span, and then ends the span.
    pub async fn until<T>(
        self,
        response: impl Future<Output = T>,
        status: fn(&T) -> StatusCode,
    ) -> T {
        let response = response.with_context(self.0.clone()).await;
        let (span, status) = (self.0.span(), status(&response));
        span.set_attribute(KeyValue::new("http.response.status_code", i64::from(status.as_u16())));
        if status.is_server_error() {
            span.set_status(Status::error(status.to_string()));
        }
        span.end();
        response
    }
}

/// The span of a replica call within a traced request.
pub struct CallSpan {
    request: Context,
    what: &'static str,
    started: (SystemTime, Micros),
    steps: Arc<OnceLock<StageTimes>>,
}

/// Traces a call if the current request is sampled.
pub(crate) fn call(call: &Call) -> Option<CallSpan> {
    TRACER.get()?;
    let request = Context::current();
    let is_sampled = request.span().span_context().is_sampled();
    is_sampled.then(|| CallSpan::new(request, call))
}

impl CallSpan {
    fn new(request: Context, call: &Call) -> Self {
        let what = match call {
            Call::Propose { .. } | Call::ProposeUnique { .. } => "write",
            Call::Barrier => "barrier",
            Call::Transfer { .. } => "transfer",
            Call::Confirm { .. } => "confirm",
        };
        Self { request, what, started: (SystemTime::now(), clock::now()), steps: Arc::default() }
    }

    /// Where the event loop records the stages of a write.
    pub fn steps(&self) -> Arc<OnceLock<StageTimes>> {
        Arc::clone(&self.steps)
    }

    /// Ends the span, with a child span for each stage of a write.
    pub fn end(self, outcome: &Outcome) {
        let Some(tracer) = TRACER.get() else { return };
        let span = tracer.span_builder(self.what).with_start_time(self.started.0);
        let mut span = span.start_with_context(tracer, &self.request);
        match outcome {
            Outcome::Committed { at, .. } => {
                span.set_attribute(KeyValue::new("holdfast.index", at.index.0.cast_signed()));
            }
            Outcome::NotCommitted(why) | Outcome::Unknown(why) => {
                span.set_status(Status::error(why.to_string()));
            }
            _ => {}
        }
        let within = self.request.with_remote_span_context(span.span_context().clone());
        let at = |time: Micros| {
            self.started.0 + Duration::from_micros(time.saturating_sub(self.started.1))
        };
        let part = |name: &'static str, from: Micros, to: Option<Micros>| {
            let Some(to) = to.filter(|to| *to >= from) else { return };
            let span = tracer.span_builder(name).with_start_time(at(from));
            span.start_with_context(tracer, &within).end_with_timestamp(at(to));
        };
        if let Some(steps) = self.steps.get() {
            part("queue", self.started.1, Some(steps.taken));
            part("append", steps.taken, steps.durable);
            part("replicate", steps.taken, steps.committed);
            if let Some(committed) = steps.committed {
                part("apply", committed, Some(steps.answered));
            }
        }
        span.end();
    }
}
