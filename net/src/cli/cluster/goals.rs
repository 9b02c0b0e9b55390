//! Departures after a drain, and `holdfast cluster cancel`.

use super::{POLL_TIMEOUT, RECORDED, is_called, until_done};
use crate::cli::ask::{Ask, ask, expect_success};
use crate::cli::data::done;
use crate::cli::{ClientArgs, Failure, note};
use holdfast_node::client::{Answer, escape};
use hyper::{Method, StatusCode};
use serde_json::Value;

/// The wait of the request that starts a drain. The departure is recorded only after it.
const START_TIMEOUT_MS: u128 = 50;

async fn post(client: &ClientArgs, path: &str) -> Result<Answer, Failure> {
    ask(client, Ask { method: Method::POST, path, body: bytes::Bytes::new() }).await
}

/// Returns once the member owns no partitions and can receive none. If the command ends earlier, the leader removes the
/// member after its drain. Returns whether the leader has recorded that departure.
pub(super) async fn drain(
    client: &ClientArgs,
    word: &str,
    members: &[Value],
) -> Result<bool, Failure> {
    let member = members.iter().find(|member| is_called(member, word));
    let name = member.and_then(|member| member["name"].as_str()).unwrap_or(word);
    // A node that has left is listed as long as it owns partitions.
    let nodes = expect_success(ask(client, Ask::get("/v1/nodes")).await?)?.json();
    let is_listed =
        nodes["nodes"].as_array().into_iter().flatten().any(|node| node["name"] == name);
    if member.is_none() && !is_listed {
        return Ok(false);
    }
    let path = |within| format!("/v1/nodes/{}/drain?timeout_ms={within}", escape(name));
    let mut is_recorded = false;
    let mut waiting = path(POLL_TIMEOUT.as_millis());
    // After a failure, the repeated request below reports or overcomes it.
    if let Ok(started) = post(client, &path(START_TIMEOUT_MS)).await
        && started.status == StatusCode::ACCEPTED
    {
        if started.json()["recorded"] == true {
            waiting += RECORDED;
        }
        let recorded =
            post(client, &format!("/v1/members/{}/leave-when-drained", escape(word))).await?;
        // The node has left already.
        if recorded.status != StatusCode::NOT_FOUND {
            expect_success(recorded)?;
            is_recorded = true;
            note(format!(
                "{name} leaves once it is drained, unless you run `holdfast cluster cancel {name}`"
            ));
        }
    }
    until_done(client, &waiting).await.map(|_| is_recorded)
}

pub(super) async fn cancel(client: &ClientArgs, name: &str) -> Result<(), Failure> {
    let answer =
        expect_success(post(client, &format!("/v1/members/{}/cancel", escape(name))).await?)?;
    let text = match answer.json()["changed"] == true {
        true => format!(
            "the change of {name} is cancelled; `holdfast cluster status` shows how far it got"
        ),
        false => format!("no change of {name} is in progress"),
    };
    done(client, &answer, &text);
    Ok(())
}
