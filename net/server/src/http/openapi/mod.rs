//! `/v1/openapi.json`: the API in OpenAPI 3.1. It is generated from the route table and the
//! handlers' types, so it has every route and parameter.

mod answers;
mod bounds;
mod shapes;

use super::routes::{ROUTES, Right, Route};
use super::{AGE, APPLIED};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use bytes::Bytes;
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};
use shapes::{Content, Shape, shape};
use std::sync::OnceLock;

/// Makes the schema of a type.
type Make = fn(&mut SchemaGenerator) -> Schema;

pub(super) async fn document() -> impl IntoResponse {
    static DOCUMENT: OnceLock<Bytes> = OnceLock::new();
    let made = DOCUMENT.get_or_init(|| generate().to_string().into());
    ([(CONTENT_TYPE, "application/json")], made.clone())
}

fn generate() -> Value {
    let components = SchemaSettings::draft2020_12().with(|s| {
        s.definitions_path = "/components/schemas".into();
        s.meta_schema = None;
    });
    let mut schemas = components.into_generator();
    let mut paths = Map::new();
    for route in ROUTES {
        let operations = paths.entry(templated(route.path)).or_insert_with(|| json!({}));
        operations[route.method.as_str().to_lowercase()] = operation(route, &mut schemas);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Holdfast",
            "summary": "A replicated metadata store: topics, partition owners, keys and event streams",
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": "MIT OR Apache-2.0", "identifier": "MIT OR Apache-2.0" },
        },
        "paths": paths,
        "components": {
            "schemas": bounds::bound_bodies(schemas.take_definitions(true)),
            "securitySchemes": {
                "password": { "type": "http", "scheme": "basic" },
                "token": { "type": "http", "scheme": "bearer" },
            },
        },
        "security": [{ "password": [] }, { "token": [] }],
    })
}

/// Converts a path to an OpenAPI template, which has no syntax for parameters that contain slashes.
fn templated(path: &str) -> String {
    path.replace("{*", "{")
}

fn operation(route: &Route, schemas: &mut SchemaGenerator) -> Value {
    // A route without a shape is still listed. A test requires every route to have one.
    let shape = shape(route).unwrap_or_default();
    let mut operation = json!({
        "operationId": operation_id(route),
        "summary": route.about,
        "parameters": parameters(route, &shape),
        "responses": {
            shape.status.to_string(): response("Success", shape.answer, schemas),
            "default": response("Error", Content::Json(answers::error), schemas),
        },
    });
    if !matches!(shape.body, Content::Nothing) {
        let mut body = content(shape.body, schemas);
        for media in body.as_object_mut().into_iter().flat_map(Map::values_mut) {
            media["example"] = match shape.body {
                Content::Json(_) => serde_json::from_str(shape.example).unwrap_or_default(),
                _ => shape.example.into(),
            };
        }
        operation["requestBody"] = json!({ "required": true, "content": body });
    }
    if is_read(&operation) {
        operation["responses"][shape.status.to_string()]["headers"] = headers_of_reads();
    }
    if route.right == Right::Open {
        operation["security"] = json!([]);
    }
    operation
}

/// True for a route that reads the state at a consistency level of the caller's choice.
fn is_read(operation: &Value) -> bool {
    let mut parameters = operation["parameters"].as_array().into_iter().flatten();
    parameters.any(|parameter| parameter["name"] == "level")
}

fn headers_of_reads() -> Value {
    let schema = json!({ "type": "integer", "minimum": 0 });
    let age = "Staleness bound: the response includes every write acknowledged this many milliseconds before \
               the read started. Absent if the node has no such bound";
    json!({
        APPLIED: { "description": "The applied index at which the state was read", "required": true, "schema": schema },
        AGE: { "description": age, "schema": schema },
    })
}

/// Returns the name for generated clients, such as `get_v1_topics_name`.
fn operation_id(route: &Route) -> String {
    let words = route.path.split(|c: char| !c.is_ascii_alphanumeric()).filter(|w| !w.is_empty());
    let method = route.method.as_str().to_lowercase();
    [method.as_str()].into_iter().chain(words).collect::<Vec<_>>().join("_")
}

fn response(description: &str, content_of: Content, schemas: &mut SchemaGenerator) -> Value {
    match content_of {
        Content::Nothing => json!({ "description": description }),
        _ => json!({ "description": description, "content": content(content_of, schemas) }),
    }
}

fn content(content: Content, schemas: &mut SchemaGenerator) -> Value {
    match content {
        Content::Nothing => json!({}),
        Content::Json(make) => json!({ "application/json": { "schema": make(schemas) } }),
        // Raw bytes have no schema.
        Content::Bytes(kind) => json!({ kind: {} }),
    }
}

/// Returns the parameters of the path, then those of the query and the headers.
fn parameters(route: &Route, shape: &Shape) -> Vec<Value> {
    let in_path = route.path.split('/').filter_map(|part| {
        let name = part.strip_circumfix('{', '}')?;
        let name = name.trim_start_matches('*');
        let example = shape.path.iter().find(|(of, _)| *of == name).map(|(_, example)| *example);
        let schema = json!({ "type": "string" });
        Some(json!({ "name": name, "in": "path", "required": true, "schema": schema, "example": example }))
    });
    let query = shape.query.map(|make| {
        let settings = SchemaSettings::draft2020_12().with(|s| s.inline_subschemas = true);
        make(&mut settings.into_generator()).to_value()
    });
    let query = query.unwrap_or_default();
    let required = |name: &String| {
        query["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name))
    };
    let properties = query["properties"].as_object().into_iter().flatten();
    let in_query = properties.map(|(name, schema)| {
        let mut schema = schema.clone();
        bounds::bound_parameter(name, &mut schema);
        let description = schema.as_object_mut().and_then(|schema| schema.remove("description"));
        let description = description.unwrap_or_else(|| shapes::common(name).into());
        json!({ "name": name, "in": "query", "required": required(name), "schema": schema, "description": description })
    });
    let schema = json!({ "type": "string" });
    let in_headers = shape.headers.iter().map(|(name, description)| {
        json!({ "name": name, "in": "header", "schema": schema, "description": description })
    });
    in_path.chain(in_query).chain(in_headers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_declares_its_request_and_response() {
        let missing = ROUTES.iter().filter(|route| shape(route).is_none());
        let missing: Vec<_> = missing.map(|r| format!("{} {}", r.method, r.path)).collect();
        assert!(missing.is_empty(), "no shape in openapi/shapes.rs for {missing:?}");
        for route in ROUTES {
            let shape = shape(route).expect("it has one");
            if let Content::Json(_) = shape.body {
                serde_json::from_str::<Value>(shape.example).expect(shape.example);
            }
            for parameter in parameters(route, &shape) {
                let of = format!("{parameter} of {} {}", route.method, route.path);
                assert!(parameter["in"] != "path" || parameter["example"].is_string(), "{of}");
                assert!(parameter["in"] == "path" || parameter["description"] != "", "{of}");
            }
        }
    }

    #[test]
    fn reads_document_their_state_headers() {
        let key = &generate()["paths"]["/v1/kv/{key}"];
        let headers = |method: &str| &key[method]["responses"]["200"]["headers"];
        assert!(headers("get")[APPLIED].is_object() && headers("get")[AGE].is_object(), "{key}");
        assert!(headers("put").is_null(), "{key}");
    }

    #[test]
    fn document_has_each_route_once_and_no_dangling_reference() {
        let document = generate();
        let paths = document["paths"].as_object().expect("paths");
        let operations = paths.values().filter_map(Value::as_object).flat_map(Map::values);
        let mut ids: Vec<_> = operations.map(|o| o["operationId"].to_string()).collect();
        assert_eq!(ids.len(), ROUTES.len());
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), ROUTES.len(), "two operations share a name");
        let text = document.to_string();
        for (at, _) in text.match_indices("\"#/") {
            let reference = text[at + 2..].split('"').next().expect("it ends");
            assert!(document.pointer(reference).is_some(), "{reference} leads nowhere");
        }
    }
}
