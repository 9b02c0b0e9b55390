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
    ("Log compaction and partition removal are paused", "Log compaction is paused"),
    // An embedded member has no HTTP address.
    (" still runs, at , and", " still runs, and"),
    (", )", ")"),
];

/// The subcommands of `holdfast cluster`, with the equivalent method and [`MembershipRequest`](crate::MembershipRequest).
const METHODS: [(&str, &str, &str); 3] =
    [("join", "join", "Join"), ("leave", "remove", "Leave"), ("replace", "replace", "Replace")];

/// Replaces the commands and settings of the executable with the methods of the `holdfast` crate.
#[must_use]
pub fn for_embedder(message: &str) -> String {
    translate(message).replace(
        ", or replace the one whose data is wrong",
        ". If none is, `apply` depends on a clock, on randomness or on the order of a `HashMap`: fix it, and recover \
         the cluster from the member whose state you want to keep",
    )
}

fn translate(message: &str) -> String {
    let text = PHRASES.iter().fold(message.to_owned(), |text, (old, new)| text.replace(old, new));
    METHODS.iter().fold(text, |text, (subcommand, method, _)| {
        replace_code(text, &format!("`holdfast cluster {subcommand}"), |name| match name.trim() {
            "" => format!("`Host::{method}`"),
            name => format!("`Host::{method}(\"{name}\")`"),
        })
    })
}

/// Like [`for_embedder`], for this crate's own `Host`.
pub(crate) fn for_host(message: &str) -> String {
    let text = translate(message).replace("on another member", "on the leader");
    METHODS.iter().fold(text, |text, (_, method, request)| {
        let call = format!("`Host::change_members` with `{request}`");
        replace_code(text, &format!("`Host::{method}"), |_| call.clone())
    })
}

/// Replaces each span of code that begins with `start`. `new` gets the rest of the span.
fn replace_code(mut text: String, start: &str, new: impl Fn(&str) -> String) -> String {
    while let Some((before, rest)) = text.split_once(start)
        && let Some((rest, after)) = rest.split_once('`')
    {
        text = format!("{before}{}{after}", new(rest));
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
        assert!(for_host(&message).ends_with("call `Host::change_members` with `Leave`"));
    }
}
