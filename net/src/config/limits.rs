//! Numbers, and the ranges in which they make sense.

use super::{ConfigError, wrong};

/// Heartbeats and elections, in milliseconds.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Heartbeat interval.
    pub heartbeat_ms: u64,
    /// Shortest election timeout.
    pub election_min_ms: u64,
    /// Longest election timeout.
    pub election_max_ms: u64,
}

impl Timing {
    pub(super) fn new(
        heartbeat: Option<u64>,
        min: Option<u64>,
        max: Option<u64>,
    ) -> Result<Self, ConfigError> {
        let heartbeat_ms = at_least("heartbeat_ms", heartbeat, 50, 1)?;
        let election_min_ms = at_least("election_min_ms", min, 150, 1)?;
        if election_min_ms <= heartbeat_ms {
            return Err(wrong(
                "election_min_ms",
                format!(
                    "{election_min_ms} must be above heartbeat_ms {heartbeat_ms}, or every heartbeat is late; three times it is a good value"
                ),
            ));
        }
        let election_max_ms =
            at_least("election_max_ms", max, election_min_ms.saturating_mul(2), 1)?;
        if election_max_ms <= election_min_ms {
            return Err(wrong(
                "election_max_ms",
                format!(
                    "{election_max_ms} must be above election_min_ms {election_min_ms}, or candidates collide; twice it is a good value"
                ),
            ));
        }
        const LONGEST: u64 = 600_000;
        if election_max_ms > LONGEST && max.is_none() {
            let problem = format!(
                "{election_min_ms} is too long, since election_max_ms is twice that; give {} at most",
                LONGEST / 2
            );
            return Err(wrong("election_min_ms", problem));
        }
        if election_max_ms > LONGEST {
            return Err(wrong(
                "election_max_ms",
                format!("{election_max_ms} is above ten minutes ({LONGEST}); give a smaller value"),
            ));
        }
        Ok(Self { heartbeat_ms, election_min_ms, election_max_ms })
    }
}

pub(super) fn at_least(
    key: &str,
    value: Option<u64>,
    default: u64,
    least: u64,
) -> Result<u64, ConfigError> {
    let value = value.unwrap_or(default);
    if value < least {
        return Err(wrong(key, format!("{value} is too small; give at least {least}")));
    }
    Ok(value)
}

pub(super) fn segment_bytes(value: Option<u64>) -> Result<u64, ConfigError> {
    const KEY: &str = "segment_bytes";
    let value = at_least(KEY, value, 16 << 20, 64 << 10)?;
    if !value.is_multiple_of(4096) || value > 1 << 30 {
        return Err(wrong(
            KEY,
            format!("{value} is not a multiple of 4096 up to 1073741824; 16777216 is a good value"),
        ));
    }
    Ok(value)
}

pub(super) fn scrub_mib_per_s(value: Option<u64>) -> Result<u64, ConfigError> {
    const MOST: u64 = 1024;
    let value = value.unwrap_or(4);
    if value > MOST {
        let problem = format!("{value} is above {MOST}; 4 is a good value, and 0 turns it off");
        return Err(wrong("scrub_mib_per_s", problem));
    }
    Ok(value)
}
