//! A change of a topic as JSON, for watches and for the command line.

use holdfast_fsm::policy::PolicyChange;
use holdfast_fsm::topics::TopicChange;
use serde_json::{Map, Value, json};

/// Formats a change like its request, with only the changed fields.
pub fn changed(change: &TopicChange, policy: PolicyChange) -> Map<String, Value> {
    let TopicChange { partitions, retention_ms, max_record_bytes, visibility, owner, labels } =
        change;
    let owner = owner.as_ref().map(|owner| owner.as_ref().map(|owner| &owner.name));
    let all = [
        ("partitions", partitions.map(Value::from)),
        ("retention_ms", retention_ms.map(Value::from)),
        ("max_record_bytes", max_record_bytes.map(Value::from)),
        ("visibility", visibility.map(|visibility| json!(visibility))),
        ("visibility_timeout_ms", policy.visibility_timeout_ms.map(Value::from)),
        ("compatibility", policy.compatibility.map(|compatibility| json!(compatibility))),
        ("owner", owner.map(|owner| json!(owner))),
        ("labels", (!labels.is_empty()).then(|| json!(labels))),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}
