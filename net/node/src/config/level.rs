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

/// Log targets of earlier releases, each with a target that has some of its code now.
const MOVED: [(&str, &str); 14] = [
    ("holdfast_net", "holdfast_host"),
    ("holdfast_net", "holdfast_node"),
    ("holdfast_net", "holdfast_service"),
    ("holdfast_net", "holdfast_server"),
    ("holdfast_net::auth", "holdfast_node::auth"),
    ("holdfast_net::http", "holdfast_server"),
    ("holdfast_net::node", "holdfast_node"),
    ("holdfast_net::plane", "holdfast_node"),
    ("holdfast_net::peer", "holdfast_host::peer"),
    ("holdfast_net::tls", "holdfast_host::tls"),
    ("holdfast_net::group", "holdfast_host::group"),
    ("holdfast_net::node", "holdfast_host::runner"),
    ("holdfast_net::node", "holdfast_host::startup"),
    ("holdfast_net::node", "holdfast_host::membership"),
];

/// The directives that give moved code the level of this one, so that existing filters keep working.
fn for_moved_code(directive: &str) -> impl Iterator<Item = String> {
    MOVED.into_iter().filter_map(move |(old, new)| {
        let rest = directive.strip_prefix(old)?;
        // Only these modules kept the names of their submodules.
        let is_submodule = rest.starts_with("::")
            && ["peer", "tls", "auth"].iter().any(|kept| old.ends_with(kept));
        (rest.is_empty() || rest.starts_with('=') || is_submodule).then(|| format!("{new}{rest}"))
    })
}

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
    let target = |directive: &str| directive.split('=').next().map(str::to_owned);
    let mut moved: Vec<_> = others.iter().flat_map(|it| for_moved_code(it)).collect();
    moved.retain(|new| others.iter().all(|given| target(given) != target(new)));
    others.append(&mut moved);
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
            (
                "info, holdfast_net::peer=trace",
                "info,holdfast_net::peer=trace,holdfast_host::peer=trace",
            ),
            ("holdfast_net::peer::dial", "warn,holdfast_net::peer::dial,holdfast_host::peer::dial"),
            (
                "holdfast_net=info,holdfast_host=debug",
                "warn,holdfast_net=info,holdfast_node=info,holdfast_service=info,holdfast_server=info,holdfast_host=debug",
            ),
            ("holdfast_net::http=debug", "warn,holdfast_net::http=debug,holdfast_server=debug"),
            ("holdfast_log", "warn,holdfast_log"),
            ("hyper=debug", "warn,hyper=debug"),
            (
                "off,holdfast_net=error",
                "off,holdfast_net=error,holdfast_host=error,holdfast_node=error,holdfast_service=error,holdfast_server=error",
            ),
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
