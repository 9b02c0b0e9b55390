//! Who is connected, and what is said of those who are not admitted.

use super::session::{Met, Standing};
use super::{PeerEvent, Shared, has_cluster};
use holdfast_consensus::MemberId;
use holdfast_consensus::handshake::{Hello, NEWEST_PROTOCOL};
use std::sync::{Arc, PoisonError};

impl Shared {
    /// Says once that a peer runs an older build, and forgets it when the peer is upgraded.
    pub(super) fn note_build(&self, peer: &Hello) {
        let Hello { name, build, protocol, .. } = peer;
        let subject = format!("{name} (build)");
        if *protocol == NEWEST_PROTOCOL {
            return self.said.over(&subject);
        }
        let text = format!(
            "peer {name} runs an older build ({build}, protocol {protocol}) and is sent only \
             messages that it supports"
        );
        if self.said.is_news(&subject, &text) {
            tracing::info!(peer = %name, "{text}");
        }
    }

    /// Notes a connection with a peer; the guard's drop notes its end. An empty process that no
    /// configuration lists is told of in the log and otherwise left out of account.
    pub(super) fn arrived(self: &Arc<Self>, met: &Met) -> Presence {
        let (me, hello) = (self.me(), &met.peer);
        let is_current = self.learn(met);
        // Under a subject of its own: complaints about the member of that name are other news.
        let subject = format!("{} (empty)", hello.name);
        match stranger(&me, hello) {
            Some(text) if self.said.is_news(&subject, &text) => tracing::warn!("{text}"),
            Some(_) => {}
            None => self.said.over(&subject),
        }
        let listed = me.membership.names.contains_key(&hello.member);
        let admitted = met.standing == Standing::Admitted && is_current;
        let known = admitted || listed || !has_cluster(&me);
        self.seen.write().unwrap_or_else(PoisonError::into_inner).arrived(hello, known);
        (self.deliver)(PeerEvent::Hello(Box::new(hello.clone())));
        let (name, member) = (hello.name.clone(), hello.member);
        Presence { shared: Arc::clone(self), name, member, is_current }
    }
}

/// What to say of an empty process that presents itself to a member: `None` if it is one of those
/// that the configuration lists, as while a cluster forms.
fn stranger(me: &Hello, peer: &Hello) -> Option<String> {
    if !has_cluster(me) || has_cluster(peer) || me.membership.names.is_empty() {
        return None;
    }
    let Hello { name, member, http, .. } = peer;
    if me.membership.names.contains_key(member) {
        return None;
    }
    let known = me.membership.names.iter().find(|(_, n)| *n == name);
    Some(match known {
        Some((known, _)) => format!(
            "an empty process calls itself {name} (member id {member}, {http}), but {name} is \
             member {known}: it is kept out. If the data directory of {name} was lost or \
             emptied, put it back; if that is not possible, run `holdfast cluster replace \
             {name}`"
        ),
        None => format!(
            "an empty process calls itself {name} (member id {member}, {http}), and this \
             cluster has no such member: it is waiting; add it with `holdfast cluster join \
             {name}`"
        ),
    })
}

/// Lives as long as a connection with a peer that has presented itself.
pub(super) struct Presence {
    shared: Arc<Shared>,
    name: String,
    member: MemberId,
    /// False if another member bears its name by now.
    pub(super) is_current: bool,
}

impl Drop for Presence {
    fn drop(&mut self) {
        let is_member = self.shared.me().membership.names.contains_key(&self.member);
        let mut met = self.shared.acquaintances.write().unwrap_or_else(PoisonError::into_inner);
        met.gone(self.member, is_member);
        drop(met);
        let members = self.shared.me().membership.names;
        let is_known = members.is_empty() || members.values().any(|name| *name == self.name);
        if let Some(peer) = self.shared.peer(&self.name).filter(|_| !is_known) {
            self.shared.part_with(peer);
        }
        let last = {
            let mut seen = self.shared.seen.write().unwrap_or_else(PoisonError::into_inner);
            seen.gone(&self.name, self.member)
        };
        if last {
            (self.shared.deliver)(PeerEvent::Gone(self.name.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::samples;
    use holdfast_consensus::Membership;

    /// Of a member of a cluster of three.
    fn hello(name: &str, member: u64, cluster: u128) -> Hello {
        let voters = ["n1", "n2", "n3"].map(str::to_owned);
        let voters = (1..=3).map(MemberId).zip(voters);
        let hello =
            Hello { http: "http://127.0.0.1:9".into(), ..samples::hello(name, member, cluster) };
        if cluster == 0 {
            return hello;
        }
        Hello { membership: Membership::of_voters(voters), ..hello }
    }

    #[test]
    fn only_an_empty_process_that_no_configuration_lists_is_a_stranger() {
        let me = hello("n1", 1, 7);
        let text = stranger(&me, &hello("n2", 9, 0)).expect("an emptied directory");
        for part in ["n2", &MemberId(9).to_string(), &MemberId(2).to_string(), "put it back"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        let text = stranger(&me, &hello("n4", 9, 0)).expect("an unknown name");
        assert!(text.contains("no such member"), "{text}");
        // The members of a cluster that forms, and everybody as seen by an empty node.
        assert_eq!(stranger(&me, &hello("n2", 2, 0)), None);
        assert_eq!(stranger(&me, &hello("n2", 2, 7)), None);
        assert_eq!(stranger(&hello("n1", 1, 0), &hello("n2", 9, 0)), None);
    }
}
