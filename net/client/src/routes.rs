//! The connections that stand, and who leads.

use crate::link::Link;
use holdfast_consensus::{ClusterId, MemberId, Term};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use tokio::sync::watch;

/// Where a call goes.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum To {
    /// The leader; while it is unknown or out of reach, any node, which passes the call on.
    Leader,
    /// The first endpoint that is there.
    Nearest,
    /// The usable connection at this position, counted in a circle.
    Nth(usize),
}

#[derive(Default)]
struct Table {
    /// By the place of the endpoint in the list.
    links: BTreeMap<usize, Arc<Link>>,
    /// The newest term of which a leader was named, or that has none.
    term: Term,
    leader: MemberId,
    cluster: Option<ClusterId>,
    /// What was last wrong with each endpoint that has no connection.
    faults: BTreeMap<usize, String>,
}

/// Shared by the calls, which look here for a connection, and the endpoints, which keep theirs up to date.
pub(crate) struct Routes {
    table: RwLock<Table>,
    /// Counts the changes.
    changed: watch::Sender<u64>,
    /// A leader to which there was no connection when it was named.
    unknown: watch::Sender<MemberId>,
    /// A call has nobody left to ask.
    starved: watch::Sender<()>,
}

impl Routes {
    pub(crate) fn new() -> Self {
        let (changed, unknown) = (watch::Sender::new(0), watch::Sender::new(MemberId::default()));
        Self { table: RwLock::default(), changed, unknown, starved: watch::Sender::new(()) }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let result = change(&mut self.table.write().unwrap_or_else(PoisonError::into_inner));
        self.changed.send_modify(|changes| *changes += 1);
        result
    }

    fn read<T>(&self, read: impl FnOnce(&Table) -> T) -> T {
        read(&self.table.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// A connection for a call, but for `not`, which has just failed, if there is another one.
    pub(crate) fn pick(&self, to: To, not: Option<MemberId>) -> Option<Arc<Link>> {
        self.read(|table| {
            let good = |link: &&Arc<Link>| Some(link.node.member) != not && !link.is_out();
            let leader = || {
                let mut links = table.links.values().filter(good);
                links.find(|link| link.node.member == table.leader)
            };
            let led = match to {
                To::Leader => leader(),
                To::Nearest => None,
                To::Nth(n) => {
                    table.links.values().filter(good).cycle().nth(n % table.links.len().max(1))
                }
            };
            let any = || table.links.values().find(good).or_else(|| table.links.values().next());
            led.or_else(any).cloned()
        })
    }

    /// Takes a connection in; an endpoint of another cluster than the first one is refused, since its
    /// answers are about other data.
    pub(crate) fn joined(&self, endpoint: usize, link: Arc<Link>) -> Result<(), String> {
        self.change(|table| {
            let cluster = *table.cluster.get_or_insert(link.node.cluster);
            if cluster != link.node.cluster {
                let why = format!(
                    "it belongs to cluster {}, and the endpoints before it to {cluster}",
                    link.node.cluster
                );
                table.faults.insert(endpoint, why.clone());
                return Err(why);
            }
            table.faults.remove(&endpoint);
            table.links.insert(endpoint, link);
            Ok(())
        })
    }

    /// An endpoint has no connection any more, or could not be reached.
    pub(crate) fn left(&self, endpoint: usize, why: String) {
        self.change(|table| {
            table.links.remove(&endpoint);
            table.faults.insert(endpoint, why);
        });
    }

    /// A node says who leads in its term. A node that was left behind names nobody, or a leader of the past:
    /// the newest term counts, and in it the member that was named.
    pub(crate) fn leads(&self, term: Term, leader: MemberId) {
        let is_news = |table: &Table| {
            let named = term == table.term && table.leader == MemberId::default();
            term > table.term || (named && leader != MemberId::default())
        };
        // Nearly always it is none, and nobody needs to wait.
        let changed = self.read(is_news)
            && self.change(|table| {
                let news = is_news(table);
                if news {
                    (table.term, table.leader) = (term, leader);
                }
                news
            });
        if changed && leader != MemberId::default() && !self.has(leader) {
            self.unknown.send_replace(leader);
        }
    }

    /// True if there is a connection to the member.
    pub(crate) fn has(&self, member: MemberId) -> bool {
        self.read(|table| table.links.values().any(|link| link.node.member == member))
    }

    /// True if this member is known to lead, or nobody else could be asked.
    pub(crate) fn best(&self, member: MemberId) -> bool {
        self.is_leader(member) || self.is_alone()
    }

    pub(crate) fn is_leader(&self, member: MemberId) -> bool {
        self.read(|table| table.leader == member)
    }

    /// Returns once another member than this one has begun to lead, and can be asked.
    pub(crate) async fn overtaken(&self, member: MemberId) {
        let mut changes = self.watch();
        let mut before = self.read(|table| (table.term, table.leader));
        while changes.changed().await.is_ok() {
            let (term, leader) = self.read(|table| (table.term, table.leader));
            if before.0 == Term::default() {
                // The first leader that a client hears of is no change.
                before = (term, leader);
            } else if (term, leader) != before && leader != member && self.has(leader) {
                return;
            }
        }
    }

    /// True if there are no two connections to choose from.
    pub(crate) fn is_alone(&self) -> bool {
        self.read(|table| table.links.len() < 2)
    }

    /// A call got nowhere. If there is no other connection to try, endpoints that only pause out of courtesy dial.
    pub(crate) fn want_another(&self) {
        if self.is_alone() {
            self.starved.send_replace(());
        }
    }

    /// Told from now on whenever a call has nobody left to ask.
    pub(crate) fn starved(&self) -> watch::Receiver<()> {
        self.starved.subscribe()
    }

    /// Told of leaders to which there is no connection.
    pub(crate) fn strangers(&self) -> watch::Receiver<MemberId> {
        self.unknown.subscribe()
    }

    /// Told of every change from now on.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// What is wrong with the endpoints, in one line.
    pub(crate) fn faults(&self, names: &[String]) -> String {
        let faults = self.read(|table| table.faults.clone());
        let said = faults.iter().map(|(at, why)| match names.get(*at) {
            Some(name) => format!("{name}: {why}"),
            None => why.clone(),
        });
        let said: Vec<_> = said.collect();
        match said.is_empty() {
            true if self.read(|table| table.links.is_empty()) => "no connection yet".to_owned(),
            true => "connected, but no answer came in time".to_owned(),
            false => said.join("; "),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_was_left_behind_does_not_hide_the_leader() {
        let routes = Routes::new();
        let leader = || routes.read(|table| table.leader.0);
        for (term, member, then) in [
            (3, 0, 0),
            (3, 2, 2),
            // Cut off from its peers, a node knows of nobody in the same term.
            (3, 0, 2),
            (2, 1, 2),
            (4, 0, 0),
            (3, 2, 0),
            (4, 3, 3),
        ] {
            routes.leads(Term(term), MemberId(member));
            assert_eq!(leader(), then, "term {term}, member {member}");
        }
    }
}
