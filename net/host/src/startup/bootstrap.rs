//! Waits until an empty directory bootstraps or joins a cluster.

use super::{Directory, Event, Startup, UPDATE_EVERY};
use crate::clock;
use crate::error::HostError;
use crate::log_limiter::LogLimiter;
use crate::peer::reach;
use crate::wording::Advice;
use holdfast_consensus::bootstrap::{Bootstrap, Step, first_epoch};
use holdfast_consensus::duty::rollback::LISTEN_ALONE;
use holdfast_consensus::{ClusterId, MemberId, Membership};
use std::time::Duration;

impl Startup {
    pub(super) fn bootstrap_for(&self, member: MemberId) -> Bootstrap {
        let settings = &self.host.settings;
        Bootstrap::new(&settings.name, member, &settings.bootstrap)
            .restoring(self.backup.clone())
            .awaiting(self.restore.clone())
    }

    /// Returns true once the directory belongs to a cluster, and false if the host was asked to stop first.
    pub(super) async fn bootstrap<D: Directory, E: From<D::Error> + From<HostError>>(
        &self,
        directory: &mut D,
        on_bootstrap: impl FnOnce(),
    ) -> Result<bool, E> {
        let (settings, log_limiter) = (&self.host.settings, LogLimiter::default());
        let mut bootstrap = self.bootstrap_for(directory.identity().member);
        let mut step = bootstrap.step();
        // A single initial member may have bootstrapped before and lost its directory. Members that joined it still
        // dial its address, so it listens for them before it creates a second cluster there.
        let is_alone = matches!(step, Step::Found { .. });
        let listens_until =
            clock::instant() + Duration::from_micros(if is_alone { LISTEN_ALONE } else { 0 });
        loop {
            let listens = Some(clock::until(listens_until)).filter(|left| !left.is_zero());
            match step {
                Step::Found { .. } if listens.is_some() => {}
                Step::Found { membership } => {
                    on_bootstrap();
                    return self.create(directory, membership).map(|()| true);
                }
                Step::Adopt { cluster, epoch } => {
                    let first = bootstrap.first_configuration();
                    if first.is_some() {
                        on_bootstrap();
                    }
                    directory.join(cluster, epoch, first)?;
                    tracing::info!(%cluster, "joined cluster {cluster}");
                    self.announce(cluster, epoch, first.cloned().unwrap_or_default());
                    return Ok(true);
                }
                Step::Wait { missing } => {
                    let missed = reach::unreachable_hint(&self.host.peers.missed());
                    self.report(&log_limiter, self.waiting_for(&missing) + &missed, false);
                }
                // This is no error for a host that waits to be added.
                Step::Refuse(problem) => {
                    let is_error = !settings.bootstrap.is_empty() && self.restore.is_none();
                    self.report(&log_limiter, self.host.explain(&problem), is_error)
                }
                Step::Stranger(problem) => {
                    self.report(&log_limiter, self.host.explain(&problem), true)
                }
            }
            step = match self.next_event(listens.unwrap_or(UPDATE_EVERY)).await {
                Some(Event::Hello { hello, .. }) => bootstrap.hello(&hello),
                Some(Event::Gone(name)) => {
                    bootstrap.gone(&name);
                    bootstrap.step()
                }
                Some(Event::Stop) => return Ok(false),
                None => bootstrap.step(),
            };
        }
    }

    fn create<D: Directory, E: From<D::Error> + From<HostError>>(
        &self,
        directory: &mut D,
        membership: Membership,
    ) -> Result<(), E> {
        let mut id = [0; 16];
        clock::fill_random(&mut id).map_err(HostError::Random)?;
        let cluster = ClusterId(u128::from_le_bytes(id));
        let epoch = first_epoch(cluster, &membership);
        directory.create(cluster, epoch, membership.clone())?;
        tracing::info!(%cluster, "bootstrapped cluster {cluster}");
        // A restore uses another epoch.
        self.announce(cluster, directory.identity().epoch, membership);
        Ok(())
    }

    /// Tells the peers that this host belongs to a cluster now.
    fn announce(&self, cluster: ClusterId, epoch: u64, membership: Membership) {
        self.host.peers.present(true, |me| {
            (me.cluster, me.epoch, me.initial_members, me.membership) =
                (cluster, epoch, None, membership);
        });
    }

    fn waiting_for(&self, missing: &[String]) -> String {
        if let Some(restore) = &self.restore {
            return restore.waiting.clone();
        }
        let settings = &self.host.settings;
        match (settings.bootstrap.first(), missing) {
            (None, _) => settings.front_end.advise(Advice::AwaitJoin),
            (Some(first), []) => {
                format!("all members are here; waiting for {first} to form the cluster")
            }
            (Some(_), _) => format!("waiting for {} to form a cluster", missing.join(", ")),
        }
    }
}
