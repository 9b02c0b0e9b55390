//! Chooses the features on which a seed spends most of its calls.

use holdfast_sim::choices::Choices;

/// A part of the service, with its own families of calls.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Feature {
    Keys,
    History,
    Topics,
    Streams,
    Exports,
    Access,
    Brokers,
    Remotes,
    Status,
    Operations,
}

/// Each feature with its name on a tape, and its weight as the third feature of a seed.
const FEATURES: [(Feature, &str, u64); 10] = [
    (Feature::Keys, "on-keys", 2),
    (Feature::Topics, "on-topics", 2),
    (Feature::Remotes, "on-remotes", 0),
    (Feature::Streams, "on-streams", 2),
    (Feature::Exports, "on-exports", 0),
    (Feature::Brokers, "on-brokers", 0),
    (Feature::Status, "on-status", 0),
    (Feature::Operations, "on-operations", 0),
    (Feature::History, "on-history", 4),
    (Feature::Access, "on-access", 2),
];

/// A round-robin tournament: five turns in a row have every feature, and nine such rounds have every pair.
const fn pair(turn: usize) -> [usize; 2] {
    let (games, rounds) = (FEATURES.len() / 2, FEATURES.len() - 1);
    let (round, game) = (turn / games, turn % games);
    [(round + game) % rounds, if game == 0 { rounds } else { (round + rounds - game) % rounds }]
}

/// The features that a seed uses at all: its focus, those whose data the focus needs, and some others.
pub(crate) fn used(choices: &mut Choices, focus: &[Feature]) -> Vec<Feature> {
    use Feature::{
        Access, Brokers, Exports, History, Keys, Operations, Remotes, Status, Streams, Topics,
    };
    let share = |feature, of: &Feature| match (feature, *of) {
        (Topics, Remotes | Operations | Brokers | Exports | Status)
        | (Keys, Exports | History)
        | (Streams, Exports) => 1000,
        (Access, _) => 700,
        (Streams, Operations | Status) | (History, Keys | Exports) => 500,
        (Streams, _) => 150,
        _ => 350,
    };
    let mut is_used = |feature, name: &'static str| {
        let share = focus.iter().map(|of| share(feature, of)).max().unwrap_or(0);
        focus.contains(&feature) || choices.chance(&name["on-".len()..], share)
    };
    FEATURES.into_iter().filter(|it| is_used(it.0, it.1)).map(|it| it.0).collect()
}

/// Draws the pair of this turn and usually a third feature. A tape has those that it lists.
pub(crate) fn draw(choices: &mut Choices, turn: u64) -> Vec<Feature> {
    let pair = pair(usize::try_from(turn).expect("turns wrap around"));
    let third = choices.among("third", &FEATURES.map(|(_, name, weight)| (name, weight)));
    let all = FEATURES.iter().enumerate();
    let chosen = all.filter(|(at, it)| choices.observe(it.1, pair.contains(at) || *at == third));
    chosen.map(|(_, it)| it.0).collect()
}
