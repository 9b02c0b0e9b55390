//! Rejects peers that run a release before the previous one.
//!
//! Invariant: no connection carries messages to or from such a peer. The rest of the code relies on that, and has no
//! fallback for what those releases lack. Their data still opens.

use super::fault::PeerFault;
use holdfast_consensus::handshake::Hello;
use semver::Version;

/// The previous release. Each release raises this, and deletes the code that only older peers have needed.
pub(super) const OLDEST_PEER: Version = Version::new(0, 2, 0);

/// Checks the version in a hello, because the releases before `OLDEST_PEER` announce the same capabilities as it does.
/// A later release is accepted, and decides for itself whether this one is too old.
pub(super) fn check(peer: &Hello) -> Result<(), PeerFault> {
    if is_accepted(&peer.build) {
        return Ok(());
    }
    Err(PeerFault::OldRelease { name: peer.name.clone(), build: peer.build.clone() })
}

/// True if a member that announces this build can connect.
#[must_use]
pub fn is_accepted(build: &str) -> bool {
    // The label of an application follows the version as build metadata, which has no precedence.
    Version::parse(build).is_ok_and(|version| version.cmp_precedence(&OLDEST_PEER).is_ge())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::samples::hello;

    #[test]
    fn only_the_previous_release_and_later_ones_are_accepted() {
        let cases = [
            ("0.1.0", false),
            ("0.1.6", false),
            ("0.1.6+0a1b2c3d.00000000000000ff", false),
            ("0.1.10", false),
            ("", false),
            ("0.2.0", true),
            ("0.2.0+0a1b2c3d.00000000000000ff", true),
            ("0.10.0", true),
            (env!("CARGO_PKG_VERSION"), true),
            ("1.0.0-rc.1", true),
        ];
        for (build, is_accepted) in cases {
            let peer = Hello { build: build.to_owned(), ..hello("n2", 2, 7) };
            assert_eq!(check(&peer).is_ok(), is_accepted, "{build}");
        }
    }
}
