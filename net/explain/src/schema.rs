//! A non-generic interface to `jsonschema`. Internal to Holdfast, without a stable interface.

mod metered;

pub use metered::{DeadlineExceeded, limit_time};

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, ValidationError, Validator};
use metered::Metered;
use serde_json::Value;

/// Largest matching cache of one pattern, in bytes.
const PATTERN_CACHE: usize = 256 << 10;

/// A compiled JSON Schema.
pub struct Schema(Validator<Metered>);

impl Schema {
    /// Compiles a schema whose patterns take at most `pattern_size` bytes each. Look-around and backreferences need
    /// `may_backtrack`. [`limit_time`] cannot interrupt such a match.
    ///
    /// # Errors
    /// Why the schema cannot be used, and where.
    pub fn compile(
        schema: &Value,
        pattern_size: usize,
        may_backtrack: bool,
    ) -> Result<Self, String> {
        let patterns =
            PatternOptions::regex().size_limit(pattern_size).dfa_size_limit(PATTERN_CACHE);
        // `format` is an annotation, as in the newest drafts, whichever draft the schema uses.
        let options =
            || jsonschema::options_for::<Metered>().offline().should_validate_formats(false);
        let mut built = options().with_pattern_options(patterns).build(schema);
        if may_backtrack && built.is_err() {
            let patterns = PatternOptions::fancy_regex()
                .backtrack_limit(usize::MAX)
                .size_limit(pattern_size)
                .dfa_size_limit(PATTERN_CACHE);
            built = options().with_pattern_options(patterns).build(schema);
        }
        built.map(Self).map_err(|e| {
            let why = bad_pattern(&e, pattern_size, may_backtrack)
                .unwrap_or_else(|| e.masked().to_string());
            format!("{why} (at {:?})", e.instance_path().as_str())
        })
    }

    /// True if the document is valid.
    #[must_use]
    pub fn is_valid(&self, document: &Value) -> bool {
        self.0.is_valid(Metered::over(document))
    }

    /// Returns the JSON pointer of the first invalid part, and the reason.
    ///
    /// # Errors
    /// A pattern ran out of space for backtracking, so the document may be valid.
    pub fn first_error(
        &self,
        document: &Value,
    ) -> Result<Option<(String, String)>, DeadlineExceeded> {
        let Err(error) = self.0.validate(Metered::over(document)) else { return Ok(None) };
        if matches!(error.kind(), ValidationErrorKind::BacktrackLimitExceeded { .. }) {
            return Err(DeadlineExceeded);
        }
        // The value is left out: it may be large, and the caller knows it.
        Ok(Some((error.instance_path().to_string(), error.masked().to_string())))
    }
}

/// Explains a rejected pattern. The library reports every cause as "not a regex".
fn bad_pattern(
    error: &ValidationError<'_>,
    pattern_size: usize,
    may_backtrack: bool,
) -> Option<String> {
    if !matches!(error.kind(), ValidationErrorKind::Format { format } if format == "regex") {
        return None;
    }
    let options = jsonschema::options_for::<Metered>().offline().should_validate_formats(true);
    let syntax = options.build(&serde_json::json!({ "format": "regex" })).ok()?;
    let pattern: &Value = error.instance();
    let other = if may_backtrack {
        "an unsupported construct"
    } else {
        "look-around or a backreference, which need a schema worker"
    };
    Some(match syntax.is_valid(Metered::over(pattern)) {
        true => format!(
            "a pattern uses {other}, or compiles to more than \
             {} KiB (use maxLength instead of a large repetition count): {pattern}",
            pattern_size >> 10
        ),
        false => format!("a pattern is not a valid regular expression: {pattern}"),
    })
}
