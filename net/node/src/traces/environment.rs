//! The standard OpenTelemetry environment variables.
//!
//! As the specification requires, an empty variable counts as unset, keywords are case-insensitive, and an invalid
//! value is logged and ignored.

use opentelemetry::Key;
use opentelemetry_sdk::resource::{EnvResourceDetector, ResourceDetector};
use opentelemetry_sdk::trace::Sampler;

const SAMPLER: &str = "OTEL_TRACES_SAMPLER";

fn variable(name: &str) -> Option<String> {
    let value = holdfast_env::process::var_os(name)?.to_string_lossy().trim().to_owned();
    (!value.is_empty()).then_some(value)
}

fn ignore(name: &str, value: &str, expected: &str) {
    tracing::warn!("ignoring {name}={value:?}: expected {expected}");
}

/// True if `OTEL_SDK_DISABLED` turns tracing off.
pub(super) fn disabled() -> bool {
    const NAME: &str = "OTEL_SDK_DISABLED";
    let Some(value) = variable(NAME) else { return false };
    let disabled = value.eq_ignore_ascii_case("true");
    if !disabled && !value.eq_ignore_ascii_case("false") {
        ignore(NAME, &value, "true or false");
    }
    disabled
}

/// `OTEL_SERVICE_NAME`, else `service.name` in `OTEL_RESOURCE_ATTRIBUTES`, else `holdfast`.
pub(super) fn service_name() -> String {
    let attribute = || EnvResourceDetector::new().detect().get(&Key::new("service.name"));
    variable("OTEL_SERVICE_NAME")
        .or_else(|| attribute().map(|name| name.to_string()).filter(|name| !name.is_empty()))
        .unwrap_or_else(|| "holdfast".to_owned())
}

/// True if `OTEL_TRACES_SAMPLER` is set.
pub(super) fn has_sampler() -> bool {
    variable(SAMPLER).is_some()
}

/// The sampler that `OTEL_TRACES_SAMPLER` selects.
pub(super) fn sampler() -> Option<Sampler> {
    let value = variable(SAMPLER)?;
    let keyword = value.to_ascii_lowercase();
    let root = keyword.strip_prefix("parentbased_");
    let sampler = match root.unwrap_or(&keyword) {
        "always_on" => Sampler::AlwaysOn,
        "always_off" => Sampler::AlwaysOff,
        "traceidratio" => Sampler::TraceIdRatioBased(ratio().unwrap_or(1.0)),
        _ => {
            let expected = "always_on, always_off or traceidratio, optionally after parentbased_";
            ignore(SAMPLER, &value, expected);
            return None;
        }
    };
    Some(if root.is_some() { Sampler::ParentBased(Box::new(sampler)) } else { sampler })
}

fn ratio() -> Option<f64> {
    const NAME: &str = "OTEL_TRACES_SAMPLER_ARG";
    let value = variable(NAME)?;
    let ratio = value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    if ratio.is_none() {
        ignore(NAME, &value, "a number from 0 to 1");
    }
    ratio
}
