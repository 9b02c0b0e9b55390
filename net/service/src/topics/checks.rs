//! Compares the schemas that a command needs compared, and names their topics in the command.
//!
//! A topic that requires compatibility compares each new version with its latest. If either topic of a link requires
//! compatibility, the child must accept every document that the parent accepts. The state machine rejects a command that
//! omits one of these topics, or that names a state which has changed.

use crate::compatibility::{Obstacle, is_same_schema, require_subset};
use crate::read::PAGE;
use bytes::Bytes;
use holdfast_fsm::View;
use holdfast_fsm::checked::{CheckedCommand, TopicOperation, TopicState};
use holdfast_fsm::policy::{Compatibility, TopicPolicy};
use holdfast_fsm::topics::{AddSchema, TopicCommand};
use holdfast_fsm::view::{Schema, WholeTopic};
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::Access;
use holdfast_node::auth::topics::may;
use holdfast_node::error::{Error, Kind};

/// Longest counterexample that a message quotes, in bytes.
const EXAMPLE_MAX: usize = 400;

/// A schema, and what a message calls it. `None` if the caller may not read it.
struct Version {
    label: Option<String>,
    document: Bytes,
}

impl Version {
    fn new(document: &Bytes) -> Self {
        Self { label: Some("the new schema".to_owned()), document: document.clone() }
    }
}

struct Checker<'a> {
    view: &'a View,
    caller: &'a Caller,
    checked: &'a mut Vec<TopicState>,
}

/// The state of a topic, whose link [`check`] fills in.
pub(crate) fn state(topic: &WholeTopic) -> TopicState {
    let (stamp, version, schema) = (&topic.topic.stamp, topic.version, topic.schemas.latest);
    TopicState {
        name: stamp.name.clone(),
        incarnation: stamp.incarnation,
        version,
        schema,
        attachment: 0,
    }
}

fn with_link(view: &View, state: TopicState) -> Result<TopicState, Error> {
    let attachment = view.link(&state.name)?.value.map_or(0, |link| link.stamp.incarnation);
    Ok(TopicState { attachment, ..state })
}

/// The topic and its latest version, if the command would add that version again.
pub(crate) fn repeated(
    view: &View,
    add: &AddSchema,
) -> Result<Option<(WholeTopic, Schema)>, Error> {
    let found = view.schema(&add.name, None)?.value.and_then(|(topic, it)| Some((topic, it?)));
    Ok(found.filter(|(topic, latest)| {
        topic.topic.stamp.incarnation == add.incarnation
            && is_same_schema(&latest.document, &add.document)
    }))
}

/// Runs the comparisons of a command. A missing topic is left for the state machine to report.
pub(crate) fn check(
    view: &View,
    caller: &Caller,
    mut command: CheckedCommand,
) -> Result<CheckedCommand, Error> {
    command.checked =
        command.checked.into_iter().map(|it| with_link(view, it)).collect::<Result<_, _>>()?;
    let mut checker = Checker { view, caller, checked: &mut command.checked };
    let steps = &mut 0;
    let topic = |name| view.topic_policy(name).map(|found| found.value);
    match &command.operation {
        TopicOperation::Topic(TopicCommand::AddSchema(c)) => checker.new_version(c, steps)?,
        TopicOperation::Topic(_) => {}
        TopicOperation::Child(c) => {
            let policy = TopicPolicy::default().changed(command.policy);
            if let Some((parent, its)) = topic(&c.parent)?
                && (policy.checks_schemas() || its.checks_schemas())
            {
                let child = c.child.schema.as_ref().map(Version::new);
                require_link(steps, checker.latest(&parent)?.as_ref(), child.as_ref())?;
            }
        }
        // A repeated request succeeds even if a topic has started to require compatibility since.
        TopicOperation::Link(c) if view.link(&c.child)?.value.is_some() => {}
        TopicOperation::Link(c) => {
            if let (Some(parent), Some(child)) = (topic(&c.parent)?, topic(&c.child)?)
                && (parent.1.checks_schemas() || child.1.checks_schemas())
            {
                require_link(
                    steps,
                    checker.latest(&parent.0)?.as_ref(),
                    checker.latest(&child.0)?.as_ref(),
                )?;
            }
        }
    }
    Ok(command)
}

impl Checker<'_> {
    /// Returns the topic's latest schema, and makes the command depend on it.
    fn latest(&mut self, topic: &WholeTopic) -> Result<Option<Version>, Error> {
        let state = with_link(self.view, state(topic))?;
        let found = self.view.schema(&state.name, Some(state.schema))?.value;
        let label = may(topic, self.caller, Access::Read)
            .then(|| format!("version {} of topic {}", state.schema, state.name));
        self.checked.push(state);
        // If the topic has been replaced, the command is rejected and built again.
        let found = found.filter(|(now, _)| now.topic.stamp == topic.topic.stamp);
        Ok(found.and_then(|(_, schema)| Some(Version { label, document: schema?.document })))
    }

    fn new_version(&mut self, c: &AddSchema, steps: &mut usize) -> Result<(), Error> {
        let Some((topic, policy)) = self.view.topic_policy(&c.name)?.value else { return Ok(()) };
        // The topic's own link is read before the list of links, so that a later change rejects the command.
        let (own, new) = (with_link(self.view, state(&topic))?, Version::new(&c.document));
        if policy.checks_schemas()
            && let Some(old) = self.latest(&topic)?
        {
            let remedy = "change the schema, or the topic's compatibility setting";
            if policy.compatibility != Compatibility::Forward {
                require(steps, &old, &new, "the schema must be backward compatible", remedy)?;
            }
            if policy.compatibility != Compatibility::Backward {
                require(steps, &new, &old, "the schema must be forward compatible", remedy)?;
            }
        }
        let mut after = None;
        loop {
            let links = self.view.links(after.as_deref(), PAGE)?.value;
            let Some(last) = links.last() else { break };
            after = Some(last.child.name.clone());
            for link in
                links.iter().filter(|it| it.child.name == c.name || it.parent.name == c.name)
            {
                let is_parent = link.parent.name == c.name;
                let other = if is_parent { &link.child } else { &link.parent };
                let found = self.view.topic_policy(&other.name)?.value;
                let found =
                    found.filter(|(_, its)| its.checks_schemas() || policy.checks_schemas());
                let Some((other, _)) = found else { continue };
                match (self.latest(&other)?, is_parent) {
                    (child, true) => require_link(steps, Some(&new), child.as_ref())?,
                    (parent, false) => require_link(steps, parent.as_ref(), Some(&new))?,
                }
            }
        }
        if !self.checked.is_empty() && !self.checked.contains(&own) {
            self.checked.push(own);
        }
        Ok(())
    }
}

/// A topic without a schema is compatible with every other.
fn require_link(
    steps: &mut usize,
    parent: Option<&Version>,
    child: Option<&Version>,
) -> Result<(), Error> {
    let (Some(parent), Some(child)) = (parent, child) else { return Ok(()) };
    let problem = "the child of a link must accept every record of its parent";
    require(steps, parent, child, problem, "widen the child's schema first")
}

fn require(
    steps: &mut usize,
    narrow: &Version,
    wide: &Version,
    problem: &str,
    remedy: &str,
) -> Result<(), Error> {
    let Err(obstacle) = require_subset(&narrow.document, &wide.document, steps) else {
        return Ok(());
    };
    let Obstacle { in_narrow, keyword, path, why, counterexample } = obstacle;
    let error = |why| Error::new(Kind::Conflict, "incompatible_schema", why);
    let (Some(narrow), Some(wide)) = (&narrow.label, &wide.label) else {
        return Err(error(format!(
            "{problem}, and you may not read the linked topic's schema; ask an administrator"
        )));
    };
    let verdict = if counterexample.is_some() { "incompatible" } else { "unproven" };
    let example = counterexample.filter(|it| it.len() <= EXAMPLE_MAX);
    let example = example.map(|it| format!("; only {narrow} accepts {it}")).unwrap_or_default();
    let (within, other) = if in_narrow { (narrow, wide) } else { (wide, narrow) };
    let at = if path.is_empty() { "the root" } else { &path };
    let why = format!(
        "{problem}, but the change is {verdict}: compared with {other}, `{keyword}` at {at} of {within} {why}{example}; {remedy}"
    );
    Err(error(why).with("keyword", keyword).with("path", path).with("verdict", verdict))
}
