//! The background task of an application: upgrades, and comparisons of the members' states.

use crate::clock;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use crate::proposer::Proposer;
use crate::upgrade;
use holdfast_consensus::Term;
use holdfast_durable::View;
use holdfast_durable::application::Application;
use holdfast_env as env;
use std::sync::Arc;
use std::time::Duration;

/// Completes rolling upgrades, and compares the members' states at this interval, until the host stops.
pub(crate) async fn maintain<A: Application>(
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

async fn compare<A: Application>(
    host: &HostCore,
    view: &View<A>,
    term: Term,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let proposer = || Proposer::new(host, view, Some(term), host.settings.write_timeout);
    let capture = proposer().current_gate().await?.capture(host.request_id())?;
    proposer().propose(capture).await?;
    // The second entry waits for the hash. Give the followers twice the time that it takes here.
    let (started, local, nonce) = (clock::now(), view.clone(), host.request_id());
    let entry =
        env::blocking(move || local.comparison(nonce)).await.map_err(|error| error.to_string())?;
    env::sleep(Duration::from_micros(clock::now().saturating_sub(started))).await;
    proposer().propose(entry.ok_or("an upgrade is in progress")?).await?;
    Ok(())
}
