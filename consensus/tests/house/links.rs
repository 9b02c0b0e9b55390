//! Every link in a Markdown file points to an existing file and heading. Web links are skipped, so
//! the test works offline. An external link checker would take longer to build than all house
//! rules.

use super::root;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

/// The lines of a page that are text, without listings and inline code.
fn prose(page: &str) -> Vec<(usize, String)> {
    let mut listing = false;
    let mut lines = Vec::new();
    for (n, line) in page.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            listing = !listing;
        } else if !listing {
            lines.push((n + 1, line.split('`').step_by(2).collect::<Vec<_>>().join("`")));
        }
    }
    lines
}

/// The link targets of a page, with their line numbers.
fn links(page: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (n, line) in prose(page) {
        let suffixes = line.split("](").skip(1);
        found.extend(suffixes.filter_map(|rest| Some((n, rest.split_once(')')?.0.to_owned()))));
    }
    found
}

/// The anchors of a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut listing = false;
    let mut found = BTreeSet::new();
    for line in page.lines() {
        listing ^= line.starts_with("```");
        let Some(heading) = line.strip_prefix('#').filter(|_| !listing) else { continue };
        let words = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = words.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        found.insert(kept.map(|c| if c == ' ' { '-' } else { c }).collect());
    }
    found
}

/// Normalizes `a/b/../c` to `a/c`.
fn normalized(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            normalized.pop();
        } else {
            normalized.push(part)
        }
    }
    normalized
}

/// Returns the reason why a link is broken, if it is.
fn broken(from: &Path, link: &str, pages: &BTreeMap<PathBuf, String>) -> Option<&'static str> {
    if link.contains("://") || link.starts_with("mailto:") {
        return None;
    }
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let to = match file {
        "" => from.to_owned(),
        file => normalized(&from.parent().expect("a page has a directory").join(file)),
    };
    match pages.get(&to) {
        Some(page) if anchor.is_empty() || anchors(page).contains(anchor) => None,
        Some(_) => Some("the page has no such heading"),
        None if to.exists() => None,
        None => Some("there is no such file"),
    }
}

/// Every Markdown file of the project, with its text. Hidden and generated directories are skipped.
pub(super) fn pages() -> BTreeMap<PathBuf, String> {
    const GENERATED: [&str; 6] =
        ["target", "corpus", "artifacts", "coverage", "sim-tapes", "book/book"];
    let (mut pages, mut dirs) = (BTreeMap::new(), vec![root()]);
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(&dir).unwrap_or_else(|e| panic!("{dir:?}: {e}")) {
            let path = entry.expect("the directory is readable").path();
            let is_hidden =
                path.file_name().is_some_and(|it| it.to_string_lossy().starts_with('.'));
            // The name of the checkout must not take part in the match.
            let relative = path.strip_prefix(root()).expect("the search starts at the root");
            if is_hidden || GENERATED.into_iter().any(|name| relative.ends_with(name)) {
                continue;
            }
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|end| end == "md") {
                let text = std::fs::read_to_string(&path);
                pages.insert(normalized(&path), text.unwrap_or_else(|e| panic!("{path:?}: {e}")));
            }
        }
    }
    pages
}

#[test]
fn links_resolve() {
    let pages = pages();
    let (mut seen, mut report) = (0, String::new());
    for (path, page) in &pages {
        for (line, link) in links(page) {
            seen += 1;
            if let Some(why) = broken(path, &link, &pages) {
                report.push_str(&format!("{}:{line}: {link}: {why}\n", path.display()));
            }
        }
    }
    assert!(seen > 100, "only {seen} links were found: the search path is wrong");
    assert!(report.is_empty(), "broken links:\n{report}");
}

#[test]
fn summary_lists_every_page() {
    let pages = pages();
    let summary = normalized(&root().join("book/src/SUMMARY.md"));
    let listed: BTreeSet<_> = links(&pages[&summary]).into_iter().map(|(_, link)| link).collect();
    for path in pages.keys() {
        let Ok(name) = path.strip_prefix(root().join("book/src")) else { continue };
        let name = name.to_string_lossy();
        assert!(*path == summary || listed.contains(&*name), "{name} is not in SUMMARY.md");
    }
}

#[test]
fn broken_link_is_reported_with_its_line() {
    let page = "# A `b` page!\n\n[x](#a-b-page) [y](#gone)\n```\n[z](gone.md)\n```\n`[z](gone.md)` [w](gone.md)\n";
    let path = normalized(&root().join("page.md"));
    let pages = BTreeMap::from([(path.clone(), page.to_owned())]);
    let dead = links(page).into_iter().filter(|(_, link)| broken(&path, link, &pages).is_some());
    assert_eq!(dead.collect::<Vec<_>>(), [(3, "#gone".to_owned()), (7, "gone.md".to_owned())]);
}
