//! Decides whether one JSON Schema accepts every document that another accepts.
//!
//! The comparison is conservative: success is a proof, and a failure only means that no proof was found. It is
//! deterministic, and its steps and depth are bounded.

mod document;
mod prover;
#[cfg(all(test, feature = "schemas"))]
mod tests;

use document::Document;
use serde_json::Value;

/// Longest value that a message quotes, in characters.
const QUOTED_MAX: usize = 60;

/// The keyword that prevents a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    /// True if the keyword is in the narrow schema, which happens only if that schema cannot be analysed.
    pub in_narrow: bool,
    pub keyword: String,
    /// A JSON pointer into the schema.
    pub path: String,
    /// A predicate for the keyword, such as "is stricter".
    pub why: String,
}

/// An [`Obstacle`] before its path is known.
#[derive(Copy, Clone)]
struct Gap<'a> {
    keyword: &'a str,
    at: &'a Value,
    reason: Reason<'a>,
}

#[derive(Copy, Clone)]
enum Reason<'a> {
    Stricter,
    Requires(&'a Value),
    Excludes(&'a Value),
    /// The narrow schema does not constrain this part of a document at all.
    Unconstrained,
    Changed,
    Unsupported(&'static str),
    TooComplex,
}

/// Proves that `wide` accepts every document that `narrow` accepts. `steps` counts the work of a request, which is limited.
pub(crate) fn require_subset(
    narrow: &[u8],
    wide: &[u8],
    steps: &mut usize,
) -> Result<(), Obstacle> {
    let parse = |text, in_narrow| {
        document::parse(text).map_err(|e| Obstacle {
            in_narrow,
            keyword: "$schema".to_owned(),
            path: String::new(),
            why: format!("cannot be read, because the schema is not valid JSON: {e}"),
        })
    };
    let (narrow, wide) = (parse(narrow, true)?, parse(wide, false)?);
    if narrow == wide {
        return Ok(());
    }
    let mut proof = || prover::prove(Document::new(&narrow)?, Document::new(&wide)?, steps);
    proof().map_err(|Gap { keyword, at, reason }| {
        let in_narrow = path(&narrow, at);
        Obstacle {
            in_narrow: in_narrow.is_some(),
            keyword: keyword.to_owned(),
            path: in_narrow.or_else(|| path(&wide, at)).unwrap_or_default(),
            why: reason.text(),
        }
    })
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
            Self::Changed => "differs in a way that cannot be shown to be compatible".to_owned(),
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
