//! Compares the retention of streams with a model.

use crate::common::streams::{Fixture, append, on_stream};
use holdfast_consensus::Micros;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::streams::{Change, Settings, StreamOperation};
use holdfast_fsm::view::{Events, Position};

/// Compares the stream with a model of event times and lengths.
#[test]
fn retention_by_age_and_size_matches_model() {
    for seed in 0..20 {
        let (mut random, mut settings) = (SplitMix64::new(seed), Settings::default());
        let (mut fixture, mut kept, mut version) = (Fixture::new(settings), Vec::new(), 0);
        for _ in 0..60 {
            fixture.1 += random.between(0, 4) * 500;
            if random.between(0, 5) == 0 {
                // Events that expired under the old settings are removed permanently.
                fixture.trim();
                retain(&mut kept, settings, fixture.1);
                let mut limit = |max| Some(random.between(0, max)).filter(|n| n % 4 > 0);
                let (retention_ms, retention_bytes) = (Some(limit(20)), Some(limit(3000)));
                let change = Change { retention_ms, retention_bytes, min_ack: None };
                settings = change.of(settings);
                fixture.apply(&on_stream(StreamOperation::Alter(change)));
            } else {
                let event = "e".repeat(usize::try_from(random.between(1, 9)).expect("small"));
                let count = usize::try_from(random.between(1, 129)).expect("small");
                fixture.apply(&append(Some(version), &vec![event.as_str(); count]));
                kept.extend(std::iter::repeat_n((fixture.1, event.len() as u64), count));
                version += count as u64;
            }
            fixture.trim();
            retain(&mut kept, settings, fixture.1);
            let Events { stream, events, .. } = fixture.read(&Position::After(0));
            let first = version + 1 - kept.len() as u64;
            assert!(events.iter().map(|event| event.version).eq(first..=version), "seed {seed}");
            let bytes = kept.iter().map(|(_, length)| length).sum();
            assert_eq!((stream.version, stream.trimmed, stream.bytes), (version, first - 1, bytes));
        }
        fixture.0.view().verify_digest().expect("digest and counts are those of the rows");
    }
}

fn retain(kept: &mut Vec<(Micros, u64)>, settings: Settings, now: Micros) {
    kept.retain(|(time, _)| settings.retention_ms.is_none_or(|ms| now < time + ms * 1000));
    let (mut newer, enough) = (0, settings.retention_bytes.unwrap_or(u64::MAX));
    let is_needed = |(_, length): &&(Micros, u64)| {
        newer += length;
        newer - length < enough
    };
    let needed = kept.iter().rev().take_while(is_needed).count();
    kept.drain(..kept.len() - needed);
}
