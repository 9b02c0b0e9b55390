//! Conditions on the entity tag of a resource, as in `If-Match` and `If-None-Match` (RFC 9110, section 13).
//!
//! The entity tag of a value is a digest of its bytes, not the index that wrote it. Equal tags therefore mean equal
//! values, which the state machine can compare. A condition holds at the entry that depends on it, even if the value
//! was replaced and restored in the meantime.

use holdfast_node::error::Error;
use holdfast_node::hex::hex;
use sha2::{Digest, Sha256};

/// Bytes of the digest that a tag shows.
const TAG_BYTES: usize = 16;

/// The entity tag of a value, with its quotes.
pub fn tag(value: &[u8]) -> String {
    ["\"", &digest(value), "\""].concat()
}

/// The text of a tag, without quotes.
pub(crate) fn digest(value: &[u8]) -> String {
    hex(&Sha256::digest(value)[..TAG_BYTES])
}

/// The entity tags that one condition lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tags {
    /// `*`: any existing resource.
    Any,
    /// Opaque tags with their quotes, and whether each is a strong one.
    These(Vec<(bool, String)>),
}

impl Tags {
    /// True if the current tag is listed. With `strong`, weak tags do not match.
    fn list(&self, current: Option<&str>, strong: bool) -> bool {
        match self {
            Self::Any => true,
            Self::These(tags) => tags
                .iter()
                .any(|(is_strong, tag)| Some(&**tag) == current && (*is_strong || !strong)),
        }
    }
}

/// The conditions of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preconditions {
    pub matches: Option<Tags>,
    pub none_match: Option<Tags>,
}

/// The condition that failed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Missed {
    /// The current tag is not listed in `If-Match`.
    Match,
    /// The current tag is listed in `If-None-Match`.
    NoneMatch,
}

impl Preconditions {
    /// A canonical encoding of the conditions.
    pub fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (what, tags) in [(b'm', &self.matches), (b'n', &self.none_match)] {
            match tags {
                None => {}
                Some(Tags::Any) => bytes.extend([what, b'*']),
                Some(Tags::These(tags)) => tags.iter().for_each(|(is_strong, tag)| {
                    bytes.extend([what, u8::from(*is_strong)]);
                    bytes.extend(tag.as_bytes());
                }),
            }
        }
        bytes
    }

    /// The incarnation in a lone `If-Match: "INCARNATION-*"`, which stands for every tag of that topic.
    ///
    /// Release 0.2.0 reads this form in the same way, so a client can send it to any member during an upgrade.
    pub fn incarnation(&self) -> Option<u64> {
        let (Some(Tags::These(tags)), None) = (&self.matches, &self.none_match) else {
            return None;
        };
        let [(true, tag)] = &tags[..] else { return None };
        tag.strip_prefix('"')?.strip_suffix("-*\"")?.parse().ok()
    }

    pub fn are_none(&self) -> bool {
        self.matches.is_none() && self.none_match.is_none()
    }

    /// True if the conditions require at most that the resource exists.
    pub fn only_demand_existence(&self) -> bool {
        self.none_match.is_none() && matches!(self.matches, None | Some(Tags::Any))
    }

    /// True for `If-None-Match: *` alone.
    pub fn only_demand_absence(&self) -> bool {
        self.matches.is_none() && self.none_match == Some(Tags::Any)
    }

    /// For a resource without an entity tag: whether it must exist, must not exist, or `None` if either will do.
    pub fn existence(&self) -> Result<Option<bool>, Error> {
        match (&self.matches, &self.none_match) {
            (None, None) => Ok(None),
            (Some(Tags::Any), None) => Ok(Some(true)),
            (None, Some(Tags::Any)) => Ok(Some(false)),
            _ => Err(Error::invalid(
                "nothing was changed: this resource has no entity tag; send `If-Match: *`, `If-None-Match: *` or neither",
            )),
        }
    }

    /// Evaluates the conditions for a resource with this tag, or for a missing resource.
    pub fn hold(&self, current: Option<&str>) -> Result<(), Missed> {
        let there = current.is_some();
        if self.matches.as_ref().is_some_and(|tags| !there || !tags.list(current, true)) {
            return Err(Missed::Match);
        }
        if self.none_match.as_ref().is_some_and(|tags| there && tags.list(current, false)) {
            return Err(Missed::NoneMatch);
        }
        Ok(())
    }
}
