//! A replicated key-value server with a line protocol. The book's tutorial shows how to run it.

// ANCHOR: server
use holdfast::{App, Builder, Context, Host, Status};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, env, error::Error, io};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Kv(pub(crate) BTreeMap<String, String>);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Set { key: String, value: String },
}

impl App for Kv {
    type Command = Command;
    type Reply = Option<String>; // The previous value.

    fn apply(&mut self, command: Command, _: &Context) -> Option<String> {
        let Command::Set { key, value } = command;
        self.0.insert(key, value)
    }
}

async fn respond(host: &Host<Kv>, line: &str) -> Result<String, Box<dyn Error>> {
    Ok(match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["set", key, value] => {
            let command = Command::Set { key: key.into(), value: value.into() };
            format!("ok, was {:?}", host.execute(&command).await?)
        }
        ["get", key] => {
            let key = key.to_owned();
            format!("{:?}", host.read(move |kv| kv.0.get(&key).cloned()).await?)
        }
        ["join", name] => host.join(name).await.map(|()| "ok".to_owned())?,
        ["status"] => match host.status() {
            Status { not_ready: Some(reason), .. } => format!("not ready: {reason}"),
            Status { leader, .. } => format!("ready, leader {}", leader.unwrap_or_default()),
        },
        _ => return Err("use: set KEY VALUE | get KEY | join NAME | status".into()),
    })
}

async fn serve(host: Host<Kv>, client: TcpStream) -> io::Result<()> {
    let mut lines = BufReader::new(client).lines();
    while let Some(line) = lines.next_line().await? {
        let response = respond(&host, &line).await.unwrap_or_else(|e| format!("error: {e}"));
        lines.get_mut().write_all(format!("{response}\n").as_bytes()).await?;
    }
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let setting = |key| env::var(key).map_err(|e| format!("{key}: {e}"));
    let (name, members) = (setting("KV_NAME")?, setting("KV_MEMBERS")?);
    let members: Option<Vec<_>> = members.split(',').map(|m| m.split_once('=')).collect();
    let members = members.ok_or("KV_MEMBERS must be NAME=HOST:PORT,NAME=HOST:PORT,...")?;
    let clients = TcpListener::bind(setting("KV_CLIENT")?).await?;
    let host = Builder::new(&name, format!("kv-data/{name}"))
        .bootstrap(env::var("KV_BOOTSTRAP").is_ok_and(|value| value == "1"))
        .initial_members(members)
        .start::<Kv>(TcpListener::bind(setting("KV_PEER")?).await?)
        .await?;
    loop {
        tokio::select! {
            client = clients.accept() => tokio::spawn(serve(host.clone(), client?.0)),
            result = host.stopped() => return Ok(result?),
        };
    }
}
// ANCHOR_END: server
