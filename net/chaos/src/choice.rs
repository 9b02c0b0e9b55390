//! Which faults this machine allows.

use crate::failure::Failure;
use crate::plan::Kind;
use crate::shim::Shim;
use crate::tools::find;
use std::path::Path;

/// The faults of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) kinds: Vec<Kind>,
    /// Those that this machine does not allow, and why.
    pub(crate) left_out: Vec<(Kind, &'static str)>,
    /// The nodes need the [shim](crate::shim).
    pub(crate) shim: bool,
}

/// Why there can be no such fault here.
fn lacking(kind: Kind, loopback: bool) -> Option<&'static str> {
    match kind {
        Kind::Isolate | Kind::OneWay | Kind::Bridge | Kind::Delay | Kind::Loss if loopback => {
            Some("the nodes have no network of their own")
        }
        Kind::FullDisk if loopback => Some("the nodes have no disks of their own"),
        Kind::Delay if find("vde_switch").is_none() || find("wirefilter").is_none() => {
            Some("it needs vde_switch and wirefilter (Debian: vde-switch, vde-wirefilter)")
        }
        Kind::Delay if !Path::new("/dev/net/tun").exists() => Some("there is no /dev/net/tun"),
        Kind::SlowDisk | Kind::Clock if !Shim::possible() => Some("it needs a C compiler, as `cc`"),
        _ => None,
    }
}

/// Those that were `wanted`, each of which must be possible; or all that are possible.
pub(crate) fn choose(wanted: &[Kind], loopback: bool) -> Result<Choice, Failure> {
    let all = if wanted.is_empty() { Kind::usual() } else { wanted.to_vec() };
    let mut choice = Choice::default();
    for kind in all {
        match lacking(kind, loopback) {
            None if kind == Kind::Upgrade => {
                let why = "--older adds upgrades automatically; leave them out of --faults";
                return Err(Failure::Usage(why.to_owned()));
            }
            None => choice.kinds.push(kind),
            Some(why) if wanted.is_empty() => choice.left_out.push((kind, why)),
            Some(why) => {
                let name = kind.name();
                return Err(Failure::Environment(format!("{name} is not possible here: {why}")));
            }
        }
    }
    choice.shim = choice.kinds.iter().any(|kind| matches!(kind, Kind::SlowDisk | Kind::Clock));
    Ok(choice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_possible_is_left_out_unless_somebody_wants_it() {
        let choice = choose(&[], true).expect("some are possible");
        assert!(choice.kinds.contains(&Kind::Kill) && !choice.kinds.contains(&Kind::Loss));
        assert!(choice.left_out.iter().any(|(kind, _)| *kind == Kind::FullDisk));
        let refused = choose(&[Kind::Kill, Kind::Bridge], true).expect_err("no network");
        assert!(refused.to_string().starts_with("bridge is not possible here"), "{refused}");
        assert_eq!(choose(&[Kind::Upgrade], false).map_err(|e| e.status()), Err(2));
        assert_eq!(choose(&[Kind::Pause], true).expect("possible").kinds, [Kind::Pause]);
    }
}
