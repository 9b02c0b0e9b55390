//! The one list of a node's [alarms](holdfast_controller::alarms).

use super::Node;
use super::report::Kept;
use holdfast_controller::alarms::{Alarm, AlarmKind};
use holdfast_fsm::{DiskUsage, View};
use holdfast_partitions::plane::describe;
use std::sync::Arc;

const SEE_REPAIR: &str = "`holdfast partition repair` compares the copies of all nodes";
/// An alarm names at most this many partitions.
const NAMED_MAX: usize = 10;

#[doc(hidden)]
impl Node {
    /// The alarms of this node. They come from memory, so they need neither the disk nor a quorum.
    pub fn alarms(&self) -> Vec<Alarm> {
        let usage = self.view().and_then(View::disk_usage);
        let partitions = self.partition_alarms();
        let all = [
            (AlarmKind::Rival, self.host.rival_alarm()),
            (AlarmKind::DiskFull, self.lack_of_space().map(|why| disk_full(why, usage.as_ref()))),
            (AlarmKind::Corrupt, self.corruption()),
            (AlarmKind::LowSpace, usage.as_ref().and_then(shortage)),
            (AlarmKind::Quota, usage.as_ref().and_then(quota)),
            (AlarmKind::Missing, missing(&partitions.missing)),
            (AlarmKind::Quarantined, quarantine(&self.report().kept)),
            (AlarmKind::ShortTimers, self.short_timers()),
            (AlarmKind::UnreliableDisk, self.metrics().corruption().map(unreliable_disk)),
        ];
        let node = &self.config.name;
        all.into_iter()
            .filter_map(|(kind, text)| Some(Alarm { kind, node: node.clone(), text: text? }))
            .collect()
    }

    /// Why any of the node's groups waits for disk space.
    fn lack_of_space(&self) -> Option<String> {
        self.published().disk_full().or_else(|| {
            self.groups().statuses().iter().find_map(|status| {
                let why = status.replica.no_space.as_ref()?;
                Some(format!("the disk is full for group {}: {why}; free some space", status.group))
            })
        })
    }

    /// Describes the corrupt entries of the log, or the replicas' disagreement about the state.
    pub fn corruption(&self) -> Option<String> {
        let published = self.published();
        let damage = published.replica.as_ref().and_then(|replica| replica.damaged.as_ref());
        damage
            .map(|damage| format!("corrupt log entries: {}", damage.count))
            .or_else(|| self.dispute())
    }

    /// An alarm for each node with partitions on an unreachable disk. Such a node cannot report them itself.
    /// The same survey finds an invalid record of goals.
    pub async fn stranded_alarms(self: &Arc<Self>) -> Vec<Alarm> {
        // The remedy depends on the other members, so it is left to the next step.
        let describe = |(node, count): (String, u64)| {
            let text = format!("partitions stranded on a disk that no running member has: {count}");
            Alarm { kind: AlarmKind::Stranded, node, text }
        };
        let other = |text| Alarm { kind: AlarmKind::Other, node: self.config.name.clone(), text };
        match self.survey().await {
            Ok(survey) => {
                let invalid = survey.invalid_goals.as_ref().map(|why| other(why.to_string()));
                self.stranded(&survey).into_iter().map(describe).chain(invalid).collect()
            }
            Err(why) => vec![other(format!("cannot count stranded partitions: {why}"))],
        }
    }
}

fn missing(names: &[String]) -> Option<String> {
    let count = names.len();
    let named = names[..count.min(NAMED_MAX)].join(", ");
    (count > 0)
        .then(|| format!("missing partition directories: {count}, including {named}. {SEE_REPAIR}"))
}

fn quarantine(kept: &[Kept]) -> Option<String> {
    let quarantined = Vec::from_iter(kept.iter().filter(|it| it.quarantined));
    let first = quarantined.first()?;
    let named = Vec::from_iter(quarantined.iter().take(NAMED_MAX).map(|it| describe(&it.place)));
    Some(format!(
        "quarantined partition directories: {}, including {}. The first is kept because {}. \
         `holdfast status` on this node gives the reason for each",
        quarantined.len(),
        named.join(", "),
        first.why
    ))
}

fn disk_full(why: String, usage: Option<&DiskUsage>) -> String {
    match usage.and_then(move_set_aside) {
        Some(remedy) => format!("{why}. {remedy}"),
        None => why,
    }
}

fn shortage(usage: &DiskUsage) -> Option<String> {
    let [own_quota, live] = [usage.shortage?, usage.live].map(|bytes| bytes >> 20);
    let remedy = move_set_aside(usage)
        .unwrap_or_else(|| "Free space on its volume, or enlarge it".to_owned());
    Some(format!(
        "its disk has space for {own_quota} MiB of live data, and the cluster has {live} MiB. {remedy}"
    ))
}

fn quota(usage: &DiskUsage) -> Option<String> {
    (usage.live >= usage.quota).then(|| {
        let remedy =
            move_set_aside(usage).unwrap_or_else(|| "Enlarge the disks, or delete data".to_owned());
        format!(
            "the live data has reached the quota of {} MiB, so growth is rejected. {remedy}",
            usage.quota >> 20
        )
    })
}

fn move_set_aside(usage: &DiskUsage) -> Option<String> {
    let size = usage.set_aside.div_ceil(1 << 20);
    (size > 0)
        .then(|| format!("Move the {size} MiB that are set aside in its directory to another disk"))
}

fn unreliable_disk(what: &str) -> String {
    format!(
        "{what} was found corrupt. Check the disk. Once the node is healthy, a restart clears this alarm"
    )
}
