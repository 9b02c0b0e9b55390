//! `holdfast login`, `whoami` and `logout`.

use super::ask::{Ask, ask, ask_identified, expect_success, refused};
use super::client;
use super::credentials::{self, password};
use super::data::shown;
use super::rules::in_words;
use super::saved::{Saved, token_id};
use super::show::table;
use super::users::{DAY_S, lifetime, lifetime_or_days};
use super::{ClientArgs, Failure, endpoints, note, print_line};
use base64ct::{Base64, Encoding};
use bytes::Bytes;
use clap::Args;
use holdfast_node::stderr::say;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Args)]
pub(super) struct LoginArgs {
    /// Name of the user; the password is prompted for, or read from standard input
    name: String,
    /// Time until the token expires, such as 12h [default: 1d]
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    ttl: Option<u64>,
    /// As --ttl, but a bare number is days
    #[arg(long = "days", value_name = "TIME", value_parser = lifetime_or_days, conflicts_with = "ttl")]
    ttl_from_days: Option<u64>,
    /// Print the token instead of saving it
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Args)]
pub(super) struct LogoutArgs {
    /// Remove the saved token without revoking it, for a cluster that no longer exists
    #[arg(long)]
    forget: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

fn text(value: &Value) -> String {
    shown(value.as_str().unwrap_or_default().as_bytes(), false)
}

/// Exchanges a password for a token, and saves it with its endpoints and TLS files for later commands.
pub(super) async fn login(args: LoginArgs) -> Result<(), Failure> {
    let LoginArgs { name, ttl, ttl_from_days, print, client } = args;
    let seconds = ttl.or(ttl_from_days).unwrap_or(DAY_S);
    let (endpoints, source) = endpoints::select(&client.endpoints);
    let list = endpoints.join(",");
    if source == endpoints::Source::Login {
        note(format_args!("logging in to {list}, the cluster of the last login"));
    }
    let secret = Base64::encode_string(format!("{name}:{}", password(&name, false)?).as_bytes());
    client::set_credentials(BTreeMap::from([(String::new(), format!("Basic {secret}"))]));
    let body = json!({ "lasts_s": seconds, "note": "login" });
    let post = Ask { method: Method::POST, path: "/v1/tokens", body: body.to_string().into() };
    let (answer, cluster) = ask_identified(&client, post).await?;
    let mut created = expect_success(answer)?.json();
    let Some(token) = created["token"].as_str().map(str::to_owned) else {
        return Err(Failure::environment("the response contains no token; check the endpoint"));
    };
    if print {
        print_line(&if client.json { created.to_string() } else { token });
        return Ok(());
    }
    // An unusable file was reported at startup. It is replaced.
    let mut saved = Saved::read().unwrap_or_default();
    let files = client.tls.files(saved.tls_files(&endpoints));
    saved.add(&endpoints, &token, cluster);
    saved.set_tls_files(&token, files)?;
    let path = saved.write()?.display().to_string();
    created["token"] = Value::Null;
    created["kept_in"] = path.as_str().into();
    let time = in_words(seconds.saturating_mul(1000));
    print_line(&match client.json {
        true => created.to_string(),
        false => format!(
            "{name} is logged in for {time}; the token is in {path}, and commands use {list} by default"
        ),
    });
    Ok(())
}

/// Shows who the cluster takes this caller for.
pub(super) async fn whoami(client: ClientArgs) -> Result<(), Failure> {
    let answer = ask(&client, Ask::get("/v1/whoami")).await?;
    if answer.json()["code"] == "no_such_route" {
        let why = "this node runs a release without `whoami`; upgrade it, or use another endpoint";
        return Err(Failure::check(why).with(answer.json()));
    }
    let mut me = expect_success(answer)?.json();
    let (endpoints, source) = endpoints::select(&client.endpoints);
    let grants: Vec<String> = me["grants"].as_array().into_iter().flatten().map(text).collect();
    let user = match me["user"] {
        Value::Null => "anonymous (authentication is off)".to_owned(),
        _ => text(&me["user"]),
    };
    let administrator = if me["administrator"] == true {
        "yes"
    } else if grants.iter().any(|grant| grant == "admin:cluster") {
        "full access, except for managing users"
    } else {
        "no"
    };
    let rows = [
        ("user", user),
        ("administrator", administrator.to_owned()),
        ("grants", if grants.is_empty() { "none".to_owned() } else { grants.join(" ") }),
        ("cluster", text(&me["cluster"])),
        ("endpoints", format!("{} (from {})", endpoints.join(","), source.name())),
    ];
    if let Some(fields) = me.as_object_mut().filter(|_| client.json) {
        fields.insert("endpoints".to_owned(), endpoints.into());
        print_line(&me.to_string());
    } else {
        print_line(&table(&rows.map(|(name, value)| vec![name.to_owned(), value])));
    }
    Ok(())
}

/// Revokes and removes the saved tokens of the selected endpoints. A token that could not be
/// revoked stays saved, so that the command can be repeated.
pub(super) async fn logout(args: LogoutArgs) -> Result<(), Failure> {
    let LogoutArgs { forget, client } = args;
    if credentials::is_given(client.token_file.as_deref()) {
        say(
            "the token in HOLDFAST_TOKEN or --token-file stays valid; `holdfast token revoke` revokes it",
        );
    }
    let (mut saved, selected) = (Saved::read()?, endpoints::checked(&client.endpoints)?);
    credentials::show_saved(&saved);
    let tokens: BTreeSet<String> =
        selected.iter().filter_map(|endpoint| saved.token(endpoint).cloned()).collect();
    let mut revoked = 0;
    for token in &tokens {
        let endpoints = selected.iter().filter(|endpoint| saved.token(endpoint) == Some(token));
        let client = ClientArgs { endpoints: endpoints.cloned().collect(), ..client.clone() };
        if !forget {
            let result = revoke(&client, token, saved.cluster_of(token)).await;
            revoked += usize::from(result.map_err(not_revoked)?);
        }
        saved.remove(token);
        saved.write()?;
    }
    let text = match (tokens.len(), revoked) {
        (0, _) => format!("not logged in to {}", selected.join(",")),
        _ if forget => "logged out; the token stays valid until it expires".to_owned(),
        (_, 0) => "logged out; the token had expired or was revoked before".to_owned(),
        _ => "logged out; the token is revoked".to_owned(),
    };
    let summary = json!({ "revoked": revoked, "removed": tokens.len() });
    print_line(&if client.json { summary.to_string() } else { text });
    Ok(())
}

fn not_revoked(mut failure: Failure) -> Failure {
    failure.message += "; the token is still saved: retry, or remove it with `logout --forget`";
    failure
}

/// Returns false if the token was already invalid.
async fn revoke(
    client: &ClientArgs,
    token: &str,
    issuer: Option<&String>,
) -> Result<bool, Failure> {
    let path = format!("/v1/tokens/{}", token_id(token));
    let delete = Ask { method: Method::DELETE, path: &path, body: Bytes::new() };
    let (answer, cluster) = ask_identified(client, delete).await?;
    if !client::may_send(issuer.map(String::as_str), cluster.as_deref()) {
        return Err(Failure::check("the endpoint now belongs to another cluster"));
    }
    match answer.status {
        status if status.is_success() => Ok(true),
        StatusCode::UNAUTHORIZED if answer.json()["code"] == "unauthorized" => Ok(false),
        _ => Err(refused(&answer)),
    }
}
