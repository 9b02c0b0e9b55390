//! `mutants --check`: verifies without a build that every patch applies and every named test
//! exists.

use super::scratch;
use crate::cli::{Exit, passed};
use holdfast_sim::mutants::{Detect, Mutant};
use std::collections::BTreeMap;
use std::path::Path;

/// Applies every patch in memory, and looks for the tests that headers name.
pub(super) fn check(root: &Path, mutants: &[Mutant]) -> Result<Exit, String> {
    let tested = mutants.iter().any(|mutant| matches!(mutant.detect, Detect::Test { .. }));
    let sources = if tested { Sources::read(root)? } else { Sources::default() };
    let mut broken = 0;
    for mutant in mutants {
        let applied = mutant.patch.apply(&|path| scratch::read(root, path)).map(drop);
        if let Err(e) = applied.and_then(|()| sources.check_filter(&mutant.detect)) {
            broken += 1;
            eprintln!("{}: {e}", mutant.name);
        }
    }
    println!("{} of {} patches apply", mutants.len() - broken, mutants.len());
    Ok(passed(broken == 0))
}

/// The test targets that have a directory of their own, and run only when they are named.
const NAMED_TARGETS: [&str; 2] = ["long", "system"];

/// The sources by package and by named target.
#[derive(Default)]
struct Sources(BTreeMap<(String, Option<&'static str>), Vec<String>>);

impl Sources {
    fn read(root: &Path) -> Result<Self, String> {
        let files = scratch::files(root)?;
        let text = |path: &Path| scratch::read(root, &path.to_string_lossy());
        let mut packages = BTreeMap::new();
        for path in files.iter().filter(|path| path.ends_with("Cargo.toml")) {
            let manifest = text(path)?;
            let name = manifest.lines().find_map(|line| line.strip_prefix("name = "));
            let folder = path.parent().unwrap_or(Path::new(""));
            packages.extend(name.map(|name| (folder, name.trim_matches('"').to_owned())));
        }
        let mut sources = Self::default();
        for path in files.iter().filter(|path| path.extension().is_some_and(|e| e == "rs")) {
            // Packages can be nested, so use the nearest manifest.
            let package = path.ancestors().find_map(|folder| packages.get(folder));
            if let Some(package) = package {
                let target = NAMED_TARGETS.into_iter().find(|target| {
                    path.ancestors().any(|folder| folder.ends_with(format!("tests/{target}")))
                });
                sources.0.entry((package.clone(), target)).or_default().push(text(path)?);
            }
        }
        Ok(sources)
    }

    /// Checks that the target has a test or module for each part of the header's test filter.
    fn check_filter(&self, detect: &Detect) -> Result<(), String> {
        let Detect::Test { words } = detect else { return Ok(()) };
        let [package, flags @ .., filter] = &words[..] else {
            return Err("the patch names no test".to_owned());
        };
        let target =
            NAMED_TARGETS.into_iter().find(|target| flags.iter().any(|flag| flag == target));
        let selection = format!("{package} {}", flags.join(" "));
        let texts = self.0.get(&(package.clone(), target));
        let texts = texts.ok_or_else(|| format!("unknown package or target: {selection}"))?;
        let known = |part: &str| {
            texts.iter().flat_map(|text| text.lines()).any(|line| declares(line, part))
        };
        match filter.split("::").all(known) {
            true => Ok(()),
            false => Err(format!("{selection} has no test {filter}")),
        }
    }
}

/// True if the line declares a function or module whose name contains `part`.
fn declares(line: &str, part: &str) -> bool {
    let line = line.trim_start().trim_start_matches("async ");
    let name = line.strip_prefix("fn ").or_else(|| line.strip_prefix("mod "));
    name.and_then(|rest| rest.split(['(', ';', ' ']).next()).is_some_and(|name| name.contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_or_moved_test_is_reported() {
        let text =
            "mod steps;\n#[test]\n    fn a_step_is_taken() {}\nasync fn waits() {}\n".to_owned();
        let ordinary = (("holdfast-fsm".to_owned(), None), vec![text]);
        let long = (("holdfast-fsm".to_owned(), Some("long")), vec!["fn slow() {}".to_owned()]);
        let sources = Sources([ordinary, long].into());
        let check_filter = |words: &str| {
            sources.check_filter(&Detect::Test {
                words: words.split(' ').map(str::to_owned).collect(),
            })
        };
        assert_eq!(check_filter("holdfast-fsm --lib a_step"), Ok(()));
        assert_eq!(check_filter("holdfast-fsm --lib waits"), Ok(()));
        assert!(check_filter("holdfast-fsm --lib another_step").is_err());
        assert!(check_filter("holdfast-log --lib a_step").is_err());
        assert!(check_filter("holdfast-fsm").is_err());
        assert_eq!(check_filter("holdfast-fsm --test long slow"), Ok(()));
        assert!(check_filter("holdfast-fsm --test all slow").is_err());
        assert!(check_filter("holdfast-fsm --test long waits").is_err());
        // Tests are chosen by module too.
        assert_eq!(check_filter("holdfast-fsm --test all steps::"), Ok(()));
        assert_eq!(check_filter("holdfast-fsm --test all steps::a_step"), Ok(()));
        assert!(check_filter("holdfast-fsm --test all crash::").is_err());
        assert!(check_filter("holdfast-fsm --test all crash::a_step").is_err());
    }
}
