//! Decides which entries a member may propose, given the builds that the members have announced.
//!
//! Invariant: no member gets an entry that it is known to be unable to apply, however late it returns.

use crate::application::{Application, RequestId};
use crate::schema::Schema;
use crate::version::{Requirement, Unsupported, VERSIONED, announced, required, supported};
use crate::view::{Summary, View};
use crate::{cbor, entry, fields, value};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use std::marker::PhantomData;
use std::ops::Range;

/// The [`build`] of a member, and the number that it has [`announced`].
pub type Announcement = (String, u16);

/// The release of Holdfast and the label of the application's types, as in `0.1.4+NAME.FINGERPRINT`.
#[must_use]
pub fn build<A: Application>() -> String {
    let (name, fingerprint) = Schema::of::<A>().label();
    format!("{}+{name:08x}.{fingerprint:016x}", env!("CARGO_PKG_VERSION"))
}

/// `None` for a release that knows only the positional encoding.
fn label((build, _): &Announcement) -> Option<(u32, u64)> {
    let (name, fingerprint) = build.split_once('+')?.1.split_once('.')?;
    u32::from_str_radix(name, 16).ok().zip(u64::from_str_radix(fingerprint, 16).ok())
}

/// Why an entry is not proposed.
#[derive(Debug, thiserror::Error)]
pub enum Rejection {
    /// It does not survive its round trip.
    #[error(transparent)]
    Invalid(CodecError),
    /// A member might stop at it.
    #[error(transparent)]
    Member(Unsupported),
    /// It needs an upgrade for which all members are ready.
    #[error("the upgrade is not applied yet")]
    Pending,
}

/// The decisions of one member at one moment.
pub struct Gate<A> {
    summary: Summary,
    members: Vec<(String, Option<Announcement>)>,
    application: PhantomData<fn() -> A>,
}

impl<A: Application> Gate<A> {
    /// `members` has each member's name and last announcement.
    #[must_use]
    pub fn new(view: &View<A>, members: Vec<(String, Option<Announcement>)>) -> Self {
        Self { summary: view.summary(), members, application: PhantomData }
    }

    /// False while a member's first handshake is outstanding.
    #[must_use]
    pub fn knows_all(&self) -> bool {
        self.members.iter().all(|(_, runs)| runs.is_some())
    }

    fn check(&self, requirement: Requirement) -> Result<(), Rejection> {
        let check = |(name, runs): &(String, Option<Announcement>)| {
            requirement.check(name, runs.as_ref().map(|runs| runs.1), self.summary.newest_type)
        };
        self.members.iter().try_for_each(check).map_err(Rejection::Member)
    }

    /// Rejects the first member whose announcement is missing or not acceptable.
    fn require(
        &self,
        accepts: impl Fn(&Announcement) -> bool,
        problem: &str,
    ) -> Result<(), Rejection> {
        let other = self.members.iter().find(|(_, runs)| !runs.as_ref().is_some_and(&accepts));
        other.map_or(Ok(()), |(member, _)| {
            Err(Rejection::Member(Unsupported {
                member: member.clone(),
                problem: problem.to_owned(),
            }))
        })
    }

    fn has_same_types(&self, runs: &Announcement) -> bool {
        label(runs).is_some_and(|(_, fingerprint)| fingerprint == self.summary.own.fingerprint)
    }

    /// Without `NAME`, a later build may have renamed the state's type.
    fn is_same_application(&self, runs: &Announcement) -> bool {
        label(runs).is_some_and(|(name, _)| {
            name == self.summary.own.label().0 || A::NAME.is_empty() && runs.1 > announced::<A>()
        })
    }

    /// False for a node that could not read the cluster's state, and therefore must not join.
    #[must_use]
    pub fn admits(&self, runs: &Announcement) -> bool {
        let name = label(runs).map(|(name, _)| name);
        self.is_same_application(runs)
            || name == self.summary.recorded.as_ref().map(|it| it.label().0)
    }

    /// The entry that must precede this member's commands: the initial state, or the end of a rolling upgrade.
    ///
    /// Invariant: an upgrade is proposed only once no member runs an earlier build.
    pub fn preparation(&self, nonce: u128) -> Result<Option<Bytes>, Rejection> {
        let Summary { own, recorded, newest_type, .. } = &self.summary;
        if *newest_type > 0 {
            // Only a build with the same types may convert a state without names.
            let is_later = |runs: &Announcement| {
                recorded.is_some() && runs.1 / VERSIONED > supported::<A>() / VERSIONED
            };
            let is_ready = |runs: &Announcement| label(runs) == Some(own.label()) || is_later(runs);
            let is_due = !self.summary.is_current() && self.require(is_ready, "").is_ok();
            return Ok(is_due.then(|| entry::upgrade::<A>(own, nonce)));
        }
        // A program written for 0.1.2 keeps working beside members that still run it.
        if A::VERSION == 0
            && self.members.iter().flat_map(|it| &it.1).any(|runs| runs.1 < VERSIONED)
        {
            return Ok(None);
        }
        self.check(Requirement::version::<A>())?;
        if self.require(|runs| label(runs).is_some(), "").is_err() {
            return entry::initial::<A>(nonce).map(Some).map_err(Rejection::Invalid);
        }
        self.require(
            |runs| self.is_same_application(runs),
            "runs another application; start this one there",
        )?;
        entry::start::<A>(nonce).map(Some).map_err(Rejection::Invalid)
    }

    /// The entry for a command.
    pub fn command(
        &self,
        command: &A::Command,
        id: Option<RequestId>,
        nonce: u128,
    ) -> Result<Bytes, Rejection> {
        let (summary, requirement) =
            (&self.summary, Requirement::command::<A>(command, id.is_some()));
        let named =
            || entry::named_command::<A>(command, id, summary, nonce).map_err(Rejection::Invalid);
        if summary.recorded.is_none() {
            let entry = entry::positional_command::<A>(command, id, nonce).or_else(|error| {
                named()?;
                let problem = format!(
                    "keeps the cluster in the encoding of Holdfast 0.1.3; upgrade it ({error})"
                );
                self.require(|runs| self.has_same_types(runs), &problem)
                    .and(Err(Rejection::Pending))
            })?;
            return self.check(requirement).map(|()| entry);
        }
        let (entry, start) = named()?;
        if entry[start] == value::HASHED {
            let problem = "has other types, and this command has no names; complete the upgrade";
            self.require(|runs| self.has_same_types(runs), problem)?;
        }
        let Some(recorded) = summary.recorded.as_ref().filter(|_| !summary.is_current()) else {
            return self.check(requirement).map(|()| entry);
        };
        // The variants may have been reordered, so their names decide.
        self.check(requirement.without_position())?;
        let problem = match self.unknown_part(recorded, &entry[start..]) {
            Some(part) => format!(
                "runs a build that lacks this command's {part}, or has another type for it; upgrade it"
            ),
            None if required::<A>(command) > summary.newest_type => {
                "has not completed the upgrade".to_owned()
            }
            None => return Ok(entry),
        };
        self.require(|runs| self.has_same_types(runs), &problem).and(Err(Rejection::Pending))
    }

    /// A part of a command that the `recorded` build lacks, and that is more than a default.
    fn unknown_part(&self, recorded: &Schema, encoded: &[u8]) -> Option<String> {
        let (item, defaults) = value::item(encoded.strip_prefix(&[value::NAMED])?).ok()?;
        let (own, parts) = (&self.summary.own, fields::by_path(item).ok()?);
        let is_wider =
            |path: &[_], item| own.holds_scalar(path, item) && !recorded.holds_scalar(path, item);
        let mut unknown = is_wider(&[], item).then(|| "range of values".to_owned());
        let mut check = |path: &[_], range: Range<usize>| {
            let content =
                cbor::decode::<String>(&item[range]).map_or(&[][..], |(_, content)| content);
            let is_unknown = match recorded.has_command(path) {
                true => is_wider(path, content),
                false => own.has_command(path) && !fields::is_default(&defaults, &parts[path]),
            };
            if is_unknown {
                unknown = Some(format!("`{}`", fields::show(path)));
            }
        };
        cbor::inspect::walk(item, &mut check).ok().and(unknown)
    }

    /// The entry at which every member starts to hash its state. [`View::comparison`] follows it.
    ///
    /// Invariant: states with names are compared only while all members have the same types.
    pub fn capture(&self, nonce: u128) -> Result<Bytes, Rejection> {
        if self.summary.recorded.is_none() {
            return self.check(Requirement::COMPARISON).map(|()| entry::capture(nonce));
        }
        self.require(|runs| self.has_same_types(runs), "runs another version of the application")?;
        Ok(entry::named_capture(self.summary.own.fingerprint, nonce))
    }
}
