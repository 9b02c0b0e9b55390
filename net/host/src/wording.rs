//! Adapts messages to a program that embeds the host.
//!
//! The remedies in the messages of the consensus core, the log and the host are written for the `holdfast` executable.
//! Some are released constants, and some are stored with a fenced directory. They are therefore translated where they
//! leave the host. A test checks every string literal of those crates against this translation.

/// Converts a message for its reader.
pub type Wording = fn(&str) -> String;

/// Advice that applies only to the executable, and what an embedder reads instead.
const PHRASES: &[(&str, &str)] = &[
    ("move everything but the folder `data` out of", "move everything out of"),
    (", compare it with another member's (`holdfast log diff`),", ","),
    ("look at it with `holdfast log verify`, then ", ""),
    (" (run `holdfast log verify` to check now)", ""),
    (" (see `holdfast status`)", ""),
    ("run `holdfast cluster ", "call `holdfast cluster "),
    ("peer_token_file", "`peer_token`"),
    ("a [tls] table as well", "`Builder::tls` as well"),
    ("configure [tls] on", "use `Builder::tls` on"),
    (", or set tls.plaintext = \"accept\" there until it has one", ""),
    (", or set tls.plaintext = \"accept\" here until then", ""),
    // An embedded member has no HTTP address.
    (" still runs, at , and", " still runs, and"),
    (", )", ")"),
];

/// The subcommands of `holdfast cluster` that have an equivalent method.
const METHODS: [(&str, &str); 3] = [("join", "join"), ("leave", "remove"), ("replace", "replace")];

/// Replaces the commands and settings of the executable with the methods that an embedder has.
#[must_use]
pub fn for_embedder(message: &str) -> String {
    let mut text =
        PHRASES.iter().fold(message.to_owned(), |text, (old, new)| text.replace(old, new));
    for (subcommand, method) in METHODS {
        let command = format!("`holdfast cluster {subcommand}");
        while let Some((before, rest)) = text.split_once(&command)
            && let Some((name, after)) = rest.split_once('`')
        {
            text = match name.trim() {
                "" => format!("{before}`Host::{method}`{after}"),
                name => format!("{before}`Host::{method}(\"{name}\")`{after}"),
            };
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::duty::membership::Unfulfilled;
    use std::fs;
    use std::path::Path;

    /// The lines of product code under `path`, without comments. A continued string literal is one line.
    fn code_lines(path: &Path) -> Vec<String> {
        if path.is_dir() {
            let entries = fs::read_dir(path).expect("a source directory");
            return entries.flat_map(|it| code_lines(&it.expect("an entry").path())).collect();
        }
        let name = path.to_string_lossy();
        if !name.ends_with(".rs") || name.ends_with("tests.rs") || path.ends_with(file!()) {
            return Vec::new();
        }
        let source = fs::read_to_string(path).expect("a source file");
        let lines = source.lines().map(str::trim).take_while(|it| !it.ends_with("mod tests {"));
        let code: Vec<_> = lines.filter(|line| !line.starts_with("//")).collect();
        code.join("\n").replace("\\\n", "").lines().map(|it| it.replace("\\\"", "\"")).collect()
    }

    fn names_a_command_or_flag(text: &str) -> bool {
        ["`holdfast ", "holdfast cluster ", " --", "`--"]
            .iter()
            .any(|start| text.split(start).skip(1).any(|rest| rest.starts_with(char::is_lowercase)))
    }

    #[test]
    fn no_message_recommends_a_command_to_an_embedder() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let crates = ["consensus", "log", "log/disk", "fsm/durable", "net/env", "net/host"];
        let lines = crates.map(|name| code_lines(&root.join(name).join("src"))).concat();
        assert!(lines.iter().any(|line| names_a_command_or_flag(line)), "the node has remedies");
        for line in lines.iter().filter(|line| names_a_command_or_flag(line)) {
            let text = for_embedder(line);
            assert!(!names_a_command_or_flag(&text), "add a translation to PHRASES: {text}");
        }
        let all = lines.concat().replace("{http}", "");
        for (phrase, _) in PHRASES {
            assert!(all.contains(phrase), "no message contains {phrase:?} any longer");
        }
    }

    #[test]
    fn a_command_becomes_a_method_call() {
        let message = Unfulfilled::Alive { name: "n2".into() }.to_string();
        assert!(message.ends_with("run `holdfast cluster leave n2`"), "{message}");
        assert!(for_embedder(&message).ends_with("call `Host::remove(\"n2\")`"));
    }
}
