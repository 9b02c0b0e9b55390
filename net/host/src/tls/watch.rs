//! Looks after the files while the node runs.

use super::{Security, expiry};
use crate::clock;
use crate::metrics::Metrics;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// How often the files are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(5);
const RELOADS: &str = "holdfast_tls_reloads_total";

/// What a look found.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Asked {
    /// It was time.
    ByTheClock,
    /// Somebody sent SIGHUP.
    BySignal,
}

/// Reads the files again when they change, every few seconds and optionally on SIGHUP. Warns before they expire.
pub(crate) async fn run(security: Arc<Security>, metrics: Arc<Metrics>, on_sighup: bool) {
    let mut hangup = on_sighup.then(|| signal(SignalKind::hangup()).ok()).flatten();
    let mut bad_before = false;
    loop {
        security.tell_of_expiry(clock::wall_millis() / 1000);
        let asked = tokio::select! {
            () = tokio::time::sleep(LOOK_EVERY) => Asked::ByTheClock,
            () = next(hangup.as_mut()) => Asked::BySignal,
        };
        let looking = Arc::clone(&security);
        // A file may lie on a disk that hangs.
        let looked = tokio::task::spawn_blocking(move || looking.look()).await;
        let Ok(looked) = looked else { continue };
        match looked {
            Ok(new) => {
                bad_before = false;
                security.said.over("files");
                if new {
                    metrics.count(RELOADS, "result", "taken");
                    let until = security.until(clock::wall_millis() / 1000);
                    tracing::info!(
                        "the certificates have changed and are used for new connections{until}"
                    );
                    security.warnings().iter().for_each(|text| tracing::warn!("{text}"));
                }
            }
            // Certificate and key are replaced one after the other: a pair that does not fit yet is no news.
            Err(_) if !bad_before && asked == Asked::ByTheClock => bad_before = true,
            Err(bad) => {
                bad_before = true;
                let text = bad.to_string();
                if asked == Asked::BySignal || security.said.is_due("files", &text) {
                    metrics.count(RELOADS, "result", "refused");
                    tracing::warn!("certificate reload failed, keeping the previous files: {text}");
                }
            }
        }
    }
}

async fn next(hangup: Option<&mut tokio::signal::unix::Signal>) {
    let heard = match hangup {
        Some(hangup) => hangup.recv().await,
        None => None,
    };
    if heard.is_none() {
        std::future::pending().await
    }
}

impl Security {
    fn tell_of_expiry(&self, now: u64) {
        for expiry in self.expiry() {
            match expiry.warning(now) {
                // The text changes with the time: the file is what it is about.
                Some(text) if self.said.is_due(&expiry.file, "") => tracing::warn!("{text}"),
                Some(_) => {}
                None => self.said.over(&expiry.file),
            }
        }
    }

    /// How long this node's certificate is valid.
    fn until(&self, now: u64) -> String {
        let mine = self.expiry().into_iter().find(|expiry| expiry.what == "certificate");
        mine.map_or_else(String::new, |mine| {
            format!(
                "; this node's certificate expires in {}",
                expiry::span(mine.until.saturating_sub(now))
            )
        })
    }
}
