//! The commands of a broker. They pass through the same checks and audit log as requests to the HTTP API, as the owner of
//! the data directory.

use super::metadata::millis;
use super::{Link, Node, TopicId, TopicSettings};
use crate::{Error, ErrorKind};
use holdfast_fsm::records::{ResourceKind, Stamp};
use holdfast_fsm::{DeleteTopic, View};
use holdfast_host::clock;
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::auth::caller::Origin;
use holdfast_node::error::{Error as NodeError, Kind};
use holdfast_node::store::{open_view, reading};
use holdfast_service::leader::{Progress, Relay, Routed};
use holdfast_service::preconditions::Preconditions;
use holdfast_service::{Context, Credentials, Need, Service};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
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
        let (state, created) = self.command("create a topic", create).await?;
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
        self.command("alter a topic", alter).await.map(drop)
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
        self.command("delete a topic", delete).await.map(drop)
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
        self.command("attach a topic", attach).await.map(drop).map_err(Error::idempotent)
    }

    /// Removes a link.
    ///
    /// # Errors
    /// [`NotFound`](ErrorKind::NotFound) or [`Conflict`](ErrorKind::Conflict) if this link is already gone.
    pub async fn detach(&self, link: &Link) -> Result<(), Error> {
        let detach = |service: Service, cx, _| async move {
            service.detach(&cx, link.child.name().to_owned(), Some(link.attachment())).await
        };
        self.command("detach a topic", detach).await.map(drop)
    }

    /// Moves a partition of the topic that has this name to the node `to`, and waits until that node owns it.
    ///
    /// # Errors
    /// [`Unknown`](ErrorKind::Unknown) if the move outlasts the timeout. It continues; repeat the call to wait longer.
    pub async fn move_partition(&self, topic: &str, partition: u32, to: &str) -> Result<(), Error> {
        // The names become a part of the request to the leader.
        holdfast_fsm::rules::topic_name(topic)
            .map_err(|why| Error::new(ErrorKind::Invalid, why))?;
        holdfast_node::config::check_name("to", to)
            .map_err(|why| Error::new(ErrorKind::Invalid, why))?;
        let is_sent = &AtomicBool::new(false);
        let start = |service: Service, cx: Context, within| async move {
            is_sent.store(true, Ordering::Relaxed);
            let path = format!(
                "/v1/partitions/{topic}/{partition}/move?to={to}&timeout_ms={within}&passed=true"
            );
            let response = match service
                .move_partition(&cx, &Relay(Some(path)), (topic, partition), to, false)
                .await?
            {
                Routed::Local(progress) => return Ok(matches!(progress, Progress::Done(_))),
                Routed::Relayed(response) => response,
            };
            let json = response.json();
            let message =
                json["message"].as_str().unwrap_or("the leader rejected the move").to_owned();
            Err(match response.status.as_u16() {
                200..300 => return Ok(json["done"] == true),
                404 => NodeError::new(Kind::NotFound, "not_found", message),
                409 => NodeError::conflict(message),
                400 | 401 | 403 => NodeError::invalid(message),
                _ => NodeError {
                    may_commit: json["may_commit"].as_bool(),
                    ..NodeError::unavailable(message)
                },
            })
        };
        let pending = || {
            Error::new(ErrorKind::Unknown, format!("{topic}/{partition} is still moving to {to}"))
        };
        // The leader may have started the move although its response was lost.
        let is_done =
            self.command("move a partition", start).await.map_err(|why| match why.kind() {
                ErrorKind::Unavailable | ErrorKind::Stopped if is_sent.load(Ordering::Relaxed) => {
                    Error::new(ErrorKind::Unknown, why)
                }
                _ => why,
            });
        is_done.and_then(|it| it.then_some(()).ok_or_else(pending)).map_err(Error::idempotent)
    }

    /// `send` also gets the milliseconds that are left.
    async fn command<T, F: Future<Output = Result<T, NodeError>>>(
        &self,
        action: &str,
        send: impl Fn(Service, Context, u64) -> F,
    ) -> Result<T, Error> {
        let send = &send;
        let attempt = |within| async move {
            let (service, deadline) = (Service::new(self.inner.clone()), clock::instant() + within);
            let secret = self.inner.auth().access_file().secret().to_owned();
            let origin = Origin { address: None, is_local: true };
            let credentials = Credentials::new(PresentedCredentials::Token(secret), origin);
            let mut cx = service.authenticate(credentials, Need::Current, within).await?;
            let audit = service.audit_request(&mut cx, format!("{action} for the embedded broker"));
            let left = millis(clock::until(deadline));
            let mut result = send(service, cx.with_timeout(Some(left)), left).await;
            if let Err(why @ NodeError { kind: Kind::Internal, .. }) = &mut result {
                why.may_commit = Some(true);
            }
            audit.finish(
                String::new(),
                result.as_ref().map_or_else(|why| why.code, |_| "done").to_owned(),
            );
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
