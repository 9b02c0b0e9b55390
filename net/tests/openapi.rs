//! The OpenAPI document states the bounds that the node enforces.

use crate::common::{Dev, Testbed, get_json, http};
use serde_json::{Value, json};

fn start() -> (tempfile::TempDir, Dev, Value) {
    let (dir, dev) = Dev::temporary(1, &[]);
    let document = get_json(dev.http, "/v1/openapi.json");
    (dir, dev, document)
}

/// The values at and just beyond each bound of a schema, and whether each is valid.
fn edges(schema: &Value) -> Vec<(u64, bool)> {
    let bound = |names: [&str; 3]| names.iter().find_map(|name| schema[name].as_u64());
    let least = bound(["minimum", "minItems", "minLength"]).filter(|least| *least > 0);
    let most = bound(["maximum", "maxItems", "maxLength"]);
    assert!(least.or(most).is_some(), "no bound in {schema}");
    let least = least.into_iter().flat_map(|least| [(least - 1, false), (least, true)]);
    least.chain(most.into_iter().flat_map(|most| [(most, true), (most + 1, false)])).collect()
}

fn expect(valid: bool, (status, body): (u16, String), request: &str) {
    // A conflict with an earlier request is only detected after validation.
    let expected: &[u16] = if valid { &[200, 201, 409] } else { &[400, 413] };
    assert!(expected.contains(&status), "{request:.200}: {status} {body:.300}");
}

#[test]
fn query_parameters_are_accepted_exactly_within_their_documented_bounds() {
    let _testbed = Testbed::start();
    let (_dir, dev, document) = start();
    dev.json(&["topic", "create", "x", "--partitions", "1", "--json"]);
    dev.json(&["stream", "create", "x", "--json"]);
    let mut checked = 0;
    for (path, operations) in document["paths"].as_object().expect("paths") {
        for (method, operation) in operations.as_object().expect("operations") {
            for parameter in operation["parameters"].as_array().expect("parameters") {
                let Some(name @ ("limit" | "ttl_ms")) = parameter["name"].as_str() else {
                    continue;
                };
                let path = path.replace("{name}", "x").replace("{key}", "x");
                for (value, valid) in edges(&parameter["schema"]) {
                    let path = format!("{path}?{name}={value}");
                    expect(valid, http(dev.http, &method.to_uppercase(), &path, b""), &path);
                }
                checked += 1;
            }
        }
    }
    assert!(checked >= 8, "{checked}");
}

#[test]
fn body_fields_are_accepted_exactly_within_their_documented_bounds() {
    let _testbed = Testbed::start();
    let (_dir, dev, document) = start();
    dev.json(&["stream", "create", "s", "--json"]);
    let check = |(schema, field): (&str, &str), request: &str, body: &dyn Fn(u64) -> Value| {
        let (method, path) = request.split_once(' ').expect("a method and a path");
        for (n, valid) in edges(&document["components"]["schemas"][schema]["properties"][field]) {
            let body = body(n).to_string();
            expect(valid, http(dev.http, method, path, body.as_bytes()), &format!("{path} {body}"));
        }
    };
    let size = |n: u64| usize::try_from(n).expect("a small number");
    let topic = |n| json!({ "name": "t".repeat(size(n)), "partitions": 1 });
    check(("NewTopic", "name"), "POST /v1/topics", &topic);
    for field in ["retention_ms", "max_record_bytes"] {
        check(("AlterBody", field), "PATCH /v1/topics/t", &|n| json!({ field: n }));
    }
    for field in ["retention_ms", "retention_bytes"] {
        check(("StreamSettings", field), "PATCH /v1/streams/s", &|n| json!({ field: n }));
    }
    let events = |n| json!({ "events": vec![json!({ "value": "v" }); size(n)] });
    check(("NewEvents", "events"), "POST /v1/streams/s/events", &events);
    let put = json!({ "put": { "key": "k", "value": "v" } });
    check(("Batch", "writes"), "POST /v1/batch", &|n| json!({ "writes": vec![&put; size(n)] }));
    let get = json!({ "get": { "key": "k" } });
    check(("Txn", "then"), "POST /v1/txn", &|n| json!({ "then": vec![&get; size(n)] }));
    let renew = |n| json!({ "then": [{ "renew": { "key": "k", "ttl_ms": n } }] });
    check(("Renew", "ttl_ms"), "POST /v1/txn", &renew);
    let broker = |n| json!({ "instance": "a", "address": "b:1", "lease_ms": n });
    check(("Registration", "lease_ms"), "PUT /v1/brokers/n1", &broker);
    // Only the rejections: a topic with the most partitions would take a directory for each.
    let partitions =
        edges(&document["components"]["schemas"]["NewTopic"]["properties"]["partitions"]);
    for (n, _) in partitions.into_iter().filter(|(_, valid)| !valid) {
        let body = json!({ "name": "u", "partitions": n }).to_string();
        expect(false, http(dev.http, "POST", "/v1/topics", body.as_bytes()), &body);
    }
}
