//! The figures for status and metrics that come from the disk. They need no quorum.

use super::Node;
use holdfast_consensus::{Membership, Micros};
use holdfast_controller::ownership::Ownership;
use holdfast_controller::records::InvalidGoals;
use holdfast_env as env;
use holdfast_fsm::records::{Owner, VolumeId};
use holdfast_host::clock;
use holdfast_log::disk::atomic_file;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

/// Holds the cluster id and the Unix time of the last export.
const EXPORTED: &str = "exported";
/// Anyone may request metrics, so a survey is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u64 = 10;
/// The longest wait for the disk. A survey that takes longer serves a later caller.
const TIMEOUT: Duration = Duration::from_millis(400);

#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The number of partitions on each volume.
    owned: BTreeMap<Owner, u64>,
    /// The Unix time at which this node last completed an export of this cluster, or zero.
    pub exported_at: u64,
    pub(super) invalid_goals: Option<InvalidGoals>,
}

#[derive(Default)]
pub(super) struct Cache {
    last: Option<Result<Survey, String>>,
    due_at: Micros,
}

#[doc(hidden)]
impl Node {
    fn survey_cache(&self) -> MutexGuard<'_, Cache> {
        self.survey.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A recent survey. It is empty until the store is open.
    pub async fn survey(self: &Arc<Self>) -> Result<Survey, String> {
        let (node, started) = (Arc::clone(self), clock::now());
        let refresh = async move {
            {
                let mut cache = node.survey_cache();
                if started < cache.due_at {
                    return;
                }
                cache.due_at = Micros::MAX;
            }
            let reader = Arc::clone(&node);
            let read = env::blocking(move || reader.read_survey().map_err(|e| e.to_string()));
            let last = Some(read.await.unwrap_or_else(|e| Err(e.to_string())));
            let due_at = started + PAUSE_FACTOR * clock::now().saturating_sub(started);
            *node.survey_cache() = Cache { last, due_at };
        };
        if env::timeout(TIMEOUT, env::spawn(refresh)).await.is_err() {
            tracing::debug!("counting the partitions takes more than {TIMEOUT:?}");
        }
        self.survey_cache()
            .last
            .clone()
            .unwrap_or_else(|| Err("the count is not complete yet".into()))
    }

    fn read_survey(&self) -> Result<Survey, Box<dyn Error>> {
        let Some(view) = self.view() else { return Ok(Survey::default()) };
        let text = atomic_file::read(&env::open_disk(&self.config.data_dir)?, EXPORTED, 1 << 10)?;
        let text = String::from_utf8_lossy(text.as_deref().unwrap_or_default());
        let time = text.strip_prefix(&self.peers().me().cluster.to_string());
        let exported_at = time.and_then(|it| it.trim().parse().ok()).unwrap_or(0);
        Ok(Survey {
            owned: Ownership::read(view, &Membership::default())?.owned,
            exported_at,
            invalid_goals: InvalidGoals::find(view)?,
        })
    }

    /// The number of partitions on volumes that no connected voter has, by node name.
    pub fn stranded(&self, survey: &Survey) -> BTreeMap<String, u64> {
        let (me, peers) = (self.peers().me(), self.peers().known_peers());
        let connected = peers.values().filter(|it| it.connections > 0).map(|it| &it.hello);
        let voters = connected.chain([&me]).filter(|it| me.membership.is_voter(it.member));
        let live = Vec::from_iter(
            voters.map(|it| Owner { node: it.name.clone(), volume: VolumeId(it.volume) }),
        );
        let mut stranded = BTreeMap::new();
        for (owner, count) in survey.owned.iter().filter(|(owner, _)| !live.contains(owner)) {
            *stranded.entry(owner.node.clone()).or_default() += count;
        }
        stranded
    }

    /// Records that an export is complete. It is no entry, because a backup must not change the state.
    pub async fn record_export(&self) {
        let text = format!("{} {}\n", self.peers().me().cluster, clock::wall_millis() / 1000);
        let (dir, unlocked) =
            (self.config.data_dir.clone(), Arc::clone(&self.unlocked).read_owned().await);
        let write = move || match *unlocked {
            true => Ok(()),
            false => atomic_file::replace(&env::open_disk(&dir)?, EXPORTED, text.as_bytes()),
        };
        let why = match env::timeout(TIMEOUT, env::blocking(write)).await {
            Ok(Ok(Ok(()))) => return,
            Ok(Ok(Err(why))) => why.to_string(),
            Ok(Err(why)) => why.to_string(),
            Err(why) => why.to_string(),
        };
        tracing::warn!("cannot record the time of an export: {why}");
    }
}
