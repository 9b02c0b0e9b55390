//! The commands, one file for each, and what they share.

pub(crate) mod check_history;
pub(crate) mod crash_explore;
pub(crate) mod damage;
pub(crate) mod evidence;
pub(crate) mod explore;
pub(crate) mod flip_every_byte;
pub(crate) mod mutants;
pub(crate) mod play;
pub(crate) mod replay;
pub(crate) mod run;
pub(crate) mod scenario;
pub(crate) mod shrink;
pub(crate) mod source;
pub(crate) mod tla;
pub(crate) mod trace;
mod usage;
mod watchdog;

pub(crate) use holdfast_sim::campaign::{driver::parse_seeds, parse_seconds};
use holdfast_sim::profile::{PROFILES, Profile};
use std::io::Write;
use std::process::ExitCode;

/// Exit status of a check that failed.
pub(crate) const FAILED: u8 = 1;
/// Exit status of an invalid command line.
const USAGE: u8 = 2;
/// Exit status of an I/O error, such as an unreadable file.
pub(crate) const ENVIRONMENT: u8 = 3;

/// How a command ends. An error has already been reported.
pub(crate) type Exit<T = ()> = Result<T, ExitCode>;

/// Reports an error, and returns its exit status.
fn fail(status: u8, why: impl std::fmt::Display) -> ExitCode {
    eprintln!("{why}");
    ExitCode::from(status)
}

/// Ends a command whose check has passed or failed.
fn passed(has_passed: bool) -> Exit {
    if has_passed { Ok(()) } else { Err(ExitCode::from(FAILED)) }
}

/// Parses a positive count.
pub(crate) fn parse_count(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("must be 1 or more".to_owned()),
        Ok(count) => Ok(count),
        Err(e) => Err(format!("{e}; expected 1 or more")),
    }
}

/// Like [`parse_seconds`], but rejects zero.
pub(crate) fn parse_positive_seconds(text: &str) -> Result<u64, String> {
    match parse_seconds(text)? {
        0 => Err("must be 1s or more".to_owned()),
        seconds => Ok(seconds),
    }
}

/// Reads the name of a profile.
pub(crate) fn parse_profile(name: &str) -> Result<Profile, String> {
    Profile::named(name)
        .ok_or_else(|| format!("unknown profile; expected one of {}", PROFILES.join(", ")))
}

/// Returns the flag to append to a command to select this profile.
pub(crate) fn flag(profile: Profile) -> &'static str {
    match profile {
        Profile::Default => "",
        Profile::Calm => " --profile calm",
        Profile::Load => " --profile load",
    }
}

/// Converts microseconds to seconds for display.
#[expect(clippy::cast_precision_loss, reason = "figures for people")]
pub(crate) fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

/// Rejects `--changes` for runs with fixed membership, so that a campaign does not appear to cover
/// changes.
pub(crate) fn may_change(changes: bool, profile: Profile, groups: usize) -> Exit {
    if changes && (profile != Profile::Default || groups > 1) {
        eprintln!(
            "--changes needs the `default` profile and a single group; remove --changes, \
             or --profile and --groups"
        );
        return Err(ExitCode::from(USAGE));
    }
    Ok(())
}

/// Writes to standard output, or reports why not.
pub(crate) fn print(text: &str) -> Exit {
    std::io::stdout()
        .write_all(text.as_bytes())
        .map_err(|e| fail(ENVIRONMENT, format!("cannot write to standard output: {e}")))
}

/// Writes a file (`-` for standard output), or reports why not.
pub(crate) fn write_file(path: &str, text: &str) -> Exit {
    if path == "-" {
        return print(text);
    }
    std::fs::write(path, text).map_err(|e| fail(ENVIRONMENT, format!("{path}: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_limits_accept_a_unit() {
        assert_eq!(
            ["0", "90", "90s", "5m", "2h"].map(parse_seconds),
            [0, 90, 90, 300, 7200].map(Ok)
        );
        for bad in ["", "s", "5ms", "1.5m", "-1", "18446744073709551615h"] {
            assert!(parse_seconds(bad).is_err(), "{bad}");
        }
        assert!(parse_positive_seconds("0m").is_err());
    }

    #[test]
    fn changes_flag_is_rejected_with_fixed_membership() {
        assert!(may_change(true, Profile::Default, 1).is_ok());
        assert!(may_change(false, Profile::Load, 2).is_ok());
        for (profile, groups) in [(Profile::Load, 1), (Profile::Calm, 1), (Profile::Default, 2)] {
            assert_eq!(may_change(true, profile, groups), Err(ExitCode::from(2)));
        }
    }

    #[test]
    fn invalid_seeds_and_counts_report_the_expected_form() {
        assert_eq!(parse_seeds("3..5"), Ok(3..5));
        assert_eq!(parse_seeds("7"), Ok(7..8));
        for bad in ["abc", "1..x", "5..5", "-1", ""] {
            let why = parse_seeds(bad).expect_err(bad);
            assert!(why.contains("a range A..B with A below B"), "{bad}: {why}");
        }
        assert_eq!(parse_count("2"), Ok(2));
        for bad in ["0", "x", "-1"] {
            let why = parse_count(bad).expect_err(bad);
            assert!(why.contains("1 or more"), "{bad}: {why}");
        }
    }
}
