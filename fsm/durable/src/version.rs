//! The version gate: which commands a member can apply.
//!
//! A member announces one number as its newest entry type. The high byte is the application's version plus one. The
//! low byte is the number of variants of its command type, or zero if that is no enum of at most 255 variants. It
//! protects an application that appends a command without a new version. Holdfast 0.1.2 announces zero.
//!
//! A member announces its build as `RELEASE+NAME.FINGERPRINT`, where NAME is the checksum of the
//! application's name.

use crate::encoding::SliceError;
use crate::protocol::Protocol;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, IntoDeserializer, Visitor};
use thiserror::Error;

/// The entry type of a command that needs version 0. A member that supports it supports all lower types.
pub const VERSIONED: u16 = 1 << 8;

/// The entry type of a command that needs this version.
pub(crate) const fn entry_type(version: u16) -> u16 {
    version.saturating_add(1).saturating_mul(VERSIONED)
}

/// The application version in an announcement or an entry type, or `None` if it predates versions.
#[must_use]
pub const fn version_of(announced: u16) -> Option<u16> {
    (announced / VERSIONED).checked_sub(1)
}

/// The newest entry type that this build applies.
pub(crate) const fn supported<A: Protocol>() -> u16 {
    const { assert!(A::VERSION <= 254, "`VERSION` must be at most 254") };
    entry_type(A::VERSION)
}

/// The number that a member announces.
#[must_use]
pub fn announced<A: Protocol>() -> u16 {
    supported::<A>() + u16::from(variants::<A>())
}

/// The least that every member must announce for a command without a request id.
#[must_use]
pub fn required<A: Protocol>(command: &A::Command) -> u16 {
    match A::needs(command) {
        0 => 0,
        version => entry_type(version),
    }
}

/// The least that a new member must announce, given the newest entry type in the log and the members' announcements.
///
/// Invariant: a new member supports every version in the log. The announcements also cover a command that is in flight
/// or lacks `needs`, provided that the leader has seen the same ones as its proposer.
#[must_use]
pub fn required_to_join(used: u16, members: impl Iterator<Item = u16>) -> u16 {
    members.min().unwrap_or(0).max(used)
}

/// What an entry requires of every member.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Requirement {
    /// The least announcement.
    pub entry_type: u16,
    /// The position of the command in its enum.
    variant: Option<u8>,
}

/// A member might stop at an entry.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{member} {problem}")]
pub struct Unsupported {
    /// Its name.
    pub member: String,
    /// The cause and the remedy.
    pub problem: String,
}

impl Requirement {
    /// The requirement of an entry that older versions may be unable to decode.
    #[must_use]
    pub const fn version<A: Protocol>() -> Self {
        Self { entry_type: supported::<A>(), variant: None }
    }

    /// The requirement of a command.
    #[must_use]
    pub fn command<A: Protocol>(command: &A::Command, has_request_id: bool) -> Self {
        let entry_type = required::<A>(command).max(if has_request_id { VERSIONED } else { 0 });
        // The variant comes first, so the error for the rest of the command does not matter.
        let mut start = [0; 2];
        drop(postcard::to_slice(command, &mut start));
        let variant = postcard::from_bytes::<u32>(&start).ok().and_then(|it| u8::try_from(it).ok());
        Self { entry_type, variant: variant.filter(|variant| has_variant::<A>(*variant)) }
    }

    pub(crate) const fn without_position(self) -> Self {
        Self { variant: None, ..self }
    }

    /// Checks one member, given its last announcement and the newest entry type that is already in the log.
    ///
    /// Invariant: no member stops at an entry that it cannot apply, however late it returns.
    ///
    /// # Errors
    /// The member is too old, or has announced nothing.
    pub fn check(self, member: &str, announced: Option<u16>, used: u16) -> Result<(), Unsupported> {
        let reject = |problem| Err(Unsupported { member: member.to_owned(), problem });
        if self.entry_type > used.max(announced.unwrap_or(0)) {
            let needed = version_of(self.entry_type).unwrap_or(0);
            return reject(match announced.map(version_of) {
                Some(Some(runs)) => {
                    format!("runs version {runs}, but version {needed} is needed; upgrade it")
                }
                Some(None) => {
                    "last ran Holdfast 0.1.2; start it with this release, or remove it".to_owned()
                }
                None => "has not announced its version; start it, or remove it".to_owned(),
            });
        }
        let [variants, _] = announced.unwrap_or(0).to_le_bytes();
        if variants > 0 && self.variant.is_some_and(|variant| variant >= variants) {
            return reject("runs a build that lacks this command; upgrade it".to_owned());
        }
        Ok(())
    }
}

fn variants<A: Protocol>() -> u8 {
    (0..=u8::MAX).find(|variant| !has_variant::<A>(*variant)).unwrap_or(0)
}

/// Serde's list of variant names includes aliases, so this asks the type itself.
fn has_variant<A: Protocol>(variant: u8) -> bool {
    let mut is_accepted = false;
    // The probe supplies no data, so the result is always an error.
    drop(A::Command::deserialize(VariantProbe { variant, is_accepted: &mut is_accepted }));
    is_accepted
}

struct VariantProbe<'a> {
    variant: u8,
    is_accepted: &'a mut bool,
}

impl<'de> de::EnumAccess<'de> for VariantProbe<'_> {
    type Error = SliceError;
    /// No variant is ever returned, so any type will do.
    type Variant = <de::value::U32Deserializer<SliceError> as de::EnumAccess<'de>>::Variant;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), SliceError> {
        let variant: Result<_, SliceError> =
            seed.deserialize(u32::from(self.variant).into_deserializer());
        *self.is_accepted = variant.is_ok();
        Err(de::Error::custom("no data"))
    }
}

impl<'de> Deserializer<'de> for VariantProbe<'_> {
    type Error = SliceError;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, SliceError> {
        Err(de::Error::custom("no data"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, SliceError> {
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
