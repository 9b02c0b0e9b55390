//! A JSON value that counts how often it is looked at, and ends whoever looks for too long.
//!
//! Every step of a check looks at a part of the document, so the time is watched from within, and nothing of the
//! check is left running.

use jsonschema::json::{Array, Json, Node, NodeIdentity, Object};
use jsonschema::types::JsonType;
use serde_json::{Map, Number, Value};
use std::borrow::Cow;
use std::cell::Cell;
use std::time::{Duration, Instant};

/// Looks between two glances at the clock.
const LOOKS: u32 = 1024;

thread_local! {
    static UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
    static SEEN: Cell<u32> = const { Cell::new(0) };
}

/// What a check is ended with: it unwinds to whoever began it.
pub(super) struct TimeIsUp;

/// Aborts validation on this thread after `most`.
pub(super) fn limit(most: Duration) {
    UNTIL.set(Some(Instant::now() + most));
}

fn look() {
    let seen = SEEN.get().wrapping_add(1);
    SEEN.set(seen);
    if seen.is_multiple_of(LOOKS) && UNTIL.get().is_some_and(|until| Instant::now() > until) {
        UNTIL.set(None);
        // As a panic, without its message: this is no fault of ours.
        std::panic::resume_unwind(Box::new(TimeIsUp));
    }
}

/// Documents whose parts are [`Part`]s.
pub(super) struct Metered;

impl Metered {
    pub(super) const fn over(document: &Value) -> Part<'_> {
        Part(document)
    }
}

/// A part of a document.
#[derive(Copy, Clone)]
pub(super) struct Part<'a>(&'a Value);

/// The members of an object, and the elements of an array.
pub(super) struct Members<'a>(&'a Map<String, Value>);
pub(super) struct Elements<'a>(&'a [Value]);

impl Json for Metered {
    type Node<'a> = Part<'a>;
    type PreparedKey = String;
    type StringBuffer = ();
    const SORTED_MEMBERS: bool = true;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), string: &str, f: impl FnOnce(Part<'_>) -> T) -> T {
        f(Part(&Value::from(string)))
    }
}

impl<'a> Node<'a, Metered> for Part<'a> {
    type Object = Members<'a>;
    type Array = Elements<'a>;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Members<'a>> {
        look();
        self.0.as_object().map(Members)
    }

    fn as_array(&self) -> Option<Elements<'a>> {
        look();
        self.0.as_array().map(|items| Elements(items))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        look();
        self.0.as_str().map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<&'a Number> {
        look();
        self.0.as_number()
    }

    fn as_boolean(&self) -> Option<bool> {
        look();
        self.0.as_bool()
    }

    fn is_null(&self) -> bool {
        look();
        self.0.is_null()
    }

    fn json_type(&self) -> JsonType {
        look();
        match self.0 {
            Value::Null => JsonType::Null,
            Value::Bool(_) => JsonType::Boolean,
            Value::Number(_) => JsonType::Number,
            Value::String(_) => JsonType::String,
            Value::Array(_) => JsonType::Array,
            Value::Object(_) => JsonType::Object,
        }
    }

    fn to_value(&self) -> Cow<'a, Value> {
        look();
        Cow::Borrowed(self.0)
    }

    fn identity(&self) -> Option<NodeIdentity> {
        look();
        Some(NodeIdentity::new(std::ptr::from_ref(self.0) as usize))
    }
}

impl<'a> Object<'a, Metered> for Members<'a> {
    type Node = Part<'a>;
    type MemberName = &'a str;
    type MembersIter = std::iter::Map<
        serde_json::map::Iter<'a>,
        fn((&'a String, &'a Value)) -> (&'a str, Part<'a>),
    >;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn get(&self, key: &String) -> Option<Part<'a>> {
        look();
        self.0.get(key).map(Part)
    }

    fn members(&self) -> Self::MembersIter {
        self.0.iter().map(|(name, value)| {
            look();
            (name.as_str(), Part(value))
        })
    }
}

impl<'a> Array<'a, Metered> for Elements<'a> {
    type Node = Part<'a>;
    type ElementsIter = std::iter::Map<std::slice::Iter<'a, Value>, fn(&'a Value) -> Part<'a>>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        self.0.iter().map(|value| {
            look();
            Part(value)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::catch_unwind;

    #[test]
    fn whoever_looks_for_too_long_is_ended() {
        let document = Value::from(vec![1]);
        let look_on = || {
            limit(Duration::from_millis(1));
            while Metered::over(&document).json_type() == JsonType::Array {}
        };
        let ended = catch_unwind(look_on).expect_err("it has no end of its own");
        assert!(ended.is::<TimeIsUp>());
    }
}
