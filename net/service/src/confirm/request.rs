//! Finds the stamp that a request refers to.

use holdfast_consensus::ClusterId;
use holdfast_controller::records::PartitionGoals;
use holdfast_fsm::{ReadError, View};
use holdfast_node::error::Error;
use holdfast_partitions::guard::Claim;
use holdfast_partitions::metadata::Evidence;
use holdfast_partitions::stamp::{ResourceKind, Stamp};
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfirmBody {
    kind: String,
    pub(super) name: String,
    incarnation: u64,
    /// The id of the cluster that the data was stored under, in hexadecimal. It defaults to the current one.
    cluster: Option<String>,
    /// The state epoch in which the incarnation was created, in hexadecimal. The node looks it up by default.
    epoch: Option<String>,
}

/// The parts of a stamp that a broker has named.
#[derive(Clone)]
pub(super) struct Subject {
    kind: ResourceKind,
    name: String,
    incarnation: u64,
    cluster: Option<ClusterId>,
    epoch: Option<u64>,
}

fn hexadecimal<T: TryFrom<u128>>(key: &str, text: &str) -> Result<T, Error> {
    let number = u128::from_str_radix(text, 16).ok().filter(|_| !text.starts_with('+'));
    let number = number.and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| Error::invalid(format!("{key}: {text:?} is not a valid hex id")))
}

impl ConfirmBody {
    pub(super) fn subject(self) -> Result<Subject, Error> {
        let kind = [ResourceKind::Topic, ResourceKind::Attachment, ResourceKind::Move]
            .into_iter()
            .find(|kind| kind.word() == self.kind);
        let kind = kind.ok_or_else(|| {
            Error::invalid(format!("kind: {:?} is not topic, attachment or move", self.kind))
        })?;
        let cluster = self.cluster.map(|text| hexadecimal("cluster", &text).map(ClusterId));
        let epoch = self.epoch.map(|text| hexadecimal("epoch", &text));
        Ok(Subject {
            kind,
            name: self.name,
            incarnation: self.incarnation,
            cluster: cluster.transpose()?,
            epoch: epoch.transpose()?,
        })
    }
}

impl Subject {
    /// Returns its stamp in the current state. The leader and the guard then compare that whole stamp.
    ///
    /// A restore continues above every index of the lost history, so the number alone selects the epoch. The data of
    /// another cluster gets this cluster's id only if that cluster is an ancestor.
    pub(super) fn resolve(self, view: &View) -> Result<Stamp, ReadError> {
        let state = view.held()?;
        let mut stamp = Stamp {
            cluster: self.cluster.unwrap_or(state.cluster),
            epoch: state.state_epoch,
            group: 0,
            kind: self.kind,
            name: self.name,
            incarnation: self.incarnation,
        };
        let evidence = Evidence::from(view.evidence(&Claim::Gone(stamp.clone()))?);
        let deleted = evidence.tombstones.iter().map(|tombstone| &tombstone.stamp);
        let known = deleted.chain(&evidence.live).find(|it| it.incarnation == stamp.incarnation);
        stamp.epoch = self.epoch.or(known.map(|it| it.epoch)).unwrap_or(state.state_epoch);
        let goals = PartitionGoals::read(view)?;
        if goals.may_continue_from(stamp.cluster, state.cluster, state.state_epoch) {
            return Ok(stamp.restored_in(state.cluster, state.state_epoch));
        }
        Ok(stamp)
    }
}
