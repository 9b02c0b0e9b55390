//! Times as people write them.

use std::time::Duration;

/// Reads `500ms`, `30s`, `5m`, `1h` or `7d`.
pub(super) fn span(text: &str) -> Result<Duration, String> {
    let wrong = || "write a number with its unit, such as 500ms, 30s, 5m, 1h or 7d".to_owned();
    let unit = text.find(|c: char| !c.is_ascii_digit()).ok_or_else(wrong)?;
    let (number, unit) = text.split_at(unit);
    let millis = match unit {
        "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err(wrong()),
    };
    let number: u64 = number.parse().map_err(|_| wrong())?;
    number.checked_mul(millis).map(Duration::from_millis).ok_or_else(wrong)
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
        for (text, millis) in [("500ms", 500), ("30s", 30_000), ("5m", 300_000), ("0s", 0)] {
            assert_eq!(span(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for bad in ["", "30", "s", "-1s", "1.5s", "1 s", "1w", "99999999999999999999d"] {
            assert!(span(bad).is_err(), "{bad}");
        }
    }
}
