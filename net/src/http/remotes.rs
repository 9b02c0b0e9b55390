//! `/v1/remotes`: [other clusters](crate::remotes), their credentials, and the topics that are fed to them.

use super::guard::caller;
use super::intake::json_of;
use super::kv::DeleteQuery;
use super::links::DetachQuery;
use super::topics::{ReadQuery, not_found};
use super::{ApiError, newest_view, txn, view};
use crate::auth::grants::{Access, Subject};
use crate::node::Node;
use crate::remotes::seal::Keys;
use crate::remotes::{Edit, Feed, FeedChange, NewFeed, NewRemote, Registry, Remote, RemoteChange};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::IntoResponse;
use holdfast_fsm::records::Topic;
use holdfast_fsm::{View, rules};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How often a change is tried again because somebody else was quicker.
const TRIES: usize = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoveQuery {
    /// End its feeds too.
    #[serde(default)]
    force: bool,
    timeout_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Remotes {
    remotes: Vec<Listed>,
    feeds: Vec<Fed>,
    /// The key with which this node seals; null if it has none, or before the first remote.
    key: Option<String>,
    /// Why it has none, if that is so.
    no_key: Option<String>,
    applied: u64,
}

#[derive(Serialize, JsonSchema)]
struct Listed {
    name: String,
    url: String,
    user: String,
    note: String,
    /// The key that has sealed its credential.
    key: String,
    /// This node can open it.
    opens: bool,
    /// The index of the entry that changed it last.
    version: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Fed {
    remote: String,
    /// The topic there.
    topic: String,
    parent: String,
    parent_incarnation: u64,
    /// The index of the entry that made the feed.
    attachment: u64,
    paused: bool,
    /// For each partition the first record that is sent; 0 for those that are missing.
    from: BTreeMap<u32, u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Changed {
    name: String,
    /// False if it was like that already.
    changed: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Attached {
    attachment: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Resealed {
    /// How many credentials had another key.
    resealed: usize,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Credential {
    url: String,
    user: String,
    credential: String,
    version: u64,
}

impl From<Feed> for Fed {
    fn from(feed: Feed) -> Self {
        let Feed { remote, topic, parent, parent_incarnation, attachment, paused, from, .. } = feed;
        Self { remote, topic, parent, parent_incarnation, attachment, paused, from }
    }
}

type Named = Result<Path<String>, PathRejection>;
type OfFeed = Result<Path<(String, String)>, PathRejection>;
type Patient = Result<Query<DeleteQuery>, QueryRejection>;

/// The keys as they stand in the file now, so that it is exchanged without a restart.
fn keys(node: &Node) -> Result<Keys, ApiError> {
    let lacking = |why: String| {
        ApiError::new(StatusCode::CONFLICT, "no_key", format!("{}: {why}", node.config().name))
    };
    let none =
        "no key file is configured; set remotes.key_file to a copy of the same file on every node";
    Keys::read(node.remote_keys().ok_or_else(|| lacking(none.to_owned()))?).map_err(lacking)
}

fn topic(view: &View, name: &str) -> Result<Topic, ApiError> {
    rules::topic_name(name).map_err(ApiError::broken)?;
    view.topic(name)?.value.ok_or_else(|| not_found(name))
}

/// Looks at all remotes, on a thread that may wait for the disk.
async fn looking<T: Send + 'static>(
    (node, view): (&Arc<Node>, View),
    look: impl FnOnce(&Node, &View, &Registry) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let node = Arc::clone(node);
    let looked = tokio::task::spawn_blocking(move || look(&node, &view, &Registry::read(&view)?));
    looked.await.map_err(|e| ApiError::internal(format!("the remotes could not be read: {e}")))?
}

/// Makes a change, anew as often as somebody else is quicker. The index of its entry, if one was needed.
async fn edit<T: Send + 'static>(
    node: &Arc<Node>,
    timeout_ms: Option<u64>,
    change: impl Fn(&mut Edit<'_>, &Node, &View) -> Result<T, ApiError> + Send + Sync + 'static,
) -> Result<(Option<u64>, T), ApiError> {
    let change = Arc::new(change);
    for _ in 0..TRIES {
        let (view, change) = (newest_view(node, timeout_ms).await?, Arc::clone(&change));
        let planned = looking((node, view), move |node, view, registry| {
            let mut edit = Edit::of(registry)?;
            let told = change(&mut edit, node, view)?;
            Ok((edit.finish()?, told))
        });
        let (transaction, told) = planned.await?;
        let Some(transaction) = transaction else { return Ok((None, told)) };
        if let (at, true, _) = txn::propose(node, &transaction, None, timeout_ms).await? {
            return Ok((Some(at.index.0), told));
        }
    }
    Err(ApiError::busy())
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Query(query), caller) = (query?, caller()?);
    caller.must(Access::Read, Subject::Cluster)?;
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let all = looking((&node, view), move |node, _, registry| {
        // Without keys the rest is worth a look all the same.
        let keys = keys(node);
        let sealer = registry.salt.as_ref().and_then(|salt| keys.as_ref().ok()?.salted(salt).ok());
        let listed = |(name, (remote, version)): (&String, &(Remote, u64))| {
            let opens =
                sealer.as_ref().is_some_and(|sealer| remote.credential(name, sealer).is_ok());
            let Remote { url, user, note, sealed, .. } = remote.clone();
            Listed {
                name: name.clone(),
                url,
                user,
                note,
                key: sealed.key,
                opens,
                version: *version,
            }
        };
        let is_shown = |feed: &&Feed| caller.may(Access::Read, Subject::Topic(&feed.parent));
        Ok(Remotes {
            remotes: registry.remotes.iter().map(listed).collect(),
            feeds: registry.feeds.iter().filter(is_shown).cloned().map(Fed::from).collect(),
            key: sealer.as_ref().map(|sealer| sealer.current().to_owned()),
            no_key: keys.err().map(|why| why.said().1.to_owned()),
            applied: registry.applied.0,
        })
    });
    let all = all.await?;
    Ok((age.headers(all.applied), Json(all)))
}

pub(super) async fn credential(
    State(node): State<Arc<Node>>,
    path: Named,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let opened = looking((&node, view), move |node, _, registry| {
        let (remote, version) = registry.remote(&name)?;
        let sealer = keys(node)?.salted(registry.salt.as_deref().unwrap_or_default());
        let credential = remote.credential(&name, &sealer.map_err(ApiError::internal)?)?;
        let (url, user) = (remote.url.clone(), remote.user.clone());
        Ok((registry.applied.0, Credential { url, user, credential, version: *version }))
    });
    let (applied, opened) = opened.await?;
    Ok((age.headers(applied), [(CACHE_CONTROL, "no-store")], Json(opened)))
}

fn made(at: Option<u64>) -> StatusCode {
    at.map_or(StatusCode::OK, |_| StatusCode::CREATED)
}

pub(super) async fn create(
    State(node): State<Arc<Node>>,
    path: Named,
    query: Patient,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let new: NewRemote = json_of(body, r#"{"url", "credential", "user"?, "note"?}"#).await?;
    let create = move |edit: &mut Edit<'_>, node: &Node, _: &View| {
        edit.create(&name, &new, &keys(node)?).map(|()| name.clone())
    };
    let (at, name) = edit(&node, query.timeout_ms, create).await?;
    Ok((made(at), Json(Changed { name, changed: at.is_some() })))
}

pub(super) async fn change(
    State(node): State<Arc<Node>>,
    path: Named,
    query: Patient,
    body: Body,
) -> Result<Json<Changed>, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let form = r#"{"url"?, "user"?, "credential"?, "note"?, "version"?}"#;
    let wanted: RemoteChange = json_of(body, form).await?;
    let change = move |edit: &mut Edit<'_>, node: &Node, _: &View| {
        edit.change(&name, &wanted, || keys(node)).map(|()| name.clone())
    };
    let (at, name) = edit(&node, query.timeout_ms, change).await?;
    Ok(Json(Changed { name, changed: at.is_some() }))
}

pub(super) async fn remove(
    State(node): State<Arc<Node>>,
    path: Named,
    query: Result<Query<RemoveQuery>, QueryRejection>,
) -> Result<Json<Changed>, ApiError> {
    let (Path(name), Query(RemoveQuery { force, timeout_ms })) = (path?, query?);
    let removed =
        edit(&node, timeout_ms, move |edit, _, _| edit.remove(&name, force).map(|()| name.clone()));
    Ok(Json(Changed { name: removed.await?.1, changed: true }))
}

pub(super) async fn reseal(
    State(node): State<Arc<Node>>,
    query: Patient,
) -> Result<Json<Resealed>, ApiError> {
    let done = edit(&node, query?.timeout_ms, |edit, node, _| edit.reseal(&keys(node)?));
    Ok(Json(Resealed { resealed: done.await?.1 }))
}

pub(super) async fn attach(
    State(node): State<Arc<Node>>,
    path: OfFeed,
    query: Patient,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Path((name, there)), Query(query)) = (path?, query?);
    let new: NewFeed = json_of(body, r#"{"parent", "parent_incarnation"?, "tails"?}"#).await?;
    let attached = edit(&node, query.timeout_ms, move |edit, _, view| {
        edit.attach((&name, &there), &new, &topic(view, &new.parent)?)
    });
    let (at, before) = attached.await?;
    Ok((made(at), Json(Attached { attachment: at.or(before).unwrap_or_default() })))
}

pub(super) async fn steer(
    State(node): State<Arc<Node>>,
    path: OfFeed,
    query: Patient,
    body: Body,
) -> Result<Json<Fed>, ApiError> {
    let (Path((name, there)), Query(query)) = (path?, query?);
    let wanted: FeedChange = json_of(body, r#"{"attachment", "paused"?, "skip_to"?}"#).await?;
    let steered = edit(&node, query.timeout_ms, move |edit, _, view| {
        edit.steer((&name, &there), &wanted, |parent| Ok(topic(view, parent)?.partitions))
    });
    Ok(Json(steered.await?.1.into()))
}

pub(super) async fn detach(
    State(node): State<Arc<Node>>,
    path: OfFeed,
    query: Result<Query<DetachQuery>, QueryRejection>,
) -> Result<Json<Fed>, ApiError> {
    let (Path((name, there)), Query(DetachQuery { attachment, timeout_ms })) = (path?, query?);
    let ended = edit(&node, timeout_ms, move |edit, _, _| edit.detach((&name, &there), attachment));
    Ok(Json(ended.await?.1.into()))
}
