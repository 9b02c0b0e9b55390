//! Decides whether one JSON Schema accepts every document that another accepts.
//!
//! The comparison is conservative: success is a proof, and a failure shows incompatibility only if it has a
//! counterexample. It is deterministic, and its steps and depth are bounded.

mod document;
mod patterns;
mod prover;
#[cfg(all(test, feature = "schemas"))]
mod tests;

use document::Document;
use serde_json::Value;

/// Longest value that a message quotes, in characters.
const QUOTED_MAX: usize = 60;

/// The keyword that prevents a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// True if the keyword is in the narrow schema, which happens only if that schema cannot be analysed.
    pub in_narrow: bool,
    pub keyword: String,
    /// A JSON pointer into the schema.
    pub path: String,
    /// A predicate for the keyword, such as "is stricter".
    pub why: String,
    /// A document that only the narrow schema accepts, if one was found.
    pub counterexample: Option<String>,
}

/// An [`Obstacle`] before its path is known.
#[derive(Copy, Clone)]
struct Gap<'a> {
    keyword: &'a str,
    at: &'a Value,
    reason: Reason<'a>,
    /// The narrow subschema that was compared, and the first step towards it as an index into the prover's places.
    own: &'a Value,
    place: Option<usize>,
}

impl<'a> Gap<'a> {
    fn new(keyword: &'a str, at: &'a Value, own: &'a Value) -> Self {
        Self { keyword, at, reason: Reason::Stricter, own, place: None }
    }
}

#[derive(Copy, Clone)]
enum Reason<'a> {
    Stricter,
    Requires(&'a Value),
    Excludes(&'a Value),
    /// The narrow schema does not constrain this part of a document at all.
    Unconstrained,
    Changed,
    Overlaps,
    Unsupported(&'static str),
    TooComplex,
}

/// Proves that `wide` accepts every document that `narrow` accepts. `steps` counts the work of a request, which is limited.
pub fn require_subset(narrow: &[u8], wide: &[u8], steps: &mut usize) -> Result<(), Obstacle> {
    let parse = |text, in_narrow| {
        document::parse(text).map_err(|e| Obstacle {
            in_narrow,
            keyword: "$schema".to_owned(),
            path: String::new(),
            why: format!("cannot be read, because the schema is not valid JSON: {e}"),
            counterexample: None,
        })
    };
    let (narrow, wide) = (parse(narrow, true)?, parse(wide, false)?);
    if narrow == wide {
        return Ok(());
    }
    let proof = match (Document::new(&narrow), Document::new(&wide)) {
        (Ok(narrow), Ok(wide)) => prover::prove(narrow, wide, steps),
        (Err(gap), _) | (_, Err(gap)) => Err((gap, None)),
    };
    proof.map_err(|(Gap { keyword, at, reason, .. }, counterexample)| {
        let in_narrow = path(&narrow, at);
        Obstacle {
            in_narrow: in_narrow.is_some(),
            keyword: keyword.to_owned(),
            path: in_narrow.or_else(|| path(&wide, at)).unwrap_or_default(),
            why: reason.text(),
            counterexample,
        }
    })
}

/// True if two schemas differ at most in white space, key order and number format.
pub(crate) fn is_same_schema(a: &[u8], b: &[u8]) -> bool {
    // Parsing may round an integer of 19 digits.
    let is_exact = |text: &[u8]| text.split(|it| !it.is_ascii_digit()).all(|it| it.len() < 19);
    let parse = |text| document::parse(text).ok().filter(|_| is_exact(text));
    a == b || parse(a).is_some_and(|a| Some(a) == parse(b))
}

impl Reason<'_> {
    fn text(self) -> String {
        let quoted = |value: &Value| value.to_string().chars().take(QUOTED_MAX).collect::<String>();
        match self {
            Self::Stricter => "is stricter".to_owned(),
            Self::Requires(name) => format!("also requires {}", quoted(name)),
            Self::Excludes(value) => format!("excludes {}", quoted(value)),
            Self::Unconstrained => {
                "restricts a value that is otherwise unrestricted (an undeclared property may have any value, unless \
                 additionalProperties is false)"
                    .to_owned()
            }
            Self::Changed => "differs".to_owned(),
            Self::Overlaps => "has alternatives that may overlap (make their tag a required property)".to_owned(),
            Self::Unsupported(why) => format!("cannot be compared: {why}"),
            Self::TooComplex => "is too complex to compare".to_owned(),
        }
    }
}

/// The JSON pointer of `node`, if it is a part of `root`.
fn path(root: &Value, node: &Value) -> Option<String> {
    match root {
        _ if std::ptr::eq(root, node) => Some(String::new()),
        Value::Array(items) => {
            items.iter().enumerate().find_map(|(at, it)| Some(format!("/{at}{}", path(it, node)?)))
        }
        Value::Object(members) => members.iter().find_map(|(name, it)| {
            let rest = path(it, node)?;
            Some(format!("/{}{rest}", name.replace('~', "~0").replace('/', "~1")))
        }),
        _ => None,
    }
}
