//! What the command line shows to the nodes: a token, or the secret of whoever holds a member's data directory.
//! Nothing of it is ever an argument, which every user of the machine could read.

use super::{ClientArgs, Failure};
use crate::auth::door::Note;
use crate::client;
use crate::config::environment::tidy;
use crate::config::text::read_text;
use clap::Args;
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Holds a token.
const TOKEN: &str = "HOLDFAST_TOKEN";
/// Longest line that is read as a password.
const LINE_MAX: usize = 4096;

/// What the commands take that manage users.
#[derive(Args, Clone, Debug)]
pub(super) struct OwnerArgs {
    /// Act as whoever holds the data directory of the node that runs on it, on this machine: that makes an
    /// administrator at this node [env: HOLDFAST_DATA_DIR]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

impl OwnerArgs {
    /// The arguments for a request, once this process shows what it has: a token that was given goes before the
    /// data directory that a service names.
    pub(super) fn client(&self) -> Result<ClientArgs, Failure> {
        let named = || variable("HOLDFAST_DATA_DIR").map(PathBuf::from);
        let given = self.client.token_file.is_some() || variable(TOKEN).is_some();
        let dir = self.data_dir.clone().or_else(|| named().filter(|_| !given));
        let Some(dir) = dir else { return Ok(self.client.clone()) };
        let note = Note::read(&dir).map_err(|e| {
            Failure::environment(format!(
                "--data-dir {}: {e}; a node of this version must run on it, and the command must run as its user",
                dir.display()
            ))
        })?;
        client::show(BTreeMap::from([(String::new(), bearer(&note.secret))]));
        // The secret is that of one node.
        Ok(ClientArgs { endpoints: vec![note.endpoint], ..self.client.clone() })
    }
}

fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(tidy(&value).0.to_owned()).filter(|value| !value.is_empty())
}

/// The token that was given for all nodes, if there is one.
pub(super) fn token(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(file) = file else { return Ok(variable(TOKEN)) };
    let text = read_text(file).map_err(|why| Failure::usage(format!("--token-file: {why}")))?;
    let token = text.trim().to_owned();
    match token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Err(Failure::usage(format!("--token-file: {} holds no token", file.display()))),
        false => Ok(Some(token)),
    }
}

/// One token for all these endpoints: the one that was given, or that `holdfast login` has kept for each of them.
pub(super) fn token_for(endpoints: &[String]) -> Option<String> {
    let mut shown = endpoints.iter().map(|endpoint| client::shown(endpoint));
    let first = shown.next()??;
    let token = first.strip_prefix(&bearer(""))?;
    shown.all(|other| other.as_ref() == Some(&first)).then(|| token.to_owned())
}

/// Shows the token that was given, or those that `holdfast login` has kept, from now on.
pub(super) fn show(file: Option<&Path>) -> Result<(), Failure> {
    let shown = match token(file)? {
        Some(token) => BTreeMap::from([(String::new(), bearer(&token))]),
        None => kept().into_iter().map(|(endpoint, token)| (endpoint, bearer(&token))).collect(),
    };
    client::show(shown);
    Ok(())
}

/// Where `holdfast login` keeps tokens, by endpoint: none goes to another cluster.
fn file() -> Option<PathBuf> {
    let base = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let base = base.or_else(|| variable("HOME").map(|home| Path::new(&home).join(".config")))?;
    Some(base.join("holdfast").join("tokens.json"))
}

fn kept() -> BTreeMap<String, String> {
    let text = file().and_then(|file| fs::read(file).ok()).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

/// Keeps a token for these endpoints; says where.
pub(super) fn keep(endpoints: &[String], token: &str) -> Result<PathBuf, Failure> {
    let none = || {
        Failure::environment(
            "neither HOME nor XDG_CONFIG_HOME says where a token can be kept; use --print",
        )
    };
    let path = file().ok_or_else(none)?;
    let mut tokens = kept();
    tokens.extend(endpoints.iter().map(|endpoint| (endpoint.clone(), token.to_owned())));
    let write = || -> io::Result<()> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let fresh = path.with_extension(format!("{}.new", std::process::id()));
        let mut file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&fresh)?;
        file.write_all(&serde_json::to_vec_pretty(&tokens)?)?;
        fs::rename(&fresh, &path)
    };
    write().map_err(|e| Failure::environment(format!("{}: {e}", path.display())))?;
    Ok(path)
}

/// A password from the terminal without an echo, or the first line of standard input. A new one is asked for
/// twice.
pub(super) fn password(of: &str, is_new: bool) -> Result<String, Failure> {
    let unread = |e: io::Error| Failure::environment(format!("the password cannot be read: {e}"));
    if !io::stdin().is_terminal() {
        let mut line = String::new();
        // With room for its end, so that a longer one is noticed.
        io::Read::take(io::stdin().lock(), LINE_MAX as u64 + 2)
            .read_line(&mut line)
            .map_err(unread)?;
        let line = line.trim_end_matches(['\r', '\n']);
        return match line.len() {
            0 => Err(Failure::usage("standard input holds no password")),
            1..=LINE_MAX => Ok(line.to_owned()),
            _ => Err(Failure::usage(format!(
                "the line on standard input is longer than {LINE_MAX} bytes"
            ))),
        };
    }
    let ask = |what: &str| rpassword::prompt_password(format!("{what} of {of}: ")).map_err(unread);
    let password = ask(if is_new { "New password" } else { "Password" })?;
    if is_new && ask("The same again, password")? != password {
        return Err(Failure::usage("the two passwords differ"));
    }
    Ok(password)
}
