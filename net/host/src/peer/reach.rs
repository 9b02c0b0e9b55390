//! What to say of members that are not reached, and of a list that differs from the members in the log.

use crate::peer::PeerAddress;
use holdfast_consensus::Membership;

/// What to add to a sentence that says for whom this node waits: who was dialled in vain, where, what the
/// system said, and what to do. Empty if everybody was reached.
pub(crate) fn missed(missed: &[String]) -> String {
    if missed.is_empty() {
        return String::new();
    }
    format!(
        "; not reached: {}; start what is down, or correct its address in initial_members",
        missed.join("; ")
    )
}

/// What to say if `initial_members` (names only) and the members in the log differ. The log counts: the
/// list forms a cluster and gives addresses. `None` if they name the same.
pub(crate) fn difference(
    listed: &[&str],
    me: &str,
    members: &Membership,
    known: &[PeerAddress],
) -> Option<String> {
    let names: Vec<&str> = members.names.values().map(String::as_str).collect();
    if names.is_empty() || (listed.is_empty() && names == [me]) {
        return None;
    }
    let mut parts = Vec::new();
    let strangers: Vec<&str> = listed.iter().copied().filter(|n| !names.contains(n)).collect();
    if !strangers.is_empty() {
        parts.push(format!(
            "it lists {}, which the log does not list and this node does not connect to",
            strangers.join(", ")
        ));
    }
    for name in names.iter().filter(|name| **name != me && !listed.contains(name)) {
        parts.push(match known.iter().find(|at| at.name == **name) {
            Some(at) => format!("it omits {name}, last seen at {}", at.address),
            None => {
                format!("it omits {name}, whose address is unknown until it connects to this node")
            }
        });
    }
    if parts.is_empty() {
        return None;
    }
    Some(format!(
        "initial_members differs from the members in the log ({}), which take precedence: {}",
        names.join(", "),
        parts.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::MemberId;

    fn three() -> Membership {
        Membership::of_voters((1..=3).map(|i| (MemberId(i), format!("n{i}"))))
    }

    #[test]
    fn a_list_that_differs_from_the_log_is_told_by_name_and_key() {
        let known = [PeerAddress { name: "n2".into(), address: "10.0.0.2:7700".into() }];
        let said = |listed: &[&str]| difference(listed, "n1", &three(), &known);
        assert_eq!(said(&["n3", "n1", "n2"]), None);
        let left_out = said(&[]).expect("it lists nobody");
        for part in ["initial_members", "n2, last seen at 10.0.0.2:7700", "omits n3, whose"] {
            assert!(left_out.contains(part), "{part}: {left_out}");
        }
        let more = said(&["n1", "n2", "n3", "n4"]).expect("it lists one too many");
        assert!(more.contains("lists n4") && !more.contains("omits"), "{more}");
        // Nothing to compare with yet, and a node alone that needs no list.
        assert_eq!(difference(&["n1"], "n1", &Membership::default(), &[]), None);
        let alone = Membership::of_voters([(MemberId(1), "n1".into())]);
        assert_eq!(difference(&[], "n1", &alone, &[]), None);
    }

    #[test]
    fn who_waits_says_where_it_dialled_and_what_the_system_said() {
        assert_eq!(missed(&[]), "");
        let text = missed(&["n2 at 10.0.0.2:7700: Connection refused".into()]);
        assert!(text.contains("n2 at 10.0.0.2:7700: Connection refused"), "{text}");
        assert!(text.contains("initial_members"), "{text}");
    }
}
