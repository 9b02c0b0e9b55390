//! `holdfast cert`: creates a certificate authority and the members' certificates.

use super::users::lifetime;
use super::{Failure, print_line};
use crate::tls::AUTHORITY_SECONDS;
use crate::tls::authority::Authority;
use clap::{Args, Subcommand};
use holdfast_client::address::HostPort;
use holdfast_node::config::{check_name, path};
use serde_json::{Map, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

/// The common name of the CA.
const AUTHORITY_NAME: &str = "Holdfast members";
/// The longest name in DNS, and the longest part between two dots. Clients accept no certificate for a longer one.
const HOST_MAX: usize = 253;
const LABEL_MAX: usize = 63;

#[derive(Subcommand)]
pub(super) enum CertCommand {
    /// Write a certificate authority (CA), and a certificate and key for each member
    ///
    /// Writes `ca.crt`, `ca.key`, `NAME.crt` and `NAME.key`. An existing CA in the directory is kept, so
    /// run the command again to add a member or to renew its certificate. Keep `ca.key` off the nodes.
    ///
    /// A certificate is valid for the member's name, its hosts and loopback.
    ///
    /// JSON fields: `ca`, and `members` with `cert` and `key` for each name.
    #[command(verbatim_doc_comment)]
    Create(CreateArgs),
}

impl CertCommand {
    /// True if standard output is for a program.
    pub(super) fn json(&self) -> bool {
        let Self::Create(args) = self;
        args.json
    }
}

#[derive(Args)]
pub(super) struct CreateArgs {
    /// Each member with its host name or IP address. Repeat a name for further hosts. A port is ignored
    #[arg(required = true, value_name = "NAME=HOST", value_delimiter = ',', value_parser = member)]
    members: Vec<(String, String)>,
    /// Directory of the CA and the certificates
    #[arg(long, value_name = "DIR", default_value = "holdfast-tls")]
    dir: PathBuf,
    /// Time until the members' certificates expire, up to the 3650d that a new CA lasts
    #[arg(long, value_name = "TIME", default_value = "1825d", value_parser = validity)]
    ttl: u64,
    /// Print only JSON on standard output
    #[arg(long)]
    json: bool,
}

fn validity(text: &str) -> Result<u64, String> {
    let seconds = lifetime(text)?;
    match (60..=AUTHORITY_SECONDS).contains(&seconds) {
        true => Ok(seconds),
        false => Err("give a time from 1m to 3650d".to_owned()),
    }
}

/// Parses `NAME=HOST`, or an entry of `initial_members`.
fn member(text: &str) -> Result<(String, String), String> {
    let (name, host) = text.split_once('=').ok_or("write NAME=HOST, as in n1=10.0.0.1")?;
    let name = name.trim();
    check_name("name", name).map_err(|why| why.problem)?;
    if name.eq_ignore_ascii_case("ca") {
        return Err("the files of this member would replace the CA; use another name".to_owned());
    }
    Ok((name.to_owned(), certified_host(host.trim())?))
}

fn certified_host(text: &str) -> Result<String, String> {
    if let Some(domain) = text.strip_prefix("*.") {
        return certified_host(domain).map(|domain| format!("*.{domain}"));
    }
    let at = match text.parse::<IpAddr>() {
        Ok(ip) => HostPort { host: ip.to_string(), port: 0 },
        Err(_) => {
            HostPort::parse(text).or_else(|_| HostPort::parse(&format!("{text}:0"))).map_err(
                |_| format!("{text:?} is no host name or IP address; write it as in n1=10.0.0.1"),
            )?
        }
    };
    if at.is_any() {
        return Err(format!("others cannot connect to {text}; give the host that they use"));
    }
    if at.host.len() > HOST_MAX || at.host.split('.').any(|label| label.len() > LABEL_MAX) {
        return Err(format!(
            "a host name has at most {HOST_MAX} characters, and {LABEL_MAX} between two dots"
        ));
    }
    Ok(at.host)
}

pub(super) fn run(command: &CertCommand) -> Result<(), Failure> {
    let CertCommand::Create(args) = command;
    let dir = path::absolute("--dir", &args.dir).map_err(|why| Failure::usage(why.to_string()))?;
    let failed = |error| Failure::environment(format!("{}: {error}", dir.display()));
    let mut members = BTreeMap::<&str, Vec<&str>>::new();
    for (name, host) in &args.members {
        members.entry(name).or_default().push(host);
    }
    let authority = Authority::open(&dir, AUTHORITY_NAME).map_err(failed)?;
    let ca = authority.file().display().to_string();
    let mut lines = vec![format!("CA: {ca}")];
    let mut issued = Map::new();
    for (name, hosts) in members {
        let (cert, key) = authority.issue(name, &hosts, args.ttl).map_err(failed)?;
        let [cert, key] = [cert, key].map(|file| file.display().to_string());
        lines.push(format!("{name}: {cert} and {key}, for {}", hosts.join(", ")));
        issued.insert(name.to_owned(), json!({ "cert": cert, "key": key }));
    }
    lines.push(
        "Give each node ca.crt and its own two files. Keep ca.key off the nodes; it renews and adds certificates."
            .to_owned(),
    );
    print_line(&match args.json {
        true => json!({ "ca": ca, "members": issued }).to_string(),
        false => lines.join("\n"),
    });
    Ok(())
}
