//! What the start of a pattern says about the property names that it matches.
//!
//! A client's pattern can be expensive, so it is never compiled here. Only its literal prefix is read.

/// The characters that stand for themselves only after a backslash.
const SPECIAL: &str = r"^$\.*+?()[]{}|";
const QUANTIFIERS: [char; 4] = ['*', '+', '?', '{'];

pub(super) struct Pattern<'a> {
    is_anchored: bool,
    /// Every match starts with this text.
    literal: String,
    /// The part of the pattern after the literal.
    rest: &'a str,
}

impl<'a> Pattern<'a> {
    pub(super) fn new(pattern: &'a str) -> Self {
        // Another alternative may match without the prefix.
        if pattern.contains('|') {
            return Self { is_anchored: false, literal: String::new(), rest: pattern };
        }
        let after_anchor = pattern.strip_prefix('^').filter(|rest| !rest.starts_with(QUANTIFIERS));
        let mut rest = after_anchor.unwrap_or(pattern);
        let mut literal = String::new();
        while let Some((character, after)) = split_literal(rest) {
            literal.push(character);
            rest = after;
        }
        Self { is_anchored: after_anchor.is_some(), literal, rest }
    }

    /// Whether the pattern matches a name, or `None` if its prefix does not decide that.
    pub(super) fn matches(&self, name: &str) -> Option<bool> {
        let literal = self.literal.as_str();
        let has_literal =
            if self.is_anchored { name.starts_with(literal) } else { name.contains(literal) };
        match self.rest {
            _ if !has_literal => Some(false),
            "" | ".*" => Some(true),
            "$" if self.is_anchored => Some(name == literal),
            "$" => Some(name.ends_with(literal)),
            // A dot matches anything but the end of a line.
            ".*$" if name.chars().all(|character| character.is_ascii_graphic()) => Some(true),
            _ => None,
        }
    }

    /// True if no name can match both patterns.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        self.is_anchored
            && other.is_anchored
            && !self.literal.starts_with(&other.literal)
            && !other.literal.starts_with(&self.literal)
    }
}

/// Splits off a first character that must occur exactly once.
fn split_literal(pattern: &str) -> Option<(char, &str)> {
    let mut characters = pattern.chars();
    let literal = match characters.next()? {
        '\\' => characters.next().filter(|escaped| SPECIAL.contains(*escaped))?,
        special if SPECIAL.contains(special) => return None,
        plain => plain,
    };
    let rest = characters.as_str();
    // A group may be a comment or a flag, which a quantifier can follow.
    (!rest.starts_with(QUANTIFIERS) && !rest.starts_with("(?")).then_some((literal, rest))
}

#[cfg(all(test, feature = "schemas"))]
mod tests {
    use super::*;
    use holdfast_explain::schema::{Backtracking, Schema};
    use serde_json::json;

    /// Every concatenation of up to `count` parts.
    fn words(parts: &[&str], count: usize) -> Vec<String> {
        let Some(fewer) = count.checked_sub(1) else { return vec![String::new()] };
        let shorter = words(parts, fewer);
        let longer =
            shorter.iter().flat_map(|word| parts.iter().map(move |part| word.clone() + part));
        longer.chain([String::new()]).collect()
    }

    #[test]
    fn every_verdict_is_that_of_the_validator() {
        let names = words(&["a", "b", ".", "\n"], 3);
        let parts = ["^", "a", "b?", r"\.", ".*", "$", "|b", "(?i)"];
        let mut verdicts = [0; 2];
        for text in words(&parts, 3).into_iter().chain(["^a.*$".to_owned(), "^a(?#c)*".to_owned()])
        {
            let Ok(validator) =
                Schema::compile(&json!({ "pattern": text }), 1 << 16, Backtracking::Forbidden)
            else {
                continue;
            };
            for name in &names {
                let Some(verdict) = Pattern::new(&text).matches(name) else { continue };
                assert_eq!(verdict, validator.is_valid(&json!(name)), "{text:?} and {name:?}");
                verdicts[usize::from(verdict)] += 1;
            }
        }
        assert!(verdicts.iter().all(|count| *count > 500), "{verdicts:?}");
    }
}
