//! Generates and specifies the calls for remotes and their feeds.

use super::calls::{Call, Family, execute};
use super::conditions::{
    At, Conditions, draw_near, draw_text, is_name, is_text, judge, patched, select, text, timed,
};
use super::request::{Request, body, json, number};
use super::topics::NAMES;
use crate::check::rights::{Level, Right};
use crate::slots::Slot;
use crate::world::key_file::{KeyFile, PERIOD, decrypt};
use crate::world::{MILLISECOND, World};
use holdfast_node::error::Error;
use holdfast_service::{Consistency, Context, Need, Service};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::rc::Rc;

methods! {
    ListRemotes "list_remotes" 3,
    RemoteCredential "remote_credential" 2,
    CreateRemote "create_remote" 3,
    ChangeRemote "change_remote" 4,
    RemoveRemote "remove_remote" 1,
    Reseal "reseal" 1,
    AttachFeed "attach_feed" 6,
    ChangeFeed "change_feed" 5,
    DetachFeed "detach_feed" 1,
}

pub(super) const FAMILY: Family = Family {
    methods: Remote::METHODS,
    period: 40 * MILLISECOND,
    call: |world, slot| Box::pin(call(world, slot)),
};
const REMOTE: &str = "remotes/remote/";
const FEED: &str = "remotes/feed/";
const FEEDS_PER_PARENT: usize = 16;
/// The spellings of each address. Nothing connects to them.
const URLS: [[&str; 2]; 3] = [
    ["https://far.example", "kafka://FAR.example.:443/v1"],
    ["HTTP://far.example", "https://far.example:80"],
    ["http://192.0.2.1:9", "http://[::ffff:192.0.2.1]:9"],
];
const INVALID_URLS: &[&str] =
    &["", "far:1", "kafka://far", "http://far:0", "http://:1", "http://a:b@far:1"];

fn address(url: &Value) -> Option<usize> {
    URLS.iter().position(|spellings| spellings.contains(&text(url)))
}

fn salt(at: At<'_>) -> &str {
    text(&at.at(at.log.end()).record("remotes/", "head")["salt"])
}

/// The remotes with their decrypted credentials, and the feeds by their remote and its topic.
#[derive(Clone, PartialEq)]
struct Registry {
    remotes: BTreeMap<String, Value>,
    feeds: BTreeMap<(String, String), Value>,
}

impl Registry {
    /// A feed ends with its remote, or if its parent does not exist at the index `topics`.
    fn read(at: At<'_>, topics: u64) -> Self {
        let remote = |(name, it): (&str, &Value)| {
            let purpose = [name, text(&it["url"]), text(&it["user"])].join("\n");
            let row = json!({
                "url": it["url"], "user": it["user"], "note": it["note"], "version": at.version(REMOTE, name),
                "key": it["sealed"]["key"], "credential": decrypt(&it["sealed"], salt(at), &purpose),
            });
            (name.to_owned(), row)
        };
        let feed = |(key, it): (&str, &Value)| {
            let (remote, parent) =
                (text(&it["remote"]), at.log.model(topics).topic(text(&it["parent"]))?);
            let mut row = select(it, "remote topic parent parent_incarnation paused from");
            row["attachment"] =
                json!(it["attachment"].as_u64().filter(|it| *it > 0).or(at.version(FEED, key)));
            let is_live = it["parent_incarnation"] == parent.topic.stamp.incarnation
                && it["remote_id"] == at.record(REMOTE, remote)["id"];
            is_live.then(|| ((remote.to_owned(), text(&it["topic"]).to_owned()), row))
        };
        Self {
            remotes: at.log.records_in(REMOTE, at.index).into_iter().map(remote).collect(),
            feeds: at.log.records_in(FEED, at.index).into_iter().filter_map(feed).collect(),
        }
    }

    fn is_listed(&self, at: At<'_>, keys: &[Value], response: &Value) -> bool {
        let remotes = Value::from_iter(self.remotes.iter().map(|(name, it)| {
            let row = json!({ "name": name, "opens": keys.contains(&it["key"]) });
            patched(&row, &select(it, "url user note key version"))
        }));
        let key = at.version("remotes/", "head").and(keys.first());
        let right = |feed: &Value| Right::topic(Level::Read, text(&feed["parent"]));
        // The caller was identified before the read.
        let has_feeds = at.log.access_states(at.request.applied).any(|index| {
            let sees = |it: &&Value| {
                at.request.claim(right(it)).holds_at(&at.request.world, at.log, index)
                    && at.allows(right(it))
            };
            response["feeds"] == Value::from_iter(self.feeds.values().filter(sees).cloned())
        });
        let rest = json!({ "remotes": remotes, "key": key, "applied": at.index });
        has_feeds
            && select(response, "remotes key applied") == rest
            && response["no_key"].is_string() == keys.is_empty()
    }
}

#[derive(Clone, Debug)]
struct Remote {
    method: Method,
    /// A remote and a topic on it.
    target: (String, String),
    level: Consistency,
    body: Value,
}

/// Some calls are repeated at the next node, as after a lost response. In large runs, some fill a parent with feeds.
async fn call(world: Rc<World>, slot: Slot) {
    let mut request = Request::draw(&world, &slot, Need::Current);
    let mut call = Remote::draw(&request, &slot);
    let fills = slot.is_large && call.method == Method::AttachFeed && slot.one_in("fills", 2);
    for number in 0..=if fills { FEEDS_PER_PARENT } else { slot.pick("repeats", &[0, 0, 1]) } {
        match execute(request.clone(), call.clone()).await {
            Ok(_) if call.method == Method::ChangeFeed => world.mark("feed-changed"),
            Ok(response) if response["resealed"].as_u64() > Some(0) => world.mark("resealed"),
            Ok(_) if world.is_turbulent() => {}
            _ => return,
        }
        request = Request::draw(&world, &slot.at(request.at_next_node().machine), Need::Current);
        if fills {
            call.target.1 = format!("copy-{number}");
        }
    }
}

fn draw_remote(slot: &Slot) -> Value {
    let urls = if slot.one_in("odd url", 10) {
        INVALID_URLS
    } else {
        &URLS[slot.pick("address", &[0, 0, 0, 1, 2])]
    };
    json!({
        "url": slot.pick("url", urls), "user": draw_text(slot, "user", &["ann", "ann", ""], 512),
        "credential": draw_text(slot, "credential", &["secret", "other"], 4096),
        "note": draw_text(slot, "note", &["", "a note"], 512),
    })
}

impl Call for Remote {
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(request: &Request, slot: &Slot) -> Self {
        let log = &request.world.ledger.borrow().metadata;
        let Registry { remotes, feeds } = Registry::read(At::start(request, log), request.floor);
        let mut target = (
            draw_text(slot, "remote", &["far", "far-2"], 64),
            draw_text(slot, "topic", &["copy", "copy", "mirror"], 249),
        );
        // Most calls find what they need, or create it instead.
        let method = match Method::of(slot) {
            kind if kind == Method::ListRemotes || slot.one_in("unprepared", 4) => kind,
            Method::ChangeFeed | Method::DetachFeed if !feeds.is_empty() => {
                target = slot.pick("feed", &Vec::from_iter(feeds.keys())).clone();
                Method::of(slot)
            }
            _ if !remotes.contains_key(&target.0) => Method::CreateRemote,
            Method::ChangeFeed | Method::DetachFeed => Method::AttachFeed,
            kind => kind,
        };
        let [old, feed] =
            [remotes.get(&target.0), feeds.get(&target)].map(|it| it.unwrap_or(&Value::Null));
        let maybe = |field: &str, current| {
            slot.one_in(field, 2).then(|| draw_near(slot, "condition", current))
        };
        let offset = |partition: u64| slot.pick(&format!("offset {partition}"), &[0, 1, 2, 7]);
        let fields = ["url", "user", "credential", "note"].map(|it| {
            (it, slot.one_in(&format!("sets {it}"), 2).then(|| draw_remote(slot)[it].take()))
        });
        let fields = Value::from_iter(fields);
        let body = match method {
            Method::CreateRemote if old.is_null() => draw_remote(slot),
            Method::CreateRemote => patched(&select(old, "url user credential note"), &fields),
            Method::ChangeRemote => {
                patched(&fields, &json!({ "version": maybe("version", number(old, "version")) }))
            }
            Method::AttachFeed => {
                let mut names = Vec::from_iter(
                    NAMES.iter().copied().filter(|it| log.latest().topic(it).is_some()),
                );
                names.push(slot.pick("any parent", NAMES));
                let parent = draw_text(slot, "parent", &names, 249);
                let (incarnation, count) = log
                    .latest()
                    .topic(&parent)
                    .map_or((0, 1), |it| (it.topic.stamp.incarnation, it.topic.partitions.min(64)));
                let tails = (0..draw_near(slot, "partitions", count.into())).map(offset);
                let tails = slot.one_in("tails", 2).then(|| Vec::from_iter(tails));
                json!({ "parent": parent, "parent_incarnation": maybe("pinned", incarnation), "tails": tails })
            }
            Method::ChangeFeed => {
                let skipped = (0..4).filter(|it| slot.one_in(&format!("skips {it}"), 2 << it));
                json!({
                    "attachment": draw_near(slot, "condition", number(feed, "attachment")),
                    "paused": slot.pick("paused", &[None, Some(true), Some(false)]),
                    "skip_to": BTreeMap::from_iter(skipped.map(|it| (it, offset(it)))),
                })
            }
            Method::DetachFeed => {
                json!({ "attachment": maybe("pinned", number(feed, "attachment")) })
            }
            _ => json!({ "force": slot.one_in("force", 2) }),
        };
        Self { method, target, level: request.level, body }
    }

    fn success(&self, _: &Value) -> Option<&'static str> {
        Some(self.method.name())
    }

    fn need(&self) -> Need {
        let reads = matches!(self.method, Method::ListRemotes | Method::RemoteCredential);
        if reads { Need::Read } else { Need::Current }
    }

    fn right(&self, _: &Request) -> Right {
        if self.method == Method::ListRemotes { Right::Cluster } else { Right::Operate }
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let (cx, name, it) = (&cx, self.target.0.clone(), self.body);
        Ok(match self.method {
            Method::ListRemotes => timed(service.list_remotes(cx, self.level)).await?,
            Method::RemoteCredential => {
                timed(service.remote_credential(cx, name, self.level)).await?
            }
            Method::CreateRemote => json(&service.create_remote(cx, name, body(it)).await?),
            Method::ChangeRemote => json(&service.change_remote(cx, name, body(it)).await?),
            Method::RemoveRemote => {
                json(&service.remove_remote(cx, name, it["force"] == true).await?)
            }
            Method::Reseal => json(&service.reseal(cx).await?),
            Method::AttachFeed => json(&service.attach_feed(cx, self.target, body(it)).await?),
            Method::ChangeFeed => json(&service.change_feed(cx, self.target, body(it)).await?),
            Method::DetachFeed => {
                json(&service.detach_feed(cx, self.target, it["attachment"].as_u64()).await?)
            }
        })
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        let may_lag = self.need() == Need::Read && self.level != Consistency::Linearizable;
        let (world, first) =
            (&request.world, if may_lag { request.applied } else { request.floor });
        let with_file = |period| {
            let file = KeyFile::of(world, request.machine, period * PERIOD);
            let keys = file.names(salt(At::start(request, &world.ledger.borrow().metadata)));
            judge(request, first, result, &|at| self.reasons(at, &keys), &|at, response| {
                let is_allowed = self.reasons(at, &keys).iter().all(|(_, applies)| !applies);
                vec![("atomic effect", is_allowed && self.is_decided(at, &keys, response))]
            })
        };
        let periods = request.begun / PERIOD..=world.now() / PERIOD;
        periods.map(with_file).reduce(Result::or).expect("time does not run backwards")
    }
}

impl Remote {
    /// The offsets that the call names, by partition.
    fn offsets(&self) -> BTreeMap<u32, u64> {
        let tails: Option<Vec<u64>> = body(self.body["tails"].clone());
        let skips: Option<_> = body(self.body["skip_to"].clone());
        skips.unwrap_or_else(|| (0..).zip(tails.unwrap_or_default()).collect())
    }

    /// The same as a feed stores them.
    fn starts(&self) -> Value {
        json!(BTreeMap::from_iter(self.offsets().into_iter().filter(|(_, offset)| *offset > 0)))
    }

    fn reasons(&self, at: At<'_>, keys: &[Value]) -> Conditions {
        let (Registry { remotes, feeds }, (name, topic)) =
            (Registry::read(at, at.index), &self.target);
        let old = remotes.get(name).unwrap_or(&Value::Null);
        let (new, seals) = (patched(old, &self.body), self.body["credential"].is_string());
        let is_valid = address(&new["url"]).is_some()
            && ["user", "note"].iter().all(|it| is_text(text(&new[it]), 512))
            && (1..=4096).contains(&text(&new["credential"]).len())
            && (seals || select(old, "url user") == select(&new, "url user"));
        let opens = |remote: &Value| keys.contains(&remote["key"]);
        let is_alias =
            |other| other != name && address(&remotes[other]["url"]) == address(&new["url"]);
        let is_fed = |topic: &str| feeds.keys().any(|it| it.1 == topic && is_alias(&it.0));
        let own = Vec::from_iter(feeds.keys().filter(|it| it.0 == *name));
        let table = conditions! { self.method;
            RemoteCredential | ChangeRemote | RemoveRemote => "remote_not_found" if old.is_null(),
            AttachFeed | ChangeFeed | DetachFeed => "remote_not_found" if old.is_null(),
            RemoteCredential | CreateRemote | Reseal => "no_key" if keys.is_empty(),
            ChangeRemote => "no_key" if seals && keys.is_empty(),
            RemoteCredential => "sealed" if !opens(old),
            Reseal => "sealed" if !remotes.values().all(opens),
            CreateRemote => "invalid_argument" if is_bad(name, 64),
            CreateRemote | ChangeRemote => "invalid_argument" if !is_valid,
            CreateRemote => "remote_exists" if !old.is_null() && (new != *old || !opens(old)),
            ChangeRemote => "wrong_version" if self.misses(at, "version", &old["version"]),
            ChangeRemote => "already_attached" if own.iter().any(|it| is_fed(&it.1)),
            AttachFeed => "already_attached" if is_fed(topic),
            RemoveRemote => "remote_in_use" if !own.is_empty() && self.body["force"] == false,
        };
        [table, self.reasons_of_feed(at, &feeds)].concat()
    }

    fn reasons_of_feed(&self, at: At<'_>, feeds: &BTreeMap<(String, String), Value>) -> Conditions {
        let (old, offsets) = (feeds.get(&self.target).unwrap_or(&Value::Null), self.offsets());
        let name = self.body["parent"].as_str().unwrap_or(text(&old["parent"]));
        let parent = at.log.model(at.index).topic(name).map(|it| it.topic);
        let (incarnation, count, retention) = parent
            .map_or((0, 0, None), |it| (it.stamp.incarnation, it.partitions, it.retention_ms));
        let is_same = old["parent"] == name && old["from"] == self.starts();
        let is_full = feeds.values().filter(|it| it["parent"] == name).count() >= FEEDS_PER_PARENT;
        let miscounts = self.body["tails"].is_array() && offsets.len() != count as usize;
        let rewinds = offsets.iter().any(|(of, to)| *to < number(&old["from"], &of.to_string()));
        let is_replaced = self.misses(at, "parent_incarnation", &incarnation.into())
            || self.misses(at, "attachment", &old["attachment"]);
        conditions! { self.method;
            AttachFeed => "invalid_argument" if is_bad(name, 249) || is_bad(&self.target.1, 249),
            AttachFeed => "invalid_argument" if miscounts,
            AttachFeed => "topic_not_found" if count == 0,
            AttachFeed => "retention_too_short" if retention.is_some_and(|ms| ms < 86_400_000),
            AttachFeed => "already_attached" if !old.is_null() && !is_same,
            AttachFeed => "too_many" if old.is_null() && is_full,
            AttachFeed | ChangeFeed | DetachFeed => "wrong_incarnation" if is_replaced,
            ChangeFeed | DetachFeed => "feed_not_found" if old.is_null(),
            ChangeFeed => "invalid_argument" if offsets.keys().any(|it| *it >= count),
            ChangeFeed => "skipped_further" if rewinds,
        }
    }

    /// True if the call requires another value than the `current` one, which its error must then report.
    fn misses(&self, at: At<'_>, field: &str, current: &Value) -> bool {
        let is_reported = at.error.is_none_or(|it| it.details.values().any(|it| it == current));
        !self.body[field].is_null() && self.body[field] != *current && is_reported
    }

    /// True if the response follows from this state, and the registry's next entry makes exactly the change asked for.
    fn is_decided(&self, at: At<'_>, keys: &[Value], response: &Value) -> bool {
        let before = Registry::read(at, at.index);
        if self.need() == Need::Read {
            return at.allows(self.right(at.request))
                && match self.method {
                    Method::ListRemotes => before.is_listed(at, keys, response),
                    _ => {
                        *response
                            == select(
                                &before.remotes[&self.target.0],
                                "url user credential version",
                            )
                    }
                };
        }
        let next = (at.index + 1..=at.log.end()).find(|it| at.at(*it).writes("remotes/", "head"));
        let (next, mut after) = (next.unwrap_or(0), before.clone());
        let expected = self.apply(&mut after, at.at(next), keys.first());
        // Each entry also deletes the records of the feeds that had ended before it.
        let is_tidy =
            at.log.records_in(FEED, next).len() <= before.feeds.len().max(after.feeds.len());
        *response == expected
            && (after == before
                || next > 0 && is_tidy && after == Registry::read(at.at(next), at.index))
    }

    /// Makes a permitted change as the entry `at`, and returns the response.
    fn apply(
        &self,
        Registry { remotes, feeds }: &mut Registry,
        at: At<'_>,
        key: Option<&Value>,
    ) -> Value {
        let ((name, topic), body) = (&self.target, &self.body);
        let written = |seals: bool| json!({ "version": at.index, "key": key.filter(|_| seals) });
        match self.method {
            Method::CreateRemote | Method::ChangeRemote => {
                let old = remotes.entry(name.clone()).or_default();
                let (new, seals) = (patched(old, body), body["credential"].is_string());
                let changed = new != *old || seals && self.method == Method::ChangeRemote;
                *old = if changed { patched(&new, &written(seals)) } else { new };
                json!({ "name": name, "changed": changed })
            }
            Method::RemoveRemote => {
                feeds.retain(|(remote, _), _| remote != name);
                json!({ "name": name, "changed": remotes.remove(name).is_some() })
            }
            Method::Reseal => {
                let mut stale =
                    Vec::from_iter(remotes.values_mut().filter(|it| it.get("key") != key));
                stale.iter_mut().for_each(|it| **it = patched(it, &written(true)));
                json!({ "resealed": stale.len() })
            }
            Method::AttachFeed => {
                let parent = at.log.model(at.index).topic(text(&body["parent"]));
                let feed = feeds.entry(self.target.clone()).or_insert(json!({
                    "remote": name, "topic": topic, "attachment": at.index, "paused": false, "from": self.starts(),
                    "parent": body["parent"], "parent_incarnation": parent.map(|it| it.topic.stamp.incarnation),
                }));
                json!([feed["attachment"] == at.index, select(feed, "attachment")])
            }
            Method::ChangeFeed => {
                let feed = feeds.entry(self.target.clone()).or_default();
                let from = patched(&feed["from"], &self.starts());
                *feed = patched(feed, &json!({ "paused": body["paused"], "from": from }));
                feed.clone()
            }
            _ => json!(feeds.remove(&self.target)),
        }
    }
}

fn is_bad(name: &str, limit: usize) -> bool {
    !is_name(name, limit, "-_.") || matches!(name, "." | "..")
}
