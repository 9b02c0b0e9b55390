//! `HOLDFAST_*` variables as compose files, env files and orchestrators write them.

use super::tables::{Tables, flat_keys, key_of};
use super::{ConfigError, File, KEYS, MemberEntry, Note, Settings, wrong};
use crate::text::tidy;
use crate::text::{WHOLE_NUMBER, nearest};
use serde::de::DeserializeOwned;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use toml::Value;

const PREFIX: &str = "HOLDFAST_";
/// Names the configuration file.
const FILE_KEY: &str = "config";
/// Variables of the client commands. A node that shares their environment does not report them as
/// typos.
const FOR_CLIENTS: [&str; 4] = ["ca", "cert", "endpoint", "key"];

/// The settings from the environment.
#[derive(Debug, Default)]
pub struct Environment {
    pub settings: Settings,
    pub tables: Tables,
    /// The configuration file.
    pub file: Option<PathBuf>,
    /// Notes about unknown or oddly written variables.
    pub notes: Vec<Note>,
}

impl Environment {
    /// Returns the settings in the form of a configuration file.
    pub fn said(&self) -> File {
        File { settings: self.settings.clone(), tables: self.tables.clone() }
    }

    /// Reads the variables of this process.
    ///
    /// # Errors
    /// The first variable with an invalid value.
    pub fn read() -> Result<Self, ConfigError> {
        Self::of(holdfast_env::process::vars_os())
    }

    fn of(vars: impl IntoIterator<Item = (OsString, OsString)>) -> Result<Self, ConfigError> {
        let mut found = Self::default();
        let mut vars: Vec<_> = vars.into_iter().collect();
        vars.sort();
        for (name, value) in vars {
            // The first name in an env file may include the file's byte order mark.
            let Some(word) = name.to_str().and_then(|name| tidy(name).0.strip_prefix(PREFIX))
            else {
                continue;
            };
            let key = word.to_ascii_lowercase();
            let upper = word == key.to_ascii_uppercase();
            let table = key_of(&key);
            if upper && FOR_CLIENTS.contains(&&*key) {
                continue;
            }
            if !upper || (key != FILE_KEY && !KEYS.contains(&&*key) && table.is_none()) {
                found.notes.extend(unknown_variable_note(word, &key, &value.to_string_lossy()));
                continue;
            }
            let name = format!("{PREFIX}{word}");
            let text = value.to_str().ok_or_else(|| wrong(&name, "is not valid UTF-8"))?;
            let (text, quoted) = tidy(text);
            if text.is_empty() {
                continue;
            }
            if quoted {
                found.notes.push(Note::info(format!(
                    "{name}: ignoring the quotes around the value: {key} is {text}"
                )));
            }
            if key == FILE_KEY {
                found.file = Some(text.into());
                continue;
            }
            if key == "data_dir" && exists_only_untrimmed(&value, text) {
                found.notes.push(Note::warning(format!(
                    "{name}: the data are in a directory whose name is {value:?}, with what a file left around \
                     the value; that one is used. Stop the node, rename the directory to {text:?}, and start again"
                )));
                found.settings.data_dir = Some(value.into());
                continue;
            }
            if let Some(place) = table {
                let one = parse_table_key(place, text).map_err(|why| wrong(&name, why))?;
                found.tables = found.tables.overlaid(one);
                continue;
            }
            let mut one = parse_setting(&key, text).map_err(|why| wrong(&name, why))?;
            found.notes.extend(one.discard_bootstrap(&name));
            found.settings = found.settings.overlaid(one);
        }
        Ok(found)
    }
}

/// True if a directory exists under the variable's raw value, and the trimmed path is missing or
/// empty. Older builds used the raw value, and switching to an empty directory would create a new
/// member.
fn exists_only_untrimmed(value: &OsStr, trimmed: &str) -> bool {
    let holds_something = |path: &Path| path.read_dir().is_ok_and(|mut dir| dir.next().is_some());
    let (value, trimmed) = (Path::new(value), Path::new(trimmed));
    value != trimmed && value.is_dir() && !holds_something(trimmed)
}

/// Parses one top-level key. Its type comes from [`Settings`].
fn parse_setting(key: &str, text: &str) -> Result<Settings, String> {
    if key == "initial_members" {
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let members = entries.map(MemberEntry::from_str).collect::<Result<_, _>>();
        let members = members.map_err(|e| format!("{text:?}: {e}, separated by commas"))?;
        return Ok(Settings { initial_members: Some(members), ..Settings::default() });
    }
    parse_value(text, |value| toml::Table::from_iter([(key.to_owned(), value)]))
}

/// Parses one key of a table.
fn parse_table_key((table, key): (&str, &str), text: &str) -> Result<Tables, String> {
    parse_value(text, |value| {
        let inner = toml::Table::from_iter([(key.to_owned(), value)]);
        toml::Table::from_iter([(table.to_owned(), Value::Table(inner))])
    })
}

/// Tries the text as each TOML type, and returns the first that deserializes where `place` puts it.
fn parse_value<T: DeserializeOwned>(
    text: &str,
    place: impl Fn(Value) -> toml::Table,
) -> Result<T, String> {
    let read = |value: Value| place(value).try_into::<T>();
    let first = match read(Value::String(text.to_owned())) {
        Ok(settings) => return Ok(settings),
        Err(e) => e,
    };
    let candidates = [
        parse_bool(text).map(Value::Boolean),
        text.parse().ok().map(Value::Integer),
        // Only words ignore case. In a duration, `M` is not `m`.
        text.starts_with(char::is_alphabetic).then(|| Value::String(text.to_ascii_lowercase())),
    ];
    candidates.into_iter().flatten().find_map(|value| read(value).ok()).ok_or_else(|| {
        let why = first.message();
        let why = match why.rsplit_once("expected ") {
            Some((_, "u64")) => WHOLE_NUMBER,
            Some((_, "a boolean")) => "expected true or false",
            _ => why,
        };
        format!("invalid value {text:?}: {why}")
    })
}

/// Parses the common spellings of true and false.
fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "true" | "t" | "yes" | "y" | "on" => Some(true),
        "0" | "false" | "f" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}

/// Returns the note for an unknown variable with our prefix.
fn unknown_variable_note(word: &str, key: &str, value: &str) -> Option<Note> {
    if is_service_link(word, value) {
        return None;
    }
    let name = format!("{PREFIX}{word}");
    let known = KEYS.iter().copied().chain([FILE_KEY]).chain(flat_keys());
    Some(match nearest(key, known) {
        Some(intended) => Note::warning(format!(
            "ignoring unknown variable {name}; is {PREFIX}{} meant?",
            intended.to_ascii_uppercase()
        )),
        None => Note::info(format!("ignoring unknown variable {name}")),
    })
}

/// True for the variables that Kubernetes and legacy container links set for a service named like
/// ours, such as `HOLDFAST_SERVICE_HOST` and `HOLDFAST_PORT_7600_TCP_ADDR`.
fn is_service_link(word: &str, value: &str) -> bool {
    let word = format!("_{word}");
    let port = word
        .match_indices("_PORT_")
        .any(|(at, found)| word[at + found.len()..].starts_with(|c: char| c.is_ascii_digit()));
    let url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    word.contains("_SERVICE_HOST")
        || word.contains("_SERVICE_PORT")
        || port
        || (word.ends_with("_PORT") && url)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ClusterState, LogFormat};

    fn read(vars: &[(&str, &str)]) -> Result<Environment, ConfigError> {
        Environment::of(vars.iter().map(|(name, value)| (name.into(), value.into())))
    }

    fn settings(vars: &[(&str, &str)]) -> Settings {
        let found = read(vars).unwrap_or_else(|e| panic!("{vars:?}: {e}"));
        assert!(found.notes.iter().all(|note| !note.warning), "{:?}", found.notes);
        found.settings
    }

    #[test]
    fn an_empty_variable_is_unset() {
        for key in KEYS {
            for value in ["", " ", "\r", "\"\"", "''"] {
                let name = format!("HOLDFAST_{}", key.to_ascii_uppercase());
                assert_eq!(settings(&[(&name, value)]), Settings::default(), "{name}={value:?}");
            }
        }
        assert_eq!(read(&[("HOLDFAST_CONFIG", "")]).expect("good").file, None);
    }

    #[test]
    fn data_under_the_untrimmed_path_is_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let intended = dir.path().join("n1").to_string_lossy().into_owned();
        let written = format!("{intended}\r");
        let data_dir = || {
            let found = read(&[("HOLDFAST_DATA_DIR", &written)]).expect("good");
            (found.settings.data_dir.expect("a directory"), found.notes.len())
        };
        assert_eq!(data_dir(), (PathBuf::from(&intended), 0));
        std::fs::create_dir(&written).expect("made");
        assert_eq!(data_dir(), (PathBuf::from(&written), 1));
        // A supervisor has created the trimmed path, but it is empty.
        std::fs::create_dir(&intended).expect("made");
        assert_eq!(data_dir(), (PathBuf::from(&written), 1));
        std::fs::write(Path::new(&intended).join("lock"), "").expect("written");
        assert_eq!(data_dir(), (PathBuf::from(&intended), 0));
    }

    #[test]
    fn whitespace_and_quotes_around_values_are_ignored() {
        for value in ["n1", " n1 ", "n1\r", "n1\n", "\"n1\"", "'n1'\r", "\u{feff}n1", "\" n1 \""] {
            assert_eq!(
                settings(&[("HOLDFAST_NAME", value)]).name.as_deref(),
                Some("n1"),
                "{value:?}"
            );
        }
        assert_eq!(settings(&[("HOLDFAST_NAME", "\"")]).name.as_deref(), Some("\""));
        assert_eq!(settings(&[("HOLDFAST_DATA_DIR", "/d\r")]).data_dir, Some("/d".into()));
        assert_eq!(settings(&[("HOLDFAST_HEARTBEAT_MS", "\"20\"\r")]).heartbeat_ms, Some(20));
        assert_eq!(settings(&[("HOLDFAST_NAME", "1")]).name.as_deref(), Some("1"));
        let file = read(&[("HOLDFAST_CONFIG", "'/etc/h.toml'\r")]).expect("good").file;
        assert_eq!(file, Some("/etc/h.toml".into()));
    }

    #[test]
    fn booleans_and_keywords_accept_common_spellings() {
        for (value, intended) in [
            ("1", true),
            ("True", true),
            ("yes", true),
            ("ON", true),
            ("0", false),
            ("No", false),
            ("off", false),
        ] {
            let found = settings(&[("HOLDFAST_INSECURE_PEERS", value)]);
            assert_eq!(found.insecure_peers, Some(intended), "{value}");
        }
        assert_eq!(settings(&[("HOLDFAST_LOG_FORMAT", "JSON")]).log_format, Some(LogFormat::Json));
        let found = settings(&[("HOLDFAST_CLUSTER_STATE", "Existing")]);
        assert_eq!(found.cluster_state, Some(ClusterState::Existing));
    }

    #[test]
    fn member_list_accepts_whitespace_and_line_breaks() {
        for list in [
            "a=h:1,b=h:2",
            "a=h:1, b=h:2",
            "a=h:1,b=h:2,",
            "a=h:1,\n  b=h:2\r\n",
            "\"a = h:1,b=h:2\"",
        ] {
            let members =
                settings(&[("HOLDFAST_INITIAL_MEMBERS", list)]).initial_members.expect("set");
            let shown: Vec<_> =
                members.iter().map(|m| (m.name.as_str(), m.peer.as_str())).collect();
            assert_eq!(shown, [("a", "h:1"), ("b", "h:2")], "{list:?}");
        }
    }

    #[test]
    fn whitespace_and_bom_around_names_are_ignored() {
        for name in ["\u{feff}HOLDFAST_HEARTBEAT_MS", " HOLDFAST_HEARTBEAT_MS "] {
            assert_eq!(settings(&[(name, "20")]).heartbeat_ms, Some(20), "{name:?}");
        }
    }

    #[test]
    fn invalid_value_error_names_the_variable() {
        for (name, value, word) in [
            ("HOLDFAST_HEARTBEAT_MS", "fast", "whole number"),
            ("HOLDFAST_HEARTBEAT_MS", "-1", "whole number"),
            ("HOLDFAST_INSECURE_PEERS", "maybe", "true or false"),
            ("HOLDFAST_LOG_FORMAT", "xml", "json"),
            ("HOLDFAST_INITIAL_MEMBERS", "n1", "NAME=HOST:PORT"),
        ] {
            let error = read(&[(name, value)]).expect_err(value);
            assert_eq!(error.key, name);
            assert!(error.problem.contains(value) && error.problem.contains(word), "{error}");
        }
    }

    #[test]
    fn typos_are_reported_and_service_links_are_not() {
        let notes = |name, value| read(&[(name, value)]).expect("harmless").notes;
        let [typo] = &notes("HOLDFAST_HEARTBEAT", "500")[..] else { panic!("one line") };
        assert!(typo.warning && typo.text.contains("HOLDFAST_HEARTBEAT_MS"), "{}", typo.text);
        let [other] = &notes("HOLDFAST_VERSION", "1.2")[..] else { panic!("one line") };
        assert!(!other.warning && other.text.contains("HOLDFAST_VERSION"), "{}", other.text);
        for (name, value) in [
            ("HOLDFAST_PORT", "tcp://10.0.0.1:7600"),
            ("HOLDFAST_SERVICE_HOST", "10.0.0.1"),
            ("HOLDFAST_SERVICE_PORT_HTTP", "7600"),
            ("HOLDFAST_PORT_7600_TCP_ADDR", "10.0.0.1"),
            ("HOLDFAST_HTTP_PORT", "tcp://10.0.0.1:7600"),
            ("HOLDFAST_HTTP_PORT_7600_TCP", "tcp://10.0.0.1:7600"),
        ] {
            assert!(notes(name, value).is_empty(), "{name}");
        }
    }
}
