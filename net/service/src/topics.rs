//! Topics: list, describe, create, alter and delete.
//!
//! A topic grants rights of its own, to its owner and to all users if it is public. A write that depends on them, or
//! on a precondition, first reads the topic after a barrier. Its entry names the version that was read and has no
//! effect on any other, in which case the write starts again.

pub(crate) mod checks;
mod child;
mod types;
mod writes;

pub use types::{
    AlterBody, NewTopic, Topic, TopicAltered, TopicCreated, TopicDeleted, Topics, given, retention,
};
pub(super) use writes::{
    Tagged, TopicWrite, created, delete_owned, deleted, rejected, requires_ownership,
};

use super::read::PAGE;
use super::{Consistency, Context, Read, Service, page_size};
use holdfast_fsm::policy::TopicPolicy;
use holdfast_fsm::records::{self, Assignment};
use holdfast_fsm::view::{At, WholeTopic};
use holdfast_fsm::{ReadError, View, rules};
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::auth::topics::{may, owner_name};
use holdfast_node::error::{Error, Kind};
use holdfast_node::store::{Reader, reading};
use std::sync::Arc;

impl Service {
    /// Lists the topics that the caller may read.
    pub async fn list_topics(
        &self,
        cx: &Context,
        after: Option<String>,
        limit: Option<usize>,
        consistency: Consistency,
    ) -> Result<Read<Topics>, Error> {
        let limit = page_size(limit)?;
        let read = |view: Reader, caller: Arc<Caller>| async move {
            let list = move |view: &View| {
                let is_visible = |topic: &WholeTopic| may(topic, &caller, Access::Read);
                let At { value, applied } = page(view, after.as_deref(), limit, is_visible)?;
                let last = value.last().filter(|_| value.len() == limit);
                let next = last.map(|(last, _)| last.topic.stamp.name.clone());
                let describe = |(topic, policy)| {
                    Ok(Topic::new(owner_name(view, &topic)?, topic, policy, None))
                };
                let topics = value.into_iter().map(describe).collect::<Result<_, Error>>()?;
                Ok((applied.0, Topics { applied: applied.0, next, topics }))
            };
            reading(&view, list).await?
        };
        self.read(cx, consistency, |_| Ok(()), read).await
    }

    pub async fn describe_topic(
        &self,
        cx: &Context,
        name: String,
        consistency: Consistency,
    ) -> Result<Read<Topic>, Error> {
        rules::topic_name(&name).map_err(Error::broken)?;
        let read = |view: Reader, caller: Arc<Caller>| async move {
            let describe = move |view: &View| {
                let (applied, topic, policy) = visible(&caller, &name, view.topic_policy(&name)?)?;
                let owners = assignments(view, &name, topic.topic.stamp.incarnation)?;
                let owners = owners.map(Into::into).collect();
                Ok((applied, Topic::new(owner_name(view, &topic)?, topic, policy, Some(owners))))
            };
            reading(&view, describe).await?
        };
        // The topic itself may grant the right, so the caller is authorized after the read.
        self.read(cx, consistency, |_| Ok(()), read).await
    }
}

/// The entity tag of the schema that the entry `added` gave to this incarnation of a topic. It has no version number,
/// because a recreated topic and a restored cluster use those again.
pub fn schema_tag(incarnation: u64, added: u64) -> String {
    format!("\"{incarnation}-{added}\"")
}

/// The entity tag of a topic. It starts with the incarnation, which is unique, and has a version once the topic was
/// altered.
pub fn tag(incarnation: u64, version: u64) -> String {
    match version == incarnation {
        true => format!("\"{incarnation}\""),
        false => format!("\"{incarnation}-{version}\""),
    }
}

/// Like [`View::topic_policies`], with only the visible topics.
pub(super) fn page(
    view: &View,
    after: Option<&str>,
    limit: usize,
    is_visible: impl Fn(&WholeTopic) -> bool,
) -> Result<At<Vec<(WholeTopic, TopicPolicy)>>, ReadError> {
    let name = |(last, _): &(WholeTopic, _)| last.topic.stamp.name.clone();
    let is_visible = |(topic, _): &(WholeTopic, _)| is_visible(topic);
    let mut found = view.topic_policies(after, limit)?;
    let mut last = found.value.last().map(name);
    let mut full = found.value.len() == limit;
    found.value.retain(is_visible);
    while let Some(after) = last.filter(|_| full && found.value.len() < limit) {
        let more = view.topic_policies(Some(&after), limit)?.value;
        (full, last) = (more.len() == limit, more.last().map(name));
        let room = limit - found.value.len();
        found.value.extend(more.into_iter().filter(is_visible).take(room));
    }
    Ok(found)
}

/// The assignments of the first [`PAGE`] partitions of this incarnation. A partition without an owner has none.
pub(super) fn assignments(
    view: &View,
    name: &str,
    incarnation: u64,
) -> Result<impl Iterator<Item = Assignment> + use<>, ReadError> {
    let rows = view.assignments(name, None, PAGE)?.value.into_iter();
    Ok(rows.filter(move |row| row.topic.incarnation == incarnation))
}

/// The topic with this name. This checks no rights.
pub(super) fn existing(view: &View, name: &str) -> Result<records::Topic, Error> {
    rules::topic_name(name).map_err(Error::broken)?;
    view.topic(name)?.value.ok_or_else(|| not_found(name))
}

pub(super) fn not_found(name: &str) -> Error {
    let why = format!("topic {name} not found in this node's applied state");
    Error::new(Kind::NotFound, "topic_not_found", why)
}

/// The topic that was found, if a role or the topic itself gives the caller this access.
pub(super) fn permitted(
    caller: &Caller,
    access: Access,
    name: &str,
    found: At<Option<WholeTopic>>,
) -> Result<WholeTopic, Error> {
    let topic = found.value.filter(|topic| may(topic, caller, access));
    topic.ok_or_else(|| invisible(caller, access, name, found.applied.0))
}

/// The applied index, the topic and what was found under it, if the caller may read the topic.
pub(super) fn visible<T>(
    caller: &Caller,
    name: &str,
    found: At<Option<(WholeTopic, T)>>,
) -> Result<(u64, WholeTopic, T), Error> {
    let applied = found.applied.0;
    let found = found.value.filter(|(topic, _)| may(topic, caller, Access::Read));
    let (topic, found) = found.ok_or_else(|| invisible(caller, Access::Read, name, applied))?;
    Ok((applied, topic, found))
}

/// The error for a topic that is missing or hidden from the caller. A caller without the right to the name does not
/// learn which of the two it is.
fn invisible(caller: &Caller, access: Access, name: &str, applied: u64) -> Error {
    let forbidden = caller.must(access, Subject::Topic(name)).err();
    forbidden.unwrap_or_else(|| not_found(name).with("applied", applied))
}

pub(super) fn wrong_tails(parent: &str, partitions: u32) -> Error {
    Error::invalid(format!(
        "tails: give one number for each partition of {parent}, which has {partitions}"
    ))
}

pub(super) fn other_incarnation(why: String, current: u64) -> Error {
    Error::new(Kind::PreconditionFailed, "wrong_incarnation", why).with("incarnation", current)
}
