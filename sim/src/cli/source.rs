//! What a command replays or shrinks: a seed or the file of a tape.

use super::{ENVIRONMENT, Exit, USAGE, fail, parse_profile};
use clap::Args;
use holdfast_sim::broker::Mode;
use holdfast_sim::campaign::Source;
use holdfast_sim::profile::Profile;
use holdfast_sim::scenario;
use holdfast_sim::tape::{Play, Tape};

/// Selects the kind of run that a seed or tape describes.
#[derive(Args)]
pub(crate) struct Origin {
    /// The mix of cluster sizes, faults and workloads for a seed.
    #[arg(long, default_value = "default", value_parser = parse_profile)]
    pub(crate) profile: Profile,
    /// Run the seed in this scenario (see `scenario list`).
    #[arg(long, value_parser = parse_scenario, conflicts_with = "profile")]
    scenario: Option<&'static str>,
    /// What a scenario's brokers check before they destroy data: `off`, `local`, `leader` or `on`.
    /// Overrides the tape's setting. The default for a seed is `on`, the deletion guard.
    #[arg(long, value_parser = parse_mode)]
    guard: Option<Mode>,
}

/// Reads the name of a mode.
pub(crate) fn parse_mode(name: &str) -> Result<Mode, String> {
    Mode::named(name)
        .ok_or_else(|| format!("unknown guard mode; expected one of {}", Mode::NAMES.join(", ")))
}

fn parse_scenario(name: &str) -> Result<&'static str, String> {
    let found = scenario::named(name).map(|found| found.name);
    found.ok_or_else(|| {
        "unknown scenario; run `holdfast-sim scenario list` to see the names".to_owned()
    })
}

/// Reads `17`, `seed:17` or the path of a tape; reports what is wrong with it.
pub(crate) fn source(text: &str, origin: &Origin) -> Exit<Source> {
    let usage_error = |why: &str| fail(USAGE, format!("{text}: {why}"));
    if let Ok(seed) = text.strip_prefix("seed:").unwrap_or(text).parse() {
        let mode = origin.guard.unwrap_or(Mode::On);
        return match origin.scenario.and_then(|name| Play::of(name, mode)) {
            Some(play) => Ok(Source::Play(seed, play)),
            None if origin.guard.is_some() => Err(usage_error(
                "--guard applies only to scenarios; add --scenario, or remove --guard",
            )),
            None => Ok(Source::Seed(seed, origin.profile)),
        };
    }
    if origin.scenario.is_some() {
        return Err(usage_error(
            "--scenario cannot be used with a tape, which names its own scenario; remove \
             --scenario",
        ));
    }
    let read = std::fs::read_to_string(text).map_err(|e| {
        fail(ENVIRONMENT, format!("{text}: {e}; expected a seed or the path of a tape file"))
    })?;
    let mut tape = Tape::parse(&read).map_err(|e| fail(USAGE, format!("{text}: {e}")))?;
    match (&mut tape.play, origin.guard) {
        (Some(play), Some(guard)) => *play = play.guarded(guard),
        (None, Some(_)) => {
            return Err(usage_error(
                "--guard applies only to scenarios, and this tape has none; remove --guard",
            ));
        }
        (_, None) => {}
    }
    Ok(Source::Tape(tape))
}
