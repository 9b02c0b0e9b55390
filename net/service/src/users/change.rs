//! Changes of users, roles and tokens. Each is one write, or a sequence in which every prefix is safe: rights are
//! granted last and removed first.
//!
//! The functions read the local replica, so they must run after a barrier: otherwise "not found" and "nothing to
//! change" could be stale. The service requires one before every operation that calls them. A compare-and-set that
//! loses a race returns after the winner was applied here, so its retry needs no second barrier.

use super::responses::{
    self, AccessPolicy, Made, Named, Role as RoleView, Roles, TokenRevoked, Tokens, UserRemoved,
    UserRights, Users,
};
use crate::Context;
use bytes::Bytes;
use holdfast_fsm::{Answer, Command, View};
use holdfast_host::clock;
use holdfast_node::auth::caller::{Caller, Principal};
use holdfast_node::auth::grants::Grant;
use holdfast_node::auth::records::{
    self, RecordError, Role, STATE_KEY, State, Stored, Strangers, Token, User, check_name,
    role_key, token_key, user_key,
};
use holdfast_node::auth::token::{self, id};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::store::{open_view, propose, reading, reading_file};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;

/// The number of rows read at a time.
const PAGE: usize = 1000;
/// The number of tokens checked for expiry whenever one is created.
const SWEEP_BATCH: usize = 32;
/// The maximum number of attempts if a compare-and-set keeps losing races.
const TRIES: usize = 20;
/// The note on the tokens of etcd clients.
pub(super) const LOGIN_NOTE: &str = "etcd Authenticate";
/// Only their notes identify the logins that release 0.1.6 has created. `holdfast login` sends the second.
const LOGIN_NOTES: [&str; 2] = [LOGIN_NOTE, "login"];

fn conflict(code: &'static str, why: impl Into<String>) -> Error {
    Error::new(Kind::Conflict, code, why)
}

fn missing(what: &str, name: &str) -> Error {
    Error::new(Kind::NotFound, "not_found", format!("there is no {what} {name}"))
}

fn random<T>(random: std::io::Result<T>) -> Result<T, Error> {
    random.map_err(|e| Error::internal(format!("no random numbers from the system: {e}")))
}

async fn find<T: DeserializeOwned + Send + 'static>(
    node: &Node,
    key: &str,
) -> Result<Option<Stored<T>>, Error> {
    let view = node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
    let key = key.to_owned();
    Ok(reading(view, move |view| records::read(view, &key)).await??)
}

/// Returns every record whose key starts with `prefix`, with the rest of its key.
async fn all<T: DeserializeOwned + Send + 'static>(
    node: &Node,
    prefix: String,
) -> Result<Vec<(String, T)>, Error> {
    let view = node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
    let read = move |view: &View| -> Result<Vec<(String, T)>, RecordError> {
        let (mut found, mut after) = (Vec::new(), None::<Bytes>);
        loop {
            let rows = view.kv_scan(prefix.as_bytes(), after.as_deref(), PAGE)?.value;
            let Some((last, _)) = rows.last() else { return Ok(found) };
            after = Some(last.clone());
            for (key, stored) in rows {
                let key = String::from_utf8_lossy(&key).into_owned();
                let record = records::parse::<T>(&key, stored.value)?.record;
                found.push((key[prefix.len()..].to_owned(), record));
            }
        }
    };
    Ok(reading(view, read).await??)
}

/// Writes a record with a compare-and-set. Returns false if it lost a race.
async fn put<T: Serialize>(
    node: &Node,
    key: String,
    expected: Option<Bytes>,
    record: &T,
) -> Result<bool, Error> {
    let value = serde_json::to_vec(record).map_err(|e| Error::internal(e.to_string()))?;
    let command = Command::KvCas { key: key.into(), expected, value: value.into() };
    match propose(node, &command, None).await?.1 {
        Answer::KvStored => Ok(true),
        Answer::CasMissed { .. } => Ok(false),
        other => Err(Error::internal(format!("unexpected response {other:?}"))),
    }
}

/// True if there was such a key.
async fn remove(node: &Node, key: String) -> Result<bool, Error> {
    let removed = propose(node, &Command::KvDelete { key: key.into() }, None).await?.1;
    Ok(removed == Answer::KvDeleted)
}

/// Returns a listed administrator whose user was removed. A promotion that races with the removal leaves one.
async fn stale_administrator(node: &Node, state: &State) -> Result<Option<String>, Error> {
    let (view, listed) = (open_view(node, true)?, state.administrators.clone());
    let find = move |view: &View| {
        for (name, id) in listed {
            match records::read::<User>(view, &user_key(&name)) {
                Ok(Some(user)) if user.record.id == id => {}
                Ok(_) => return Ok(Some(name)),
                // One corrupt record must not block the changes of other users.
                Err(RecordError::Broken { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    };
    Ok(reading_file(&view, find).await??)
}

/// Runs after a promotion and after a removal. If the two race, the later one sees both writes.
///
/// A failure does not fail the request, which has taken effect. The next change of the access record cleans up too.
async fn drop_stale_administrators(node: &Node) {
    let dropped = match find::<State>(node, STATE_KEY).await {
        Ok(Some(stored)) if stored.record.administrators.len() > 1 => {
            change_state(node, |_, _| Ok(())).await
        }
        other => other.map(drop),
    };
    if let Err(error) = dropped {
        tracing::warn!("cannot check the administrators for removed users: {}", error.message);
    }
}

/// Lists a user as an administrator. A delayed promotion must not displace a newer user with the same name.
fn promote(state: &mut State, removed: Option<&str>, name: &str, id: &str) {
    if removed == Some(name) || !state.administrators.contains_key(name) {
        state.administrators.insert(name.to_owned(), id.to_owned());
    }
}

/// Changes the cluster's access record, and retries after a lost race. `change` can reject the
/// change.
///
/// Stale administrators are dropped first, so that they do not count as remaining ones. The last entry stays, because
/// it keeps authentication on. If it is stale, `change` gets its name.
async fn change_state(
    node: &Node,
    change: impl Fn(&mut State, Option<&str>) -> Result<(), Error>,
) -> Result<(), Error> {
    let secret = random(token::random_hex::<32>())?;
    for _ in 0..TRIES {
        let stored = find::<State>(node, STATE_KEY).await?;
        let (mut state, expected) = match stored {
            Some(stored) => (stored.record, Some(stored.bytes)),
            None => (State::default(), None),
        };
        let removed = stale_administrator(node, &state).await?;
        if let Some(name) = &removed
            && state.administrators.len() > 1
        {
            state.administrators.remove(name);
            put(node, STATE_KEY.to_owned(), expected, &state).await?;
            continue;
        }
        let before = expected.as_ref().map(|_| state.clone());
        change(&mut state, removed.as_deref())?;
        if !state.is_open() {
            // Members without a peer token authenticate each other with this secret.
            state.members.get_or_insert_with(|| secret.clone());
        }
        if before.as_ref() == Some(&state)
            || put(node, STATE_KEY.to_owned(), expected, &state).await?
        {
            return Ok(());
        }
    }
    Err(Error::busy())
}

/// A user to create.
pub struct NewUser {
    pub name: String,
    pub password: Option<String>,
    pub roles: Vec<String>,
    pub administrator: bool,
}

async fn check_roles(node: &Node, roles: &[String]) -> Result<(), Error> {
    for role in roles {
        check_name(role).map_err(Error::invalid)?;
        if find::<Role>(node, &role_key(role)).await?.is_none() {
            return Err(missing("role", role));
        }
    }
    Ok(())
}

async fn hashed(node: &Node, password: Option<String>) -> Result<Option<String>, Error> {
    let Some(password) = password else { return Ok(None) };
    Ok(Some(node.auth().hash_password(&password).await?))
}

/// Creates a user. If two requests create the first administrator concurrently, one is rejected.
pub async fn add_user(node: &Node, new: NewUser) -> Result<UserRights, Error> {
    let NewUser { name, password, roles, administrator } = new;
    check_name(&name).map_err(Error::invalid)?;
    check_roles(node, &roles).await?;
    let is_first = find::<State>(node, STATE_KEY)
        .await?
        .is_none_or(|stored| stored.record.administrators.is_empty());
    if is_first && !administrator {
        let why = "the first user must be an administrator (--admin): creating a user turns authentication on, and \
         only an administrator can create more";
        return Err(conflict("no_administrator", why));
    }
    let password = hashed(node, password).await?;
    let id = random(token::random_hex::<16>())?;
    let user = User::new(id.clone(), password, roles, clock::wall_millis());
    if !put(node, user_key(&name), None, &user).await? {
        return Err(conflict("user_exists", format!("user {name} already exists")));
    }
    if administrator {
        let made = change_state(node, |state, removed| {
            if is_first && !state.administrators.is_empty() {
                let why =
                    "another request has just created the first administrator; log in as that user";
                return Err(conflict("administrator_exists", why));
            }
            promote(state, removed, &name, &id);
            Ok(())
        });
        if let Err(why) = made.await {
            // Keep the user if the promotion may still commit. It can be removed by name.
            if !why.is_in_doubt() {
                remove(node, user_key(&name)).await?;
            }
            return Err(why);
        }
        drop_stale_administrators(node).await;
    }
    Ok(UserRights { administrator, name, open_members: None, roles: user.roles })
}

/// Revokes a user's administrator rights, unless it is the last administrator.
async fn revoke_administrator(node: &Node, name: &str) -> Result<(), Error> {
    // A record written here would displace the policy that a new cluster is about to commit.
    if find::<State>(node, STATE_KEY).await?.is_none() {
        return Ok(());
    }
    change_state(node, |state, _| {
        if state.administrators.remove(name).is_some() && state.administrators.is_empty() {
            let why = format!(
                "{name} is the last administrator: create another one first (`holdfast user add NAME --admin`)"
            );
            return Err(conflict("last_administrator", why));
        }
        Ok(())
    })
    .await
}

/// Removes a user with its tokens.
pub async fn remove_user(node: &Node, name: &str) -> Result<UserRemoved, Error> {
    let user = existing_user(node, name).await?;
    revoke_administrator(node, name).await?;
    remove(node, user_key(name)).await?;
    drop_stale_administrators(node).await;
    // This is only cleanup, because tokens are invalid without their user.
    let mut revoked = 0;
    for (hash, token) in all::<Token>(node, token_key("")).await? {
        if token.user_id == user.id && remove(node, token_key(&hash)).await? {
            revoked += 1;
        }
    }
    Ok(UserRemoved { name: name.to_owned(), tokens_revoked: revoked })
}

/// Changes a user's record, and retries after a lost race.
async fn change_user(node: &Node, name: &str, change: impl Fn(&mut User)) -> Result<User, Error> {
    check_name(name).map_err(Error::invalid)?;
    for _ in 0..TRIES {
        let stored =
            find::<User>(node, &user_key(name)).await?.ok_or_else(|| missing("user", name))?;
        let mut user = stored.record;
        change(&mut user);
        if put(node, user_key(name), Some(stored.bytes), &user).await? {
            return Ok(user);
        }
    }
    Err(Error::busy())
}

/// Sets a password, which ends the user's logins.
pub(crate) async fn set_password(
    node: &Node,
    name: &str,
    password: String,
) -> Result<Named, Error> {
    let hash = hashed(node, Some(password)).await?;
    let user = change_user(node, name, |user| user.password.clone_from(&hash)).await?;
    for (hash, token) in all::<Token>(node, token_key("")).await? {
        let has_ended = match token.password_id {
            Some(_) => !token.belongs_to(&user),
            None => LOGIN_NOTES.contains(&token.note.as_str()),
        };
        if token.user_id == user.id && has_ended {
            remove(node, token_key(&hash)).await?;
        }
    }
    Ok(Named { name: name.to_owned() })
}

/// Gives a user these roles and no others, and makes it an administrator or not.
pub async fn set_roles(
    node: &Node,
    name: &str,
    roles: Vec<String>,
    administrator: bool,
) -> Result<UserRights, Error> {
    check_roles(node, &roles).await?;
    if !administrator {
        revoke_administrator(node, name).await?;
    }
    let user = change_user(node, name, |user| user.roles.clone_from(&roles)).await?;
    if administrator {
        change_state(node, |state, removed| {
            promote(state, removed, name, &user.id);
            Ok(())
        })
        .await?;
        drop_stale_administrators(node).await;
    }
    Ok(UserRights { administrator, name: name.to_owned(), open_members: None, roles })
}

pub async fn users(node: &Node) -> Result<Users, Error> {
    let state =
        find::<State>(node, STATE_KEY).await?.map(|stored| stored.record).unwrap_or_default();
    let users =
        all::<User>(node, user_key("")).await?.into_iter().map(|(name, user)| responses::User {
            administrator: state.administrators.get(&name) == Some(&user.id),
            created_ms: user.created_ms,
            name,
            password: user.password.is_some(),
            roles: user.roles,
        });
    Ok(Users { users: users.collect() })
}

pub(crate) async fn roles(node: &Node) -> Result<Roles, Error> {
    let roles = all::<Role>(node, role_key("")).await?.into_iter();
    Ok(Roles { roles: roles.map(|(name, role)| RoleView { grants: role.grants, name }).collect() })
}

/// Creates a role, or replaces its grants. `must_exist` restricts the call to one of the two.
pub async fn set_role(
    node: &Node,
    name: &str,
    grants: &[Grant],
    must_exist: Option<bool>,
) -> Result<RoleView, Error> {
    check_name(name).map_err(Error::invalid)?;
    for _ in 0..TRIES {
        let stored = find::<Role>(node, &role_key(name)).await?.map(|stored| stored.bytes);
        if must_exist.is_some_and(|must_exist| must_exist != stored.is_some()) {
            let is = if stored.is_some() { "already exists" } else { "does not exist" };
            let why = format!("nothing was changed: role {name} {is}");
            return Err(Error::new(Kind::PreconditionFailed, "precondition_failed", why));
        }
        if put(node, role_key(name), stored, &Role::new(grants)).await? {
            let grants = grants.iter().map(ToString::to_string).collect();
            return Ok(RoleView { grants, name: name.to_owned() });
        }
    }
    Err(Error::busy())
}

/// Removes a role that no user has.
pub(crate) async fn remove_role(node: &Node, name: &str) -> Result<Named, Error> {
    check_name(name).map_err(Error::invalid)?;
    let users = all::<User>(node, user_key("")).await?;
    let has = users.iter().filter(|(_, user)| user.roles.iter().any(|role| role == name));
    let has: Vec<_> = has.map(|(name, _)| name.as_str()).collect();
    if !has.is_empty() {
        let why = format!("users have the role {name}: {}", has.join(", "));
        return Err(conflict("role_in_use", why));
    }
    match remove(node, role_key(name)).await? {
        true => Ok(Named { name: name.to_owned() }),
        false => Err(missing("role", name)),
    }
}

/// Creates a token for a user. Its secret is returned only this once.
pub async fn add_token(
    node: &Node,
    name: &str,
    lasts_ms: Option<u64>,
    note: String,
) -> Result<Made, Error> {
    let user = existing_user(node, name).await?;
    store_token(node, name, &user, None, lasts_ms, note).await
}

/// Creates a token in exchange for the password of the user `name`, with which `cx` was authenticated. The token ends
/// when that password changes.
pub(super) async fn add_login(
    node: &Node,
    cx: &Context,
    name: &str,
    lasts_ms: Option<u64>,
    note: String,
) -> Result<Made, Error> {
    let user = existing_user(node, name).await;
    // The record may have a newer password than the one that the caller has shown.
    cx.recheck(node).await?;
    let user = user?;
    store_token(node, name, &user, user.password_id(), lasts_ms, note).await
}

async fn existing_user(node: &Node, name: &str) -> Result<User, Error> {
    check_name(name).map_err(Error::invalid)?;
    let stored = find::<User>(node, &user_key(name)).await?;
    Ok(stored.ok_or_else(|| missing("user", name))?.record)
}

async fn store_token(
    node: &Node,
    name: &str,
    user: &User,
    password_id: Option<String>,
    lasts_ms: Option<u64>,
    note: String,
) -> Result<Made, Error> {
    let secret = random(token::fresh())?;
    let hash = token::hex(&token::digest(&secret));
    let now = clock::wall_millis();
    let expires_ms = lasts_ms.map(|lasts| now.saturating_add(lasts));
    let record = Token {
        user: name.to_owned(),
        user_id: user.id.clone(),
        created_ms: now,
        expires_ms,
        note,
        password_id,
    };
    sweep(node, &hash, now).await?;
    if !put(node, token_key(&hash), None, &record).await? {
        return Err(Error::internal(
            "generated a duplicate token: the system's random number generator is broken",
        ));
    }
    Ok(Made { expires_ms, id: id(&hash).to_owned(), token: secret, user: name.to_owned() })
}

/// True unless the token was revoked, or has ended with its user or password.
pub(super) async fn has_token(node: &Node, secret: &str) -> Result<bool, Error> {
    let key = token_key(&token::hex(&token::digest(secret)));
    let Some(token) = find::<Token>(node, &key).await? else { return Ok(false) };
    let user = find::<User>(node, &user_key(&token.record.user)).await?;
    Ok(user.is_some_and(|user| token.record.belongs_to(&user.record)))
}

/// Removes the expired tokens among those that sort just after `hash`. Hashes are random, so new
/// tokens gradually clean the whole range.
async fn sweep(node: &Node, hash: &str, now: u64) -> Result<(), Error> {
    let view = node.reader().ok_or_else(|| Error::not_ready("the store is not open"))?;
    let (prefix, after) = (token_key(""), token_key(hash));
    let read =
        move |view: &View| view.kv_scan(prefix.as_bytes(), Some(after.as_bytes()), SWEEP_BATCH);
    for (key, stored) in reading(view, read).await??.value {
        let token = serde_json::from_slice::<Token>(&stored.value);
        if token.is_ok_and(|token| token.expires_ms.is_some_and(|at| at <= now)) {
            remove(node, String::from_utf8_lossy(&key).into_owned()).await?;
        }
    }
    Ok(())
}

/// The tokens of a user, or of all.
pub(crate) async fn tokens(node: &Node, of: Option<&str>) -> Result<Tokens, Error> {
    let tokens = all::<Token>(node, token_key("")).await?.into_iter();
    let tokens = tokens.filter(|(_, token)| of.is_none_or(|name| token.user == name));
    let tokens = tokens.map(|(hash, Token { user, note, created_ms, expires_ms, .. })| {
        responses::Token { created_ms, expires_ms, id: id(&hash).to_owned(), note, user }
    });
    Ok(Tokens { tokens: tokens.collect() })
}

/// Revokes the token with this id, if the caller may.
pub(crate) async fn remove_token(
    node: &Node,
    caller: &Caller,
    wanted: &str,
) -> Result<TokenRevoked, Error> {
    // Accept the token itself in place of its id.
    let hash = wanted.starts_with(token::PREFIX).then(|| token::hex(&token::digest(wanted)));
    let wanted = hash.as_deref().map_or(wanted, id);
    let is_id = wanted.len() == 16 && wanted.bytes().all(|b| b.is_ascii_hexdigit());
    let found = match is_id {
        true => all::<Token>(node, token_key(wanted)).await?,
        false => Vec::new(),
    };
    let own = |token: &Token| {
        caller.is_administrator()
            || matches!(&caller.who, Principal::User { id, .. } if *id == token.user_id)
    };
    // Report another user's token as missing, so that its existence is not revealed.
    let Some((rest, token)) = found.into_iter().find(|(_, token)| own(token)) else {
        return Err(missing("token", wanted));
    };
    remove(node, token_key(&format!("{wanted}{rest}"))).await?;
    Ok(TokenRevoked { id: wanted.to_owned(), user: token.user })
}

/// Sets whether callers from other hosts need credentials while there is no administrator.
pub async fn set_strangers(node: &Node, strangers: Strangers) -> Result<AccessPolicy, Error> {
    change_state(node, |state, _| {
        if !state.administrators.is_empty() {
            let why = "the cluster has an administrator, so authentication is always required";
            return Err(conflict("administrator_exists", why));
        }
        state.strangers = Some(strangers);
        Ok(())
    })
    .await?;
    Ok(AccessPolicy { strangers })
}

/// Sorts roles and removes duplicates.
pub fn unique(roles: Vec<String>) -> Vec<String> {
    roles.into_iter().collect::<BTreeSet<_>>().into_iter().collect()
}
