//! The background task of an application: upgrades, and comparisons of the members' states.

use crate::clock;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use crate::proposer::Proposer;
use crate::upgrade;
use bytes::Bytes;
use holdfast_consensus::{Index, Term};
use holdfast_durable::View;
use holdfast_durable::internal::{expected_hash, named_compare};
use holdfast_durable::protocol::Protocol;
use holdfast_env as env;
use std::sync::Arc;
use std::time::Duration;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Completes rolling upgrades, and compares the members' states at this interval, until the host stops.
pub(crate) async fn maintain<A: Protocol>(
    host: Arc<HostCore>,
    view: View<A>,
    interval: Option<Duration>,
) {
    let is_compared = interval.is_some_and(|interval| interval != Duration::MAX);
    let repeat = async {
        let mut compared = Vec::new();
        loop {
            // Hashing reads the whole state, so the pause grows by a second per megabyte.
            let by_size = Duration::from_micros(view.summary().checkpoint_bytes);
            env::sleep(interval.unwrap_or_default().max(by_size)).await;
            // Another build may read an unchanged state differently.
            let builds = host.member_builds();
            let is_due =
                (!view.summary().is_compared || builds != compared) && !view.needs_initial();
            if let Some(term) = host.primary.state.get().led_term().filter(|_| is_due) {
                match compare(&host, &view, term).await {
                    Ok(()) => compared = builds,
                    Err(error) => {
                        tracing::info!("the comparison of the states is postponed: {error}")
                    }
                }
            }
        }
    };
    tokio::select! {
        biased;
        _ = host.primary.state.wait_for(Published::is_ending) => {}
        () = upgrade::run(&host, &view, is_compared) => {}
        _ = repeat, if interval.is_some() => {}
    }
}

async fn compare<A: Protocol>(host: &HostCore, view: &View<A>, term: Term) -> Result<(), Failure> {
    let proposer = || Proposer::new(host, view, Some(term), host.settings.write_timeout);
    let capture = proposer().current_gate().await?.capture(host.request_id())?;
    proposer().propose(capture).await?;
    // The second entry waits for the hash. Give the followers twice the time that it takes here.
    let (started, local, nonce) = (clock::now(), view.clone(), host.request_id());
    let entry =
        env::blocking(move || local.comparison(nonce)).await.map_err(|error| error.to_string())?;
    let took = Duration::from_micros(clock::now().saturating_sub(started));
    let entry = match view.summary().export_hash {
        Some((at, _)) => compare_databases(host, view, at, took).await?,
        None => {
            env::sleep(took).await;
            entry.ok_or("an upgrade is in progress")?
        }
    };
    proposer().propose(entry).await?;
    Ok(())
}

/// A member can lose the hash of its database in a restart, so the leader asks which hash a majority has.
async fn compare_databases<A: Protocol>(
    host: &HostCore,
    view: &View<A>,
    at: Index,
    export_time: Duration,
) -> Result<Bytes, Failure> {
    let proposer = Proposer::new(host, view, None, host.settings.write_timeout + 2 * export_time);
    let answers = upgrade::collect(host, view, &proposer, at).await?;
    for (build, hash) in &answers {
        if let Err(why) = hash {
            tracing::warn!("the database of {} is not compared: {why}", build.name);
        }
    }
    let hashes = Vec::from_iter(answers.iter().map(|(_, hash)| hash.clone().ok()));
    let is_majority = |positions: &[usize]| {
        proposer.is_majority(|member| positions.iter().any(|at| answers[*at].0.member == member))
    };
    let expected = expected_hash(&hashes, is_majority)
        .ok_or("too few members have exported their databases")?;
    Ok(named_compare(at, expected, host.request_id()))
}
