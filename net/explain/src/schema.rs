//! A non-generic interface to `jsonschema`. Internal to Holdfast, without a stable interface.

mod boundaries;
mod metered;

pub use metered::{DeadlineExceeded, limit_time};

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, ValidationError, Validator};
use metered::Metered;
use serde_json::Value;

/// Largest matching cache of one pattern, in bytes.
const PATTERN_CACHE: usize = 256 << 10;

/// Whether patterns may have look-around and backreferences. [`limit_time`] cannot interrupt their matching.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Backtracking {
    /// Such a pattern makes the schema unusable.
    Forbidden,
    /// A match has no result after a million steps.
    Limited,
    /// The caller can kill the process.
    Unlimited,
}

impl Backtracking {
    fn steps(self) -> Option<usize> {
        match self {
            Self::Forbidden => None,
            Self::Limited => Some(1_000_000),
            Self::Unlimited => Some(usize::MAX),
        }
    }
}

/// A compiled JSON Schema.
pub struct Schema(Validator<Metered>);

impl Schema {
    /// Compiles a schema whose patterns take at most `pattern_size` bytes each. The engine is chosen only here, for the
    /// node and for brokers: the linear one, unless a pattern needs to backtrack.
    ///
    /// # Errors
    /// Why the schema cannot be used, and where.
    pub fn compile(
        schema: &Value,
        pattern_size: usize,
        backtracking: Backtracking,
    ) -> Result<Self, String> {
        let patterns =
            PatternOptions::regex().size_limit(pattern_size).dfa_size_limit(PATTERN_CACHE);
        // `format` is an annotation, as in the newest drafts, whichever draft the schema uses.
        let options =
            || jsonschema::options_for::<Metered>().offline().should_validate_formats(false);
        let mut built = options().with_pattern_options(patterns).build(schema);
        if let Some(steps) = backtracking.steps()
            && built.is_err()
        {
            let patterns = PatternOptions::fancy_regex()
                .backtrack_limit(steps)
                .size_limit(pattern_size)
                .dfa_size_limit(PATTERN_CACHE);
            built =
                options().with_pattern_options(patterns).build(&boundaries::spelled_out(schema));
        }
        built.map(Self).map_err(|e| {
            let why = bad_pattern(&e, pattern_size, backtracking)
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
        let why = boundaries::as_written(&error.masked().to_string());
        Ok(Some((error.instance_path().to_string(), why)))
    }
}

/// Explains a rejected pattern. The library reports every cause as "not a regex".
fn bad_pattern(
    error: &ValidationError<'_>,
    pattern_size: usize,
    backtracking: Backtracking,
) -> Option<String> {
    if !matches!(error.kind(), ValidationErrorKind::Format { format } if format == "regex") {
        return None;
    }
    let options = jsonschema::options_for::<Metered>().offline().should_validate_formats(true);
    let syntax = options.build(&serde_json::json!({ "format": "regex" })).ok()?;
    let pattern = &Value::from(boundaries::as_written(error.instance().as_str()?));
    let other = match backtracking {
        Backtracking::Limited | Backtracking::Unlimited => "an unsupported construct",
        Backtracking::Forbidden => "look-around or a backreference, which need a schema worker",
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
