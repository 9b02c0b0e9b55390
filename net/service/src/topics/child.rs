//! Creating a topic together with its link.

use super::types::ParentLink;
use super::writes::{access_to_create, broken, creation, decode};
use super::{not_found, other_incarnation, wrong_tails};
use crate::idempotency::Committed;
use crate::{Context, Need, Service};
use holdfast_consensus::LogId;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation};
use holdfast_fsm::child::CreateChild;
use holdfast_fsm::policy::PolicyChange;
use holdfast_fsm::topics::{CreateWhole, TopicAnswer};
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::Error;

impl Service {
    /// Creates both or neither, and audits the result even if the client disconnects.
    pub(super) async fn create_child(
        &self,
        cx: &Context,
        child: CreateWhole,
        policy: PolicyChange,
        link: ParentLink,
        request: &[u8],
    ) -> Result<Committed, Error> {
        let ParentLink { parent, delay_ms, tails, parent_incarnation } = link;
        let command = CreateChild { child, parent, parent_incarnation, delay_ms, tails };
        let action =
            format!("create topic {} as a child of {}", command.child.topic.name, command.parent);
        let audit = self.audit(cx, [action.into()]);
        let result = self.propose_child(cx, &command, policy, request).await;
        audit.finish_command(&result);
        result
    }

    async fn propose_child(
        &self,
        cx: &Context,
        command: &CreateChild,
        policy: PolicyChange,
        request: &[u8],
    ) -> Result<Committed, Error> {
        let (name, parent) = (&command.child.topic.name, &command.parent);
        let (caller, deadline) = (cx.client(Need::Recent)?, cx.deadline(&self.node));
        caller.must(Access::Admin, Subject::Cluster)?;
        caller.must(access_to_create(&command.child), Subject::Topic(name))?;
        let command = CheckedCommand { policy, ..TopicOperation::Child(command.clone()).into() };
        command.validate().map_err(broken)?;
        let ticket = cx.key.ticket_of("create", &[request]);
        let committed = loop {
            // A link needs rights that are current, but the caller was authenticated as for any other new topic.
            let (earlier, ()) = self.read_for_write(ticket, deadline, |_| Ok(())).await?;
            cx.recheck(&self.node).await?;
            if let Some(earlier) = earlier {
                break decode(LogId::default(), earlier)?;
            }
            match self.propose_topic(cx, ticket, command.clone(), deadline.left_ms()).await? {
                (_, TopicAnswer::Unchecked) => {}
                committed => break committed,
            }
        };
        match committed {
            (_, TopicAnswer::NotFound) => Err(not_found(parent)),
            (_, TopicAnswer::WrongIncarnation { current }) => {
                let why =
                    format!("nothing was created: topic {parent} has a different incarnation");
                Err(other_incarnation(why, current))
            }
            (_, TopicAnswer::WrongTails { partitions }) => Err(wrong_tails(parent, partitions)),
            answer => creation(name, answer),
        }
    }
}
