//! Times and sizes as people write them.

use std::time::Duration;

/// Reads a whole number of milliseconds, such as `500ms`, `30s`, `1.5h`, `1h 30m` or `7d`.
pub(super) fn span(text: &str) -> Result<Duration, String> {
    // The library reads `M` as months, which is easily typed for minutes.
    let has_unit = text.contains(char::is_alphabetic) && !text.contains('M');
    let fits = |time: &Duration| {
        time.subsec_nanos().is_multiple_of(1_000_000) && u64::try_from(time.as_millis()).is_ok()
    };
    let time = humantime::parse_duration(text).ok().filter(|time| has_unit && fits(time));
    time.ok_or_else(|| "write a number with its unit, such as 500ms, 30s, 5m, 1h or 7d".to_owned())
}

/// The same in milliseconds, for which a bare number stands too.
pub(super) fn millis(text: &str) -> Result<u64, String> {
    let whole = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    text.parse().or_else(|_| span(text).map(whole))
}

/// The same in seconds. A bare number means seconds, and may have a fraction.
pub(super) fn seconds(text: &str) -> Result<f64, String> {
    text.parse::<f64>().or_else(|_| span(text).map(|time| time.as_secs_f64()))
}

/// Reads a number of bytes, such as `4096`, `256MiB` or `1 GB`.
pub(super) fn size(text: &str) -> Option<u64> {
    let text = text.trim().to_lowercase();
    // A bare `k`, `m` or `g` is a binary unit here, and a decimal one in the library.
    let binary = if text.ends_with(['k', 'm', 'g', 't']) { "ib" } else { "" };
    parse_size::parse_size(format!("{text}{binary}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_need_no_unit() {
        assert_eq!(["500", "500ms", "2s"].map(millis), [Ok(500), Ok(500), Ok(2000)]);
        assert!(millis("-1").is_err_and(|why| why.contains("500ms")));
    }

    #[test]
    fn seconds_need_no_unit() {
        assert_eq!(["5", "0.5", "5s", "500ms"].map(seconds), [Ok(5.0), Ok(0.5), Ok(5.0), Ok(0.5)]);
        assert!(seconds("soon").is_err_and(|why| why.contains("500ms")));
    }

    #[test]
    fn a_time_has_a_number_and_a_unit() {
        for (text, millis) in [
            ("500ms", 500),
            ("30s", 30_000),
            ("5m", 300_000),
            ("0s", 0),
            ("1.5s", 1500),
            ("1 s", 1000),
            ("1h30m", 5_400_000),
            ("1w", 604_800_000),
        ] {
            assert_eq!(span(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for bad in ["", "30", "s", "-1s", "0", "5M", "500us", "99999999999999999999d"] {
            assert!(span(bad).is_err(), "{bad}");
        }
    }
}
