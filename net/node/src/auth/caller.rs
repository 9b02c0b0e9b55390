//! Who calls, and what they may do.

use super::grants::{Access, Grant, Subject};
use super::records::PREFIX;
use crate::error::{Error, Kind};
use holdfast_fsm::Command;
use holdfast_fsm::command::{AbortMove, CompleteMove};
use holdfast_fsm::records::{STREAMS_PREFIX, TOPICS_PREFIX};
use holdfast_fsm::rules::{KV_LIFETIMES, KV_RESERVED};
use std::net::IpAddr;

/// How a caller is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Who {
    /// Not at all: the cluster asks nobody like this caller.
    Anybody,
    /// By a password, or else by a token or a certificate.
    User { name: String, id: String, by_password: bool },
    /// By the secret in the data directory of this node.
    Owner,
    /// Another member of the cluster, by its name.
    Member(String),
}

/// A caller that was let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub who: Who,
    pub grants: Vec<Grant>,
}

impl Caller {
    /// One that may do everything.
    pub fn trusted(who: Who) -> Self {
        Self { who, grants: vec![Grant::ALL] }
    }

    /// One that may do nothing.
    pub fn nobody() -> Self {
        Self { who: Who::Anybody, grants: Vec::new() }
    }

    /// How the audit log calls it.
    pub fn name(&self) -> String {
        match &self.who {
            Who::Anybody => "anybody".to_owned(),
            Who::User { name, .. } => name.clone(),
            Who::Owner => "owner of the data directory".to_owned(),
            Who::Member(name) => format!("member {name}"),
        }
    }

    /// True if it may do this.
    pub fn may(&self, access: Access, to: Subject<'_>) -> bool {
        self.grants.iter().any(|grant| grant.allows(access, to))
    }

    /// True if this is the same caller as `earlier`, with all the grants that it had then.
    pub fn has_all_rights_of(&self, earlier: &Self) -> bool {
        let has = |grant| self.grants.contains(grant) || self.grants.contains(&Grant::ALL);
        self.who == earlier.who && earlier.grants.iter().all(has)
    }

    /// True if it may change users and their rights. Before there is an administrator only an owner may.
    pub fn is_administrator(&self) -> bool {
        match self.who {
            Who::Anybody | Who::Member(_) => false,
            Who::User { .. } => self.grants.contains(&Grant::ALL),
            Who::Owner => true,
        }
    }

    /// Refuses what it may not do.
    pub fn must(&self, access: Access, to: Subject<'_>) -> Result<(), Error> {
        if let Subject::Key(key) | Subject::Keys(key) = to {
            if key.starts_with(PREFIX.as_bytes()) {
                return self.must_look_at_users(access);
            }
            if key.starts_with(TOPICS_PREFIX.as_bytes()) {
                let why = "topic metadata can only be read and changed through /v1/topics";
                return Err(Error::forbidden(why));
            }
        }
        if let Subject::Key(key) = to
            && access > Access::Read
            && key.starts_with(STREAMS_PREFIX.as_bytes())
        {
            let why = "streams can only be changed through /v1/streams";
            return Err(Error::forbidden(why));
        }
        if let Subject::Key(key) = to
            && access > Access::Read
            && key.starts_with(KV_LIFETIMES)
        {
            let why = "_holdfast/ttl/ is read-only: the cluster stores the TTLs of keys there";
            return Err(Error::forbidden(why));
        }
        match self.may(access, to) {
            true => Ok(()),
            false => Err(self.forbidden(access, &to.to_string())),
        }
    }

    fn must_look_at_users(&self, access: Access) -> Result<(), Error> {
        if access > Access::Read {
            let why = "users and their rights can only be changed with `holdfast user`, `role` and `token`";
            return Err(Error::forbidden(why));
        }
        match self.is_administrator() {
            true => Ok(()),
            false => Err(self.forbidden(access, "users and their rights")),
        }
    }

    pub fn forbidden(&self, access: Access, what: &str) -> Error {
        let why = format!(
            "{} lacks the right to {} {what}; an administrator grants it with `holdfast role set`",
            self.name(),
            match access {
                Access::Read => "read",
                Access::Write => "write",
                Access::Admin => "administer",
            }
        );
        Error::forbidden(why)
    }

    /// Refuses a command that it may not give.
    pub fn must_command(&self, command: &Command) -> Result<(), Error> {
        match command {
            Command::CreateTopic(c) => self.must(Access::Write, Subject::Topic(&c.name)),
            Command::DeleteTopic(c) => self.must(Access::Admin, Subject::Topic(&c.name)),
            Command::KvPut { key, .. } | Command::KvCas { key, .. } | Command::KvDelete { key } => {
                self.must(Access::Write, Subject::Key(key))
            }
            // A session changes nothing by itself.
            Command::RegisterSession | Command::CloseSession { .. } => Ok(()),
            // Brokers report how far the moves of partitions are.
            Command::CompleteMove(CompleteMove { forced: false, of, .. })
            | Command::AbortMove(AbortMove { of, .. }) => {
                self.must(Access::Write, Subject::Topic(&of.topic))
            }
            Command::PutMember(_)
            | Command::AssignPartition(_)
            | Command::AttachChild(_)
            | Command::DetachChild(_)
            | Command::SetTarget(_)
            | Command::CompleteMove(_) => self.must(Access::Admin, Subject::Cluster),
        }
    }

    /// Refuses a session of exactly-once writes to who may not write every key. Their numbers can be guessed, and
    /// nothing says whose one is: a write under another's would be taken for that one's next.
    pub fn must_have_sessions(&self) -> Result<(), Error> {
        self.must(Access::Write, Subject::Keys(b""))
    }

    /// Rejects another member of the cluster.
    pub fn must_not_be_member(&self) -> Result<(), Error> {
        match self.who {
            Who::Member(_) => {
                Err(self.forbidden(Access::Admin, "anything but the members and their partitions"))
            }
            Who::Anybody | Who::User { .. } | Who::Owner => Ok(()),
        }
    }

    /// Rejects a caller that has no credentials of its own.
    pub fn must_be_user(&self) -> Result<(), Error> {
        match self.who {
            Who::User { .. } | Who::Owner => Ok(()),
            Who::Anybody | Who::Member(_) => Err(no_users_yet()),
        }
    }

    /// Rejects a caller that may not manage users and their rights.
    pub fn must_be_administrator(&self) -> Result<(), Error> {
        match self.who {
            _ if self.is_administrator() => Ok(()),
            Who::Anybody => Err(no_users_yet()),
            _ => Err(self.forbidden(Access::Admin, "users and their rights")),
        }
    }

    /// The keys that a list leaves out for this caller: all that begin with one of these, in their order.
    pub fn hidden(&self) -> &'static [&'static [u8]] {
        const ALL: [&[u8]; 2] = [PREFIX.as_bytes(), TOPICS_PREFIX.as_bytes()];
        match &self.who {
            Who::Owner => &ALL[1..],
            _ if !self.grants.contains(&Grant::ALL) => &[KV_RESERVED],
            Who::User { .. } => &ALL[1..],
            Who::Anybody | Who::Member(_) => &ALL,
        }
    }
}

fn no_users_yet() -> Error {
    let why = "there are no users yet: on the machine of a member run `holdfast user add NAME --admin --data-dir DIR`";
    Error::new(Kind::Unauthenticated, "unauthorized", why)
}

/// Where a call comes from.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    pub address: Option<IpAddr>,
    /// It was made on this machine, as far as the connection tells.
    pub is_here: bool,
}

impl Origin {
    /// Of a connection.
    pub fn of(stream: &tokio::net::TcpStream) -> Self {
        let ip =
            |at: std::io::Result<std::net::SocketAddr>| at.ok().map(|at| at.ip().to_canonical());
        let (address, own) = (ip(stream.peer_addr()), ip(stream.local_addr()));
        let is_here = address.is_some_and(|address| address.is_loopback() || Some(address) == own);
        Self { address, is_here }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(grants: &[&str]) -> Caller {
        let who = Who::User { name: "bob".into(), id: "1".into(), by_password: false };
        Caller { who, grants: grants.iter().map(|text| text.parse().expect("a grant")).collect() }
    }

    #[test]
    fn users_and_rights_are_out_of_reach_as_keys() {
        let key = Subject::Key(b"_holdfast/access/users/alice");
        let administrator = user(&["admin:cluster"]);
        assert!(administrator.must(Access::Read, key).is_ok());
        for caller in [
            Caller::trusted(Who::Anybody),
            Caller::trusted(Who::Member("n2".into())),
            user(&["admin:keys:*"]),
        ] {
            assert!(caller.must(Access::Read, key).is_err(), "{caller:?}");
            let hides = |hidden: &&[u8]| b"_holdfast/access/".starts_with(hidden);
            assert!(caller.hidden().iter().any(hides));
        }
        for caller in [administrator, Caller::trusted(Who::Owner), Caller::trusted(Who::Anybody)] {
            assert!(caller.must(Access::Write, key).is_err(), "{caller:?}");
            let of_topic = Subject::Key(b"_holdfast/topics/schemas");
            assert!(caller.must(Access::Read, of_topic).is_err(), "{caller:?}");
            let hides = |hidden: &&[u8]| b"_holdfast/topics/schemas".starts_with(hidden);
            assert!(caller.hidden().iter().any(hides), "{caller:?}");
        }
    }

    #[test]
    fn who_is_asked_for_nothing_does_what_could_be_done_before_and_makes_no_users() {
        let anybody = Caller::trusted(Who::Anybody);
        assert!(anybody.must(Access::Write, Subject::Key(b"_holdfast/members")).is_ok());
        assert!(anybody.must(Access::Admin, Subject::Cluster).is_ok());
        assert!(!anybody.is_administrator());
    }

    #[test]
    fn a_topic_is_deleted_by_its_administrators_alone() {
        let delete =
            Command::DeleteTopic(holdfast_fsm::DeleteTopic { name: "t".into(), incarnation: None });
        assert!(user(&["write:topics:*"]).must_command(&delete).is_err());
        assert!(user(&["admin:topics:t"]).must_command(&delete).is_ok());
    }
}
