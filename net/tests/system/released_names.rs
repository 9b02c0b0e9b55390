//! This build has every name in `interfaces.txt` of the releases since 0.1.4.

use crate::common::{PATIENCE, http_with, parse_json};
use crate::released::Release::{self, R2a709471, R92cee12f, R299a92fb, R1440af85};
use crate::released_partitions::start;
use crate::releases::serves;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const SCRAPE_INTERVAL: Duration = Duration::from_millis(200);

/// The lines of `interfaces.txt` that this build has not shown yet.
struct Missing(BTreeSet<String>);

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

impl Missing {
    fn see_command(&mut self, path: &str, command: &clap::Command) {
        for arg in command.get_arguments() {
            for flag in arg.get_all_aliases().into_iter().flatten().chain(arg.get_long()) {
                self.0.remove(&format!("flag {path} --{flag}"));
            }
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            if let Some((_, variable)) = help.split_once("[env: ") {
                self.0.remove(&format!("variable {}", variable.trim_end_matches(']')));
            }
        }
        for child in command.get_subcommands() {
            for name in child.get_all_aliases().chain([child.get_name()]) {
                self.see_command(&format!("{path} {}", name.replace('-', " ")), child);
            }
        }
    }

    fn see_routes(&mut self, document: &Value) {
        for (path, methods) in members(&document["paths"]) {
            let parts = path.split('/').map(|part| if part.starts_with('{') { "{}" } else { part });
            let path = parts.collect::<Vec<_>>().join("/");
            for (method, operation) in members(methods) {
                let route = format!("{} {path}", method.to_uppercase());
                self.0.remove(&format!("route {route}"));
                for parameter in elements(&operation["parameters"]) {
                    let name = parameter["name"].as_str().expect("a name");
                    self.0.remove(&format!("parameter {route} {name}"));
                }
                self.see_body(
                    document,
                    &format!("field {route} request "),
                    &operation["requestBody"],
                );
                for (status, response) in members(&operation["responses"]) {
                    self.see_body(document, &format!("field {route} {status} "), response);
                }
            }
        }
    }

    fn see_body(&mut self, document: &Value, prefix: &str, body: &Value) {
        self.see_fields(document, prefix, &body["content"]["application/json"]["schema"]);
    }

    fn see_fields(&mut self, document: &Value, prefix: &str, schema: &Value) {
        for (name, field) in members(&schema["properties"]) {
            self.0.remove(&format!("{prefix}{name}"));
            self.see_fields(document, &format!("{prefix}{name}."), field);
        }
        let reference = schema["$ref"].as_str().map(|target| target.trim_start_matches('#'));
        let target = reference.and_then(|pointer| document.pointer(pointer));
        let parts =
            ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|keyword| elements(&schema[keyword]));
        for part in parts.chain(target).chain(schema.get("items")) {
            self.see_fields(document, prefix, part);
        }
    }

    fn see_metrics(&mut self, text: &str) {
        for line in text.lines() {
            if let Some(family) = line.strip_prefix("# TYPE ") {
                self.0.remove(&format!("metric {family}"));
            } else if let Some((series, labels)) = line.split_once('{') {
                for (label, _) in labels.split(',').filter_map(|pair| pair.split_once('=')) {
                    self.0.remove(&format!("label {series} {label}"));
                }
            }
        }
    }
}

#[test]
fn every_flag_variable_route_field_and_metric_of_0_1_4_still_exists() {
    names_still_exist(R92cee12f);
}

#[test]
fn every_flag_variable_route_field_and_metric_of_0_1_5_still_exists() {
    names_still_exist(R2a709471);
}

#[test]
fn every_flag_variable_route_field_and_metric_of_0_1_6_still_exists() {
    names_still_exist(R299a92fb);
}

#[test]
fn every_flag_variable_route_field_and_metric_of_0_2_0_still_exists() {
    names_still_exist(R1440af85);
}

fn names_still_exist(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = start(release, dir.path(), &[0, 1, 2]);
    let names = std::fs::read_to_string(dir.path().join("interfaces.txt")).expect("a fixture");
    let mut missing = Missing(names.lines().map(str::to_owned).collect());
    let mut command = holdfast_net::cli::command();
    command.build();
    missing.see_command("holdfast", &command);

    // Some series appear only after a request, or after a round of the leader's duties.
    let authorization = serves(dir.path(), "reads.json", cluster.port, |_| true);
    let get = |node, path| http_with(cluster.port + node, "GET", path, &[&authorization], b"").1;
    missing.see_routes(&parse_json(&get(0, "/v1/openapi.json")));
    let deadline = Instant::now() + PATIENCE;
    while !missing.0.is_empty() {
        assert!(Instant::now() < deadline, "{:#?}", missing.0);
        std::thread::sleep(SCRAPE_INTERVAL);
        (0..3).for_each(|node| missing.see_metrics(&get(node, "/metrics")));
    }
}

#[test]
fn every_kind_of_alarm_of_0_1_5_still_exists() {
    alarms_still_exist(R2a709471);
}

#[test]
fn every_kind_of_alarm_of_0_1_6_still_exists() {
    alarms_still_exist(R299a92fb);
}

#[test]
fn every_kind_of_alarm_of_0_2_0_still_exists() {
    alarms_still_exist(R1440af85);
}

fn alarms_still_exist(release: Release) {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = start(release, dir.path(), &[0, 1, 2]);
    let authorization = serves(dir.path(), "reads.json", cluster.port, |_| true);
    let (_, metrics) = http_with(cluster.port, "GET", "/metrics", &[&authorization], b"");
    let kinds = std::fs::read_to_string(dir.path().join("alarm-kinds.txt")).expect("a fixture");
    assert!(!kinds.is_empty());
    for kind in kinds.lines() {
        assert!(metrics.contains(&format!("holdfast_alarm{{kind=\"{kind}\",")), "{kind}");
    }
}
