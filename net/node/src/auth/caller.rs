//! The identity and permissions of a caller.

use super::grants::{Access, Grant, Subject};
use super::records::PREFIX;
use crate::error::{Error, Kind};
use holdfast_fsm::Command;
use holdfast_fsm::command::{AbortMove, CompleteMove};
use holdfast_fsm::records::{STREAMS_PREFIX, TOPICS_PREFIX};
use holdfast_fsm::rules::{KV_LIFETIMES, KV_RESERVED};
use holdfast_socket::transport::Transport;
use std::net::IpAddr;

/// The authenticated identity of a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// An unauthenticated caller, from which the access policy requires no credentials.
    Anybody,
    /// A user, authenticated by a password, a token or a certificate.
    User { name: String, id: String, by_password: bool },
    /// The holder of the secret in this node's data directory.
    Owner,
    /// Another member of the cluster, by its name.
    Member(String),
}

/// An admitted caller with its grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub who: Principal,
    pub grants: Vec<Grant>,
}

impl Caller {
    /// Returns a caller with full access.
    pub fn trusted(who: Principal) -> Self {
        Self { who, grants: vec![Grant::ALL] }
    }

    /// Returns the caller's name for the audit log and error messages.
    pub fn name(&self) -> String {
        match &self.who {
            Principal::Anybody => "anybody".to_owned(),
            Principal::User { name, .. } => name.clone(),
            Principal::Owner => "owner of the data directory".to_owned(),
            Principal::Member(name) => format!("member {name}"),
        }
    }

    /// True if one of its grants allows this access.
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
            Principal::Anybody | Principal::Member(_) => false,
            Principal::User { .. } => self.grants.contains(&Grant::ALL),
            Principal::Owner => true,
        }
    }

    /// Rejects an access that the caller is not allowed.
    pub fn must(&self, access: Access, to: Subject<'_>) -> Result<(), Error> {
        if let Subject::Key(key) | Subject::Keys(key) = to {
            if key.starts_with(PREFIX.as_bytes()) {
                return self.check_access_records(access);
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
            false => Err(self.denied(&to.required_grant(access))),
        }
    }

    fn check_access_records(&self, access: Access) -> Result<(), Error> {
        if access > Access::Read {
            let why = "users and their rights can only be changed with `holdfast user`, `role` and `token`";
            return Err(Error::forbidden(why));
        }
        match self.is_administrator() {
            true => Ok(()),
            false => Err(self.forbidden(access, "users and their rights")),
        }
    }

    /// Returns the error for a denied access to something other than a single [`Subject`].
    pub fn forbidden(&self, access: Access, what: &str) -> Error {
        self.denied(&format!("{} access to {what}", access.as_str()))
    }

    fn denied(&self, needed: &str) -> Error {
        Error::forbidden(format!(
            "permission denied: {} needs {needed}; an administrator grants it with `holdfast role set`",
            self.name()
        ))
    }

    /// Rejects a command that the caller may not propose.
    pub fn must_command(&self, command: &Command) -> Result<(), Error> {
        match command {
            Command::CreateTopic(c) => self.must(Access::Write, Subject::Topic(&c.name)),
            Command::DeleteTopic(c) => self.must(Access::Admin, Subject::Topic(&c.name)),
            Command::KvPut { key, .. } | Command::KvCas { key, .. } | Command::KvDelete { key } => {
                self.must(Access::Write, Subject::Key(key))
            }
            // A session changes nothing by itself.
            Command::RegisterSession | Command::CloseSession { .. } => Ok(()),
            // Brokers report the progress of partition moves.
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

    /// Rejects exactly-once sessions unless the caller may write every key. Session ids are
    /// guessable and have no owner, so a write in another client's session would count as that
    /// client's next write.
    pub fn must_have_sessions(&self) -> Result<(), Error> {
        self.must(Access::Write, Subject::Keys(b""))
    }

    /// Rejects another member of the cluster.
    pub fn must_not_be_member(&self) -> Result<(), Error> {
        match self.who {
            Principal::Member(_) => Err(Error::forbidden(
                "permission denied: a member may only access the membership and partitions",
            )),
            Principal::Anybody | Principal::User { .. } | Principal::Owner => Ok(()),
        }
    }

    /// Rejects every caller but another member of the cluster.
    pub fn must_be_member(&self) -> Result<(), Error> {
        match self.who {
            Principal::Member(_) => Ok(()),
            Principal::Anybody | Principal::User { .. } | Principal::Owner => {
                Err(Error::forbidden("permission denied: only the cluster's members may ask this"))
            }
        }
    }

    /// Rejects a caller that has no credentials of its own.
    pub fn must_be_user(&self) -> Result<(), Error> {
        match self.who {
            Principal::User { .. } | Principal::Owner => Ok(()),
            Principal::Anybody | Principal::Member(_) => Err(no_users_yet()),
        }
    }

    /// Rejects a caller that may not manage users and their rights.
    pub fn must_be_administrator(&self) -> Result<(), Error> {
        match self.who {
            _ if self.is_administrator() => Ok(()),
            Principal::Anybody => Err(no_users_yet()),
            _ => Err(self.forbidden(Access::Admin, "users and their rights")),
        }
    }

    /// Returns the sorted prefixes of the keys that listings omit for this caller.
    pub fn hidden(&self) -> &'static [&'static [u8]] {
        const ALL: [&[u8]; 2] = [PREFIX.as_bytes(), TOPICS_PREFIX.as_bytes()];
        match &self.who {
            Principal::Owner => &ALL[1..],
            _ if !self.grants.contains(&Grant::ALL) => &[KV_RESERVED],
            Principal::User { .. } => &ALL[1..],
            Principal::Anybody | Principal::Member(_) => &ALL,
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
    /// True if the connection comes from this machine. A local proxy may have opened it for a caller elsewhere.
    pub is_local: bool,
}

impl Origin {
    /// Returns the origin of a connection.
    pub fn of(stream: &Transport) -> Self {
        let ip =
            |at: std::io::Result<std::net::SocketAddr>| at.ok().map(|at| at.ip().to_canonical());
        let address = ip(stream.peer_addr());
        let own = stream.socket().and_then(|socket| ip(socket.local_addr()));
        let is_local = address.is_some_and(|address| address.is_loopback() || Some(address) == own);
        Self { address, is_local }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(grants: &[&str]) -> Caller {
        let who = Principal::User { name: "bob".into(), id: "1".into(), by_password: false };
        Caller { who, grants: grants.iter().map(|text| text.parse().expect("a grant")).collect() }
    }

    #[test]
    fn access_records_are_protected_from_key_operations() {
        let key = Subject::Key(b"_holdfast/access/users/alice");
        let administrator = user(&["admin:cluster"]);
        assert!(administrator.must(Access::Read, key).is_ok());
        for caller in [
            Caller::trusted(Principal::Anybody),
            Caller::trusted(Principal::Member("n2".into())),
            user(&["admin:keys:*"]),
        ] {
            assert!(caller.must(Access::Read, key).is_err(), "{caller:?}");
            let hides = |hidden: &&[u8]| b"_holdfast/access/".starts_with(hidden);
            assert!(caller.hidden().iter().any(hides));
        }
        for caller in
            [administrator, Caller::trusted(Principal::Owner), Caller::trusted(Principal::Anybody)]
        {
            assert!(caller.must(Access::Write, key).is_err(), "{caller:?}");
            let of_topic = Subject::Key(b"_holdfast/topics/schemas");
            assert!(caller.must(Access::Read, of_topic).is_err(), "{caller:?}");
            let hides = |hidden: &&[u8]| b"_holdfast/topics/schemas".starts_with(hidden);
            assert!(caller.hidden().iter().any(hides), "{caller:?}");
        }
    }

    #[test]
    fn anonymous_caller_has_full_access_except_to_users() {
        let anybody = Caller::trusted(Principal::Anybody);
        assert!(anybody.must(Access::Write, Subject::Key(b"_holdfast/members")).is_ok());
        assert!(anybody.must(Access::Admin, Subject::Cluster).is_ok());
        assert!(!anybody.is_administrator());
    }

    #[test]
    fn deleting_a_topic_needs_admin_access() {
        let delete =
            Command::DeleteTopic(holdfast_fsm::DeleteTopic { name: "t".into(), incarnation: None });
        assert!(user(&["write:topics:*"]).must_command(&delete).is_err());
        assert!(user(&["admin:topics:t"]).must_command(&delete).is_ok());
    }
}
