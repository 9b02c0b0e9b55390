//! Asks a member what its build makes of a command or of an upgrade. Any member may ask any other.

use super::send;
use super::wire::Payload;
use crate::host_core::HostCore;
use crate::question::{Answer, Question};
use holdfast_consensus::MemberId;
use holdfast_env as env;
use std::sync::Arc;
use std::time::Duration;

/// How often a question checks that its member is still connected.
const CONNECTION_POLL: Duration = Duration::from_millis(20);
/// A question or its answer may be lost with a connection, so the caller asks again after this long.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Returns `None` if the member has not answered in time, or has disconnected.
pub(crate) async fn ask(
    host: &HostCore,
    member: MemberId,
    question: Question,
    within: Duration,
) -> Option<Answer> {
    let id = host.nonce();
    let answer = host.questions.register(member, id);
    send(host, member, &Payload::Question(id, question)).ok()?;
    let disconnected = async {
        while host.peers.accepts_admin(member) {
            env::sleep(CONNECTION_POLL).await;
        }
    };
    tokio::select! {
        biased;
        answer = answer => answer.ok(),
        () = disconnected => None,
        () = env::sleep(within.min(ANSWER_WITHIN)) => None,
    }
}

pub(super) async fn answer(host: Arc<HostCore>, from: MemberId, id: u64, question: Question) {
    let answer = host.read_registry(move |registry| Ok(registry.answer(question))).await;
    let sent = answer.and_then(|answer| {
        send(&host, from, &Payload::Answer(id, answer.ok_or("this host has no application")?))
    });
    if let Err(why) = sent {
        tracing::debug!("cannot answer a question: {why}");
    }
}
