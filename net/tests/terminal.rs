//! Text from a user or a file never controls the terminal that shows an error.

use crate::common::{Testbed, holdfast, stderr, text};

const ODD: &str = "a\u{1b}[35mb\u{9b}35m\u{202e}\nFORGED";

#[test]
fn an_error_escapes_the_input_that_it_quotes() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let config = dir.path().join("odd.toml");
    std::fs::write(&config, format!("{} = 1\n", serde_json::json!(ODD))).expect("written");
    let flag = format!("--{ODD}");
    let missing = ODD.replace('\n', "");
    for args in [
        &["config", "check", "--config", text(&config)][..],
        &["config", "check", "--config", &missing],
        &["verify", &missing],
        &[ODD],
        &["kv", "get", "k", &flag],
        &["kv", "get", "k", "--timeout", ODD],
        &["stream", "append", "s", "e", "--ack", ODD],
    ] {
        let output = holdfast(args);
        let said = stderr(&output);
        assert!(!output.status.success() && said.contains("35m"), "{args:?}: {said:?}");
        assert!(!said.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{args:?}: {said:?}");
        assert!(!said.contains("\nFORGED"), "{args:?}: {said:?}");
    }
}
