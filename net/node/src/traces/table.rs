//! The settings of traces.

use serde::{Deserialize, Serialize};

/// `[traces]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct TracesTable {
    /// OTLP/HTTP collector, such as http://127.0.0.1:4318 [default: tracing is off]
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "traces_endpoint",
            long = "traces-endpoint",
            env = "HOLDFAST_TRACES_ENDPOINT",
            value_name = "URL"
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Trace one in N requests, plus those sampled by the caller; overrides OTEL_TRACES_SAMPLER [default: 100]
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "traces_one_in",
            long = "traces-one-in",
            env = "HOLDFAST_TRACES_ONE_IN",
            value_name = "N"
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub one_in: Option<u32>,
}

impl TracesTable {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
