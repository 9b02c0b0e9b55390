//! The ledger of acknowledged writes, and `bench --check`, which verifies them.
//!
//! A line with an index was acknowledged at that log index. A line without one has an unknown
//! outcome. For each key, a node must hold the acknowledged write with the highest index, or the
//! value of a later entry. A later value of the same run must have an unknown outcome or be newer
//! than the ledger: a rejected or older write must not reappear. Later writes of other clients are
//! not losses.

use super::client::connect;
use super::{Failure, print_line};
use bytes::Bytes;
use holdfast_env as env;
use holdfast_node::client::Client;
use holdfast_server::http::MODIFIED;
use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Connections per endpoint while checking.
const CONNECTIONS: usize = 8;
/// How long an endpoint may take to catch up.
const CATCH_UP: Duration = Duration::from_secs(60);
/// Losses that are shown one by one.
const SHOWN: usize = 20;
/// Longest line of a ledger, in bytes. A value of `bench` has at most 64 KiB.
const LINE_MAX: u64 = 1 << 20;

/// One line of the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    /// `put` or `create`.
    pub(super) op: String,
    /// The key, or the topic.
    pub(super) key: String,
    /// The value of a put.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<String>,
    /// The acknowledged place in the log; absent if the outcome is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) index: Option<u64>,
    /// A session acknowledges its last attempt, and an earlier one may have written the value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) or_earlier: bool,
}

/// The file that a run writes.
pub(super) struct Ledger {
    path: PathBuf,
    file: Mutex<BufWriter<File>>,
}

impl Ledger {
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let file = File::create(path).map_err(|e| failed(path, &e))?;
        Ok(Self { path: path.to_owned(), file: Mutex::new(BufWriter::new(file)) })
    }

    pub(super) fn write(&self, line: &Line) -> Result<(), Failure> {
        let mut text = serde_json::to_string(line).map_err(|e| failed(&self.path, &e))?;
        text.push('\n');
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.write_all(text.as_bytes()).map_err(|e| failed(&self.path, &e))
    }

    pub(super) fn finish(&self) -> Result<(), Failure> {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.flush().map_err(|e| failed(&self.path, &e))
    }
}

fn failed(path: &Path, e: &dyn std::fmt::Display) -> Failure {
    Failure::environment(format!("{}: {e}", path.display()))
}

/// The expected state of a key or topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Expected {
    /// Highest acknowledged index.
    index: u64,
    /// The value written there; `None` for a topic.
    value: Option<String>,
    or_earlier: bool,
    /// Values whose outcome is unknown.
    unknown: BTreeSet<String>,
}

/// The contents of a ledger.
#[derive(Debug, Default)]
struct Recorded {
    /// By operation and key.
    demands: BTreeMap<(String, String), Expected>,
    /// The last request of each client that has a line, by run and client.
    newest: BTreeMap<(String, u64), u64>,
    acknowledged: u64,
}

/// Run, client and number of the request that a value of `bench` names.
fn origin(value: &str) -> Option<((String, u64), u64)> {
    let mut parts = value.splitn(4, '.');
    let run = parts.next().filter(|run| run.len() == 16)?;
    let (client, sequence) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some(((run.to_owned(), client), sequence))
}

fn read(path: &Path) -> Result<Recorded, Failure> {
    let file = File::open(path).map_err(|e| failed(path, &e))?;
    let mut file = BufReader::new(env::text::decode_stream(file));
    let mut recorded = Recorded::default();
    let mut text = Vec::new();
    for number in 1.. {
        text.clear();
        let mut line = file.by_ref().take(LINE_MAX);
        if line.read_until(b'\n', &mut text).map_err(|e| failed(path, &e))? == 0 {
            break;
        }
        if line.limit() == 0 {
            let why = "is longer than 1 MiB, so the file is not a ledger; check the path";
            return Err(Failure::usage(format!("{} line {number} {why}", path.display())));
        }
        match serde_json::from_slice(&text) {
            Ok(line) => recorded.note(line),
            // The run is still writing its last line, or was killed.
            Err(_) if !text.ends_with(b"\n") => {}
            Err(e) => {
                return Err(Failure::usage(format!("{} line {number}: {e}", path.display())));
            }
        }
    }
    recorded.demands.retain(|_, demand| demand.index > 0);
    Ok(recorded)
}

impl Recorded {
    fn note(&mut self, line: Line) {
        if let Some((client, sequence)) = line.value.as_deref().and_then(origin) {
            let newest = self.newest.entry(client).or_default();
            *newest = sequence.max(*newest);
        }
        self.acknowledged += u64::from(line.index.is_some());
        let demand = self.demands.entry((line.op, line.key)).or_default();
        match line.index {
            Some(index) if index >= demand.index => {
                demand.index = index;
                demand.value = line.value;
                demand.or_earlier = line.or_earlier;
            }
            Some(_) => {}
            None => demand.unknown.extend(line.value),
        }
    }

    /// True if a later write may have left this value, for all that the ledger knows.
    fn may_follow(&self, value: Option<&str>) -> bool {
        let Some((client, sequence)) = value.and_then(origin) else { return true };
        self.newest.get(&client).is_none_or(|newest| sequence > *newest)
    }
}

/// The state of a key or topic on a node.
struct Stored {
    modified: u64,
    value: Option<String>,
}

/// The result of checking an acknowledged write.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    /// The node has this write, or one of the same run with an unknown outcome.
    Present,
    /// A later write replaced it, so it can no longer be checked.
    Overwritten,
    /// It is lost, with a description.
    Lost(String),
}

fn check_write(recorded: &Recorded, name: &str, demand: &Expected, found: Option<&Stored>) -> Fate {
    let Some(found) = found else {
        return Fate::Lost(format!("{name}: acknowledged at {}, but absent", demand.index));
    };
    if found.modified == demand.index {
        return match demand.value.is_none() || demand.value == found.value {
            true => Fate::Present,
            false => {
                Fate::Lost(format!("{name}: the value acknowledged at {} differs", demand.index))
            }
        };
    }
    let in_doubt = found.value.as_ref().is_some_and(|value| demand.unknown.contains(value));
    if found.modified < demand.index {
        // A write in doubt may have come between the attempt that wrote and the one that was answered.
        if demand.or_earlier && (demand.value == found.value || in_doubt) {
            return Fate::Present;
        }
        return Fate::Lost(format!(
            "{name}: acknowledged at {}, but last written at {}",
            demand.index, found.modified
        ));
    }
    if in_doubt {
        return Fate::Present;
    }
    if recorded.may_follow(found.value.as_deref()) {
        return Fate::Overwritten;
    }
    Fate::Lost(format!(
        "{name}: acknowledged at {}, but a rejected or older write of the same run overwrote it at {}",
        demand.index, found.modified
    ))
}

pub(super) async fn run(path: &Path, endpoints: &[String], json: bool) -> Result<(), Failure> {
    let recorded = Arc::new(read(path)?);
    let (mut lost, mut overwritten) = (Vec::new(), BTreeSet::new());
    for endpoint in endpoints {
        for (key, fate) in fates(endpoint, &recorded).await? {
            match fate {
                Fate::Present => {}
                Fate::Overwritten => {
                    overwritten.insert(key);
                }
                Fate::Lost(loss) => lost.push(format!("{endpoint}: {loss}")),
            }
        }
    }
    let (acknowledged, checked) = (recorded.acknowledged, recorded.demands.len());
    if json {
        let body = json!({
            "acknowledged": acknowledged,
            "checked": checked,
            "endpoints": endpoints.len(),
            "lost": lost.len(),
            "losses": lost.iter().take(SHOWN).collect::<Vec<_>>(),
            "overwritten": overwritten.len(),
        });
        print_line(&body.to_string());
    } else {
        lost.iter().take(SHOWN).for_each(|loss| print_line(loss));
        let since = match overwritten.len() {
            0 => String::new(),
            some => {
                format!(", {some} overwritten since by other clients or by a run still in progress")
            }
        };
        print_line(&format!(
            "{acknowledged} acknowledged writes, {checked} keys or topics, {} endpoints: {} lost{since}",
            endpoints.len(),
            lost.len()
        ));
    }
    if acknowledged == 0 {
        return Err(Failure::check(format!("{} holds no acknowledged write", path.display())));
    }
    if lost.is_empty() {
        Ok(())
    } else {
        Err(Failure::check(format!("{} acknowledged writes are lost", lost.len())))
    }
}

/// Checks every write at one endpoint.
async fn fates(
    endpoint: &str,
    recorded: &Arc<Recorded>,
) -> Result<Vec<((String, String), Fate)>, Failure> {
    let unreachable = |e: holdfast_node::client::ClientError| Failure::environment(e.to_string());
    let mut first = connect(endpoint).await.map_err(unreachable)?;
    // Afterwards this node has applied everything that was committed before.
    let path = format!("/v1/topics?limit=1&level=linearizable&timeout_ms={}", CATCH_UP.as_millis());
    let answer =
        first.request(Method::GET, &path, Bytes::new(), CATCH_UP).await.map_err(unreachable)?;
    super::ask::expect_success(answer)?;
    let mut lanes = Vec::new();
    for lane in 0..CONNECTIONS {
        let (endpoint, recorded) = (endpoint.to_owned(), Arc::clone(recorded));
        lanes.push(env::spawn(async move {
            let mut client = connect(&endpoint).await?;
            let mut fates = Vec::new();
            for (name, demand) in recorded.demands.iter().skip(lane).step_by(CONNECTIONS) {
                let found = fetch(&mut client, &name.0, &name.1).await?;
                fates.push((name.clone(), check_write(&recorded, &name.1, demand, found.as_ref())));
            }
            Ok::<_, holdfast_node::client::ClientError>(fates)
        }));
    }
    let mut fates = Vec::new();
    for lane in lanes {
        let lane = lane.await.map_err(|e| Failure::environment(e.to_string()))?;
        fates.extend(lane.map_err(unreachable)?);
    }
    Ok(fates)
}

async fn fetch(
    client: &mut Client,
    op: &str,
    key: &str,
) -> Result<Option<Stored>, holdfast_node::client::ClientError> {
    let kind = if op == "create" { "topics" } else { "kv" };
    // The caller has already waited for this node to catch up.
    let path = format!("/v1/{kind}/{}?level=local", holdfast_node::client::escape(key));
    let answer = client.request(Method::GET, &path, Bytes::new(), CATCH_UP).await?;
    if answer.status == StatusCode::NOT_FOUND {
        return Ok(None);
    }
    if !answer.status.is_success() {
        return Err(holdfast_node::client::ClientError::NoAnswer {
            endpoint: path,
            why: super::ask::describe(&answer),
        });
    }
    Ok(Some(if op == "create" {
        Stored { modified: answer.json()["incarnation"].as_u64().unwrap_or(0), value: None }
    } else {
        Stored {
            modified: answer.number(MODIFIED).unwrap_or(0),
            value: Some(String::from_utf8_lossy(&answer.body).into_owned()),
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(value: &str, index: Option<u64>) -> Line {
        Line {
            op: "put".into(),
            key: "k".into(),
            value: Some(value.into()),
            index,
            or_earlier: false,
        }
    }

    fn verdict(lines: &[Line], found: Option<(u64, &str)>) -> Fate {
        let mut recorded = Recorded::default();
        lines.iter().cloned().for_each(|l| recorded.note(l));
        let found = found.map(|(modified, v)| Stored { modified, value: Some(v.into()) });
        let demand = &recorded.demands[&("put".to_owned(), "k".to_owned())];
        check_write(&recorded, "k", demand, found.as_ref())
    }

    fn is_lost(fate: &Fate) -> bool {
        matches!(fate, Fate::Lost(_))
    }

    #[test]
    fn last_acknowledged_value_must_survive() {
        let lines = [line("a", Some(5)), line("b", Some(9))];
        assert_eq!(verdict(&lines, Some((9, "b"))), Fate::Present);
        for found in [Some((5, "a")), Some((9, "a")), None] {
            assert!(is_lost(&verdict(&lines, found)), "{found:?}");
        }
    }

    #[test]
    fn only_session_writes_may_precede_their_acknowledged_index() {
        let again = Line { or_earlier: true, ..line("b", Some(9)) };
        let lines = [line("a", Some(5)), again];
        assert_eq!(verdict(&lines, Some((7, "b"))), Fate::Present);
        assert!(is_lost(&verdict(&lines, Some((5, "a")))));
        assert!(is_lost(&verdict(&[line("b", Some(9))], Some((7, "b")))));
    }

    #[test]
    fn unknown_write_may_only_follow_the_acknowledged_one() {
        let lines = [line("a", Some(5)), line("b", None)];
        assert_eq!(verdict(&lines, Some((5, "a"))), Fate::Present);
        assert_eq!(verdict(&lines, Some((7, "b"))), Fate::Present);
        assert!(is_lost(&verdict(&lines, Some((4, "b")))));
    }

    #[test]
    fn later_writes_are_not_losses_but_stale_ones_are() {
        let value =
            |run: char, sequence: u64| format!("{}.3.{sequence}.ab", run.to_string().repeat(16));
        let lines = [line(&value('a', 7), Some(5)), line(&value('a', 9), Some(8))];
        // Written later by the same run, by another run, or manually.
        for later in [value('a', 10), value('b', 1), "by hand".to_owned()] {
            assert_eq!(verdict(&lines, Some((11, &later))), Fate::Overwritten, "{later}");
        }
        for stale in [7, 8] {
            assert!(is_lost(&verdict(&lines, Some((11, &value('a', stale))))), "{stale}");
        }
    }

    #[test]
    fn a_ledger_whose_last_line_is_cut_short_can_be_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("acked");
        let whole = r#"{"op":"put","key":"k","value":"a","index":5}"#;
        std::fs::write(&path, format!("{whole}\n{}", &whole[..20])).expect("written");
        assert_eq!(read(&path).expect("one line").acknowledged, 1);
        std::fs::write(&path, format!("{}\n{whole}", &whole[..20])).expect("written");
        assert!(read(&path).is_err(), "what is cut short in the middle is damage");
    }
}
