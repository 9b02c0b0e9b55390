//! The tables of the configuration. For example, `cert` in `[tls]` is also the variable
//! `HOLDFAST_TLS_CERT` and the flag `--tls-cert`.
//!
//! New keys go into tables, because programs construct `Settings` with struct literals and a new
//! field would break them. A new table needs a struct here, a field in [`Tables`], and a line in
//! `tables!`.

use super::limits::at_least;
use super::{ConfigError, DiskTable, MemoryTable, Note, TlsTable, duration, path, wrong};
use crate::seal::Keys;
pub use crate::traces::TracesTable;
use holdfast_consensus::replica::Lag;
use holdfast_fsm::command::kind;
use holdfast_fsm::levels::TYPE_OF_OLDEST_PEER;
use serde::de::{Error, MapAccess};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Every table, each key optional: the same struct is the file, the environment and the flags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Tables {
    /// TLS.
    #[cfg_attr(feature = "clap", command(flatten))]
    #[serde(skip_serializing_if = "TlsTable::is_empty")]
    pub tls: TlsTable,
    /// OpenTelemetry tracing.
    #[cfg_attr(feature = "clap", command(flatten))]
    #[serde(skip_serializing_if = "TracesTable::is_empty")]
    pub traces: TracesTable,
    /// Rolling upgrades.
    #[cfg_attr(feature = "clap", command(flatten))]
    #[serde(skip_serializing_if = "UpgradeTable::is_empty")]
    pub upgrade: UpgradeTable,
    /// When a node counts as ready.
    #[cfg_attr(feature = "clap", command(flatten))]
    #[serde(skip_serializing_if = "ReadyTable::is_empty")]
    pub ready: ReadyTable,
    /// Encryption of the credentials of remote clusters.
    #[cfg_attr(feature = "clap", command(flatten))]
    #[serde(skip_serializing_if = "RemotesTable::is_empty")]
    pub remotes: RemotesTable,
    /// The memory budget.
    #[cfg_attr(feature = "clap", command(flatten))]
    #[serde(skip_serializing_if = "MemoryTable::is_empty")]
    pub memory: MemoryTable,
    /// The disk budget.
    #[cfg_attr(feature = "clap", command(flatten))]
    #[serde(skip_serializing_if = "DiskTable::is_empty")]
    pub disk: DiskTable,
}

/// `[remotes]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct RemotesTable {
    /// Keys that encrypt the credentials of remotes, one per line, the same on all nodes; the first encrypts, all decrypt
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "remotes_key_file",
            long = "remotes-key-file",
            env = "HOLDFAST_REMOTES_KEY_FILE",
            value_name = "FILE"
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_file: Option<PathBuf>,
}

impl RemotesTable {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Checks that the key file is valid, and makes its path absolute.
    pub(super) fn checked(&self) -> Result<Self, ConfigError> {
        const KEY: &str = "remotes.key_file";
        let Some(file) = &self.key_file else { return Ok(Self::default()) };
        let file = path::absolute(KEY, file)?;
        Keys::read(&file).map_err(|why| wrong(KEY, why))?;
        Ok(Self { key_file: Some(file) })
    }
}

/// `[ready]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct ReadyTable {
    /// Report not ready while more than N committed entries are unapplied [default: 10000]
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "ready_lag_entries",
            long = "ready-lag-entries",
            env = "HOLDFAST_READY_LAG_ENTRIES",
            value_name = "N"
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_entries: Option<u64>,
    /// Report not ready while a committed entry stays unapplied for longer than this, up to 1d; a bare number is
    /// milliseconds [default: 3s]
    #[cfg_attr(feature = "clap", arg(
        id = "ready_lag_ms",
        long = "ready-lag-ms",
        env = "HOLDFAST_READY_LAG_MS",
        value_name = "TIME",
        value_parser = duration::millis
    ))]
    #[serde(deserialize_with = "duration::deserialize", skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
}

const LAG_MS_MAX: u64 = 86_400_000;

impl ReadyTable {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// How far a node may fall behind.
    pub(super) fn lag(&self) -> Result<Lag, ConfigError> {
        let usual = Lag::default();
        let entries = at_least("ready.lag_entries", self.lag_entries, usual.entries, 1)?;
        let millis = at_least("ready.lag_ms", self.lag_ms, usual.time / 1000, 1)?;
        if millis > LAG_MS_MAX {
            let problem = format!("{millis} is above a day; give {LAG_MS_MAX} at most");
            return Err(wrong("ready.lag_ms", problem));
        }
        Ok(Lag { entries, time: millis * 1000 })
    }

    /// Returns the table for this lag limit.
    pub(super) const fn of(lag: Lag) -> Self {
        Self { lag_entries: Some(lag.entries), lag_ms: Some(lag.time / 1000) }
    }
}

/// `[upgrade]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct UpgradeTable {
    /// Act as a build that knows entry types only up to this one, so that no member writes a newer one. Less than
    /// 1027 counts as 1027. The node does not start if its store already has a newer one [default: this build's newest]
    #[cfg_attr(
        feature = "clap",
        arg(
            id = "upgrade_entry_types",
            long = "upgrade-entry-types",
            env = "HOLDFAST_UPGRADE_ENTRY_TYPES",
            value_name = "TYPE"
        )
    )]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entry_types: Option<u16>,
}

impl UpgradeTable {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The newest entry type that is used and applied.
    pub(super) fn newest_type(&self, notes: &mut Vec<Note>) -> Result<u16, ConfigError> {
        const KEY: &str = "upgrade.entry_types";
        let wanted = self.entry_types.unwrap_or(kind::NEWEST);
        if wanted > kind::NEWEST {
            let problem = format!("{wanted} exceeds {}, the newest of this build", kind::NEWEST);
            return Err(wrong(KEY, problem));
        }
        if wanted < TYPE_OF_OLDEST_PEER {
            notes.push(Note::warning(format!(
                "{KEY} is {wanted}, but this build uses all types up to {TYPE_OF_OLDEST_PEER}; remove the setting"
            )));
        }
        Ok(wanted.max(TYPE_OF_OLDEST_PEER))
    }
}

macro_rules! tables {
    ($($table:ident: $($key:ident)*;)*) => {
        /// Every table with its keys, as they are written in the file.
        #[doc(hidden)]
        pub const TABLES: &[(&str, &[&str])] =
            &[$((stringify!($table), &[$(stringify!($key)),*])),*];

        impl Tables {
            /// These tables, overridden by what `over` has.
            #[must_use]
            pub fn overlaid(mut self, over: Self) -> Self {
                $($(self.$table.$key = over.$table.$key.or(self.$table.$key);)*)*
                self
            }

            /// Deserializes one table of a file.
            pub(super) fn read<'de, M: MapAccess<'de>>(
                &mut self,
                table: &str,
                from: &mut M,
            ) -> Result<(), M::Error> {
                match table {
                    $(stringify!($table) => self.$table = from.next_value()?,)*
                    other => return Err(M::Error::unknown_field(other, &[])),
                }
                Ok(())
            }
        }
    };
}

tables!(
    tls: cert key ca client_ca client_certs cert_users ports plaintext;
    traces: endpoint one_in;
    upgrade: entry_types;
    ready: lag_entries lag_ms;
    remotes: key_file;
    memory: budget;
    disk: budget;
);

/// Splits a flat name, such as `tls_cert`, into its table and key.
pub(crate) fn key_of(flat: &str) -> Option<(&'static str, &'static str)> {
    let all = TABLES.iter().flat_map(|(table, keys)| keys.iter().map(move |key| (*table, *key)));
    let mut all = all.filter(|(table, key)| {
        flat.strip_prefix(table).and_then(|rest| rest.strip_prefix('_')) == Some(key)
    });
    all.next()
}

/// Returns the flat names of all table keys.
pub(crate) fn flat_keys() -> impl Iterator<Item = &'static str> {
    static FLAT: std::sync::LazyLock<Vec<String>> = std::sync::LazyLock::new(|| {
        let flat = |(table, keys): &(&str, &[&str])| {
            keys.iter().map(|key| format!("{table}_{key}")).collect::<Vec<_>>()
        };
        TABLES.iter().flat_map(flat).collect()
    });
    FLAT.iter().map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_of_a_table_has_one_name_everywhere() {
        assert_eq!(key_of("tls_client_ca"), Some(("tls", "client_ca")));
        assert_eq!(key_of("tls_"), None);
        assert_eq!(key_of("tlscert"), None);
        for flat in flat_keys() {
            let (table, key) = key_of(flat).expect("known");
            assert_eq!(format!("{table}_{key}"), flat);
        }
    }

    #[test]
    fn lag_limits_are_validated() {
        let lag = |lag_entries, lag_ms| ReadyTable { lag_entries, lag_ms }.lag().map_err(|e| e.key);
        assert_eq!(lag(None, None), Ok(Lag::default()));
        assert_eq!(lag(Some(5), Some(20)), Ok(Lag { entries: 5, time: 20_000 }));
        assert_eq!(lag(Some(0), None), Err("ready.lag_entries".to_owned()));
        assert_eq!(lag(None, Some(u64::MAX)), Err("ready.lag_ms".to_owned()));
    }

    #[test]
    fn overlay_overrides_each_key_separately() {
        let tables = |text: &str| toml::from_str::<Tables>(text).expect("good");
        let file = tables("[tls]\ncert = 'a'\nkey = 'b'\n");
        let all = file.overlaid(tables("[tls]\ncert = 'c'\nports = 'peers'\n"));
        assert_eq!(all, tables("[tls]\ncert = 'c'\nkey = 'b'\nports = 'peers'\n"));
    }
}
