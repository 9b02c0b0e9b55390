//! Validates records against a JSON Schema.

use jsonschema::Validator;

/// A compiled schema, or the reason why it is unusable.
pub(crate) struct Schema(Result<Validator, String>);

impl Schema {
    pub(crate) fn compile(document: &[u8]) -> Self {
        // Holdfast treats `format` as an annotation when it compares two versions. The default pattern engine supports
        // look-around, as Holdfast does, and rejects a record that needs too much backtracking.
        let options = jsonschema::options().should_validate_formats(false);
        let document = serde_json::from_slice(document).map_err(|why| why.to_string());
        Self(document.and_then(|it| options.build(&it).map_err(|why| why.to_string())))
    }

    pub(crate) fn check(&self, record: &str) -> Result<(), String> {
        let schema =
            self.0.as_ref().map_err(|why| format!("the topic's schema is unusable: {why}"))?;
        let record =
            serde_json::from_str(record).map_err(|why| format!("the record is not JSON: {why}"))?;
        schema
            .validate(&record)
            .map_err(|why| format!("the record violates the topic's schema: {why}"))
    }
}
