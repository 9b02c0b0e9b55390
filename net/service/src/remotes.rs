//! [Remote clusters](crate::remotes::registry), their credentials, and the topics that are fed to them.

pub mod registry;

use super::topics::existing;
use super::{Consistency, Context, Need, Read, Service, transactions};
use crate::remotes::registry::{
    Edit, Feed, FeedChange, NewFeed, NewRemote, Registry, Remote, RemoteChange,
};
use holdfast_env as env;
use holdfast_fsm::View;
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::seal::Keys;
use holdfast_node::store::{Reader, newest_view};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How often a change is retried after it lost a race.
const TRIES: usize = 20;

#[derive(Serialize, JsonSchema)]
pub struct Remotes {
    remotes: Vec<Listed>,
    feeds: Vec<Fed>,
    /// The key with which this node encrypts; null if it has none, or before the first remote.
    key: Option<String>,
    /// Why this node has no key.
    no_key: Option<String>,
    applied: u64,
}

#[derive(Serialize, JsonSchema)]
struct Listed {
    name: String,
    url: String,
    user: String,
    note: String,
    /// The key that encrypted its credential.
    key: String,
    /// True if this node can decrypt the credential.
    opens: bool,
    /// The index of the entry that changed it last.
    version: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct Fed {
    remote: String,
    /// The topic on the remote.
    topic: String,
    parent: String,
    parent_incarnation: u64,
    /// The index of the entry that created the feed.
    attachment: u64,
    paused: bool,
    /// The offset of the first record to send, by partition. Unlisted partitions start at 0.
    from: BTreeMap<u32, u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct Changed {
    name: String,
    /// False if nothing had to change.
    pub changed: bool,
}

#[derive(Serialize, JsonSchema)]
pub struct Attached {
    attachment: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct Resealed {
    /// The number of credentials that were encrypted with another key.
    resealed: usize,
}

#[derive(Serialize, JsonSchema)]
pub struct Credential {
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

impl Service {
    pub async fn list_remotes(
        &self,
        cx: &Context,
        consistency: Consistency,
    ) -> Result<Read<Remotes>, Error> {
        let read = |view, caller: Arc<Caller>| {
            self.with_registry(view, move |node, _, registry| {
                Ok((registry.applied.0, listing(node, registry, &caller)))
            })
        };
        self.read(cx, consistency, |caller| caller.must(Access::Read, Subject::Cluster), read).await
    }

    /// Decrypts the credential of a remote.
    pub async fn remote_credential(
        &self,
        cx: &Context,
        name: String,
        consistency: Consistency,
    ) -> Result<Read<Credential>, Error> {
        cx.operator(Need::LocalRead)?;
        let read = |view, _| {
            self.with_registry(view, move |node, _, registry| {
                let (remote, version) = registry.remote(&name)?;
                let sealer = keys(node)?.salted(registry.salt.as_deref().unwrap_or_default());
                let credential = remote.credential(&name, &sealer.map_err(Error::internal)?)?;
                let (url, user) = (remote.url.clone(), remote.user.clone());
                Ok((registry.applied.0, Credential { url, user, credential, version: *version }))
            })
        };
        self.read(cx, consistency, |caller| caller.must(Access::Admin, Subject::Cluster), read)
            .await
    }

    pub async fn create_remote(
        &self,
        cx: &Context,
        name: String,
        new: NewRemote,
    ) -> Result<Changed, Error> {
        let of = name.clone();
        let (at, ()) =
            self.edit(cx, move |edit, node, _| edit.create(&of, &new, &keys(node)?)).await?;
        Ok(Changed { name, changed: at.is_some() })
    }

    pub async fn change_remote(
        &self,
        cx: &Context,
        name: String,
        change: RemoteChange,
    ) -> Result<Changed, Error> {
        let of = name.clone();
        let (at, ()) =
            self.edit(cx, move |edit, node, _| edit.change(&of, &change, || keys(node))).await?;
        Ok(Changed { name, changed: at.is_some() })
    }

    /// Removes a remote. With `force`, also ends its feeds.
    pub async fn remove_remote(
        &self,
        cx: &Context,
        name: String,
        force: bool,
    ) -> Result<Changed, Error> {
        let of = name.clone();
        self.edit(cx, move |edit, _, _| edit.remove(&of, force)).await?;
        Ok(Changed { name, changed: true })
    }

    /// Encrypts all credentials with the first key in the key file.
    pub async fn reseal(&self, cx: &Context) -> Result<Resealed, Error> {
        let (_, resealed) = self.edit(cx, |edit, node, _| edit.reseal(&keys(node)?)).await?;
        Ok(Resealed { resealed })
    }

    /// Feeds a local topic to `topic` on `remote`. The flag is false if exactly this feed already existed.
    pub async fn attach_feed(
        &self,
        cx: &Context,
        (remote, topic): (String, String),
        new: NewFeed,
    ) -> Result<(bool, Attached), Error> {
        let attached = self.edit(cx, move |edit, _, view| {
            edit.attach((&remote, &topic), &new, &existing(view, &new.parent)?)
        });
        let (at, earlier) = attached.await?;
        Ok((at.is_some(), Attached { attachment: at.or(earlier).unwrap_or_default() }))
    }

    pub async fn change_feed(
        &self,
        cx: &Context,
        (remote, topic): (String, String),
        change: FeedChange,
    ) -> Result<Fed, Error> {
        let changed = self.edit(cx, move |edit, _, view| {
            edit.steer((&remote, &topic), &change, |parent| Ok(existing(view, parent)?.partitions))
        });
        Ok(changed.await?.1.into())
    }

    pub async fn detach_feed(
        &self,
        cx: &Context,
        (remote, topic): (String, String),
        attachment: Option<u64>,
    ) -> Result<Fed, Error> {
        let ended = self.edit(cx, move |edit, _, _| edit.detach((&remote, &topic), attachment));
        Ok(ended.await?.1.into())
    }

    /// Authorizes and makes a change, and retries it after a lost race. Returns the index of its entry, if it needed one.
    async fn edit<T: Send + 'static>(
        &self,
        cx: &Context,
        change: impl Fn(&mut Edit<'_>, &Node, &View) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<(Option<u64>, T), Error> {
        cx.client(Need::Current)?.must(Access::Admin, Subject::Cluster)?;
        let change = Arc::new(change);
        for _ in 0..TRIES {
            let (view, change) =
                (newest_view(&self.node, cx.timeout_ms()).await?, Arc::clone(&change));
            let planned = self.with_registry(view, move |node, view, registry| {
                let mut edit = Edit::of(registry)?;
                let result = change(&mut edit, node, view)?;
                Ok((edit.finish()?, result))
            });
            let (transaction, result) = planned.await?;
            let Some(transaction) = transaction else { return Ok((None, result)) };
            let executed =
                transactions::propose(&self.node, &transaction, None, cx.timeout_ms()).await?;
            if executed.succeeded {
                return Ok((Some(executed.at.index.0), result));
            }
        }
        Err(Error::busy())
    }

    /// Reads all remotes on a blocking thread, because `read` may also read the key file.
    async fn with_registry<T: Send + 'static>(
        &self,
        view: Reader,
        read: impl FnOnce(&Node, &View, &Registry) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let node = Arc::clone(&self.node);
        let task = env::blocking(move || read(&node, &view, &Registry::read(&view)?));
        task.await.map_err(|e| Error::internal(format!("the remotes could not be read: {e}")))?
    }
}

/// All remotes, and the feeds of the topics that the caller may read. A node without keys can still list them.
fn listing(node: &Node, registry: &Registry, caller: &Caller) -> Remotes {
    let keys = keys(node);
    let sealer = registry.salt.as_ref().and_then(|salt| keys.as_ref().ok()?.salted(salt).ok());
    let listed = |(name, (remote, version)): (&String, &(Remote, u64))| {
        let opens = sealer.as_ref().is_some_and(|sealer| remote.credential(name, sealer).is_ok());
        let Remote { url, user, note, sealed, .. } = remote.clone();
        Listed { name: name.clone(), url, user, note, key: sealed.key, opens, version: *version }
    };
    let is_shown = |feed: &&Feed| caller.may(Access::Read, Subject::Topic(&feed.parent));
    Remotes {
        remotes: registry.remotes.iter().map(listed).collect(),
        feeds: registry.feeds.iter().filter(is_shown).cloned().map(Fed::from).collect(),
        key: sealer.as_ref().map(|sealer| sealer.current().to_owned()),
        no_key: keys.err().map(|why| why.message),
        applied: registry.applied.0,
    }
}

/// Reads the key file on every call, so that it can be replaced without a restart.
fn keys(node: &Node) -> Result<Keys, Error> {
    let lacking = |why: String| {
        Error::new(Kind::Conflict, "no_key", format!("{}: {why}", node.config().name))
    };
    let none =
        "no key file is configured; set remotes.key_file to a copy of the same file on every node";
    Keys::read(node.remote_keys().ok_or_else(|| lacking(none.to_owned()))?).map_err(lacking)
}
