//! An application whose `apply` checks each command against one history.

use crate::check::broken;
use crate::world::world;
use holdfast::{App, Context};
use holdfast_consensus::{Body, Entry, Membership};
use holdfast_durable::internal::decode_command;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Appends its id. The reply is its position. The other fields say how it was sent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Append {
    pub(super) id: u64,
    pub(super) request: Option<u128>,
    pub(super) term: Option<u64>,
    pub(super) needs: u16,
    pub(super) padding: String,
    /// The old build lacks it, so a command that sets it needs a later version.
    #[serde(default)]
    pub(super) label: Option<u64>,
}

/// The id of the command for a deadline. No client sends it.
pub(super) const EXPIRY: u64 = u64::MAX;
/// A command whose id is a multiple of this sets the deadline, or postpones it.
const DEADLINE_EVERY: u64 = 8;
const DEADLINE_AFTER: Duration = Duration::from_millis(300);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Data {
    /// The machine whose `Default` has created the cluster.
    origin: Option<usize>,
    /// The first version, and then each migration with its index.
    versions: Vec<(u16, u64)>,
    pub(super) ids: Vec<u64>,
    /// The log time of the deadline. The build with the older trait ignores it.
    pub(super) due: Option<Duration>,
}

impl Default for Data {
    fn default() -> Self {
        let world = world();
        // A store has no `Default` that the cluster records.
        let origin = world.current_machine().filter(|_| !world.setup.has_store).map(|it| it.number);
        Self { origin, versions: Vec::new(), ids: Vec::new(), due: None }
    }
}

/// The build with the older trait, and so with none of the optional methods.
impl holdfast_durable::App for Data {
    type Command = Append;
    type Reply = usize;

    fn apply(&mut self, append: Append) -> usize {
        let context = world().history().contexts[&append.id];
        self.append(append, context, <Self as App>::RETRY_WINDOW)
    }
}

impl Data {
    pub(super) fn migrate_to(&mut self, context: &Context) {
        self.versions.push((context.version(), context.index()));
    }

    /// The command for a deadline never runs early, twice, or for a deadline that was postponed.
    pub(super) fn expire(&mut self, context: &Context) {
        let due = self.due.take();
        if due.is_none_or(|due| context.time() < due) {
            world().fail("embedded-apply", format!("{context:?} expires the deadline {due:?}"));
        }
        world().mark("embedded-deadline");
    }

    pub(super) fn append(&mut self, append: Append, context: Context, window: Duration) -> usize {
        self.versions.extend(self.versions.is_empty().then_some((context.version(), 0)));
        self.ids.push(append.id);
        let due_before = self.due;
        if append.id.is_multiple_of(DEADLINE_EVERY) {
            self.due = Some(context.time() + DEADLINE_AFTER);
        }
        let step = Step { append, context, due_before, after: self.clone() };
        let why = world().history().on_apply(step, window);
        why.inspect(|why| world().fail("embedded-apply", format!("{context:?} {why}: {self:?}")));
        self.ids.len() - 1
    }
}

#[derive(PartialEq)]
pub(super) struct Step {
    pub(super) append: Append,
    pub(super) context: Context,
    /// The deadline that the command has found. It shows whether the previous one had expired.
    pub(super) due_before: Option<Duration>,
    pub(super) after: Data,
}

#[derive(Default)]
pub(super) struct History {
    /// The commands that some member has applied.
    pub(super) steps: Vec<Step>,
    /// How often each command may still take effect.
    pub(super) allowed: BTreeMap<u64, i64>,
    pub(super) entries: BTreeMap<u64, Entry>,
    pub(super) members: Membership,
    /// The first entry of each command.
    contexts: BTreeMap<u64, Context>,
    /// The index of the last command, even if a disaster has lost it.
    pub(super) index: u64,
}

impl History {
    pub(super) fn on_commit(&mut self, entry: &Entry) -> bool {
        let (index, time) = (entry.id.index.0, Duration::from_micros(entry.time));
        match (self.entries.insert(index, entry.clone()), &entry.body) {
            (Some(earlier), _) => return earlier == *entry,
            (_, Body::Membership(members)) => self.members = Membership::clone(members),
            (_, Body::Command(bytes)) => decode_command::<Data>(bytes).into_iter().for_each(|it| {
                self.contexts.entry(it.id).or_insert(Context::new(index, time));
            }),
            (_, Body::Blank) => {}
        }
        true
    }

    /// Returns false if the command has taken effect more often than its outcomes allow.
    pub(super) fn allow(&mut self, id: u64, change: i64) -> bool {
        *self.allowed.entry(id).and_modify(|it| *it += change).or_insert(change) >= 0
    }

    /// True if this is the state after at least that many commands.
    pub(super) fn has(&self, data: &Data, least: usize) -> bool {
        let is_after = |it: &Step| it.after.ids == data.ids && it.after.origin == data.origin;
        data.ids.len() >= least && (data.ids.is_empty() || self.steps.iter().any(is_after))
    }

    fn on_apply(&mut self, step: Step, window: Duration) -> Option<&'static str> {
        let Step { append, context, after: Data { ids, versions, .. }, .. } = &step;
        if let Some(first) = self.steps.get(ids.len() - 1) {
            return (*first != step).then_some("differs from what another replica has applied");
        }
        let is_allowed = self.allow(append.id, -1);
        let (entry, last) = (self.entries.get(&context.index()), self.steps.last());
        let retried = self.steps.iter().rfind(|it| it.append.request == append.request);
        let (time, migrations) = (context.time(), versions[0].0..=context.version());
        let why = broken! {
            "was rejected, or has been applied before" unless is_allowed,
            "repeats a request within its window" unless append.request.is_none()
                || retried.is_none_or(|it| it.context.time() + window <= time),
            "is outside its term" unless append.term.zip(entry).is_none_or(|(a, b)| a == b.id.term.0),
            "has not the time of its entry" unless entry.is_none_or(|it| Duration::from_micros(it.time) == time),
            "goes backwards" unless self.index < context.index() && last.is_none_or(|it| it.context.time() <= time),
            "is applied to a wrong state" unless last.is_none_or(|it| ids.starts_with(&it.after.ids) && versions.starts_with(&it.after.versions)),
            "needs a later version" unless append.needs <= context.version(),
            "does not follow each migration once" unless versions.iter().map(|it| it.0).eq(migrations),
        };
        self.index = context.index();
        self.steps.push(step);
        why
    }
}
