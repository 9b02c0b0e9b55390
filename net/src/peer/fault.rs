//! What can go wrong on a peer connection.

pub use crate::said::Said;
use crate::tls::NoTls;
use holdfast_consensus::ClusterId;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::handshake::{HelloRefusal, NEWEST_PROTOCOL, PROTOCOL_VERSION};
use holdfast_consensus::wire::FrameError;
use std::io;
use thiserror::Error;

/// Why a peer connection ended or was refused.
#[derive(Debug, Error)]
pub enum PeerFault {
    /// The socket failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A frame cannot be accepted.
    #[error("{0}; the connection was closed")]
    Frame(#[from] FrameError),
    /// A handshake value does not decode.
    #[error("{0}; the connection was closed")]
    Codec(#[from] CodecError),
    /// A handshake frame that is longer than any handshake.
    #[error("handshake frame of {0} bytes; is the address a peer port of this version?")]
    LongHandshake(usize),
    /// The other side did not answer in time.
    #[error("no answer within {0} ms")]
    Timeout(u64),
    /// The other side sent something else than the protocol wants here.
    #[error("protocol error: expected {0}; the connection was closed")]
    Unexpected(&'static str),
    /// The token was not proved.
    #[error("the peer token differs: give every node the same peer_token_file (or none)")]
    Unproved,
    /// The other side speaks another protocol version.
    #[error(
        "the peer speaks protocol {theirs}, this build {PROTOCOL_VERSION} to {NEWEST_PROTOCOL}: upgrade the older one"
    )]
    Protocol {
        /// Its version.
        theirs: u16,
    },
    /// The handshake says that the two may not talk.
    #[error("{}", sentence(.0))]
    Refused(HelloRefusal),
    /// The other side says that the two may not talk; its sentence is about this node.
    #[error("the peer refuses this node: {}", sentence(.0))]
    RefusedByPeer(HelloRefusal),
    /// The address is another node's.
    #[error(
        "the node at {address} calls itself {found}, but initial_members says {wanted}: correct the address of {wanted}"
    )]
    WrongName {
        /// The address that was dialled.
        address: String,
        /// Who answered.
        found: String,
        /// Who was expected.
        wanted: String,
    },
    /// A message frame of another cluster, epoch or member than the handshake named.
    #[error(
        "frame of cluster {theirs} on a connection of cluster {ours}: the connection was closed"
    )]
    WrongCluster {
        /// In the frame.
        theirs: ClusterId,
        /// Ours.
        ours: ClusterId,
    },
    /// A message frame with ids that the handshake did not name.
    #[error("frame with a foreign {0}: the connection was closed")]
    WrongIds(&'static str),
    /// The peer takes messages that want an answer, and none comes.
    #[error("no answer to anything for {0} ms; the connection is made anew")]
    Silent(u64),
    /// A name was not looked up in time, and was never looked up before.
    #[error("the name is not resolved within {0} ms")]
    Lookup(u64),
    /// Nobody said where the peer is.
    #[error(
        "no address of it is known, and it has not dialled this node: add it to initial_members"
    )]
    NoAddress,
    /// The peer closed the connection.
    #[error("closed by the peer")]
    Closed,
}

fn sentence(refusal: &HelloRefusal) -> String {
    super::twins::told(refusal).unwrap_or_else(|| refusal.to_string())
}

impl PeerFault {
    /// What to do about it, where the sentence itself does not say so.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match self {
            // The sentence says it.
            Self::Io(e) if NoTls::is_in(e) => "",
            Self::Io(e) if e.kind() == io::ErrorKind::ConnectionRefused => {
                "; start it, or correct its address in initial_members if it is elsewhere"
            }
            Self::Io(_) | Self::Timeout(_) | Self::Lookup(_) => {
                "; look whether it runs and the network lets its port through, or correct its address in initial_members"
            }
            // The port for clients answers in frames, too.
            Self::Codec(_) => {
                "; if that address is the one for HTTP, give the one for peers in initial_members"
            }
            Self::Refused(HelloRefusal::Epoch { .. })
            | Self::RefusedByPeer(HelloRefusal::Epoch { .. }) => {
                "; the one that was left behind starts again with an empty data_dir, and joins"
            }
            _ => "",
        }
    }

    /// True if nobody listens there: the host is up, and the process is not.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Io(e) if e.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// A stable lower-case word for `peer_rejected_total`, or `None` for the ordinary ends of a
    /// connection that reject nobody.
    #[must_use]
    pub fn reason(&self) -> Option<&'static str> {
        Some(match self {
            Self::Io(e) if NoTls::is_in(e) => "tls",
            Self::Io(_)
            | Self::Closed
            | Self::Timeout(_)
            | Self::Silent(_)
            | Self::Lookup(_)
            | Self::NoAddress => return None,
            Self::Frame(FrameError::Version { .. }) => "frame_version",
            Self::Frame(_) | Self::Codec(_) | Self::LongHandshake(_) | Self::Unexpected(_) => {
                "frame"
            }
            Self::Unproved => "token",
            Self::Protocol { .. } => "protocol",
            Self::WrongName { .. } => "name",
            Self::WrongCluster { .. } => "cluster",
            Self::WrongIds(_) => "identity",
            Self::Refused(refusal) | Self::RefusedByPeer(refusal) => match refusal {
                HelloRefusal::Protocol { .. } => "protocol",
                HelloRefusal::Cluster { .. } => "cluster",
                HelloRefusal::Epoch { .. } => "epoch",
                HelloRefusal::Stranger { .. } => "stranger",
                HelloRefusal::Myself { .. } => "duplicate",
                HelloRefusal::Empty { .. } => "empty",
            },
        })
    }
}
