//! `holdfast node`: partition counts, drains and rebalances.

use super::ask::{Ask, ask, expect_success};
use super::cluster::{POLL_TIMEOUT, until_done};
use super::data::ReadArgs;
use super::listing::Listing;
use super::show::table;
use super::{ClientArgs, Failure, note, print_line};
use clap::{Args, Subcommand};
use holdfast_env::process;
use holdfast_node::client::escape;
use holdfast_node::stderr::say;
use serde_json::Value;
use std::io::{self, BufRead, Write};

/// Moves that are listed one by one for people.
const SHOWN: usize = 20;

/// Whether to execute a plan.
#[derive(Args, Copy, Clone, Debug)]
pub(super) struct PlanArgs {
    /// Show what would move, and change nothing
    #[arg(long, visible_alias = "plan")]
    pub(super) dry_run: bool,
    /// Execute the plan without asking for confirmation; required without a terminal
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) yes: bool,
}

#[derive(Subcommand)]
pub(super) enum NodeCommand {
    /// Show how many partitions each node has, and whether it can receive more
    List {
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Move all partitions off a node, and give it no new ones
    Drain {
        /// Name of the node
        name: String,
        #[command(flatten)]
        plan: PlanArgs,
        /// The node's disk is permanently lost: other nodes take over with their best copies, or else without records
        #[arg(long)]
        lost: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Stop draining a node, so that it can receive partitions again
    Resume {
        /// Name of the node
        name: String,
        /// Also give up the records of its partitions that are missing or on an earlier disk, and recreate those here.
        /// One with a better copy on another node continues there instead
        #[arg(long)]
        lost: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Move as few partitions as possible until the nodes' counts differ by at most one
    Rebalance {
        #[command(flatten)]
        plan: PlanArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
}

impl NodeCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::List { client }
            | Self::Drain { client, .. }
            | Self::Resume { client, .. }
            | Self::Rebalance { client, .. } => client,
        }
    }
}

pub(super) async fn node(command: NodeCommand) -> Result<(), Failure> {
    match command {
        NodeCommand::List { client } => list(&client).await,
        NodeCommand::Drain { name, plan, lost, client } => {
            let path = format!("/v1/nodes/{}/drain?lost={lost}", escape(&name));
            let done = format!(
                "{name} is drained; run `holdfast node resume {name}` to let it receive partitions"
            );
            let idle = |said: &Value| match (said["partitions"].as_u64(), &said["answers"]) {
                (Some(0) | None, _) => format!("{name} owns no partitions"),
                (_, Value::Bool(false)) => {
                    format!("{name} is not responding, so its records cannot be copied")
                }
                _ => format!("all partitions of {name} are already moving"),
            };
            carry_out(&client, plan, &path, &idle, &done).await
        }
        NodeCommand::Rebalance { plan, client } => {
            let done = "the partitions are spread evenly over the nodes that `holdfast node list` shows as ok";
            carry_out(
                &client,
                plan,
                "/v1/rebalance?",
                &|_| "nothing is left to move".to_owned(),
                done,
            )
            .await
        }
        NodeCommand::Resume { name, lost, client } => {
            let path = format!("/v1/nodes/{}/resume?timeout_ms=10000", escape(&name));
            let (answer, _) = until_done(&client, &path).await?;
            let mut said = answer.json();
            if lost {
                said["recreated"] = recreate_lost(&client, &name).await?.into();
            }
            print_line(&match (client.json, said["changed"] == true) {
                (true, _) => said.to_string(),
                _ if lost => format!("partitions recreated on {name}: {}", said["recreated"]),
                (false, true) => format!(
                    "{name} can receive partitions again; run `holdfast node rebalance` to move some to it"
                ),
                (false, false) => format!("{name} is not being drained"),
            });
            Ok(())
        }
    }
}

/// Forces each partition of a node onto its current disk, which leaves intact ones alone. Returns how many have changed.
async fn recreate_lost(client: &ClientArgs, name: &str) -> Result<u64, Failure> {
    let path = format!("/v1/partitions?node={}", escape(name));
    let mut listing = Listing::fetch(client, &ReadArgs::NEWEST, &path).await?;
    let rows = listing.rows()?.collect::<Result<Vec<_>, _>>()?;
    let mut count = 0;
    for row in rows.iter().filter(|row| row["node"] == name) {
        let partition = format!("{}/{}", escape(&text(&row["topic"])), row["partition"]);
        if let Some(target) = row["moving"]["node"].as_str().filter(|it| *it != name) {
            note(format!("{partition} is left alone, because it is moving to {target}"));
            continue;
        }
        let path =
            |to: &str| format!("/v1/partitions/{partition}/move?to={}&lost=true", escape(to));
        match until_done(client, &path(name)).await {
            Ok((answer, _)) => count += u64::from(answer.json()["changed"] == true),
            Err(failure) => {
                let best =
                    failure.answer.as_ref().and_then(|answer| answer["best_copy_on"].as_str());
                let Some(best) = best else { return Err(failure) };
                until_done(client, &path(best)).await?;
                note(format!("{partition} continues on {best}, which has its best copy"));
            }
        }
    }
    Ok(count)
}

/// Shows the plan at this path, and executes it after confirmation.
async fn carry_out(
    client: &ClientArgs,
    PlanArgs { dry_run, yes }: PlanArgs,
    path: &str,
    idle: &dyn Fn(&Value) -> String,
    done: &str,
) -> Result<(), Failure> {
    let said = expect_success(ask(client, Ask::get(path)).await?)?.json();
    let moves = said["moves"].as_array().cloned().unwrap_or_default();
    if client.json && dry_run {
        print_line(&said.to_string());
    } else if !client.json {
        print_line(&if moves.is_empty() { idle(&said) } else { described(&said, &moves) });
    }
    if dry_run {
        return Ok(());
    }
    // A plan without moves needs no confirmation.
    if !yes && !moves.is_empty() && !is_agreed()? {
        return Err(Failure::check("nothing was changed"));
    }
    let path = format!("{path}&timeout_ms={}", POLL_TIMEOUT.as_millis()).replace("?&", "?");
    let (answer, _) = until_done(client, &path).await?;
    print_line(&match client.json {
        true => String::from_utf8_lossy(&answer.body).into_owned(),
        false => done.to_owned(),
    });
    Ok(())
}

/// True if a person runs this command and can be asked for confirmation. Scripts are not asked.
pub(super) fn is_interactive(client: &ClientArgs) -> bool {
    !client.json && process::is_terminal(&io::stdin()) && process::is_terminal(&io::stderr())
}

/// States a consequence that cannot be undone, and fails unless the person at the terminal agrees.
pub(super) fn confirm(consequence: &str) -> Result<(), Failure> {
    say(consequence);
    if is_agreed()? { Ok(()) } else { Err(Failure::check("nothing was changed")) }
}

/// Asks the person at the terminal for confirmation.
pub(super) fn is_agreed() -> Result<bool, Failure> {
    if !process::is_terminal(&io::stdin()) {
        let why = "cannot ask for confirmation without a terminal: --yes executes the plan, and --dry-run only shows it";
        return Err(Failure::usage(why));
    }
    let unread = |e: io::Error| Failure::environment(format!("cannot read the response: {e}"));
    let mut line = String::new();
    process::stderr().write_all(b"Continue? [y/N] ").map_err(unread)?;
    process::stdin().read_line(&mut line).map_err(unread)?;
    Ok(matches!(line.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// The plan for people: in numbers, and the first moves one by one.
fn described(said: &Value, moves: &[Value]) -> String {
    let between = said["summary"].as_array().into_iter().flatten().map(|row| {
        let more = if said["more"] == true { " at first" } else { "" };
        format!("{} from {} to {}{more}", row["partitions"], text(&row["from"]), text(&row["to"]))
    });
    let heading = ["PARTITION", "FROM", "TO"].map(str::to_owned).to_vec();
    let row = |row: &Value| {
        let name = format!("{}/{}", text(&row["topic"]), row["partition"]);
        vec![name, text(&row["from"]), text(&row["to"])]
    };
    let rows = std::iter::once(heading).chain(moves.iter().take(SHOWN).map(row));
    let rest = match moves.len().saturating_sub(SHOWN) {
        0 => String::new(),
        rest => format!("\n... and {rest} more"),
    };
    let between = between.collect::<Vec<_>>().join("\n");
    format!("{}{rest}\n\npartitions to move:\n{between}", table(&rows.collect::<Vec<_>>()))
}

async fn list(client: &ClientArgs) -> Result<(), Failure> {
    let said = expect_success(ask(client, Ask::get("/v1/nodes")).await?)?.json();
    if client.json {
        print_line(&said.to_string());
        return Ok(());
    }
    let heading = ["NAME", "PARTITIONS", "LEAVING", "COMING", "STATE"].map(str::to_owned).to_vec();
    let row = |row: &Value| {
        let state = match (&row["member"], &row["answers"], &row["draining"]) {
            (Value::Bool(false), ..) => "not a member",
            (_, Value::Bool(false), _) => "does not answer",
            (.., Value::Bool(true)) => "draining",
            _ if row["broker_dead"] == true => "its broker is dead",
            _ => "ok",
        };
        let state = match row["stranded"].as_u64().filter(|_| row["answers"] == true) {
            None | Some(0) => state.to_owned(),
            Some(count) => {
                format!(
                    "disk lost (partitions: {count}); put its directory `data` back if it has survived"
                )
            }
        };
        let numbers = ["partitions", "leaving", "coming"].map(|key| row[key].to_string());
        let name = std::iter::once(text(&row["name"]));
        name.chain(numbers).chain([state]).collect()
    };
    let rows = said["nodes"].as_array().into_iter().flatten().map(row);
    print_line(&table(&std::iter::once(heading).chain(rows).collect::<Vec<_>>()));
    if said["rebalancing"] == true {
        note("a rebalance is in progress");
    }
    Ok(())
}
