//! `holdfast cluster rules`.

use super::ask::{Ask, ask, expect_success};
use super::show::table;
use super::{ClientArgs, Failure, print_line};
use clap::{Args, ValueEnum};
use holdfast_node::client::escape;
use holdfast_node::config::duration;
use holdfast_node::config::size;
use holdfast_node::node::rules::{Joining, Kept, MEMBERS_KEY, Rules, SILENCE_MIN};
use hyper::{Method, StatusCode};
use serde_json::Value;
use std::ops::RangeInclusive;

#[derive(Args)]
pub(super) struct RulesArgs {
    /// What to do with an empty node whose name is not a member's
    #[arg(long, value_enum)]
    join: Option<Joining>,
    /// Replace a member with an empty node of the same name after this much silence, at least 60s; a bare number is
    /// seconds. The last voter of a series of replacements waits an hour. `never` turns this off
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    replace_after: Option<Silence>,
    /// Let the leader serve linearizable reads under a lease of this length, without a quorum round trip. After a
    /// leader fails, writes wait until its lease ends. Clock rates must differ by less than 10%. 100ms to 10s, or
    /// `off`
    #[arg(long, value_name = "TIME", value_parser = lease)]
    lease_reads: Option<Lease>,
    /// Transfer leadership to one of these members (comma-separated) whenever one is up to date. `none` turns
    /// this off
    #[arg(long, value_name = "NAMES")]
    prefer_leaders: Option<String>,
    /// Minimum time to keep tombstones, which confirm deletions to brokers: 1s or more, such as 7d, or `forever`
    #[arg(long, value_name = "TIME", value_parser = kept)]
    keep_tombstones: Option<Kept>,
    /// With etcd's API enabled, compact revisions that are older than this: 1s or more [initially 15m]
    #[arg(long, value_name = "TIME", value_parser = history_ms)]
    keep_history: Option<u64>,
    /// Also compact the oldest revisions while the history is larger than this: 1MiB or more [initially 256MiB]
    #[arg(long, value_name = "SIZE", value_parser = history_bytes)]
    keep_history_bytes: Option<u64>,
    /// Reject the assignment of a partition if its owner was removed before it committed [initially on]
    #[arg(long, value_enum)]
    check_owners: Option<Switch>,
    /// Keep the partitions of every child topic off the nodes of its parent in assignments, drains and rebalances
    #[arg(long, value_enum)]
    separate_children: Option<Switch>,
    /// Rebalance the partitions now, and whenever a new voter can take some
    #[arg(long, value_enum)]
    rebalance_on_join: Option<Switch>,
    /// Make /readyz wait until a starting node has swept its partition directories
    #[arg(long, value_enum)]
    ready_after_sweep: Option<Switch>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Switch {
    On,
    Off,
}

impl RulesArgs {
    /// The switches that were given, by their field in the stored rules.
    fn switches(&self) -> impl Iterator<Item = (&'static str, bool)> {
        let all = [
            ("check_owners", self.check_owners),
            ("separate_children", self.separate_children),
            ("rebalance_on_join", self.rebalance_on_join),
            ("ready_after_sweep", self.ready_after_sweep),
        ];
        all.into_iter().filter_map(|(field, given)| Some((field, given? == Switch::On)))
    }

    /// The limits of the history that were given, by their field in the stored rules.
    fn limits(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = [
            ("keep_history_ms", self.keep_history),
            ("keep_history_bytes", self.keep_history_bytes),
        ];
        all.into_iter().filter_map(|(field, given)| Some((field, given?)))
    }
}

const MIB: u64 = 1 << 20;
/// Lengths of a lease that make sense, in milliseconds.
const LEASES: RangeInclusive<u64> = 100..=10_000;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct Silence(Option<u64>);

fn seconds(text: &str) -> Result<Silence, String> {
    if text.eq_ignore_ascii_case("never") {
        return Ok(Silence(None));
    }
    let number = text
        .trim()
        .parse()
        .or_else(|_| duration::parse_millis(text).map(|ms| ms.div_ceil(1000)))
        .ok();
    let long = number.filter(|seconds| *seconds >= SILENCE_MIN);
    long.map(|seconds| Silence(Some(seconds))).ok_or_else(|| {
        format!(
            "give {SILENCE_MIN} seconds or more, because a reboot can take that long, or `never`"
        )
    })
}

/// The lease in milliseconds, or `None` for no lease.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct Lease(Option<u64>);

fn lease(text: &str) -> Result<Lease, String> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(Lease(None));
    }
    let length = duration::parse_millis(text).ok().filter(|length| LEASES.contains(length));
    length.map(|length| Lease(Some(length))).ok_or_else(|| {
        "give 100ms to 10s, such as 200ms, or `off`: two heartbeats at least, an election timeout at most".to_owned()
    })
}

fn kept(text: &str) -> Result<Kept, String> {
    if text.eq_ignore_ascii_case("forever") {
        return Ok(Kept(None));
    }
    let ms = duration::parse_millis(text).ok();
    let ms = ms.filter(|ms| *ms >= 1000).ok_or(
        "give one number with s, m (minutes), h or d, such as 90d, or `forever`; 1s at least",
    )?;
    Ok(Kept(Some(ms)))
}

fn history_ms(text: &str) -> Result<u64, &'static str> {
    kept(text).ok().and_then(|Kept(ms)| ms).ok_or("give 1s or more with a unit, such as 15m or 2h")
}

fn history_bytes(text: &str) -> Result<u64, &'static str> {
    size::parse(text)
        .filter(|bytes| *bytes >= MIB)
        .ok_or("give 1MiB or more, such as 256MiB or 1GiB")
}

/// Formats a time in the largest unit that divides it.
pub(super) fn in_words(ms: u64) -> String {
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1000, "second")];
    let (size, unit) =
        units.into_iter().find(|(size, _)| ms.is_multiple_of(*size)).unwrap_or((1, "millisecond"));
    format!("{} {unit}{}", ms / size, if ms == size { "" } else { "s" })
}

/// Parses a list of member names. An unknown name is an error, because a typo would silently
/// disable the preference.
async fn members_in<'a>(list: &'a str, client: &ClientArgs) -> Result<Vec<&'a str>, Failure> {
    if ["none", "off", "never"].iter().any(|word| list.trim().eq_ignore_ascii_case(word)) {
        return Ok(Vec::new());
    }
    let said = expect_success(ask(client, Ask::get("/v1/members")).await?)?.json();
    let members = said["members"].as_array().into_iter().flatten();
    let members: Vec<&str> = members.filter_map(|member| member["name"].as_str()).collect();
    let known = |name| match members.contains(&name) {
        true => Ok(()),
        false => Err(Failure::check(format!(
            "--prefer-leaders: {name:?} is not a member; choose from {}, or give `none`",
            members.join(", ")
        ))),
    };
    let names: Vec<&str> =
        list.split([',', ' ']).map(str::trim).filter(|name| !name.is_empty()).collect();
    if names.is_empty() {
        return Err(Failure::usage(
            "--prefer-leaders names no member; use `none` to remove the preference",
        ));
    }
    names.iter().copied().try_for_each(known)?;
    Ok(names)
}

pub(super) async fn rules(args: &RulesArgs) -> Result<(), Failure> {
    let path = format!("/v1/kv/{}", escape(MEMBERS_KEY));
    let held = ask(&args.client, Ask::get(&format!("{path}?level=linearizable"))).await?;
    let held = match held.status {
        StatusCode::NOT_FOUND => None,
        _ => Some(expect_success(held)?.body),
    };
    // Keep the rules that a newer build has added.
    let mut said: Value = held
        .as_deref()
        .and_then(|text| serde_json::from_slice(text).ok())
        .filter(Value::is_object)
        .unwrap_or_else(|| Value::Object(serde_json::Map::new()));
    if args.join.is_some()
        || args.replace_after.is_some()
        || args.lease_reads.is_some()
        || args.prefer_leaders.is_some()
        || args.keep_tombstones.is_some()
        || args.switches().next().is_some()
        || args.limits().next().is_some()
    {
        for (field, limit) in args.limits() {
            said[field] = limit.into();
        }
        for (field, is_on) in args.switches() {
            said[field] = is_on.into();
        }
        if let Some(Kept(ms)) = args.keep_tombstones {
            said["keep_tombstones_ms"] = ms.into();
        }
        if let Some(list) = &args.prefer_leaders {
            said["prefer_leaders"] = members_in(list, &args.client).await?.into();
        }
        if let Some(Lease(length)) = args.lease_reads {
            said["lease_reads_ms"] = length.into();
        }
        if let Some(join) = args.join {
            said["join"] = serde_json::to_value(join).unwrap_or_default();
        }
        if let Some(Silence(seconds)) = args.replace_after {
            said["replace_after_s"] = seconds.into();
        }
        let condition = match &held {
            Some(held) => format!("expected={}", escape(&String::from_utf8_lossy(held))),
            None => "absent=true".to_owned(),
        };
        let path = format!("{path}?{condition}");
        let body = said.to_string().into();
        expect_success(ask(&args.client, Ask { method: Method::PUT, path: &path, body }).await?)?;
    }
    let rules = Rules::parse(said.to_string().as_bytes());
    print_line(&match args.client.json {
        true => serde_json::to_string(&rules).unwrap_or_default(),
        false => described(&rules),
    });
    Ok(())
}

fn described(rules: &Rules) -> String {
    let join = match rules.join {
        Joining::Ask => "waits for `holdfast cluster join`",
        Joining::Learner => "joins as a learner",
        Joining::Voter => "joins, and votes once it has caught up",
    };
    let replace = match rules.replace_after_s {
        None => "waits for `holdfast cluster replace`".to_owned(),
        Some(seconds) => format!("takes its place once it was silent for {seconds} s"),
    };
    let reads = match rules.lease_reads_ms {
        None => "contacts a quorum before it serves a linearizable read".to_owned(),
        Some(length) => format!("serves linearizable reads locally, with a lease of {length} ms"),
    };
    let leads = match rules.prefer_leaders.as_slice() {
        [] => "stays with the elected member".to_owned(),
        names => format!("goes to {}", names.join(" or ")),
    };
    let tombstones = match rules.keep_tombstones_ms.0 {
        None => "stay forever".to_owned(),
        Some(ms) => format!("stay for at least {}", in_words(ms)),
    };
    let time = |ms: Option<u64>, or: &str| {
        ms.map_or(or.to_owned(), |ms| super::data::kept(&ms.into()).replace(' ', ""))
    };
    let silence = rules.replace_after_s.map(|seconds| seconds.saturating_mul(1000));
    let preferred = Some(rules.prefer_leaders.join(",")).filter(|names| !names.is_empty());
    let history = rules.retention();
    let mut rows = vec![
        row("FLAG", "VALUE", "EFFECT"),
        row(
            "--join",
            format!("{:?}", rules.join).to_lowercase(),
            format!("an empty node with a new name {join}"),
        ),
        row(
            "--replace-after",
            time(silence, "never"),
            format!("an empty node with the name of a member {replace}"),
        ),
        row("--lease-reads", time(rules.lease_reads_ms, "off"), format!("the leader {reads}")),
        row(
            "--prefer-leaders",
            preferred.as_deref().unwrap_or("none"),
            format!("leadership {leads}"),
        ),
        row(
            "--keep-tombstones",
            time(rules.keep_tombstones_ms.0, "forever"),
            format!("tombstones {tombstones}"),
        ),
    ];
    rows.extend(described_switches(rules));
    rows.push(row(
        "--keep-history",
        time(Some(history.age / 1000), ""),
        "older revisions are compacted",
    ));
    rows.push(described_history(rules));
    table(&rows)
}

/// A rule's flag, its value as that flag accepts it, and its effect.
fn row(flag: &str, value: impl Into<String>, effect: impl Into<String>) -> Vec<String> {
    vec![flag.to_owned(), value.into(), effect.into()]
}

fn described_history(rules: &Rules) -> Vec<String> {
    let retention = rules.retention();
    let size = match retention.bytes {
        bytes if bytes.is_multiple_of(MIB) => format!("{} MiB", bytes / MIB),
        bytes => format!("{bytes} B"),
    };
    let effect = format!(
        "revision history, if enabled, stays for {}, up to {size}",
        in_words(retention.age / 1000)
    );
    row("--keep-history-bytes", size.replace(' ', ""), effect)
}

fn described_switches(rules: &Rules) -> [Vec<String>; 4] {
    let owners = match rules.check_owners {
        true => "an assignment is rejected if its owner is no longer a member",
        false => "an assignment does not check that its owner is still a member",
    };
    let children = match rules.separate_children {
        true => "every child topic avoids the nodes of its parent",
        false => "only a topic created with --parent avoids the nodes of its parent",
    };
    let voters = match rules.rebalance_on_join {
        true => "a new voter starts a rebalance",
        false => "a new voter waits for `holdfast node rebalance`",
    };
    let ready = match rules.ready_after_sweep {
        true => "readiness waits for the first sweep of partition directories",
        false => "readiness does not wait for the first sweep of partition directories",
    };
    [
        ("--check-owners", rules.check_owners, owners),
        ("--separate-children", rules.separate_children, children),
        ("--rebalance-on-join", rules.rebalance_on_join, voters),
        ("--ready-after-sweep", rules.ready_after_sweep, ready),
    ]
    .map(|(flag, is_on, effect)| row(flag, if is_on { "on" } else { "off" }, effect))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replace_after_must_outlast_a_reboot() {
        assert_eq!(seconds("never"), Ok(Silence(None)));
        assert_eq!(seconds("600s"), Ok(Silence(Some(600))));
        assert!(seconds("5").is_err() && seconds("soon").is_err() && seconds("").is_err());
    }

    #[test]
    fn tombstones_are_kept_for_a_time_with_a_unit_or_for_ever() {
        assert_eq!([kept("Forever"), kept("36h")], [Ok(Kept(None)), Ok(Kept(Some(129_600_000)))]);
        assert!(["7", "0s", "999ms", "never", ""].into_iter().all(|bad| kept(bad).is_err()));
        let told = |text| described(&serde_json::from_str(text).expect("rules"));
        assert!(told("{}").contains("at least 7 days\n"));
        assert!(told(r#"{"keep_tombstones_ms":null}"#).contains("stay forever\n"));
    }

    #[test]
    fn a_lease_has_a_unit_and_a_length_that_helps() {
        assert_eq!(lease("off"), Ok(Lease(None)));
        assert_eq!(lease("200ms"), Ok(Lease(Some(200))));
        assert_eq!(lease("1s"), Ok(Lease(Some(1000))));
        for bad in ["200", "5ms", "11s", "0s", "ms", "", "18446744073709551615s"] {
            assert!(lease(bad).is_err(), "{bad}");
        }
    }
}
