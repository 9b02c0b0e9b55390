//! Runs the [rollback check](holdfast_consensus::duty::rollback) of group 0 before its replica starts.

use super::{Directory, Event, Startup, remembered};
use crate::clock;
use crate::copies::waiting_reason;
use crate::handle::state::Phase;
use crate::host_core::rollback_reason;
use crate::log_limiter::LogLimiter;
use crate::peer::reach;
use holdfast_consensus::duty::rollback::{RollbackCheck, Wait};
use holdfast_consensus::{MemberId, Micros, Recovered};
use std::path::Path;
use std::time::Duration;

/// What a start on this directory would wait for without a time limit, because it is a copy.
#[must_use]
pub fn wait_of_copy(dir: &Path, member: MemberId, recovered: &Recovered) -> Option<String> {
    let is_copy = match remembered::read(dir) {
        Ok(file) => file.is_copy,
        Err(why) => return Some(why.to_string()),
    };
    let check = RollbackCheck::start(0, member, recovered, 0, is_copy)?;
    match check.wait(Micros::MAX)? {
        Wait::Voters(names) => Some(waiting_reason(&names)),
        Wait::AtMost(_) => None,
    }
}

impl Startup {
    /// Waits for the other voters' hellos, and fences the member if their records show state that
    /// its directory has lost. Returns false if the host was asked to stop first.
    pub(super) async fn check_for_rollback<D: Directory>(
        &self,
        directory: &mut D,
    ) -> Result<bool, D::Error> {
        let host = &self.host;
        let check = RollbackCheck::start(
            clock::now(),
            directory.identity().member,
            &directory.recovered(),
            1000 * host.settings.timing.election_max_ms,
            self.remembered.is_copy,
        );
        let Some(mut check) = check else { return Ok(true) };
        let log_limiter = LogLimiter::default();
        let mut asked_at = clock::instant();
        loop {
            if let Some(why) = check.verdict(&host.peers.told()) {
                let why = rollback_reason(&why);
                tracing::error!("{why}");
                host.peers.present_doubt(0, true);
                directory.fence(&why)?;
                break;
            }
            let within = match check.wait(clock::now()) {
                None => break,
                Some(Wait::AtMost(remaining)) => Duration::from_micros(remaining),
                Some(Wait::Voters(names)) => {
                    if let Some(file) = self.remembered.read_again(&host.settings.data_dir) {
                        tracing::info!(
                            "`peers` is intact again, so this data directory is no copy"
                        );
                        file.restore_records(&host.peers);
                        host.copied_groups.retain(&file.contents.copied_groups);
                        host.peers.present_doubt(0, false);
                        check.clear_copy();
                        continue;
                    }
                    let missed = reach::unreachable_hint(&host.peers.missed());
                    self.report(&log_limiter, waiting_reason(&names) + &missed, false);
                    // A peer that was a copy itself may have caught up since its last hello.
                    if clock::since(asked_at) >= super::UPDATE_EVERY {
                        asked_at = clock::instant();
                        host.peers.repeat_handshakes(super::UPDATE_EVERY);
                    }
                    super::UPDATE_EVERY
                }
            };
            match self.next_event(within).await {
                Some(Event::Hello { hello, is_witness }) => check.heard(&hello, is_witness),
                Some(Event::Stop) => return Ok(false),
                Some(Event::Gone(_)) | None => {}
            }
        }
        host.copied_groups.set_floor(0, check.vote_floor());
        host.primary.state.update(|published| published.phase = Phase::Starting);
        Ok(true)
    }
}
