//! `holdfast kv watch`: prints changes as they happen, and fails over between nodes.

use super::client::issuer;
use super::credentials::token_of;
use super::data::shown;
use super::{ClientArgs, Failure, print_line};
use holdfast_client::watch::{Change, Endpoint, Position, Update, Watch};
use holdfast_client::{Credentials, Error};
use holdfast_node::client::authority;
use holdfast_node::stderr::say;
use serde_json::json;

/// Prints changes until the process is interrupted or the watch cannot be resumed.
pub(super) async fn watch(
    client: &ClientArgs,
    prefix: &str,
    from: Option<u64>,
    after: Option<Position>,
) -> Result<(), Failure> {
    let endpoints = client.endpoints().into_iter().map(endpoint).collect::<Result<_, _>>()?;
    let after = after.or(from.map(|from| Position::from(from.saturating_sub(1))));
    let watch = Watch::open(endpoints, prefix, after, client.timeout()?).await;
    let mut watch = watch.map_err(failure)?;
    if watch.is_partial() {
        say(format_args!("you may read only some keys under {prefix:?}; the others are left out"));
    }
    loop {
        match watch.update().await.map_err(failure)? {
            Update::Changed(event) if client.json => print_line(&event.json),
            Update::Changed(event) => {
                let lines = event.changes.iter().map(|change| line(event.position.index, change));
                lines.for_each(|line| print_line(&line));
            }
            Update::Reconnecting(why) => {
                say(format_args!("{}; reconnecting", shown(why.as_bytes(), false)));
            }
            _ => {}
        }
    }
}

fn endpoint(url: String) -> Result<Endpoint, Failure> {
    authority(&url).map_err(|e| Failure::usage(e.to_string()))?;
    let credentials = Credentials { tls: super::tls::current()?, token: token_of(&url) };
    Ok(Endpoint::new(&url, credentials).map_err(failure)?.expect_cluster(issuer(&url)))
}

fn failure(error: Error) -> Failure {
    let text = shown(error.to_string().as_bytes(), false);
    match error {
        Error::Refused { code, message } => {
            let failure = Failure::check(format!("{}: {text}", shown(code.as_bytes(), false)));
            // Scripts match the generic code that this command has always printed for a compacted position.
            match code.as_str() {
                "compacted" => failure,
                _ => failure.with(json!({ "code": code, "message": message })),
            }
        }
        Error::Invalid(_) | Error::Unreachable(_) | Error::Unknown(_) => Failure::environment(text),
    }
}

/// One change as a line that is safe to print to a terminal.
fn line(index: u64, change: &Change) -> String {
    match change {
        Change::Put { key, value } => {
            let value = match std::str::from_utf8(value) {
                Ok(_) => shown(value, false),
                Err(_) => format!("{} bytes of binary data", value.len()),
            };
            format!("{index} put {} {value}", shown(key, false))
        }
        Change::Delete { key } => format!("{index} delete {}", shown(key, false)),
        other => format!("{index} {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_one_line_without_control_characters() {
        let put = |value: &'static [u8]| Change::Put { key: "a".into(), value: value.into() };
        assert_eq!(line(7, &put(b"x\n\x1b")), "7 put a x\\n\\u{1b}");
        assert_eq!(line(8, &put(b"\xff\0")), "8 put a 2 bytes of binary data");
        assert_eq!(line(9, &Change::Delete { key: "a".into() }), "9 delete a");
    }
}
