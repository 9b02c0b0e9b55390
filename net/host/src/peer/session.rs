//! The two sides of the handshake, on any stream.
//!
//! A connection speaks the protocol that its dialler opens it with. A listener that does not know
//! that version names its own newest one and closes; the dialler then comes back with that.

use super::auth::{Nonces, Side, Token, fresh_nonce, prove, verify};
use super::envelope::{Envelope, Verdict, WireLane};
use super::fault::PeerFault;
use super::frames::{read_envelope, write_envelope};
use super::twins::Process;
use holdfast_consensus::handshake::{Hello, HelloRefusal, NEWEST_PROTOCOL, admit, speaks};
use holdfast_consensus::wire::{Introduction, decode_introduction, encode_introduction};
use tokio::io::{AsyncRead, AsyncWrite};

/// How a handshake ended well.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// Messages may flow.
    Admitted,
    /// One of the two has no cluster yet: the connection stays open as a sign of life.
    Waiting,
}

/// What a handshake found.
#[derive(Clone, Debug)]
pub(super) struct Met {
    /// This node as it presented itself, in the protocol of the connection.
    pub(super) me: Hello,
    /// The other side.
    pub(super) peer: Hello,
    /// What the other side says beside its hello.
    pub(super) said: Introduction,
    /// Whether messages may flow.
    pub(super) standing: Standing,
    /// What the connection is for.
    pub(super) lane: WireLane,
}

/// What this side shows of itself.
#[derive(Clone, Debug)]
pub(super) struct Papers<'a> {
    pub(super) token: Option<&'a Token>,
    pub(super) me: Hello,
    pub(super) said: Introduction,
}

/// What both sides think of each other. Keeps: no message flows unless [`admit`] holds here.
fn judge(me: &Hello, peer: &Hello) -> Result<Standing, HelloRefusal> {
    match admit(me, peer) {
        Ok(()) => Ok(Standing::Admitted),
        Err(HelloRefusal::Empty { .. }) => Ok(Standing::Waiting),
        Err(refusal) => Err(refusal),
    }
}

fn hello_envelope(
    papers: &Papers<'_>,
    side: Side,
    nonces: &Nonces,
    lane: WireLane,
) -> Result<Envelope, PeerFault> {
    let hello = encode_introduction(&papers.me, &papers.said)?;
    Ok(Envelope::Hello { proof: prove(papers.token, side, nonces, &hello), hello, lane })
}

/// The side that dialled; it speaks the protocol that its hello names.
pub(super) async fn dialer<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    papers: Papers<'_>,
    lane: WireLane,
) -> Result<Met, PeerFault> {
    let (token, protocol) = (papers.token, papers.me.protocol);
    let nonce = fresh_nonce()?;
    write_envelope(stream, &Envelope::Open { protocol, nonce }).await?;
    let listener = match read_envelope(stream).await? {
        Envelope::Challenge { nonce } => nonce,
        other => return Err(refusal_in(other, "a challenge")),
    };
    let nonces = Nonces { dialer: nonce, listener };
    let proof = prove(token, Side::Dialer, &nonces, b"");
    write_envelope(stream, &Envelope::Prove { proof }).await?;
    let (peer, said) = match read_envelope(stream).await? {
        Envelope::Hello { proof, hello, .. } => {
            if !verify(token, Side::Listener, &nonces, &hello, &proof) {
                return Err(PeerFault::Unproved);
            }
            decode_introduction(protocol, &hello)?
        }
        other => return Err(refusal_in(other, "a hello")),
    };
    write_envelope(stream, &hello_envelope(&papers, Side::Dialer, &nonces, lane)?).await?;
    let me = papers.me;
    let theirs = match read_envelope(stream).await? {
        Envelope::Verdict(Verdict::Admitted) => Standing::Admitted,
        Envelope::Verdict(Verdict::Waiting) => Standing::Waiting,
        // Our own judgement names the peer and the remedy from this side; theirs names us.
        other => {
            judge(&me, &peer).map_err(PeerFault::Refused)?;
            return Err(refusal_in(other, "a verdict"));
        }
    };
    let standing = judge(&me, &peer).map_err(PeerFault::Refused)?;
    // Both looked at the same two hellos, so they agree unless a build is at fault.
    if standing != theirs {
        return Err(PeerFault::Unexpected("the same verdict"));
    }
    Ok(Met { me, peer, said, standing, lane })
}

fn refusal_in(envelope: Envelope, wanted: &'static str) -> PeerFault {
    match envelope {
        Envelope::Verdict(Verdict::Unproved) => PeerFault::Unproved,
        Envelope::Verdict(Verdict::Protocol { ours }) => PeerFault::Protocol { theirs: ours },
        Envelope::Verdict(Verdict::Refused(refusal)) => PeerFault::RefusedByPeer(refusal),
        _ => PeerFault::Unexpected(wanted),
    }
}

/// The side that accepted; it speaks the protocol of the dialler. `objection` has the last word on whoever would be
/// admitted.
pub(super) async fn listener<
    'a,
    S: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = Option<HelloRefusal>>,
>(
    stream: &mut S,
    token: Option<&Token>,
    papers: impl Fn() -> Papers<'a>,
    objection: impl FnOnce(Process) -> F,
) -> Result<Met, PeerFault> {
    let (protocol, dialer) = match read_envelope(stream).await? {
        Envelope::Open { protocol, nonce } if speaks(protocol) => (protocol, nonce),
        Envelope::Open { protocol, .. } => {
            let verdict = Verdict::Protocol { ours: NEWEST_PROTOCOL };
            write_envelope(stream, &Envelope::Verdict(verdict)).await?;
            return Err(PeerFault::Protocol { theirs: protocol });
        }
        _ => return Err(PeerFault::Unexpected("an opening")),
    };
    let nonce = fresh_nonce()?;
    write_envelope(stream, &Envelope::Challenge { nonce }).await?;
    let nonces = Nonces { dialer, listener: nonce };
    match read_envelope(stream).await? {
        Envelope::Prove { proof } if verify(token, Side::Dialer, &nonces, b"", &proof) => {}
        Envelope::Prove { .. } => return unproved(stream).await,
        _ => return Err(PeerFault::Unexpected("a proof")),
    }
    let mut papers = papers();
    papers.me.protocol = protocol;
    let mine = hello_envelope(&papers, Side::Listener, &nonces, WireLane::Urgent)?;
    write_envelope(stream, &mine).await?;
    let ((peer, said), lane) = match read_envelope(stream).await? {
        Envelope::Hello { proof, hello, lane } => {
            if !verify(token, Side::Dialer, &nonces, &hello, &proof) {
                return unproved(stream).await;
            }
            (decode_introduction(protocol, &hello)?, lane)
        }
        _ => return Err(PeerFault::Unexpected("a hello")),
    };
    let me = papers.me;
    let judged = match judge(&me, &peer) {
        Ok(Standing::Admitted) => {
            objection(Process::of(&peer, &said)).await.map_or(Ok(Standing::Admitted), Err)
        }
        other => other,
    };
    let standing = match judged {
        Ok(standing) => standing,
        Err(refusal) => {
            let verdict = Verdict::Refused(said.understands.hello_refusal(refusal.clone(), &peer));
            write_envelope(stream, &Envelope::Verdict(verdict)).await?;
            return Err(PeerFault::Refused(refusal));
        }
    };
    let verdict = match standing {
        Standing::Admitted => Verdict::Admitted,
        Standing::Waiting => Verdict::Waiting,
    };
    write_envelope(stream, &Envelope::Verdict(verdict)).await?;
    Ok(Met { me, peer, said, standing, lane })
}

async fn unproved<S: AsyncRead + AsyncWrite + Unpin, T>(stream: &mut S) -> Result<T, PeerFault> {
    write_envelope(stream, &Envelope::Verdict(Verdict::Unproved)).await?;
    Err(PeerFault::Unproved)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::samples::hello;

    type Ends = (Result<Met, PeerFault>, Result<Met, PeerFault>);

    fn papers(token: Option<&Token>, me: Hello) -> Papers<'_> {
        Papers { token, me, said: Introduction::default() }
    }

    async fn meet(a: Hello, token_a: Option<&str>, b: Hello, token_b: Option<&str>) -> Ends {
        let parse = |t: Option<&str>| t.map(|t| Token::parse(t).expect("long enough"));
        let (token_a, token_b) = (parse(token_a), parse(token_b));
        let (mut near, mut far) = tokio::io::duplex(1 << 16);
        let dial = async move {
            let end = dialer(&mut near, papers(token_a.as_ref(), a), WireLane::Bulk).await;
            drop(near);
            end
        };
        let accept = async move {
            let token = token_b.as_ref();
            listener(&mut far, token, || papers(token, b.clone()), |_| async { None }).await
        };
        tokio::join!(dial, accept)
    }

    const LONG: &str = "0123456789abcdef0123456789abcdef";
    const OTHER: &str = "fedcba9876543210fedcba9876543210";

    #[tokio::test]
    async fn members_of_one_cluster_meet_with_and_without_a_token() {
        for token in [None, Some(LONG)] {
            let (a, b) = meet(hello("a", 1, 9), token, hello("b", 2, 9), token).await;
            let met = a.expect("dialler is content");
            assert_eq!((met.peer.name.as_str(), met.standing), ("b", Standing::Admitted));
            let met = b.expect("listener is content");
            assert_eq!((met.peer.name.as_str(), met.standing), ("a", Standing::Admitted));
            assert_eq!(met.lane, WireLane::Bulk);
        }
    }

    #[tokio::test]
    async fn another_token_or_none_is_refused_on_both_sides() {
        for (x, y) in [(Some(LONG), Some(OTHER)), (None, Some(LONG)), (Some(LONG), None)] {
            let (a, b) = meet(hello("a", 1, 9), x, hello("b", 2, 9), y).await;
            assert!(matches!(a, Err(PeerFault::Unproved)), "{a:?}");
            assert!(matches!(b, Err(PeerFault::Unproved)), "{b:?}");
        }
    }

    #[tokio::test]
    async fn another_cluster_is_refused_and_an_empty_member_waits() {
        let (a, b) = meet(hello("a", 1, 9), None, hello("b", 2, 8), None).await;
        let cluster = |f: &PeerFault| f.reason() == Some("cluster");
        assert!(a.as_ref().is_err_and(cluster), "{a:?}");
        assert!(b.as_ref().is_err_and(cluster), "{b:?}");

        let (a, b) = meet(hello("a", 1, 0), None, hello("b", 2, 8), None).await;
        assert_eq!(a.expect("waits").standing, Standing::Waiting);
        assert_eq!(b.expect("waits").standing, Standing::Waiting);
    }
}
