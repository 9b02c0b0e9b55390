//! Generates and specifies the calls for users, roles and tokens.

use super::calls::{Call, Family, execute};
use super::conditions::{
    At, Conditions, draw_text, is_name, is_text, judge, patched, select, text,
};
use super::request::{Request, body, json, number};
use super::{streams, topics};
use crate::check::rights::{
    Caller, Claim, LOGIN_NOTE, Right, has_administrator, has_password, is_login, password_id,
    texts, token_record,
};
use crate::focus::Feature;
use crate::nemesis;
use crate::slots::Slot;
use crate::world::machine::{SKEW_MAX, WALL_ORIGIN};
use crate::world::{MILLISECOND, World};
use holdfast_node::auth::caller::Origin;
use holdfast_node::error::{Error, Kind};
use holdfast_service::users::NewUser;
use holdfast_service::{Consistency, Context, Need, Service};
use serde_json::{Value, json};
use std::rc::Rc;

methods! {
    Whoami "whoami" 2,
    Users "users" 2,
    AddUser "add_user" 2,
    RemoveUser "remove_user" 2,
    MaySetPassword "may_set_password" 1,
    SetPassword "set_password" 3,
    SetRoles "set_roles" 5,
    Roles "roles" 1,
    SetRole "set_role" 7,
    RemoveRole "remove_role" 2,
    Tokens "tokens" 2,
    AddToken "add_token" 5,
    RemoveToken "remove_token" 3,
    SetStrangers "set_strangers" 1,
    LogIn "log_in" 4,
}

pub(super) const FAMILY: Family = Family {
    methods: Access::METHODS,
    period: 30 * MILLISECOND,
    call: |world, slot| Box::pin(async move { call(&world, slot).await }),
};
pub(super) const USERS: &[&str] = &["ann", "bob", "cat"];
pub(super) const KEYS: &[&str] = &["a/1", "a/1", "a/2", "b/1", "c/1"];
const ROLES: &[&str] = &["staff", "guest", "staff", "guest", "spare"];
const PASSWORDS: &[&str] = &["12345678", "12345678", "12345678", "another password"];
const INVALID_GRANTS: &[&str] =
    &["write:cluster", "admin:export", "read:keys:", "read:keys:\n", "all"];
const USER: &str = "access/users/";
const ROLE: &str = "access/roles/";
const TOKEN: &str = "access/tokens/";

/// Each method uses some of the arguments.
#[derive(Clone, Debug)]
struct Access {
    method: Method,
    /// A user, a role or a token.
    name: String,
    roles: Vec<String>,
    administrator: bool,
    /// The role must exist, strangers are refused, the login is local, or the token is for the caller.
    flag: Option<bool>,
    grants: Vec<String>,
    lasts_s: Option<u64>,
    note: String,
    password: Option<String>,
}

async fn call(world: &Rc<World>, slot: Slot) {
    let draw = if slot.one_in("favoured", 3) { super::arguments::request } else { Request::draw };
    let (mut request, user) = (draw(world, &slot, Need::Current), slot.pick("as", USERS));
    let record = At::start(&request, &world.ledger.borrow().metadata).record(USER, user).clone();
    if Method::of(&slot) == Method::LogIn {
        // Its credentials are its arguments.
        request.caller = Caller::Owner;
        nemesis::aim_at_command(world, &world.machines[request.machine]);
    } else if !slot.is_plain
        && slot.one_in("by password", 3)
        && has_password(world, &record, PASSWORDS[0])
    {
        request.caller = Caller::Password(user.to_owned(), PASSWORDS[0].to_owned());
    }
    Access::draw(&request, &slot).run(request).await;
}

/// The newest tokens that were valid a moment ago, and any other one.
pub(super) fn callers(world: &World, slot: &Slot) -> Vec<Caller> {
    let (tokens, log) = (world.tokens.borrow(), &world.ledger.borrow().metadata);
    let at = world.now().saturating_sub(300 * MILLISECOND);
    let is_valid = |caller: &Caller| {
        let claim = Claim { caller: caller.clone(), right: Right::AnyUser, at };
        claim.since(world, log, log.end_at(at)).is_ok()
    };
    let mut all = tokens.iter().rev().take(10).cloned().map(Caller::Token);
    let valid = Vec::from_iter(all.clone().filter(is_valid).take(5));
    valid.into_iter().cycle().take(5).chain(all.nth(slot.draw("any token") % 10)).collect()
}

/// Creates one thing that is missing for callers with some of the rights. Returns false if nothing is.
pub(super) async fn enroll(world: &Rc<World>, slot: Slot) -> bool {
    let request = Request::draw(world, &slot, Need::Current);
    let Some(call) = prerequisite(&request, &slot) else { return false };
    call.run(request).await;
    true
}

/// Each of two users has a role of its own and a token. The third one is the first administrator.
fn prerequisite(request: &Request, slot: &Slot) -> Option<Access> {
    let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
    let (at, number) = (At::start(request, log), slot.caller);
    let (user, role, administrator) = (USERS[number], ROLES[number], number == 2);
    let (record, tokens) = (at.record(USER, user), world.tokens.borrow());
    let is_own = |token: &String| {
        let token = at.record("access/", &token_record(token));
        token["user_id"] == record["id"] && token["expires_ms"].is_null()
    };
    let grants = Vec::from_iter(texts(&at.record(ROLE, role)["grants"]));
    let is_limited = !grants.is_empty() && !grants.contains(&"admin:cluster");
    let (method, name) = match () {
        () if !administrator && !is_limited => (Method::SetRole, role),
        () if record.is_null() => (Method::AddUser, user),
        () if administrators(at)[user].is_null() == administrator
            || !administrator && record["roles"][0].is_null() =>
        {
            (Method::SetRoles, user)
        }
        () if !tokens.iter().rev().take(10).any(is_own) => (Method::AddToken, user),
        () => return None,
    };
    Some(Access {
        name: name.to_owned(),
        roles: Vec::from_iter((!administrator).then(|| role.to_owned())),
        administrator,
        flag: None,
        lasts_s: None,
        ..Access::draw(request, &Slot { kind: method.name(), ..*slot })
    })
}

/// Grants for the names that the other clients use, and for their prefixes.
fn grants(slot: &Slot) -> Vec<String> {
    let cursor = format!("{}/reader", slot.pick("stream", &streams::NAMES[..]));
    let kinds = [
        ("keys", KEYS),
        ("topics", topics::NAMES),
        ("streams", &streams::NAMES[..]),
        ("keys", KEYS),
        ("streams", &[&*cursor]),
    ];
    let grant = |(place, (kind, names)): (usize, (&str, &[&str]))| {
        let of = |purpose| format!("{purpose} of grant {place}");
        let name = slot.pick(&of("name"), names);
        let prefix = &name[..=slot.draw(&of("length")) % name.len()];
        let wide = format!("{prefix}*");
        let patterns = ["*", "*", "*", &wide, &wide, name, name, prefix];
        // A second grant of a kind is rare and narrow.
        let is_second = place >= 3;
        let pattern = slot.pick(&of("pattern"), &patterns[if is_second { 4 } else { 0 }..]);
        let level = slot.pick(&of("level"), &["read", "read", "write", "write", "admin"]);
        (slot.one_in(&of("presence"), 5) == is_second).then(|| format!("{level}:{kind}:{pattern}"))
    };
    let others = [
        ("write:keys:a/*", 3),
        ("read:keys:*", 3),
        ("read:cluster", 3),
        ("read:export", 4),
        ("admin:cluster", 20),
        (slot.pick("invalid", INVALID_GRANTS), 6),
    ];
    let others = others.into_iter().filter(|(it, odds)| slot.one_in(it, *odds));
    kinds.into_iter().enumerate().filter_map(grant).chain(others.map(|it| it.0.into())).collect()
}

fn administrators(at: At<'_>) -> &Value {
    &at.record("access/", "state")["administrators"]
}

/// True if some node's clock showed the record's time of creation during the call.
fn is_new(at: At<'_>, record: &Value) -> bool {
    let clocks = WALL_ORIGIN + at.request.begun - SKEW_MAX - MILLISECOND
        ..=WALL_ORIGIN + at.request.world.now() + SKEW_MAX;
    clocks.contains(&(number(record, "created_ms") * MILLISECOND))
}

impl Call for Access {
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(request: &Request, slot: &Slot) -> Self {
        let (world, method) = (&request.world, Method::of(slot));
        let flag = slot.pick("flag", &[None, None, Some(false), Some(true)]);
        let name = match (method, &request.caller) {
            (Method::SetRole | Method::RemoveRole, _) => draw_text(slot, "role", ROLES, 64),
            (Method::RemoveToken, _) => {
                let token = world.tokens.borrow().iter().rev().nth(slot.draw("token") % 5).cloned();
                let token = token.unwrap_or_default();
                let record = token_record(&token);
                let hash = &record["tokens/".len()..];
                world.intents.borrow_mut().revocations.insert(record.clone());
                slot.pick("form", &[&token, &token, &hash[..16], &hash[..16], &hash[..15], hash])
                    .to_owned()
            }
            (Method::AddToken, Caller::Password(name, _)) if flag == Some(true) => name.clone(),
            (Method::AddToken, Caller::Certificate(name, _)) if flag == Some(true) => {
                (*name).into()
            }
            (Method::AddToken, Caller::Token(token)) if flag == Some(true) => {
                let log = &world.ledger.borrow().metadata;
                text(&At::start(request, log).record("access/", &token_record(token))["user"])
                    .into()
            }
            (Method::AddToken, _) if flag == Some(true) => String::new(),
            _ => draw_text(slot, "user", USERS, 64),
        };
        let password = draw_text(slot, "password", PASSWORDS, 1024);
        let omits = method == Method::AddUser && slot.one_in("no password", 4);
        let roles = ["first role", "second role"].map(|it| draw_text(slot, it, ROLES, 64));
        Self {
            method,
            name,
            roles: roles[..slot.pick("roles", &[1, 1, 1, 2, 2, 0])].to_vec(),
            administrator: world.setup.uses(Feature::Access) && slot.one_in("administrator", 4),
            flag,
            grants: grants(slot),
            lasts_s: slot.one_in("expires", 2).then(|| slot.pick("lasts", &[0, 1, 1, 3, u64::MAX])),
            note: draw_text(slot, "note", &["", "a note", LOGIN_NOTE], 200),
            password: (!omits).then_some(password),
        }
    }

    fn success(&self, response: &Value) -> Option<&'static str> {
        (response != "denied").then_some(self.method.name())
    }

    fn need(&self) -> Need {
        match self.method {
            Method::Whoami | Method::Users | Method::Roles | Method::Tokens => Need::Read,
            // It runs its own barrier.
            Method::LogIn => Need::LastKnown,
            _ => Need::Current,
        }
    }

    fn right(&self, request: &Request) -> Right {
        let is_own = matches!(&request.caller, Caller::Password(name, _) if *name == self.name);
        match self.method {
            Method::Whoami | Method::LogIn => Right::All(Vec::new()),
            Method::Tokens | Method::RemoveToken => Right::AnyUser,
            Method::MaySetPassword | Method::SetPassword | Method::AddToken if is_own => {
                Right::AnyUser
            }
            _ => Right::Users,
        }
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let (cx, strangers, is_set) = (&cx, self.strangers(), self.flag == Some(true));
        let Self { name, roles, administrator, password, lasts_s, note, .. } = self;
        let secret = password.clone().unwrap_or_default();
        Ok(match self.method {
            Method::Whoami => select(&json(&service.whoami(cx)?), "user administrator grants"),
            Method::Users => json(&service.users(cx, Consistency::default()).await?.value),
            Method::Roles => json(&service.roles(cx, Consistency::default()).await?.value),
            Method::Tokens => json(&service.tokens(cx, Consistency::default()).await?.value),
            Method::AddUser => {
                json(&service.add_user(cx, NewUser { name, password, roles, administrator }).await?)
            }
            Method::RemoveUser => json(&service.remove_user(cx, &name).await?),
            Method::MaySetPassword => json(&service.may_set_password(cx, &name)?),
            Method::SetPassword => json(&service.set_password(cx, &name, secret).await?),
            Method::SetRoles => json(&service.set_roles(cx, &name, roles, administrator).await?),
            Method::SetRole => {
                // The response shows which of them the parser has accepted.
                let grants = Vec::from_iter(self.grants.iter().flat_map(|it| it.parse()));
                json(&service.set_role(cx, &name, &grants, self.flag).await?)
            }
            Method::RemoveRole => json(&service.remove_role(cx, &name).await?),
            Method::AddToken => {
                json(&service.add_token(cx, (!is_set).then_some(name), lasts_s, note).await?)
            }
            Method::RemoveToken => json(&service.remove_token(cx, &name).await?),
            Method::SetStrangers => json(&service.set_strangers(cx, body(json!(strangers))).await?),
            Method::LogIn => {
                match service.log_in(name, secret, Origin { address: None, is_local: is_set }).await
                {
                    Err(error) if error.kind == Kind::Unauthenticated => json!("denied"),
                    token => json!({ "token": token? }),
                }
            }
        })
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        let first = if self.need() == Need::Read { request.applied } else { request.floor };
        judge(request, first, result, &|at| self.reasons(at), &|at, response| match self.method {
            Method::MaySetPassword => Vec::new(),
            Method::LogIn => vec![("login", self.logs_in(at, response))],
            _ if self.need() == Need::Read => vec![("listing", self.lists(at, response))],
            _ => self.effects(at, response),
        })
    }
}

impl Access {
    async fn run(self, request: Request) {
        let (world, method, need) = (Rc::clone(&request.world), self.method, self.need());
        if method == Method::SetPassword {
            world.intents.borrow_mut().revocations.insert(format!("logins/{}", self.name));
        } else if method == Method::SetStrangers && self.strangers() == "allowed" {
            world.intents.borrow_mut().opens = true;
        } else if self.administrator && matches!(method, Method::AddUser | Method::SetRoles) {
            world.intents.borrow_mut().administrators.insert(self.name.clone());
        }
        let Ok(response) = execute(request, self).await else { return };
        world.tokens.borrow_mut().extend(response["token"].as_str().map(str::to_owned));
        if need == Need::Current && !response.is_null() || response["token"].is_string() {
            world.mark(if method == Method::LogIn { "logged-in" } else { "access-changed" });
        }
    }

    fn strangers(&self) -> &'static str {
        if self.flag == Some(true) { "refused" } else { "allowed" }
    }

    /// The hash and the record of the token that is to be removed.
    fn token<'a>(&self, at: At<'a>) -> Option<(&'a str, &'a Value)> {
        let (record, tokens) = (token_record(&self.name), at.log.records_in(TOKEN, at.index));
        tokens.into_iter().find(|(hash, _)| hash[..16] == self.name || record.ends_with(hash))
    }

    fn reasons(&self, at: At<'_>) -> Conditions {
        let (At { request, log, index, .. }, name) = (at, &*self.name);
        let (has_user, has_role) =
            (!at.record(USER, name).is_null(), !at.record(ROLE, name).is_null());
        let is_bad = |name: &str| !is_name(name, 64, "-_.@");
        let is_weak =
            self.password.as_ref().is_some_and(|it| it.chars().count() < 8 || it.len() > 1024);
        let lacks =
            |place: usize| self.roles.get(place).is_some_and(|it| at.record(ROLE, it).is_null());
        let is_last = administrators(at).as_object().is_some_and(|all| all.keys().eq([name]));
        let users = log.records_in(USER, index);
        let is_used = users.iter().any(|(_, it)| texts(&it["roles"]).any(|it| it == name));
        let (was_on, is_on) =
            (has_administrator(log, request.floor), has_administrator(log, index));
        // The loser of a race for the first administrator removes its user again.
        let has_lost = !was_on
            && is_on
            && !has_user
            && (request.floor..index).any(|it| at.at(it).writes(USER, name));
        // A user does not learn whether the token of another one exists.
        let is_hidden = self.token(at).is_none_or(|(_, token)| {
            let claim = request.claim(Right::User(token["user_id"].clone()));
            at.error.is_some() && !claim.is_certain(&request.world, log, request.floor)
        });
        conditions! { self.method;
            AddUser | RemoveUser | SetPassword | SetRoles => "invalid_argument" if is_bad(name),
            SetRole | RemoveRole | AddToken => "invalid_argument" if is_bad(name),
            AddUser | SetRoles => "invalid_argument" if self.roles.iter().any(|it| is_bad(it)),
            AddUser | SetPassword => "invalid_argument" if is_weak,
            AddToken => "invalid_argument" if !is_text(&self.note, 200),
            AddUser | SetRoles => "not_found" if lacks(0),
            AddUser | SetRoles => "not_found" if lacks(1),
            RemoveUser | SetPassword | SetRoles | AddToken => "not_found" if !has_user,
            LogIn => "not_found" if !has_user && index > request.floor,
            RemoveRole => "not_found" if !has_role,
            RemoveToken => "not_found" if is_hidden,
            AddUser => "user_exists" if has_user,
            AddUser => "no_administrator" if !self.administrator && !is_on,
            AddUser => "administrator_exists" if self.administrator && has_lost,
            SetStrangers => "administrator_exists" if is_on,
            RemoveUser => "last_administrator" if is_last,
            SetRoles => "last_administrator" if is_last && !self.administrator,
            SetRole => "precondition_failed" if self.flag == Some(!has_role),
            RemoveRole => "role_in_use" if is_used,
        }
    }

    fn lists(&self, at: At<'_>, response: &Value) -> bool {
        let At { request, log, index, .. } = at;
        let records = log.records_in(&format!("access/{}/", self.method.name()), index);
        // The caller and the administrators are read before the records.
        let mut earlier = log.access_states(request.applied).take_while(|it| *it <= index);
        earlier.any(|earlier| {
            let who = request.claim(Right::AnyUser).identity(&request.world, log, earlier);
            let who = who.unwrap_or_default();
            let sees_all = who["administrator"] == true;
            let row = |(name, it): &(&str, &Value)| match self.method {
                Method::Roles => Some(json!({ "name": name, "grants": it["grants"] })),
                Method::Users => Some(json!({
                    "name": name, "roles": it["roles"], "created_ms": it["created_ms"],
                    "password": it["password"].is_string(),
                    "administrator": administrators(at.at(earlier))[name] == it["id"],
                })),
                _ if !sees_all && who["user"] != it["user"] => None,
                _ => Some(patched(
                    &select(it, "user note created_ms expires_ms"),
                    &json!({ "id": name[..16] }),
                )),
            };
            let right = if sees_all { Right::Users } else { self.right(request) };
            match self.method {
                Method::Whoami => who == *response,
                list => {
                    response[list.name()] == Value::from_iter(records.iter().filter_map(row))
                        && at.allows(right)
                }
            }
        })
    }

    fn logs_in(&self, at: At<'_>, response: &Value) -> bool {
        let (At { request, log, index, .. }, world) = (at, &at.request.world);
        let claim = |caller| Claim { caller, ..request.claim(Right::All(Vec::new())) };
        let login =
            claim(Caller::Password(self.name.clone(), self.password.clone().unwrap_or_default()));
        let is_off = !has_administrator(log, index);
        // Some logins come from the node's own machine, which grants them nothing.
        let is_admitted = login.holds_at(world, log, index);
        let Some(token) = response["token"].as_str() else {
            return if response == "denied" { !is_admitted } else { is_admitted && is_off };
        };
        let record = at.record("access/", &token_record(token));
        login.since(world, log, index).is_ok()
            && claim(Caller::Token(token.to_owned())).holds_at(world, log, index)
            && select(record, "user note") == json!({ "user": self.name, "note": LOGIN_NOTE })
            && record["expires_ms"] == number(record, "created_ms") + 37 * 86_400_000
    }

    /// What a successful change has done, and what its response must be.
    fn effects(&self, at: At<'_>, response: &Value) -> Conditions {
        let (Self { name, roles, administrator, .. }, At { request, log, index, .. }) = (self, at);
        let (user, old) =
            (at.record(USER, name), at.at(index.saturating_sub(1)).record(USER, name));
        let (is_written, is_listed) = (at.writes(USER, name), administrators(at)[name].is_string());
        let has_secret = || {
            self.password
                .as_ref()
                .map_or(user["password"].is_null(), |it| has_password(&request.world, user, it))
        };
        let is_gone = |hash: &str| at.at(log.end()).record(TOKEN, hash).is_null();
        let mut tokens = log.records_in(TOKEN, index);
        tokens.retain(|(_, token)| token["user_id"] == user["id"]);
        let rights = json!({ "name": name, "roles": roles, "administrator": administrator });
        let (expected, steps) = match self.method {
            Method::AddUser => {
                let is_added = is_written
                    && old.is_null()
                    && is_new(at, user)
                    && user["roles"] == json!(roles)
                    && has_secret();
                let open = json!({ "open_members": administrator.then_some(json!([])) });
                (patched(&rights, &open), vec![is_added, is_listed || !administrator])
            }
            Method::SetRoles => {
                let is_set = is_written && *user == patched(old, &select(&rights, "roles"));
                (rights, vec![is_set, is_listed == *administrator])
            }
            Method::SetPassword => {
                let is_set =
                    is_written && *user == patched(old, &select(user, "password")) && has_secret();
                let revokes = tokens.iter().all(|(hash, it)| !is_login(it) || is_gone(hash));
                (json!({ "name": name }), vec![is_set && revokes])
            }
            Method::RemoveUser => {
                let revokes = !user.is_null() && tokens.iter().all(|(hash, _)| is_gone(hash));
                // Concurrent calls may have revoked some of them.
                let changes = (request.floor + 1..=log.end()).flat_map(|it| log.changes(it));
                let most = changes.filter(|it| it.name().starts_with(b"_holdfast/access/tokens/"));
                let count = number(response, "tokens_revoked").min(most.count() as u64);
                let steps = vec![user.is_null(), !is_listed, revokes];
                (json!({ "name": name, "tokens_revoked": count }), steps)
            }
            Method::SetRole => {
                let grants = self.grants.iter().map(String::as_str);
                let grants = Value::from_iter(grants.filter(|it| !INVALID_GRANTS.contains(it)));
                let is_set = at.writes(ROLE, name)
                    && at.record(ROLE, name)["grants"] == grants
                    && self.flag != Some(at.at(index - 1).record(ROLE, name).is_null());
                (json!({ "name": name, "grants": grants }), vec![is_set])
            }
            Method::RemoveRole => (json!({ "name": name }), vec![at.record(ROLE, name).is_null()]),
            Method::SetStrangers => {
                let is_set = at.record("access/", "state")["strangers"] == self.strangers();
                (json!({ "strangers": self.strangers() }), vec![is_set])
            }
            _ => self.effects_on_token(at, response),
        };
        let steps = steps.into_iter().map(|it| ("step", it));
        steps.chain([("response", expected == *response)]).collect()
    }

    fn effects_on_token(&self, at: At<'_>, response: &Value) -> (Value, Vec<bool>) {
        let (name, secret) = (&self.name, text(&response["token"]));
        if self.method == Method::RemoveToken {
            let Some((hash, token)) = self.token(at) else {
                return (Value::Null, vec![true, false]);
            };
            let is_own = at.at(at.request.floor).allows(Right::User(token["user_id"].clone()));
            return (json!({ "id": hash[..16], "user": token["user"] }), vec![false, is_own]);
        }
        let hash = &token_record(secret)["tokens/".len()..];
        let mut versions = at.log.records(&format!("{TOKEN}{hash}"), at.index);
        let token = versions.find(|it| !it.is_null()).unwrap_or(&Value::Null);
        let created = number(token, "created_ms");
        let expires = self.lasts_s.map(|it| it.saturating_mul(1000).saturating_add(created));
        let mut stored = json!({
            "user": name, "user_id": at.record(USER, name)["id"], "note": self.note,
            "created_ms": created, "expires_ms": expires,
        });
        if matches!(&at.request.caller, Caller::Password(own, _) if own == name) {
            stored["password_id"] = password_id(at.record(USER, name));
        }
        let made =
            json!({ "id": hash[..16], "user": name, "token": secret, "expires_ms": expires });
        (made, vec![*token == stored && is_new(at, token)])
    }
}
