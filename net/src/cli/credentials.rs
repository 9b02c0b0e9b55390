//! The credentials of a command: a token, or the secret in a node's data directory. They are never
//! arguments, which every user of the machine could read.

use super::saved::Saved;
use super::tls::{self, TlsArgs};
use super::{ClientArgs, Failure, client, endpoints};
use clap::Args;
use futures_util::future::join_all;
use holdfast_env::process;
use holdfast_env::text::decode;
use holdfast_node::auth::access_file::LocalAccess;
use holdfast_node::stderr::say;
use holdfast_node::text::{read_text, tidy};
use std::collections::BTreeMap;
use std::io::{self, BufRead};
use std::path::{Path, PathBuf};

/// Holds a token.
const TOKEN: &str = "HOLDFAST_TOKEN";
/// Longest line that is read as a password.
const LINE_MAX: usize = 4096;

/// The flags of the commands that manage access.
#[derive(Args, Clone, Debug)]
pub(super) struct OwnerArgs {
    /// Authenticate as an administrator with the secret in the data directory of a running local
    /// node [default: HOLDFAST_DATA_DIR, unless a token is given]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

impl OwnerArgs {
    /// Selects this process's credentials, and returns the arguments for a request. An explicit
    /// token takes precedence over `HOLDFAST_DATA_DIR`.
    pub(super) fn client(&self) -> Result<ClientArgs, Failure> {
        let dir = self.data_dir.clone().or_else(|| named_directory(&self.client));
        dir.as_deref().map_or(Ok(()), act_as_owner)?;
        Ok(self.client.clone())
    }
}

/// The flag of the commands that diagnose a cluster in which nobody can log in, and of those that `health` advises.
#[derive(Args)]
pub(super) struct LocalArgs {
    /// Ask the running local node that has this data directory. That needs no login
    #[arg(long, value_name = "DIR", conflicts_with_all = ["endpoints", "token_file"])]
    pub(super) data_dir: Option<PathBuf>,
}

fn named_directory(client: &ClientArgs) -> Option<PathBuf> {
    let dir = variable("HOLDFAST_DATA_DIR").filter(|_| !is_given(client.token_file.as_deref()));
    dir.map(PathBuf::from)
}

/// The directory in `HOLDFAST_DATA_DIR`, if this user can read its secret and nothing else selects a cluster.
pub(super) fn default_directory(client: &ClientArgs) -> Option<PathBuf> {
    let source = endpoints::select(&client.endpoints).1;
    let is_default = matches!(source, endpoints::Source::Dev | endpoints::Source::Local);
    named_directory(client).filter(|dir| is_default && LocalAccess::read(dir).is_ok())
}

/// Makes this process use the node that runs on this directory, as an administrator.
pub(super) fn act_as_owner(dir: &Path) -> Result<(), Failure> {
    let access = LocalAccess::read(dir).map_err(|e| {
        let dir = dir.display();
        Failure::environment(match e.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => format!(
                "--data-dir {dir} is not the data directory of a running node of this version"
            ),
            _ => format!("--data-dir {dir}: {e}; run the command as the user of the node"),
        })
    })?;
    tls::trust_node(&access)?;
    client::set_credentials(BTreeMap::from([(access.endpoint.clone(), bearer(&access.secret))]));
    endpoints::set_local(access.endpoint);
    Ok(())
}

fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}

pub(super) fn variable(name: &str) -> Option<String> {
    let value = process::var(name)?;
    Some(tidy(&value).0.to_owned()).filter(|value| !value.is_empty())
}

/// The token that was given for all nodes, if there is one.
pub(super) fn token(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(file) = file else { return Ok(variable(TOKEN)) };
    let text = read_text(file).map_err(|why| Failure::usage(format!("--token-file: {why}")))?;
    let token = text.trim().to_owned();
    match token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Err(Failure::usage(format!("--token-file: {} contains no token", file.display()))),
        false => Ok(Some(token)),
    }
}

/// True if a token was given explicitly.
pub(super) fn is_given(file: Option<&Path>) -> bool {
    file.is_some() || variable(TOKEN).is_some()
}

/// The token of an endpoint. The caller must check [`client::issuer`] before it sends the token.
pub(super) fn token_of(endpoint: &str) -> Option<String> {
    client::credentials_for(endpoint)?.strip_prefix(&bearer("")).map(str::to_owned)
}

/// The endpoints' common token, and those of the endpoints that may receive it. A saved token goes only to nodes whose
/// cluster could be checked. There is none if any of them belongs to another cluster.
pub(super) async fn token_for(endpoints: &[String]) -> Option<(String, Vec<String>)> {
    let token = token_of(endpoints.first()?)?;
    let check = async |endpoint: &String| match client::issuer(endpoint) {
        _ if token_of(endpoint).as_ref() != Some(&token) => Some(false),
        None => Some(true),
        // A connection has no credentials if its node belongs to another cluster than the token.
        Some(_) => {
            client::connect(endpoint).await.ok().map(|client| client.authorization.is_some())
        }
    };
    let checked = join_all(endpoints.iter().map(check)).await;
    let verified = endpoints.iter().zip(&checked).filter(|(_, checked)| **checked == Some(true));
    let verified: Vec<_> = verified.map(|(endpoint, _)| endpoint.clone()).collect();
    (!verified.is_empty() && !checked.contains(&Some(false))).then_some((token, verified))
}

/// Sets this process's credentials, TLS files and default endpoints. An explicit token takes precedence over
/// saved ones. `flags` are the command's `--endpoint` flags.
pub(super) fn load(file: Option<&Path>, flags: &[String], tls: &TlsArgs) -> Result<(), Failure> {
    let saved = match Saved::read() {
        Ok(saved) => saved,
        // The file may name the default cluster, and the command must not go to another one.
        Err(failure) if endpoints::select(flags).1 == endpoints::Source::Dev => {
            return Err(failure);
        }
        Err(failure) => {
            say(failure);
            Saved::default()
        }
    };
    if let Some(list) = saved.last_login() {
        endpoints::set_last_login(list);
    }
    tls.apply(saved.tls_files(&endpoints::select(flags).0))?;
    match token(file)? {
        Some(token) => client::set_credentials(BTreeMap::from([(String::new(), bearer(&token))])),
        None => show_saved(&saved),
    }
    Ok(())
}

/// Sends each saved token to its own endpoints and its own cluster only.
pub(super) fn show_saved(saved: &Saved) {
    let tokens = saved.tokens().map(|(endpoint, token)| (endpoint.clone(), bearer(token)));
    let issuers = saved
        .tokens()
        .filter_map(|(endpoint, token)| Some((endpoint.clone(), saved.cluster_of(token)?.clone())));
    client::set_credentials_with_issuers(tokens.collect(), issuers.collect());
}

/// The first line of a text, without its byte order mark and its line ending.
fn first_line(input: impl BufRead) -> Result<String, Failure> {
    // Enough to notice an overlong line, also in UTF-16.
    const READ_MAX: usize = 2 * LINE_MAX + 8;
    let mut bytes = Vec::new();
    // The writer may keep the pipe open, and only the decoded text shows where the line ends.
    for byte in input.bytes().take(READ_MAX) {
        bytes.push(byte.map_err(unread)?);
        if bytes.contains(&b'\n') && decode(&bytes).is_ok_and(|text| text.ends_with('\n')) {
            break;
        }
    }
    let text = decode(&bytes);
    let line = text.as_ref().map(|text| text.lines().next().unwrap_or_default());
    let why = match line.map(|line| line.trim_end_matches('\r')) {
        Ok("") => "standard input contains no password".to_owned(),
        Ok(line) if line.len() <= LINE_MAX => return Ok(line.to_owned()),
        Err(why) if bytes.len() < READ_MAX => format!("standard input {why}"),
        _ => format!("the line on standard input is longer than {LINE_MAX} bytes"),
    };
    Err(Failure::usage(why))
}

fn unread(e: io::Error) -> Failure {
    Failure::environment(format!("cannot read the password: {e}"))
}

/// Prompts for a password without echo, twice for a new one. Without a terminal, reads the first
/// line of standard input.
pub(super) fn password(of: &str, is_new: bool) -> Result<String, Failure> {
    if !process::is_terminal(&io::stdin()) {
        return first_line(process::stdin());
    }
    let ask = |what: &str| rpassword::prompt_password(format!("{what} of {of}: ")).map_err(unread);
    let password = ask(if is_new { "New password" } else { "Password" })?;
    if is_new && ask("Repeat the password")? != password {
        return Err(Failure::usage("the two passwords differ"));
    }
    Ok(password)
}
