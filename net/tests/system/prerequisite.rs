//! What a test does when the machine lacks something that it needs.

use std::io::Write;

/// Reports that the calling test cannot run. The caller returns afterwards.
///
/// # Panics
/// If `CI` is set: there, a test that checks nothing must not pass.
pub(crate) fn missing(what: &str, remedy: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let in_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty());
    assert!(!in_ci, "{test} needs {what}: {remedy}");
    // The test harness captures `eprintln!`, and hides it for tests that pass.
    writeln!(std::io::stderr(), "SKIPPED {test}: it needs {what}; {remedy}")
        .expect("standard error is open");
}
