//! What `log` means: the syntax of `RUST_LOG`, the words that other programs have for its levels, and a
//! floor. A slip in it must not silence a node.

use super::Note;

/// Words for levels, and what they are called here.
const LEVELS: [(&str, &[&str]); 6] = [
    ("off", &["0", "none", "silent", "quiet"]),
    (
        "error",
        &[
            "1",
            "err",
            "fatal",
            "critical",
            "crit",
            "alert",
            "emerg",
            "emergency",
            "panic",
            "severe",
        ],
    ),
    ("warn", &["2", "warning", "warnings"]),
    ("info", &["3", "information", "informational", "notice", "default", "normal"]),
    ("debug", &["4", "verbose", "fine"]),
    ("trace", &["5", "all", "finest"]),
];
/// Libraries whose lines somebody may ask for by a bare name.
const LIBRARIES: [&str; 6] = ["axum", "hyper", "hyper_util", "mio", "redb", "tokio"];

fn level(word: &str) -> Option<&'static str> {
    let word = word.to_ascii_lowercase();
    let named =
        |(name, others): &&(&str, &[&str])| *name == word || others.contains(&word.as_str());
    LEVELS.iter().find(named).map(|(name, _)| *name)
}

/// True if a bare word names a module, of which everything is logged then.
fn is_module(word: &str) -> bool {
    word.contains(['[', ':']) || word.starts_with("holdfast") || LIBRARIES.contains(&word)
}

/// The directives that are meant, with a note on each word that means nothing.
pub(super) fn directives(text: &str) -> (String, Vec<Note>) {
    let (mut general, mut others, mut notes) = (None, Vec::new(), Vec::new());
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        match part.rsplit_once('=') {
            Some((module, word)) => match level(word.trim()) {
                Some(level) => others.push(format!("{}={level}", module.trim())),
                None => others.push(part.to_owned()),
            },
            None if level(part).is_some() => general = level(part),
            None if is_module(part) => others.push(part.to_owned()),
            None => notes.push(Note::warning(format!(
                "log: ignoring unknown level {part:?}; the levels are error, warn, info, debug, trace and off"
            ))),
        }
    }
    // Whoever asks for one module alone still has to hear of what goes wrong elsewhere.
    let floor = if others.is_empty() || !notes.is_empty() { "info" } else { "warn" };
    others.insert(0, general.unwrap_or(floor).to_owned());
    (others.join(","), notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_has_the_meaning_that_people_expect() {
        for (text, meant) in [
            ("", "info"),
            (" ", "info"),
            ("INFO", "info"),
            ("warning", "warn"),
            ("Warning", "warn"),
            ("2", "warn"),
            ("fatal", "error"),
            ("verbose", "debug"),
            ("information", "info"),
            ("off", "off"),
            ("debug,hyper=warning", "debug,hyper=warn"),
            ("info, holdfast_net::peer=trace", "info,holdfast_net::peer=trace"),
            ("holdfast_log", "warn,holdfast_log"),
            ("hyper=debug", "warn,hyper=debug"),
            ("off,holdfast_net=error", "off,holdfast_net=error"),
            ("info,[call{id=7}]=debug", "info,[call{id=7}]=debug"),
        ] {
            let (found, notes) = directives(text);
            assert_eq!((found.as_str(), notes.len()), (meant, 0), "{text:?}");
        }
    }

    #[test]
    fn a_slip_is_named_and_silences_nothing() {
        for text in ["infp", "infp,hyper=debug", "loud"] {
            let (found, notes) = directives(text);
            assert!(found.starts_with("info"), "{text}: {found}");
            let word = text.split(',').next().expect("a word");
            assert!(notes[0].text.contains(word), "{:?}", notes[0]);
        }
    }
}
