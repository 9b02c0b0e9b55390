//! The commands of a broker. They pass through the same checks and audit log as requests to the HTTP API, as the owner of
//! the data directory.

use super::metadata::millis;
use super::{Link, Node, TopicId, TopicSettings};
use crate::Error;
#[cfg(doc)]
use crate::ErrorKind;
use bytes::Bytes;
use holdfast_fsm::records::{ResourceKind, Stamp};
use holdfast_fsm::{DeleteTopic, View};
use holdfast_host::clock;
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::auth::caller::Origin;
use holdfast_node::error::{Error as NodeError, Kind};
use holdfast_node::store::{open_view, reading};
use holdfast_service::keys::{Condition, Put};
use holdfast_service::preconditions::Preconditions;
use holdfast_service::{Consistency, Context, Credentials, Need, Service};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;

/// Unless its error is [`Unknown`](ErrorKind::Unknown), a command that fails has had no effect.
impl Node {
    /// Creates a topic. The leader assigns its partitions to nodes shortly afterwards.
    ///
    /// # Errors
    /// [`Conflict`](ErrorKind::Conflict) if a topic has this name.
    pub async fn create_topic(
        &self,
        name: &str,
        settings: &TopicSettings,
    ) -> Result<TopicId, Error> {
        let mut new = fields(settings);
        new["name"] = name.into();
        let new = &new;
        let create = |service: Service, cx, _| async move {
            let state = reading(&open_view(&self.inner, true)?, View::held).await??;
            Ok((state, service.create_topic(&cx, body(new)?, b"", None).await?))
        };
        let (state, created) = self.command(Some("create a topic"), create).await?;
        Ok(TopicId(Stamp {
            cluster: state.cluster,
            epoch: state.state_epoch,
            group: 0,
            kind: ResourceKind::Topic,
            name: created.name,
            incarnation: created.incarnation,
        }))
    }

    /// Replaces all settings of the topic that has this name. To change one, start from [`Topic::settings`](super::Topic).
    ///
    /// # Errors
    /// [`NotFound`](ErrorKind::NotFound) if there is none. [`Conflict`](ErrorKind::Conflict) if it has more partitions.
    pub async fn alter_topic(&self, name: &str, settings: &TopicSettings) -> Result<(), Error> {
        let (change, always) =
            (&fields(settings), &Preconditions { matches: None, none_match: None });
        let alter = |service: Service, cx, _| async move {
            service.alter_topic(&cx, name.to_owned(), always, body(change), b"").await
        };
        self.command(Some("alter a topic"), alter).await.map(drop)
    }

    /// Deletes a topic. Each node then moves its partitions to the trash.
    ///
    /// # Errors
    /// [`NotFound`](ErrorKind::NotFound) or [`Conflict`](ErrorKind::Conflict) if this incarnation is already gone.
    pub async fn delete_topic(&self, topic: &TopicId) -> Result<(), Error> {
        let delete = |service: Service, cx, _| async move {
            let (name, incarnation) = (topic.name().to_owned(), Some(topic.incarnation()));
            service.delete_topic(&cx, DeleteTopic { name, incarnation }).await
        };
        self.command(Some("delete a topic"), delete).await.map(drop)
    }

    /// Links a child to a parent. `first` lists the first record to forward from each partition of the parent; `None`
    /// forwards all records. Repeating the call is harmless.
    ///
    /// # Errors
    /// [`Conflict`](ErrorKind::Conflict) if the child has another link, or the link would create a cycle.
    pub async fn attach(
        &self,
        child: &TopicId,
        parent: &TopicId,
        delay: Duration,
        first: Option<&[u64]>,
    ) -> Result<(), Error> {
        let link = &json!({
            "parent": parent.name(), "delay_ms": millis(delay), "tails": first,
            "child_incarnation": child.incarnation(), "parent_incarnation": parent.incarnation(),
        });
        let attach = |service: Service, cx, _| async move {
            service.attach(&cx, child.name().to_owned(), body(link)?).await
        };
        self.command(Some("attach a topic"), attach).await.map(drop).map_err(Error::idempotent)
    }

    /// Removes a link.
    ///
    /// # Errors
    /// [`NotFound`](ErrorKind::NotFound) or [`Conflict`](ErrorKind::Conflict) if this link is already gone.
    pub async fn detach(&self, link: &Link) -> Result<(), Error> {
        let detach = |service: Service, cx, _| async move {
            service.detach(&cx, link.child.name().to_owned(), Some(link.attachment())).await
        };
        self.command(Some("detach a topic"), detach).await.map(drop)
    }

    /// The value of a key, including every write that was committed before the call.
    ///
    /// # Errors
    /// No quorum confirmed the read in time.
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Error> {
        let get = |service: Service, cx, _| async move {
            match service.get(&cx, key.as_bytes(), Consistency::Linearizable).await {
                Err(why) if why.kind == Kind::NotFound => Ok(None),
                found => Ok(Some(found?.value.value.value.into())),
            }
        };
        self.command(None, get).await
    }

    /// Stores a value under a key.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid) if the key is reserved, or if the key or the value is too long.
    pub async fn put(&self, key: &str, value: &[u8]) -> Result<(), Error> {
        self.store(key, value, || Condition::None).await
    }

    /// Like [`Node::put`], if the key has the `expected` value. `None` expects it to be absent.
    ///
    /// # Errors
    /// [`Conflict`](ErrorKind::Conflict) if it has another value.
    pub async fn put_if(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> Result<(), Error> {
        self.store(key, value, || Condition::Value(expected.map(Bytes::copy_from_slice))).await
    }

    async fn store(
        &self,
        key: &str,
        value: &[u8],
        condition: impl Fn() -> Condition,
    ) -> Result<(), Error> {
        let put = |service: Service, cx, _| {
            let (key, value) = (key.to_owned(), Bytes::copy_from_slice(value));
            let put = Put { key, value, condition: condition(), ttl_ms: None };
            async move { service.put(&cx, put).await }
        };
        self.command(None, put).await.map(drop)
    }

    /// Deletes a key.
    ///
    /// # Errors
    /// [`NotFound`](ErrorKind::NotFound) if it is absent.
    pub async fn delete(&self, key: &str) -> Result<(), Error> {
        let delete = |service: Service, cx, _| async move {
            service.delete(&cx, key.to_owned().into()).await
        };
        self.command(None, delete).await.map(drop)
    }

    /// `action` is for the audit log, which omits ordinary keys. `send` also gets the milliseconds that are left.
    pub(super) async fn command<T, F: Future<Output = Result<T, NodeError>>>(
        &self,
        action: Option<&str>,
        send: impl Fn(Service, Context, u64) -> F,
    ) -> Result<T, Error> {
        let send = &send;
        let attempt = |within| async move {
            let (service, deadline) = (Service::new(self.inner.clone()), clock::instant() + within);
            let secret = self.inner.auth().access_file().secret().to_owned();
            let credentials =
                Credentials::new(PresentedCredentials::Token(secret), Origin::default());
            let mut cx = service.authenticate(credentials, Need::Current, within).await?;
            let audit = action
                .map(|it| service.audit_request(&mut cx, format!("{it} for the embedded broker")));
            let left = millis(clock::until(deadline));
            let mut result = send(service, cx.with_timeout(Some(left)), left).await;
            if let Err(why @ NodeError { kind: Kind::Internal, .. }) = &mut result {
                why.may_commit = Some(true);
            }
            if let Some(audit) = audit {
                let outcome = result.as_ref().map_or_else(|why| why.code, |_| "done");
                audit.finish(String::new(), outcome.to_owned());
            }
            result
        };
        self.retry(attempt).await
    }
}

fn fields(settings: &TopicSettings) -> Value {
    json!({
        "partitions": settings.partitions,
        "retention_ms": settings.retention.map(millis),
        "visibility_timeout_ms": settings.visibility_timeout.map(millis),
        "max_record_bytes": settings.max_record_bytes,
    })
}

/// The service's requests can only be deserialized.
fn body<T: DeserializeOwned>(fields: &Value) -> Result<T, NodeError> {
    T::deserialize(fields).map_err(|why| NodeError::invalid(why.to_string()))
}
