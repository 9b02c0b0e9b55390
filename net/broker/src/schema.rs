//! Validates records against a JSON Schema.

use holdfast::broker::Validator;

/// A compiled schema, or the reason why it is unusable.
pub(crate) struct Schema(Result<Validator, String>);

impl Schema {
    pub(crate) fn compile(document: &[u8]) -> Self {
        Self(Validator::compile(document))
    }

    pub(crate) fn check(&self, record: &str) -> Result<(), String> {
        let validator =
            self.0.as_ref().map_err(|why| format!("the topic's schema is unusable: {why}"))?;
        validator.check(record.as_bytes())
    }
}
