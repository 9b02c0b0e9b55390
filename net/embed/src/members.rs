//! Membership changes and leadership transfers.

use crate::error::{Error, ErrorKind, Remedy};
use crate::host::Host;
use holdfast_durable::internal::version_of;
use holdfast_durable::replicated::Replicated;
use holdfast_host::internal::{AdminError, Operation};

impl<A: Replicated> Host<A> {
    /// Adds the node `name` as a voter once it has caught up, or promotes the learner `name`. Start a new node with an
    /// empty directory, and with a member in its [`initial_members`](crate::Builder::initial_members).
    ///
    /// Like every membership change, it works on any member and continues when the leader changes.
    ///
    #[doc = example!("join")]
    ///
    /// # Errors
    /// - [`ErrorKind::Unknown`] if the change is not complete in time. It is safe to retry, which continues it.
    /// - [`ErrorKind::OlderMember`] if the node is older than every member, or than a committed command.
    /// - [`ErrorKind::Invalid`] if the change is not possible.
    /// - [`ErrorKind::Stopped`] if this member stops. The change may have started; repeat it on another member.
    pub async fn join(&self, name: &str) -> Result<(), Error> {
        self.administer(Operation::Join, name).await
    }

    /// Adds the node `name` as a learner, which replicates the state but does not vote. A voter stays a voter.
    ///
    /// # Errors
    /// As [`Host::join`].
    pub async fn join_as_learner(&self, name: &str) -> Result<(), Error> {
        self.administer(Operation::JoinAsLearner, name).await
    }

    /// Removes a member, whether or not it runs. It may be the leader or this member. A removed member stops itself, and
    /// keeps its directory.
    ///
    /// # Errors
    /// As [`Host::join`]. [`ErrorKind::Invalid`] if `name` is the last voter or is not a member, which includes a retry
    /// after the removal has completed.
    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        self.administer(Operation::Remove, name).await
    }

    /// Replaces a member that has lost its directory. Start it under the same name with an empty directory, and call this
    /// on another member. If the member works and no empty node has its name, this succeeds without a change.
    ///
    /// # Errors
    /// As [`Host::join`].
    pub async fn replace(&self, name: &str) -> Result<(), Error> {
        self.administer(Operation::Replace, name).await
    }

    /// Makes the voter `name` the leader. Commands wait during the transfer.
    ///
    #[doc = example!("transfer")]
    ///
    /// # Errors
    /// As [`Host::join`]. [`ErrorKind::Invalid`] if `name` is not a voter.
    pub async fn transfer(&self, name: &str) -> Result<(), Error> {
        self.administer(Operation::Transfer, name).await
    }

    async fn administer(&self, operation: Operation, name: &str) -> Result<(), Error> {
        if operation == Operation::Replace
            && name == self.name()
            && self.inner.status().replica.is_none()
        {
            let why = format!(
                "{name} cannot replace itself; keep it running, and make this call on another member"
            );
            return Err(Error::new(ErrorKind::Invalid, why));
        }
        let Err(error) = self.inner.admin().run(operation, name, self.timeout).await else {
            return Ok(());
        };
        let action = match operation {
            Operation::Join | Operation::JoinAsLearner => "add",
            Operation::Remove => "remove",
            Operation::Replace => "replace",
            Operation::Transfer => "transfer leadership to",
        };
        let (kind, message) = match error {
            AdminError::Incomplete(_) if self.inner.status().is_ending() => {
                return Err(self.ended().await);
            }
            AdminError::Incomplete(why) => (
                ErrorKind::Unknown,
                format!(
                    "the request to {action} {name} timed out, and a retry continues it: {why}"
                ),
            ),
            AdminError::Rejected(why) => {
                (ErrorKind::Invalid, format!("cannot {action} {name}: {why}"))
            }
            AdminError::TooOld(needed) => {
                let version = version_of(needed).unwrap_or(0);
                let message = format!(
                    "cannot {action} {name}: it runs another application, or a build that is older than the members', \
                     which need application version {version} with all of its commands; run their build there"
                );
                let remedy = Remedy::Upgrade { member: name.to_owned() };
                return Err(Error::new(ErrorKind::OlderMember, message).with_remedy(Some(remedy)));
            }
        };
        Err(Error::new(kind, message).idempotent())
    }
}
