//! Reads text files, suggests corrections for typos, and escapes text for a terminal.

use holdfast_env::text::decode;
use std::path::Path;

/// Largest configuration or secret file.
const FILE_MAX: u64 = 1 << 20;

/// The error message for an invalid number.
pub(crate) const WHOLE_NUMBER: &str = "expected a whole number without a sign, a unit or quotes";

/// The minimum Jaro-Winkler similarity for a suggestion.
const SIMILARITY_MIN: f64 = 0.75;

/// The text of a configuration or secret file.
///
/// # Errors
/// Why it cannot be read, with the remedy.
pub fn read_text(path: &Path) -> Result<String, String> {
    let bytes = holdfast_env::read_file(path, FILE_MAX + 1)
        .map_err(|e| format!("cannot read {}: {e}", path.display()))?;
    if bytes.len() as u64 > FILE_MAX {
        return Err(format!("{} is larger than 1 MiB; check the path", path.display()));
    }
    let text = decode(&bytes).map_err(|why| format!("{} {why}", path.display()))?;
    // Concatenating files leaves their byte order marks at the start of a line.
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// Returns the entry of `known` that is most similar to `word`, if it is similar enough.
pub(crate) fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let plain = word.to_ascii_lowercase().replace('-', "_");
    let similarity = |key: &str| {
        // An abbreviated key matches the key that contains all of its words.
        let has_all_words = plain.split('_').all(|part| key.split('_').any(|word| word == part));
        if has_all_words { 1.0 } else { strsim::jaro_winkler(&plain, key) }
    };
    let rated = known.into_iter().map(|key| (similarity(key), key));
    rated
        .filter(|(similarity, _)| *similarity >= SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|b| b.1)
}

/// Strips whitespace, control characters, a byte order mark and one pair of quotes from around a
/// value. Also returns whether it was quoted.
pub fn tidy(text: &str) -> (&str, bool) {
    let trim = |c: char| c.is_whitespace() || c.is_control() || c == '\u{feff}';
    let text = text.trim_matches(trim);
    let inner = ['"', '\''].iter().find_map(|q| text.strip_circumfix(*q, *q));
    (inner.unwrap_or(text).trim_matches(trim), inner.is_some())
}

/// True for a control character, and for one that changes the direction of the text around it.
#[must_use]
pub fn controls_terminal(c: char) -> bool {
    let is_directional =
        matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || is_directional
}

/// Escapes what would [control a terminal](controls_terminal), except newlines and tabs. It uses the escapes of JSON, so
/// that JSON keeps its meaning.
#[must_use]
pub fn for_terminal(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if controls_terminal(c) && !matches!(c, '\n' | '\t') {
            escaped += &format!("\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::KEYS;

    #[test]
    fn nearest_suggests_the_intended_key() {
        let suggest = |word| nearest(word, KEYS.iter().copied());
        for (word, key) in [
            ("heart_beat_ms", "heartbeat_ms"),
            ("heartbeat", "heartbeat_ms"),
            ("data-dir", "data_dir"),
            ("DATADIR", "data_dir"),
            ("initial_member", "initial_members"),
            ("members", "initial_members"),
            ("token_file", "peer_token_file"),
            ("loglevel", "log"),
        ] {
            assert_eq!(suggest(word), Some(key), "{word}");
        }
        assert_eq!(suggest("version"), None);
        assert_eq!(suggest("build_date"), None);
    }
}
