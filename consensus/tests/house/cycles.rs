//! The top-level modules of each crate under `net` form no import cycle.

use super::{crate_of, workspace};
use std::collections::{BTreeMap, BTreeSet};

/// The modules that each module imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// The first segment of each path that follows `prefix`, including those in a group such as `prefix{a, b::C}`.
fn imported<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let paths = text.split(prefix).skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(group) => group.split(';').next().unwrap_or_default().split(',').collect(),
        None => vec![rest],
    });
    paths.filter_map(move |path| path.trim_start().split(|c| !is_name(c)).next())
}

/// The modules that are in a cycle or depend on one.
fn cyclic(mut imports: Imports) -> Vec<String> {
    loop {
        let is_leaf =
            |(_, of): &(&String, &BTreeSet<String>)| !of.iter().any(|it| imports.contains_key(it));
        let Some(leaf) = imports.iter().find(is_leaf).map(|(name, _)| name.clone()) else {
            return imports.into_keys().collect();
        };
        imports.remove(&leaf);
    }
}

#[test]
fn a_cycle_is_found() {
    let graph = |of_b: &str| {
        let imports = |text| imported(text, "crate::").map(str::to_owned).collect();
        let texts = [("a", "use crate::{c, b::B};"), ("b", of_b), ("c", "")];
        texts.map(|(name, text)| (name.to_owned(), imports(text))).into()
    };
    assert_eq!(cyclic(graph("crate::a::run()")), ["a", "b"]);
    assert!(cyclic(graph("use crate::c::C;")).is_empty());
}

#[test]
fn the_modules_of_the_net_crates_form_no_cycle() {
    let mut crates = BTreeMap::<String, Imports>::new();
    for source in workspace().iter().filter(|source| source.path.starts_with("net/")) {
        let (name, path) = crate_of(&source.path);
        let Some(path) = path.strip_circumfix("src/", ".rs") else {
            continue;
        };
        let segments: Vec<_> = path.split('/').filter(|segment| *segment != "mod").collect();
        if path.contains("tests") || matches!(path, "lib" | "main") {
            continue;
        }
        let code = source.text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
        let code: String =
            code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        let root = "super::".repeat(segments.len());
        let found = imported(&code, "crate::").chain(imported(&code, &root));
        let imports =
            crates.entry(name.to_owned()).or_default().entry(segments[0].to_owned()).or_default();
        imports.extend(found.filter(|it| *it != segments[0]).map(str::to_owned));
    }
    assert!(crates["net/node"]["tasks"].contains("node"), "the imports were not found");
    for (name, imports) in crates {
        let cyclic = cyclic(imports);
        assert!(cyclic.is_empty(), "{name}: there is an import cycle among {cyclic:?}");
    }
}
