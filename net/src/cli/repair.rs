//! `holdfast partition repair`: lets each partition continue from its newest copy.

use super::ask::{Ask, ask, expect_success};
use super::cluster::{POLL_TIMEOUT, repeat};
use super::credentials::LocalArgs;
use super::data::shown;
use super::node::{PlanArgs, is_agreed, text};
use super::partition::Named;
use super::show::table;
use super::{ClientArgs, Failure, note, print_line};
use clap::Args;
use holdfast_node::client::escape;
use serde_json::Value;

#[derive(Args)]
pub(super) struct RepairArgs {
    #[command(flatten)]
    plan: PlanArgs,
    /// Continue this partition from the copy on this node, such as orders/0=n2. If the node has several, add the
    /// placement, as in n2@57
    #[arg(long = "use", value_name = "PARTITION=NODE", value_delimiter = ',', value_parser = parse_choice)]
    choices: Vec<(String, String)>,
    /// Bring back this topic, which is newer than the restored metadata. It gets the default settings
    #[arg(long = "topic", value_name = "NAME", value_delimiter = ',')]
    topics: Vec<String>,
    /// Continue without the copies of this member, which does not respond
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    without: Vec<String>,
    /// If no member has the newest copy of a partition, continue from the best that remains, or else without records.
    /// With --use, it applies only to those partitions
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    pub(super) local: LocalArgs,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

fn parse_choice(text: &str) -> Result<(String, String), String> {
    let (partition, node) =
        text.split_once('=').ok_or("write TOPIC/PARTITION=NODE, such as orders/0=n2")?;
    Ok((partition.trim().parse::<Named>()?.to_string(), node.trim().to_owned()))
}

fn rows<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    value[key].as_array().into_iter().flatten()
}

pub(super) async fn run(args: RepairArgs) -> Result<(), Failure> {
    let client = &args.client;
    let choices =
        Vec::from_iter(args.choices.iter().map(|(partition, node)| format!("{partition}={node}")));
    let [choices, topics, without] =
        [&choices, &args.topics, &args.without].map(|list| escape(&list.join(",")));
    let path = format!(
        "/v1/repair?use={choices}&topics={topics}&without={without}&accept_loss={}",
        args.accept_loss
    );
    let mut plan = expect_success(ask(client, Ask::get(&path)).await?)?.json();
    check_choices(&args, &plan)?;
    if !client.json {
        print_line(&render(&plan));
    }
    // The cluster stops expecting a former member that is left out.
    let has_work = has_work(&plan, &args) || !args.without.is_empty();
    if has_work && !args.plan.dry_run {
        if !args.plan.yes && !is_agreed()? {
            return Err(Failure::check("nothing was changed"));
        }
        let path = format!("{path}&timeout_ms={}", POLL_TIMEOUT.as_millis());
        let late = |why: &str, _: &Value| {
            format!("not done yet: {why}. Run the same command again to continue")
        };
        plan = repeat(client, &path, late).await?.0.json();
        if !client.json {
            print_line("\nthe planned repairs are done");
        }
    }
    if client.json {
        print_line(&plan.to_string());
    } else if !(has_work && args.plan.dry_run) {
        super::health::print_step(&plan["next_step"]);
    }
    // A dry run lists the repairs that it would have made.
    let is_decided = |row: &Value| args.plan.dry_run && row["repairs"] == true;
    let is_repaired = rows(&plan, "partitions").chain(rows(&plan, "topics")).all(is_decided)
        && plan["namesakes"].as_object().is_none_or(serde_json::Map::is_empty);
    match is_repaired {
        true => Ok(()),
        false => Err(Failure::check("some partitions still need a decision")),
    }
}

/// Rejects a plan that lacks a member's copies, and a choice that would have no effect.
fn check_choices(args: &RepairArgs, plan: &Value) -> Result<(), Failure> {
    let rejected = |why: String| Err(Failure::check(format!("nothing was changed: {why}")));
    if let Some((name, why)) = plan["silent"].as_object().and_then(|silent| silent.iter().next()) {
        return rejected(format!(
            "{name} may have newer copies, but has not listed them ({}). Follow `holdfast health`, or pass --without {name}",
            text(why)
        ));
    }
    let mut idle = Vec::new();
    for (partition, node) in &args.choices {
        match rows(plan, "partitions").find(|row| row["partition"] == *partition) {
            Some(row) if row["repairs"] == false => {
                return rejected(format!(
                    "{node} has no records of {partition}; --dry-run lists the copies, and --accept-loss starts it \
                     on a node empty"
                ));
            }
            None if !is_revived_on(plan, partition, node) => {
                idle.push(format!("{partition} needs no repair, or does not exist"));
            }
            _ => {}
        }
    }
    for topic in args
        .topics
        .iter()
        .filter(|topic| rows(plan, "topics").all(|row| row["name"] != topic.trim()))
    {
        idle.push(format!("no member has unused records of {topic}, or a topic has its name now"));
    }
    if !idle.is_empty() && !has_work(plan, args) {
        return rejected(idle.join("; "));
    }
    // An interrupted command may have done these.
    idle.into_iter().for_each(note);
    Ok(())
}

/// True if the choice names a copy of a partition that is newer than the metadata.
fn is_revived_on(plan: &Value, partition: &str, choice: &str) -> bool {
    let is_named = |copy: &Value| copy["node"] == choice || copy_name(copy) == choice;
    rows(plan, "topics").any(|row| {
        row["holders"][partition] == choice || rows(&row["copies"], partition).any(is_named)
    })
}

fn has_work(plan: &Value, args: &RepairArgs) -> bool {
    rows(plan, "partitions").chain(rows(plan, "topics")).any(|row| row["repairs"] == true)
        || args.choices.iter().any(|(partition, node)| is_revived_on(plan, partition, node))
}

fn render(plan: &Value) -> String {
    let mut lines = vec![["PARTITION", "OWNER", "COPIES", "ACTION"].map(str::to_owned).to_vec()];
    for row in rows(plan, "partitions") {
        let absent = rows(row, "absent").map(|placed| format!("placement {placed} (on no member)"));
        let copies = Vec::from_iter(rows(row, "copies").map(describe_copy).chain(absent));
        let copies = if copies.is_empty() { "none".to_owned() } else { copies.join(", ") };
        lines.push(vec![text(&row["partition"]), text(&row["owner"]), copies, action(row)]);
    }
    for row in rows(plan, "topics") {
        let action = match row["repairs"] == true {
            true => format!("bring back, in a topic with {} partitions", row["partitions"]),
            false => "none: newer than the metadata, and needs --topic".to_owned(),
        };
        for (partition, node) in row["holders"].as_object().into_iter().flatten() {
            let copies = Vec::from_iter(rows(&row["copies"], partition).map(describe_copy));
            let copies = if copies.is_empty() { text(node) } else { copies.join(", ") };
            let action = match rows(row, "undecided").any(|it| it == partition) {
                true => "none: newer than the metadata; choose with --use".to_owned(),
                false => action.clone(),
            };
            lines.push(vec![partition.clone(), "-".to_owned(), copies, action]);
        }
    }
    for topic in plan["namesakes"].as_object().into_iter().flat_map(|all| all.keys()) {
        let nodes = Vec::from_iter(rows(&plan["namesakes"], topic).map(text)).join(", ");
        let action = "none: these copies belong to another topic of this name".to_owned();
        lines.push(vec![format!("{topic}/*"), "-".to_owned(), nodes, action]);
    }
    let tables = Vec::from_iter([lines, directories(plan)].into_iter().filter_map(render_table));
    if tables.is_empty() { "no partition needs a repair".to_owned() } else { tables.join("\n\n") }
}

/// Returns `None` if there is only the line of headings.
fn render_table(mut lines: Vec<Vec<String>>) -> Option<String> {
    lines.iter_mut().flatten().for_each(|cell| *cell = shown(cell.as_bytes(), false));
    (lines.len() > 1).then(|| table(&lines))
}

/// The directory of each copy, whose name has the placement in hexadecimal. A node of 0.2.0 reports none.
fn directories(plan: &Value) -> Vec<Vec<String>> {
    let placed = rows(plan, "partitions").flat_map(|row| rows(row, "copies"));
    let newer = rows(plan, "topics").filter_map(|row| row["copies"].as_object());
    let newer = newer.flat_map(|all| all.values()).filter_map(Value::as_array).flatten();
    let line = |copy: &Value| Some(vec![copy_name(copy), copy["directory"].as_str()?.to_owned()]);
    let mut lines = vec![["COPY", "DIRECTORY"].map(str::to_owned).to_vec()];
    lines.extend(placed.chain(newer).filter_map(line));
    lines
}

/// For example `n2@57`.
fn copy_name(copy: &Value) -> String {
    format!("{}@{}", text(&copy["node"]), copy["placed"])
}

fn describe_copy(copy: &Value) -> String {
    let records = copy["records"].as_u64().map(|count| format!(", length {count}"));
    let state = text(&copy["state"]);
    format!("{} ({state}{})", copy_name(copy), records.unwrap_or_default())
}

fn action(row: &Value) -> String {
    let is_lost = row["verdict"] == "lost";
    match (row["repairs"] == true, row["from"].as_str()) {
        (true, Some(node)) if is_lost => format!("continue on {node}, whose copy MAY LACK RECORDS"),
        (true, Some(node)) => format!("adopt the copy on {node}"),
        (true, None) => "start EMPTY".to_owned(),
        (false, _) if is_lost => "none: the newest copy may be missing".to_owned(),
        (false, _) => "none: choose with --use".to_owned(),
    }
}
