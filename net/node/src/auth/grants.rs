//! Permissions, written as `ACCESS:KIND:PATTERN`.

pub mod readable;

use holdfast_fsm::rules::KV_RESERVED;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Longest grant, in bytes: the longest key fits.
const GRANT_MAX: usize = 300;

/// A level of access to topics, keys or the cluster. Each level includes the lower ones.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// Read only.
    Read,
    /// Create topics; write and delete keys.
    Write,
    /// Full access, including deleting topics. On the cluster it allows changing members and users.
    Admin,
}

impl Access {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
        }
    }
}

/// The resource that a caller accesses.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    /// A key.
    Key(&'a [u8]),
    /// All keys with this prefix.
    Keys(&'a [u8]),
    /// A topic.
    Topic(&'a str),
    /// A stream, or the cursor of one of its consumers.
    Stream(&'a str, Option<&'a str>),
    /// The members, the metrics and the state as a whole.
    Cluster,
    /// An image of the whole state.
    Export,
}

impl Subject<'_> {
    /// Returns the text of a grant that allows this access, for error messages.
    pub(super) fn required_grant(self, access: Access) -> String {
        let scope = match self {
            Self::Key(key) | Self::Keys(key) if key.starts_with(KV_RESERVED) => {
                return format!("{} for \"{}\"", Grant::ALL, key.escape_ascii());
            }
            // No grant names exactly these keys. A final `*` would advise a grant on a whole prefix.
            Self::Key(key) | Self::Keys(key)
                if key.ends_with(b"*") || str::from_utf8(key).is_err() =>
            {
                return format!("{} access to \"{}\"", access.as_str(), key.escape_ascii());
            }
            Self::Key(key) => format!("keys:{}", String::from_utf8_lossy(key)),
            Self::Keys(prefix) => format!("keys:{}*", String::from_utf8_lossy(prefix)),
            Self::Topic(name) => format!("topics:{name}"),
            Self::Stream(name, None) => format!("streams:{name}"),
            Self::Stream(name, Some(consumer)) => format!("streams:{name}/{consumer}"),
            Self::Cluster => "cluster".to_owned(),
            Self::Export => "export".to_owned(),
        };
        // The caller chose the name, so it may contain control characters.
        let escape = |c: char| match c {
            '\'' | '"' | '\\' => c.to_string(),
            _ => c.escape_debug().to_string(),
        };
        format!("{}:{}", access.as_str(), scope.chars().map(escape).collect::<String>())
    }
}

/// An exact name, or a prefix if it ends with `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    text: String,
    prefix: bool,
}

impl Pattern {
    fn parse(text: &str) -> Self {
        let (text, prefix) = text.strip_suffix('*').map_or((text, false), |text| (text, true));
        Self { text: text.to_owned(), prefix }
    }

    fn covers(&self, name: &[u8]) -> bool {
        match self.prefix {
            true => name.starts_with(self.text.as_bytes()),
            false => name == self.text.as_bytes(),
        }
    }

    fn covers_all(&self, prefix: &[u8]) -> bool {
        self.prefix && prefix.starts_with(self.text.as_bytes())
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.text, if self.prefix { "*" } else { "" })
    }
}

/// The resources that a grant covers.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Scope {
    Keys(Pattern),
    Topics(Pattern),
    /// Streams with their consumers. `STREAM/CONSUMER` covers only one consumer.
    Streams(Pattern),
    Cluster,
    /// Earlier releases cannot parse this grant, and ignore it.
    Export,
}

/// One permission of a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Grant {
    access: Access,
    scope: Scope,
}

impl Grant {
    /// Full access to everything.
    pub const ALL: Self = Self { access: Access::Admin, scope: Scope::Cluster };

    /// True if it gives this access to at least one key.
    pub fn allows_some_key(&self, access: Access) -> bool {
        *self == Self::ALL || (self.access >= access && matches!(self.scope, Scope::Keys(_)))
    }

    /// True if it allows this access. Only a cluster administrator can access reserved keys.
    pub(crate) fn allows(&self, access: Access, to: Subject<'_>) -> bool {
        if *self == Self::ALL {
            return true;
        }
        self.access >= access
            && match (&self.scope, to) {
                (Scope::Keys(pattern), Subject::Key(key)) => {
                    !key.starts_with(KV_RESERVED) && pattern.covers(key)
                }
                (Scope::Keys(pattern), Subject::Keys(prefix)) => {
                    !prefix.starts_with(KV_RESERVED) && pattern.covers_all(prefix)
                }
                (Scope::Topics(pattern), Subject::Topic(name)) => pattern.covers(name.as_bytes()),
                (Scope::Streams(pattern), Subject::Stream(name, consumer)) => {
                    let is_own = |consumer| pattern.covers(format!("{name}/{consumer}").as_bytes());
                    pattern.covers(name.as_bytes()) || consumer.is_some_and(is_own)
                }
                (Scope::Cluster, Subject::Cluster) | (Scope::Export, Subject::Export) => true,
                _ => false,
            }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let access = self.access.as_str();
        match &self.scope {
            Scope::Keys(pattern) => write!(f, "{access}:keys:{pattern}"),
            Scope::Topics(pattern) => write!(f, "{access}:topics:{pattern}"),
            Scope::Streams(pattern) => write!(f, "{access}:streams:{pattern}"),
            Scope::Cluster => write!(f, "{access}:cluster"),
            Scope::Export => write!(f, "{access}:export"),
        }
    }
}

impl FromStr for Grant {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "{text:?} is not a valid grant: use read, write or admin, then :keys:KEY, :topics:TOPIC, \
                 :streams:STREAM or \
                 :cluster; a * at the end of a name matches any suffix, as in write:keys:app/*; \
                 read:export allows backups"
            )
        };
        let mut parts = text.splitn(3, ':');
        let access = match parts.next() {
            Some("read") => Access::Read,
            Some("write") => Access::Write,
            Some("admin") => Access::Admin,
            _ => return Err(invalid()),
        };
        let scope = match (parts.next(), parts.next()) {
            (Some("keys"), Some(pattern)) if !pattern.is_empty() => {
                Scope::Keys(Pattern::parse(pattern))
            }
            (Some("topics"), Some(pattern)) if !pattern.is_empty() => {
                Scope::Topics(Pattern::parse(pattern))
            }
            (Some("streams"), Some(pattern)) if !pattern.is_empty() => {
                Scope::Streams(Pattern::parse(pattern))
            }
            (Some("cluster"), None) if access == Access::Write => {
                return Err(
                    "write:cluster does not exist: use read:cluster, or admin:cluster for full access".to_owned()
                );
            }
            (Some("cluster"), None) => Scope::Cluster,
            (Some("export"), None) if access == Access::Read => Scope::Export,
            _ => return Err(invalid()),
        };
        if text.len() > GRANT_MAX || text.chars().any(char::is_control) {
            return Err(format!(
                "a grant can have at most {GRANT_MAX} bytes, and no control characters"
            ));
        }
        Ok(Self { access, scope })
    }
}

impl TryFrom<String> for Grant {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Grant> for String {
    fn from(grant: Grant) -> Self {
        grant.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(text: &str) -> Grant {
        text.parse().unwrap_or_else(|why| panic!("{why}"))
    }

    #[test]
    fn grant_text_round_trips() {
        for text in [
            "read:keys:*",
            "write:keys:a:b/*",
            "admin:topics:orders",
            "read:cluster",
            "read:export",
        ] {
            assert_eq!(grant(text).to_string(), text);
        }
        for bad in [
            "",
            "read",
            "read:keys",
            "read:keys:",
            "own:keys:a",
            "write:cluster",
            "admin:export",
            "read:export:x",
            "read:cluster:x",
            "read:keys:a\n",
        ] {
            assert!(bad.parse::<Grant>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_pattern_covers_its_names_and_no_others() {
        let app = grant("write:keys:app/*");
        assert!(app.allows(Access::Read, Subject::Key(b"app/a")));
        assert!(app.allows(Access::Write, Subject::Keys(b"app/db")));
        assert!(!app.allows(Access::Admin, Subject::Key(b"app/a")));
        assert!(!app.allows(Access::Read, Subject::Key(b"apples")));
        assert!(!app.allows(Access::Read, Subject::Keys(b"app")), "it would show apples as well");
        assert!(!app.allows(Access::Read, Subject::Topic("app/a")));
        let one = grant("read:topics:orders");
        assert!(one.allows(Access::Read, Subject::Topic("orders")));
        assert!(!one.allows(Access::Read, Subject::Topic("orders2")));
        assert!(!grant("read:keys:a").allows(Access::Read, Subject::Keys(b"a")));
    }

    #[test]
    fn required_grant_allows_the_denied_access() {
        for (subject, text) in [
            (Subject::Key(b"a"), "read:keys:a"),
            (Subject::Keys(b"a/"), "read:keys:a/*"),
            (Subject::Key(b"it's"), "read:keys:it's"),
            (Subject::Topic("t"), "read:topics:t"),
            (Subject::Stream("s", Some("c")), "read:streams:s/c"),
            (Subject::Cluster, "read:cluster"),
            (Subject::Export, "read:export"),
        ] {
            assert_eq!(subject.required_grant(Access::Read), text);
            assert!(grant(text).allows(Access::Read, subject), "{text}");
        }
        let advice = |key: &[u8]| Subject::Key(key).required_grant(Access::Write);
        assert_eq!(advice(b"a\n"), r"write:keys:a\n");
        assert_eq!(advice(b"*"), r#"write access to "*""#);
        assert_eq!(advice(b"\xff"), r#"write access to "\xff""#);
        assert_eq!(advice(b"_holdfast/members"), r#"admin:cluster for "_holdfast/members""#);
    }

    #[test]
    fn only_an_administrator_reaches_reserved_keys() {
        let reserved = Subject::Key(b"_holdfast/members");
        for text in [
            "admin:keys:*",
            "admin:keys:_holdfast/*",
            "admin:keys:_holdfast/members",
            "read:cluster",
        ] {
            assert!(!grant(text).allows(Access::Read, reserved), "{text}");
            assert!(!grant(text).allows(Access::Read, Subject::Keys(b"_holdfast/a")), "{text}");
        }
        assert!(Grant::ALL.allows(Access::Write, reserved));
    }
}
