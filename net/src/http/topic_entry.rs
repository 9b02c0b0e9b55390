//! Writes that depend on what a topic is: judged by the newest state, and carried out on just that.
//!
//! Whether somebody may do it, and whether a condition holds, is looked up first. The entry then names what was
//! looked at, and changes nothing if that has changed: then all of it is judged again.

use super::guard::call;
use super::once::{carry_out, first_answer, settled, write_once};
use super::preconditions::Preconditions;
use super::topics::{tag_of, unseen};
use super::{ApiError, deadline, newest_view, reading, submit};
use crate::auth::caller::Caller;
use crate::auth::grants::{Access, Subject};
use crate::auth::topics::may;
use crate::node::Node;
use axum::http::StatusCode;
use holdfast_consensus::LogId;
use holdfast_fsm::topics::{TopicAnswer, TopicCommand, TopicRule};
use holdfast_fsm::view::WholeTopic;
use holdfast_fsm::{Answer, Command, DeleteTopic, OnceAnswer, ReadError, Ticket, View};
use std::time::Instant;

/// A write of a topic that there is.
pub(super) struct TopicWrite<'a> {
    /// What it does, for the audit log.
    pub(super) did: &'a str,
    pub(super) name: &'a str,
    /// What its caller must be allowed to do with the topic.
    pub(super) access: Access,
    pub(super) preconditions: &'a Preconditions,
    pub(super) ticket: Option<Ticket>,
    pub(super) timeout_ms: Option<u64>,
}

impl TopicWrite<'_> {
    /// Carries out what `command` makes of the topic and of what was `asked`, and writes down what became of it. What
    /// was asked is only looked at if the caller may do this, and nothing was answered before.
    pub(super) async fn run<T>(
        &self,
        node: &Node,
        asked: impl Future<Output = Result<T, ApiError>>,
        command: impl Fn(&WholeTopic, &T) -> TopicCommand,
    ) -> Result<(LogId, TopicAnswer), ApiError> {
        let call = call()?;
        let written = self.try_until_done(node, &call.caller(), asked, command).await;
        let outcome = written.as_ref().map_or_else(|why| why.said().0, |_| "done");
        call.note_deed(node, &format!("{} {}", self.did, self.name), outcome);
        written
    }

    async fn try_until_done<T>(
        &self,
        node: &Node,
        caller: &Caller,
        asked: impl Future<Output = Result<T, ApiError>>,
        command: impl Fn(&WholeTopic, &T) -> TopicCommand,
    ) -> Result<(LogId, TopicAnswer), ApiError> {
        let until = Instant::now() + deadline(node, self.timeout_ms);
        let look = || newest(node, caller, (self.name, self.access), self.ticket, until);
        let mut met = look().await?;
        if let Newest::Answered(before) = met {
            return decoded(LogId::default(), before);
        }
        let asked = asked.await?;
        loop {
            let topic = match met {
                Newest::Answered(before) => return decoded(LogId::default(), before),
                Newest::Topic(topic) => topic,
            };
            if self.preconditions.hold(Some(&tag_of(&topic))).is_err() {
                return Err(altered(&topic));
            }
            match propose(node, self.ticket, &command(&topic, &asked), left(until)).await? {
                (_, TopicAnswer::WrongVersion { .. } | TopicAnswer::WrongIncarnation { .. }) => {}
                (_, TopicAnswer::NotFound) => {}
                (at, answer) if answer.is_done() => return Ok((at, answer)),
                (_, answer) => return Err(refused(self.name, answer)),
            }
            met = look().await?;
        }
    }
}

fn left(until: Instant) -> Option<u64> {
    u64::try_from(until.saturating_duration_since(Instant::now()).as_millis()).ok()
}

/// What a write of a topic meets.
enum Newest {
    /// The same request was answered before, whatever has become of the topic and of the rights to it.
    Answered(OnceAnswer),
    /// The caller may do it with this one.
    Topic(WholeTopic),
}

/// Looks at everything that was committed before: what this node has applied may be older than the request that is
/// repeated, and than the rights of its caller.
async fn newest(
    node: &Node,
    caller: &Caller,
    (name, access): (&str, Access),
    ticket: Option<Ticket>,
    until: Instant,
) -> Result<Newest, ApiError> {
    let view = newest_view(node, left(until)).await?;
    let wanted = name.to_owned();
    let read = move |view: &View| {
        let before = ticket.map(|ticket| view.once(ticket)).transpose()?;
        Ok::<_, ReadError>((before.and_then(|before| before.value), view.whole_topic(&wanted)?))
    };
    let (before, found) = reading(&view, read).await??;
    if let Some(before) = before {
        node.metrics().stored_response(matches!(before, holdfast_fsm::OnceAnswer::Before { .. }));
        return Ok(Newest::Answered(before));
    }
    let topic = found.value.filter(|topic| may(topic, caller, access));
    topic.map(Newest::Topic).ok_or_else(|| unseen(caller, access, name, found.applied.0))
}

/// Deletes a topic, once for all requests with this ticket. Whoever may only delete a topic of his own deletes exactly
/// that one, whatever has the name when it is carried out.
pub(super) async fn delete_once(
    node: &Node,
    ticket: Option<Ticket>,
    asked: DeleteTopic,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    let call = call()?;
    let command = Command::DeleteTopic(asked.clone());
    if call.caller().may(Access::Admin, Subject::Topic(&asked.name)) {
        return write_once(node, ticket, &command, timeout_ms).await;
    }
    let written = delete_own(node, &call.caller(), ticket, asked, timeout_ms).await;
    call.note_written(node, &command, &written);
    written
}

async fn delete_own(
    node: &Node,
    caller: &Caller,
    ticket: Option<Ticket>,
    DeleteTopic { name, incarnation }: DeleteTopic,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    let until = Instant::now() + deadline(node, timeout_ms);
    let own = match newest(node, caller, (&name, Access::Admin), ticket, until).await? {
        Newest::Answered(before) => return first_answer(LogId::default(), before),
        Newest::Topic(topic) => topic.topic.stamp.incarnation,
    };
    if incarnation.is_some_and(|wanted| wanted != own) {
        return Ok((LogId::default(), Answer::WrongIncarnation { current: own }));
    }
    let command = Command::DeleteTopic(DeleteTopic { name, incarnation: Some(own) });
    carry_out(node, ticket, &command, left(until)).await
}

/// Proposes a command of a topic, and returns its place and answer.
pub(super) async fn propose(
    node: &Node,
    ticket: Option<Ticket>,
    command: &TopicCommand,
    timeout_ms: Option<u64>,
) -> Result<(LogId, TopicAnswer), ApiError> {
    command.validate().map_err(broken)?;
    let bytes = command.encode(ticket, node.request_id());
    let bytes = bytes.map_err(|e| ApiError::invalid(e.to_string()))?;
    let (at, result) = submit(node, bytes, timeout_ms).await?;
    let answer = OnceAnswer::decode(&result);
    decoded(at, answer.map_err(|e| undecodable(at, &e.to_string()))?)
}

fn decoded(at: LogId, answer: OnceAnswer) -> Result<(LogId, TopicAnswer), ApiError> {
    let (at, answer) = settled(at, answer)?;
    let answer = TopicAnswer::decode(&answer).map_err(|e| undecodable(at, &e.to_string()))?;
    Ok((at, answer))
}

fn undecodable(at: LogId, why: &str) -> ApiError {
    ApiError::internal(format!("undecodable response for entry {at}: {why}"))
}

fn altered(topic: &WholeTopic) -> ApiError {
    let name = &topic.topic.stamp.name;
    let why = format!(
        "nothing was changed: topic {name} does not match the condition in the request's headers; read it again"
    );
    ApiError::new(StatusCode::PRECONDITION_FAILED, "precondition_failed", why)
        .with("incarnation", topic.topic.stamp.incarnation)
        .with("version", topic.version)
}

fn broken(rule: TopicRule) -> ApiError {
    let (status, code) = match rule {
        TopicRule::Topic(rule) => return ApiError::broken(rule),
        TopicRule::Schema => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
        TopicRule::Labels
        | TopicRule::SchemaVersions
        | TopicRule::SchemaBytes
        | TopicRule::SchemasTotal => (StatusCode::CONFLICT, "limit_reached"),
        _ => return ApiError::invalid(rule.to_string()),
    };
    ApiError::new(status, code, rule.to_string())
}

/// Why a command had no effect.
pub(super) fn refused(name: &str, answer: TopicAnswer) -> ApiError {
    match answer {
        TopicAnswer::Invalid(rule) => broken(rule),
        TopicAnswer::FewerPartitions { partitions } => ApiError::new(
            StatusCode::CONFLICT,
            "fewer_partitions",
            format!(
                "topic {name} has {partitions} partitions; the count cannot be reduced, because records would be lost"
            ),
        )
        .with("partitions", partitions),
        other => ApiError::internal(format!("unexpected response {other:?}")),
    }
}
