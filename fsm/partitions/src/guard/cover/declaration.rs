//! A broker's declaration of the files that need no comparison: the text file `holdfast-ignore` in the owner's copy.
//!
//! | line | meaning |
//! |---|---|
//! | empty, or `# text` | nothing |
//! | `before NAME` | Retention has removed the files whose paths differ from NAME only in their decimal numbers, and have lower ones. |
//! | anything else | A glob pattern for the paths of files without records. `*` also matches `/`. |
//!
//! Every line needs its line end. A disk that cuts `*.log.index` short would otherwise exempt all records.

use glob::Pattern;
use holdfast_disk::text;
use std::collections::BTreeMap;

/// Each file is matched against every pattern, so their number is limited.
const PATTERNS_MAX: usize = 1000;

/// A parsed declaration.
#[derive(Debug, Default)]
pub(super) struct Declaration {
    patterns: Vec<Pattern>,
    /// The oldest file of each series that retention has kept.
    oldest: BTreeMap<Series, Position>,
}

impl Declaration {
    /// The error says what is wrong with the file, and how to correct it.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = text::decode(bytes).map_err(|why| format!("it {why}"))?;
        let mut declaration = Self::default();
        for (number, line) in (1..).zip(text.split_inclusive(['\n'])) {
            declaration.add(line).map_err(|why| format!("line {number} {why}"))?;
        }
        Ok(declaration)
    }

    fn add(&mut self, line: &str) -> Result<(), String> {
        let rule = line.trim();
        if rule.is_empty() || rule.starts_with('#') {
            return Ok(());
        }
        if !line.ends_with('\n') {
            return Err("has no line end, so it may be cut short; check it, and add one".into());
        }
        // It could also be part of a file's name, so neither meaning is assumed.
        if rule.split_whitespace().any(|word| word.starts_with('#')) {
            return Err("has a comment after its rule; move it to a line of its own".into());
        }
        if let Some(("before", name)) = rule.split_once(char::is_whitespace) {
            let (series, position) = locate(name.trim());
            if position == Position::default() {
                return Err("names a file without a number; write a pattern instead".into());
            }
            let oldest = self.oldest.entry(series).or_default();
            *oldest = position.max(std::mem::take(oldest));
            return Ok(());
        }
        if rule.chars().all(|it| "*?/".contains(it)) {
            return Err("would exempt the records too; name only the files without records".into());
        }
        if self.patterns.len() == PATTERNS_MAX {
            return Err(format!("exceeds the limit of {PATTERNS_MAX} patterns; use wildcards"));
        }
        let pattern = Pattern::new(rule).map_err(|why| format!("is not a pattern: {}", why.msg))?;
        self.patterns.push(pattern);
        Ok(())
    }

    /// True if this file has no records.
    pub(super) fn ignores(&self, path: &str) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(path))
    }

    /// True if this file has no records, or only such that retention has removed.
    pub(super) fn exempts(&self, path: &str) -> bool {
        let (series, position) = locate(path);
        self.ignores(path) || self.oldest.get(&series).is_some_and(|oldest| position < *oldest)
    }
}

/// The text between the numbers of a path. The segments of a log share it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Series(Vec<String>);

/// The numbers of a path. They are compared by value, whatever their padding and size.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(Vec<Number>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Number {
    digit_count: usize,
    digits: String,
}

/// Splits a path into its series and its position in that series.
pub(super) fn locate(path: &str) -> (Series, Position) {
    let mut texts = Vec::new();
    let mut numbers = Vec::new();
    let mut rest = path;
    while let Some(start) = rest.find(|it: char| it.is_ascii_digit()) {
        let (text, tail) = rest.split_at(start);
        rest = tail.trim_start_matches(|it: char| it.is_ascii_digit());
        let digits = tail[..tail.len() - rest.len()].trim_start_matches('0');
        texts.push(text.to_owned());
        numbers.push(Number { digit_count: digits.len(), digits: digits.to_owned() });
    }
    texts.push(rest.to_owned());
    (Series(texts), Position(numbers))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exempted<'a>(declaration: &[u8], paths: &[&'a str]) -> Vec<&'a str> {
        let declaration = Declaration::parse(declaration).expect("it is valid");
        paths.iter().copied().filter(|path| declaration.exempts(path)).collect()
    }

    #[test]
    fn retention_exempts_only_lower_numbers_of_the_same_series() {
        let paths = ["9.log", "009.log", "10.log", "11.log", "100.log", "9.txt", "0/9.log", "-a"];
        assert_eq!(exempted(b"before 10.log\n", &paths), ["9.log", "009.log"]);
        assert_eq!(exempted(b"before 11.log\nbefore 9.log\n", &paths).len(), 3);
        let days = ["d-2026-12-31", "d-2027-01-09", "d-2027-02-01", "a-journal"];
        assert_eq!(exempted(b"before d-2027-01-09\n", &days), ["d-2026-12-31"]);
    }

    #[test]
    fn a_declaration_means_the_same_however_it_was_saved() {
        let clean = "*.index\nbefore 2.log\n";
        let utf16 = format!("\u{feff}{clean}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let saved: [Vec<u8>; 4] = [
            clean.into(),
            "\u{feff}*.index\r\nbefore 2.log\r\n".into(),
            "\n  *.index \n# retention\nbefore\t 2.log\n\n# end".into(),
            utf16,
        ];
        for bytes in saved {
            let paths = ["1.log", "2.log", "2.index", "old/2.index"];
            assert_eq!(exempted(&bytes, &paths), ["1.log", "2.index", "old/2.index"]);
        }
    }

    #[test]
    fn no_prefix_of_a_declaration_exempts_more_than_the_whole() {
        let whole = b"*.log.index\nbefore 5.log\n";
        for end in 0..whole.len() {
            let declaration = Declaration::parse(&whole[..end]).unwrap_or_default();
            assert!(!declaration.exempts("7.log"), "cut at {end}");
        }
    }

    #[test]
    fn an_error_names_its_line_and_the_remedy() {
        let many = "a\n".repeat(PATTERNS_MAX + 1);
        for (bytes, expected) in [
            (&b"*.index"[..], "line 1 has no line end"),
            (b"a\n*\n", "line 2 would exempt the records too"),
            (b"*.index # no records\n", "line 1 has a comment after its rule"),
            (b"before 2.log\t#retention\n", "line 1 has a comment after its rule"),
            (b"[a\n", "line 1 is not a pattern"),
            (b"before first\n", "without a number"),
            (b"\xff\n", "save it as UTF-8"),
            (many.as_bytes(), "use wildcards"),
        ] {
            let why = Declaration::parse(bytes).expect_err(expected);
            assert!(why.contains(expected), "{why}");
        }
    }
}
