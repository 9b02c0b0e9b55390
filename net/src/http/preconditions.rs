//! `If-Match` and `If-None-Match`: what must be there before a request may do anything (RFC 9110,
//! section 13).
//!
//! The entity tag of a value is a digest of its bytes, not the index that wrote it. So "the tag is the
//! same" says exactly "the value is the same", which is what the state machine can compare when it
//! stores: a condition holds at the very entry that depends on it, even if the value went away and came
//! back meanwhile.

use super::{ApiError, hex};
use axum::http::header::{CONTENT_LENGTH, ETAG, HeaderName, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use sha2::{Digest, Sha256};

/// Bytes of the digest that a tag shows.
const TAG_BYTES: usize = 16;

/// The entity tag of a value, with its quotes.
pub(super) fn tag(value: &[u8]) -> String {
    format!("\"{}\"", hex(&Sha256::digest(value)[..TAG_BYTES]))
}

/// Marks an answer whose tag says which thing it is about, but not all that it says of it: whoever knows the
/// tag may still hear something new.
#[derive(Copy, Clone, Debug)]
pub(super) struct TagNamesOnly;

/// What one of the two headers lists.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Tags {
    /// `*`: whatever there is.
    Any,
    /// Opaque tags with their quotes, and whether each is a strong one.
    These(Vec<(bool, String)>),
}

impl Tags {
    fn of(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, ApiError> {
        let mut found = None;
        for value in headers.get_all(name) {
            let bad = || {
                ApiError::invalid(format!(
                    "{name} must be * or a list of entity tags in double quotes, as ETag shows them"
                ))
            };
            let text = value.to_str().map_err(|_| bad())?.trim();
            let tags = match (text, found.take()) {
                ("*", None) => Self::Any,
                ("*", _) | (_, Some(Self::Any)) => return Err(bad()),
                (list, before) => {
                    let mut tags = parse(list).ok_or_else(bad)?;
                    if let Some(Self::These(more)) = before {
                        tags.extend(more);
                    }
                    Self::These(tags)
                }
            };
            found = Some(tags);
        }
        Ok(found)
    }

    /// True if what is there is listed. Only strong tags are the same to `If-Match`.
    fn list(&self, current: Option<&str>, strong: bool) -> bool {
        match self {
            Self::Any => true,
            Self::These(tags) => tags
                .iter()
                .any(|(is_strong, tag)| Some(&**tag) == current && (*is_strong || !strong)),
        }
    }
}

/// The tags of a list. A comma may stand within a tag.
fn parse(mut list: &str) -> Option<Vec<(bool, String)>> {
    let mut tags = Vec::new();
    loop {
        list = list.trim_start_matches([' ', '\t', ',']);
        if list.is_empty() {
            return Some(tags).filter(|tags| !tags.is_empty());
        }
        let opaque = list.strip_prefix("W/");
        let rest = opaque.unwrap_or(list).strip_prefix('"')?;
        let (tag, behind) = rest.split_once('"')?;
        tags.push((opaque.is_none(), format!("\"{tag}\"")));
        list = behind.trim_start_matches([' ', '\t']);
        if !list.is_empty() && !list.starts_with(',') {
            return None;
        }
    }
}

/// What a request demands of what is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Preconditions {
    matches: Option<Tags>,
    none_match: Option<Tags>,
}

/// Which of them does not hold.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Missed {
    /// What is there is none of those in `If-Match`.
    Match,
    /// What is there is one of those in `If-None-Match`.
    NoneMatch,
}

impl Preconditions {
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, ApiError> {
        let (matches, none_match) =
            (Tags::of(headers, &IF_MATCH)?, Tags::of(headers, &IF_NONE_MATCH)?);
        Ok(Self { matches, none_match })
    }

    /// What they demand, as bytes that are the same for every request that demands the same.
    pub(super) fn bytes(&self) -> Vec<u8> {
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

    /// The one incarnation of a topic that they allow; `None` if any will do. No topic has the incarnation
    /// zero: it stands for a tag that none can have.
    pub(super) fn incarnation(&self) -> Result<Option<u64>, ApiError> {
        match (&self.matches, &self.none_match) {
            (None | Some(Tags::Any), None) => Ok(None),
            (Some(Tags::These(tags)), None) if tags.len() == 1 => {
                let (is_strong, tag) = &tags[0];
                // The topic is the same, however often it was altered since.
                let tag = tag.trim_matches('"');
                let number = tag.split('-').next().unwrap_or(tag).parse().ok();
                let number = number.filter(|_| *is_strong);
                Ok(Some(number.unwrap_or(0)))
            }
            _ => Err(ApiError::invalid(
                "deleting a topic takes no If-None-Match, and in If-Match one entity tag: the incarnation in double \
                 quotes, as ETag shows it",
            )),
        }
    }

    pub(super) fn are_none(&self) -> bool {
        self.matches.is_none() && self.none_match.is_none()
    }

    /// True if they demand no more than that there is something.
    pub(super) fn only_demand_existence(&self) -> bool {
        self.none_match.is_none() && matches!(self.matches, None | Some(Tags::Any))
    }

    /// True for `If-None-Match: *` alone.
    pub(super) fn only_demand_absence(&self) -> bool {
        self.matches.is_none() && self.none_match == Some(Tags::Any)
    }

    /// For a resource without an entity tag: whether it must exist, must not exist, or `None` if either will do.
    pub(super) fn existence(&self) -> Result<Option<bool>, ApiError> {
        match (&self.matches, &self.none_match) {
            (None, None) => Ok(None),
            (Some(Tags::Any), None) => Ok(Some(true)),
            (None, Some(Tags::Any)) => Ok(Some(false)),
            _ => Err(ApiError::invalid(
                "nothing was changed: this resource has no entity tag; send `If-Match: *`, `If-None-Match: *` or neither",
            )),
        }
    }

    /// Whether they hold where nothing is (`None`), or something with this tag.
    pub(super) fn hold(&self, current: Option<&str>) -> Result<(), Missed> {
        let there = current.is_some();
        if self.matches.as_ref().is_some_and(|tags| !there || !tags.list(current, true)) {
            return Err(Missed::Match);
        }
        if self.none_match.as_ref().is_some_and(|tags| there && tags.list(current, false)) {
            return Err(Missed::NoneMatch);
        }
        Ok(())
    }

    /// The answer to a read under these conditions, given what it is without them. What has no tag is
    /// like none that is listed.
    pub(super) fn read(&self, mut answer: Response) -> Response {
        if !answer.status().is_success() {
            return answer;
        }
        let tag = answer.headers().get(ETAG).and_then(|tag| tag.to_str().ok()).unwrap_or_default();
        let is_whole = answer.extensions().get::<TagNamesOnly>().is_none();
        match self.hold(Some(tag)) {
            Err(Missed::NoneMatch) if !is_whole => answer,
            Ok(()) => answer,
            Err(Missed::Match) => {
                let why = "the current ETag matches none of the entity tags in If-Match";
                ApiError::new(StatusCode::PRECONDITION_FAILED, "precondition_failed", why)
                    .into_response()
            }
            Err(Missed::NoneMatch) => {
                // An answer to HEAD has the length of what GET would bring, or none (RFC 9110, section 8.6).
                let keep = |name: &HeaderName| {
                    [ETAG, CONTENT_LENGTH].contains(name) || name.as_str().starts_with("holdfast-")
                };
                let headers: Vec<(HeaderName, HeaderValue)> = answer
                    .headers_mut()
                    .drain()
                    .filter_map(|(name, value)| Some((name.filter(keep)?, value)))
                    .collect();
                let mut answer = StatusCode::NOT_MODIFIED.into_response();
                answer.headers_mut().extend(headers);
                answer
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(lines: &[(HeaderName, &'static str)]) -> Result<Preconditions, ApiError> {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(name, HeaderValue::from_static(value));
        }
        Preconditions::of(&headers)
    }

    #[test]
    fn tags_are_compared_as_the_standard_says() {
        let (a, b) = (Some("\"a\""), Some("\"b,c\""));
        let cases = [
            (IF_MATCH, "*", a, Ok(())),
            (IF_MATCH, "*", None, Err(Missed::Match)),
            (IF_MATCH, "\"x\", \"a\"", a, Ok(())),
            (IF_MATCH, "\"x\" ,\"b,c\"", b, Ok(())),
            (IF_MATCH, "\"x\"", a, Err(Missed::Match)),
            (IF_MATCH, "W/\"a\"", a, Err(Missed::Match)),
            (IF_NONE_MATCH, "*", None, Ok(())),
            (IF_NONE_MATCH, "*", a, Err(Missed::NoneMatch)),
            (IF_NONE_MATCH, "W/\"a\"", a, Err(Missed::NoneMatch)),
            (IF_NONE_MATCH, "\"x\"", a, Ok(())),
        ];
        for (name, value, current, expected) in cases {
            let found = given(&[(name.clone(), value)]).expect("well formed").hold(current);
            assert_eq!(found, expected, "{name}: {value} over {current:?}");
        }
        let two = given(&[(IF_MATCH, "\"x\""), (IF_MATCH, "\"a\"")]).expect("two lines, one list");
        assert_eq!(two.hold(a), Ok(()));
    }

    #[test]
    fn what_is_no_list_of_tags_is_refused() {
        for bad in ["", "a", "\"a", "\"a\" \"b\"", "w/\"a\"", "\"a\", *"] {
            assert!(given(&[(IF_MATCH, bad)]).is_err(), "{bad:?}");
        }
        assert!(given(&[(IF_MATCH, "*"), (IF_MATCH, "\"a\"")]).is_err());
    }

    #[test]
    fn the_tag_follows_the_value_alone() {
        assert_eq!(tag(b"blue"), tag(b"blue"));
        assert_ne!(tag(b"blue"), tag(b"green"));
        assert_eq!(tag(b"").len(), 2 + 2 * TAG_BYTES);
    }
}
