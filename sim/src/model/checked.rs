//! A schema or a link that needs a comparison of schemas takes effect only in the state that was compared.

use super::Model;
use super::limits::{self, require};
use bytes::Bytes;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation, TopicState};
use holdfast_fsm::command::AttachChild;
use holdfast_fsm::policy::{Compatibility, TopicPolicy};
use holdfast_fsm::topics::{TopicAnswer, TopicCommand, TopicRule};
use holdfast_fsm::{Answer, Command, Current, Ticket};

impl Model {
    /// The policy of a topic, or the default if there is no such topic.
    #[must_use]
    pub fn policy(&self, name: &str) -> TopicPolicy {
        self.topics.get(name).map(|it| it.settings.policy).unwrap_or_default()
    }

    /// The state that a command must name to depend on this topic.
    #[must_use]
    pub fn topic_state(&self, name: &str) -> Option<TopicState> {
        let it = self.topics.get(name)?;
        let (name, schema) = (name.to_owned(), it.latest_schema());
        let attachment = self.placements.links().get(&name).map_or(0, |link| link.incarnation);
        Some(TopicState {
            name,
            incarnation: it.incarnation,
            version: it.version,
            schema,
            attachment,
        })
    }

    /// The topics whose schemas must have been compared for a command.
    #[must_use]
    pub fn to_check(&self, command: &CheckedCommand) -> Vec<TopicState> {
        let mut pairs = Vec::new();
        let mut is_new_and_strict = false;
        match &command.operation {
            TopicOperation::Topic(TopicCommand::AddSchema(c)) => {
                let links = self.placements.links().iter().map(|(child, it)| [child, &it.parent]);
                pairs.extend(links.filter(|pair| pair.contains(&&c.name)).chain([[&c.name; 2]]));
            }
            TopicOperation::Topic(_) => {}
            TopicOperation::Child(c) => {
                is_new_and_strict =
                    command.policy.compatibility.unwrap_or_default() != Compatibility::None;
                pairs.push([&c.parent; 2]);
            }
            TopicOperation::Link(c) => pairs.push([&c.child, &c.parent]),
        }
        let is_strict = |name: &&String| self.policy(name).compatibility != Compatibility::None;
        pairs.retain(|pair| is_new_and_strict || pair.iter().any(is_strict));
        pairs.into_iter().flatten().filter_map(|name| self.topic_state(name)).collect()
    }

    fn is_checked(&self, command: &CheckedCommand) -> bool {
        command.checked.iter().all(|it| self.topic_state(&it.name).as_ref() == Some(it))
            && self.to_check(command).iter().all(|it| command.checked.contains(it))
    }

    pub(super) fn checked_command(
        &mut self,
        ticket: Option<Ticket>,
        command: CheckedCommand,
    ) -> Bytes {
        let (is_checked, policy) = (self.is_checked(&command), command.policy);
        let admit = |limits: Result<(), TopicRule>| {
            let has_timeout = require(
                policy.visibility_timeout_ms != Some(Some(0)),
                TopicRule::VisibilityTimeout,
            );
            limits.and(has_timeout).map_err(TopicAnswer::Invalid)?;
            require(is_checked, TopicAnswer::Unchecked)
        };
        match command.operation {
            TopicOperation::Topic(c) => self.store_success(ticket, |model| {
                admit(limits::topic_command(&c)).and_then(|()| model.topic_command(c, policy))
            }),
            TopicOperation::Child(c) => self.store_success(ticket, |model| {
                admit(limits::child(&c)).and_then(|()| model.create_child(c, policy))
            }),
            TopicOperation::Link(c) => {
                let valid =
                    limits::command(&Command::AttachChild(c.clone())).map_err(Answer::Invalid);
                valid.and_then(|()| self.link(c, &command.checked)).unwrap_or_else(|it| it).encode()
            }
        }
    }

    /// Every other rejection of a link comes before a missing comparison.
    pub(super) fn link(
        &mut self,
        c: AttachChild,
        checked: &[TopicState],
    ) -> Result<Answer, Answer> {
        let command =
            CheckedCommand { checked: checked.to_vec(), ..TopicOperation::Link(c.clone()).into() };
        if self.is_checked(&command) {
            return self.placements.attach(c, self.index);
        }
        self.placements
            .clone()
            .attach(c, self.index)
            .and(Err(Answer::CasMissed { current: Current::Absent }))
    }
}
