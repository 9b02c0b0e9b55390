//! The configuration file: top-level settings and tables.

use super::tables::{TABLES, Tables, key_of};
use super::{ConfigError, KEYS, Note, Settings, wrong};
use crate::text::{WHOLE_NUMBER, nearest, read_text};
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

/// The number of characters of an invalid line that an error quotes.
const QUOTE_MAX: usize = 100;

/// The contents of a configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[doc(hidden)]
pub struct File {
    #[serde(flatten)]
    pub settings: Settings,
    #[serde(flatten)]
    pub tables: Tables,
}

impl File {
    /// Reads a file, and returns it with the notes about it.
    ///
    /// # Errors
    /// [`ConfigError`] naming the file, the line and the key.
    pub fn read(path: &Path) -> Result<(Self, Vec<Note>), ConfigError> {
        let text = read_text(path).map_err(|why| wrong("--config", why))?;
        let mut file: Self = toml::from_str(&text).map_err(|e| {
            wrong("--config", format!("{}{}", path.display(), describe_error(&text, &e)))
        })?;
        // A pipe or a descriptor such as /dev/stdin has no directory of its own.
        let is_descriptor =
            ["/dev/fd", "/dev/stdin", "/proc"].iter().any(|it| path.starts_with(it));
        if path.is_file() && !is_descriptor {
            let path = super::path::absolute("--config", path)?;
            file.resolve_paths(path.parent().unwrap_or(&path));
        }
        let note = file.settings.discard_bootstrap(&path.display().to_string());
        Ok((file, Vec::from_iter(note)))
    }

    /// Makes relative paths relative to `base`, the directory of the file.
    ///
    /// Invariant: a node that keeps its data in the working directory, as releases up to 0.1.2 did, still finds it.
    fn resolve_paths(&mut self, base: &Path) {
        let Self { settings, tables: Tables { tls, remotes, .. } } = self;
        resolve(&mut settings.data_dir, base, |old, new| {
            let evidence = data_dir_evidence(old);
            evidence > Evidence::None
                && evidence >= data_dir_evidence(new)
                && fs::canonicalize(old).ok() != fs::canonicalize(new).ok()
        });
        let files = [&mut tls.cert, &mut tls.key, &mut tls.ca, &mut tls.client_ca];
        for file in files.into_iter().chain([&mut settings.peer_token_file, &mut remotes.key_file])
        {
            resolve(file, base, |old, new| old.exists() && !new.exists());
        }
    }
}

/// The evidence that a directory is the data directory of this node, weakest first.
#[derive(Copy, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    None,
    /// An empty directory, such as a new volume.
    Prepared,
    InUse,
}

fn data_dir_evidence(dir: &Path) -> Evidence {
    // A directory that cannot be examined may hold data. The start then fails on it, instead of bootstrapping elsewhere.
    let holds = |name| dir.join(name).try_exists().unwrap_or_else(|_| dir.is_dir());
    let is_empty = |mut entries: fs::ReadDir| {
        entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"))
    };
    if holds("identity") || holds("store") {
        Evidence::InUse
    } else if fs::read_dir(dir).is_ok_and(is_empty) {
        Evidence::Prepared
    } else {
        Evidence::None
    }
}

/// Joins a relative path to `base`, unless `keeps` prefers its old meaning, in the working directory, to the new one.
fn resolve(path: &mut Option<PathBuf>, base: &Path, keeps: fn(&Path, &Path) -> bool) {
    let is_relative = |path: &&mut PathBuf| {
        path.is_relative() && path.to_str().is_some_and(|it| !it.is_empty() && !it.starts_with('~'))
    };
    let Some(path) = path.as_mut().filter(is_relative) else { return };
    let beside_file = base.join(&*path);
    if !keeps(path, &beside_file) {
        *path = beside_file;
    }
}

impl<'de> Deserialize<'de> for File {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(FileVisitor)
    }
}

/// Deserializes each table into its own struct, and all other keys into the settings. Keys keep
/// their positions, so an error can name the line.
struct FileVisitor;

impl<'de> Visitor<'de> for FileVisitor {
    type Value = File;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a configuration")
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<File, M::Error> {
        let mut tables = Tables::default();
        let rest = TopLevelKeys { map, tables: &mut tables };
        let settings = Settings::deserialize(MapAccessDeserializer::new(rest))?;
        Ok(File { settings, tables })
    }
}

/// Yields the top-level keys, and diverts the tables to `tables`.
struct TopLevelKeys<'a, M> {
    map: M,
    tables: &'a mut Tables,
}

impl<'de, M: MapAccess<'de>> MapAccess<'de> for TopLevelKeys<'_, M> {
    type Error = M::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        mut seed: K,
    ) -> Result<Option<K::Value>, M::Error> {
        loop {
            match self.map.next_key_seed(Key(seed))? {
                None => return Ok(None),
                Some(KeyKind::Setting(key)) => return Ok(Some(key)),
                Some(KeyKind::Table(table, unused)) => {
                    self.tables.read(table, &mut self.map)?;
                    seed = unused;
                }
            }
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, M::Error> {
        self.map.next_value_seed(seed)
    }
}

enum KeyKind<K, V> {
    Setting(V),
    Table(&'static str, K),
}

struct Key<K>(K);

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for Key<K> {
    type Value = KeyKind<K, K::Value>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        let key = String::deserialize(from)?;
        match TABLES.iter().find(|(table, _)| *table == key) {
            Some((table, _)) => Ok(KeyKind::Table(table, self.0)),
            None => self.0.deserialize(key.into_deserializer()).map(KeyKind::Setting),
        }
    }
}

/// Formats a parse error as one line with the position, the invalid text and a remedy.
fn describe_error(text: &str, error: &toml::de::Error) -> String {
    let why = error.message().trim().replace('\n', "; ");
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return format!(": {why}");
    };
    let number = before.matches('\n').count();
    let line = text.lines().nth(number).unwrap_or_default().trim();
    let value = line.split_once('=').map_or("", |(_, value)| value.trim());
    let has_unit = why.contains("must be quoted") && is_number_with_unit(value);
    let unknown = why.strip_prefix("unknown field `").and_then(|rest| rest.split_once('`'));
    let remedy = match unknown {
        Some((unknown, _)) => suggest_key(text, unknown),
        None if has_unit && line.contains("_ms") => {
            Some(format!("put the time in quotes: {value:?}"))
        }
        None if has_unit && line.contains("budget") => {
            Some(format!("put the size in quotes: {value:?}"))
        }
        None => (has_unit || why.ends_with("expected u64")).then(|| WHOLE_NUMBER.to_owned()),
    };
    let quoted: String = line.replace(char::is_control, " ").chars().take(QUOTE_MAX).collect();
    format!(" line {}, `{quoted}`: {}", number + 1, remedy.unwrap_or(why))
}

/// As `3s` or `16 MiB`.
fn is_number_with_unit(value: &str) -> bool {
    let unit = value.trim_start_matches(|c: char| c.is_ascii_digit());
    unit.len() < value.len() && unit.trim().chars().all(|c| c.is_ascii_alphabetic())
}

/// Suggests a fix for a misspelled or misplaced key.
fn suggest_key(text: &str, unknown: &str) -> Option<String> {
    let file: toml::Table = toml::from_str(text).ok()?;
    let holds = |table: &str| file.get(table).is_some_and(|found| found.get(unknown).is_some());
    let inside = TABLES.iter().find(|(table, _)| holds(table));
    if KEYS.contains(&unknown) {
        return inside
            .map(|_| format!("{unknown} is a top-level key; move it above the first table"));
    }
    let owner = TABLES.iter().find(|(_, keys)| keys.contains(&unknown));
    if let Some((table, key)) =
        owner.map(|(table, _)| (*table, unknown)).or_else(|| key_of(unknown))
    {
        return Some(format!("write it as {key} in the table [{table}]"));
    }
    let suggestion = match inside {
        Some((_, keys)) => nearest(unknown, keys.iter().copied()),
        None => {
            nearest(unknown, KEYS.iter().copied().chain(TABLES.iter().map(|(table, _)| *table)))
        }
    };
    suggestion.map(|suggestion| format!("unknown key {unknown}; is {suggestion} meant?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<File, ConfigError> {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("holdfast.toml");
        std::fs::write(&file, text).expect("written");
        File::read(&file).map(|(file, _)| file)
    }

    #[test]
    fn tables_parse_in_every_toml_notation() {
        for text in [
            "name = 'n1'\n[tls]\ncert = 'c'\n",
            "tls.cert = 'c'\nname = 'n1'\n",
            "tls = { cert = 'c' }\nname = 'n1'\n",
        ] {
            let file = read(text).unwrap_or_else(|e| panic!("{text}: {e}"));
            assert_eq!(file.settings.name.as_deref(), Some("n1"), "{text}");
            assert!(file.tables.tls.cert.is_some_and(|cert| cert.ends_with("c")), "{text}");
        }
        assert_eq!(read("").expect("empty"), File::default());
    }

    #[test]
    fn error_names_the_line_and_suggests_a_fix() {
        for (text, line, suggestion) in [
            ("name = 'n1'\nheart_beat_ms = 3\n", "line 2", "is heartbeat_ms meant?"),
            ("name = 'n1'\n\n[tls]\ncertt = 'c'\n", "line 4", "is cert meant?"),
            ("name = 'n1'\n[tlss]\ncert = 'c'\n", "line 2", "is tls meant?"),
            ("[tls]\nclient_certs = 'always'\n", "line 2", "required"),
            ("[ready]\nlag_ms = 3s\n", "line 2, `lag_ms = 3s`", "in quotes"),
            ("[ready]\nlag_ms = '3x'\n", "line 2", "a time with a unit"),
            ("[memory]\nbudget = 512 MiB\n", "line 2", "put the size in quotes"),
            ("heartbeat_ms = -1\n", "line 1", "a whole number"),
            ("segment_bytes = 16 MiB\n", "line 1", "without a sign, a unit"),
            ("http_addr = 127.0.0.1:7600\n", "line 1", "http_addr = 127.0.0.1:7600"),
            ("lag_ms = 1\n", "line 1", "as lag_ms in the table [ready]"),
            ("ready_lag_ms = 1\n", "line 1", "as lag_ms in the table [ready]"),
            ("[ready]\r\nheartbeat_ms = 20\r\n", "line 2", "move it above the first table"),
        ] {
            let why = read(text).expect_err(text).to_string();
            assert!(why.contains(line) && why.contains(suggestion), "{text}: {why}");
            assert_eq!(why.lines().count(), 1, "{why}");
        }
    }
}
