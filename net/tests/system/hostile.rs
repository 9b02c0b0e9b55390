//! User-supplied names and values are escaped in terminals, logs, metrics and response headers.

use crate::common::{Dev, get_raw, http, stderr, stdout};

/// Each would clear a terminal, forge a line or a header, end a label, turn text around, or run in a page.
const NAMES: [&str; 5] = [
    "a\u{1b}[2J\u{1b}]0;title\u{7}",
    "a\r\nFORGED: 1\n",
    "a\"} 1\nFORGED{x=\"",
    "a\u{9b}2J\u{202e}cba",
    "<script>alert(1)</script>",
];

/// `@` stands for the name.
const COMMANDS: [&str; 18] = [
    "kv get @",
    "kv put @ @",
    "kv cas @ new --expected other",
    "kv list",
    "topic create @ --partitions 1",
    "topic describe @",
    "topic alter orders --label note=@",
    "topic alter orders --owner @",
    "topic describe orders",
    "schema list @",
    "cluster join @",
    "cluster leave @",
    "cluster transfer @",
    "cluster replace n1 --with @",
    "cluster rules --prefer-leaders @",
    "node drain @",
    "user remove @",
    "status",
];

fn is_text(what: &str, text: &str) {
    let steers = |c: char| c.is_control() && c != '\n' || c == '\u{202e}';
    assert!(!text.contains(steers) && !text.contains("\nFORGED"), "{what}: {text:?}");
}

#[test]
fn hostile_names_stay_text() {
    let (dir, dev) = Dev::temporary(1, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "1", "--json"]);
    for name in NAMES {
        for command in COMMANDS {
            let words: Vec<String> =
                command.split(' ').map(|word| word.replace('@', name)).collect();
            let output = dev.run(&words.iter().map(String::as_str).collect::<Vec<_>>());
            let said = stdout(&output) + &stderr(&output);
            assert!(!said.contains("Usage:"), "{command} is a command: {said}");
            is_text(command, &said);
        }
        let escaped = name.bytes().map(|byte| format!("%{byte:02X}")).collect::<Vec<_>>().concat();
        assert_eq!(
            http(dev.http, "GET", &format!("/v1/kv/{escaped}"), b""),
            (200, name.to_owned())
        );
        for route in ["/v1/kv/", "/v1/topics/", "/v1/kv?prefix=", "/"] {
            let head = get_raw(dev.http, &format!("{route}{escaped}")).0.to_lowercase();
            assert!(!head.contains("\nforged") && !head.contains("text/html"), "{route}: {head}");
        }
    }
    is_text("metrics", &http(dev.http, "GET", "/metrics", b"").1);
    is_text("log", &std::fs::read_to_string(dir.path().join("n1.log")).expect("a log"));
    dev.stop();
}
