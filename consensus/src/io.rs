//! The core's inputs, effects and configuration.

use crate::damage::CorruptEntry;
use crate::entries::Entries;
use crate::event::Event;
use crate::fault::{LogFault, Refusal};
use crate::message::{Message, SendLane};
use crate::types::{
    Body, Entry, FetchId, HardState, Index, LogId, MemberId, Micros, Recovered, Seq, SnapshotMeta,
    Term, Ticket, TransferId,
};
use bytes::Bytes;

/// One batch of log writes, performed in this order: truncate, append, hard state. It is identified
/// only by its sequence number, because the same (term, index) can be written twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// The batch's sequence number.
    pub seq: Seq,
    /// Truncate the log from this index before appending.
    pub truncate_from: Option<Index>,
    /// Entries that follow the (truncated) log without a gap.
    pub append: Entries,
    /// The hard state from here on, if it changed.
    pub hard: Option<HardState>,
}

impl Persist {
    /// True if the batch contains a client command, as opposed to only empty or configuration
    /// entries.
    #[must_use]
    pub fn has_commands(&self) -> bool {
        self.append.iter().any(|e| matches!(e.body, Body::Command(_)))
    }
}

/// An input to the core.
#[derive(Debug)]
pub enum Input {
    /// [`next_deadline`](crate::core::Core::next_deadline) has passed.
    Wake,
    /// A message from a peer: authenticated by the transport and bounded by the decoder.
    Message {
        /// The sender.
        from: MemberId,
        /// The message.
        message: Message,
    },
    /// A peer's host refused a reconnection after a reset. This is a hint for pre-vote and never
    /// affects safety.
    PeerReset {
        /// The peer.
        peer: MemberId,
    },
    /// Commands to append, if this replica leads.
    Propose {
        /// The commands, each with the ticket under which its log position is reported.
        batch: Vec<(Ticket, Bytes)>,
    },
    /// Like [`Input::Propose`], for commands that free space. They are accepted even when disks are
    /// full.
    Free {
        /// The commands, each with the ticket under which its log position is reported.
        batch: Vec<(Ticket, Bytes)>,
    },
    /// Requests a read index (dissertation 6.4).
    ReadIndex {
        /// The request id.
        ticket: Ticket,
        /// The deadline.
        deadline: Micros,
    },
    /// Every persist with a sequence number up to `through` is on stable storage.
    Persisted {
        /// Highest such number.
        through: Seq,
    },
    /// A persist failed and poisoned the log. No write from `at` onwards is durable, or will become
    /// durable under its old sequence number. The driver has dropped every queued persist and reset
    /// from `at` onwards. After [`Input::Reopened`], the core reissues the writes it still needs.
    /// `at` may be beyond the last issued number if some other log write failed.
    PersistFailed {
        /// The first failed sequence number.
        at: Seq,
        /// The fault.
        fault: LogFault,
    },
    /// The log was reopened after [`Input::PersistFailed`] and durably ends at `last` with `hard`.
    /// The core persists any later entries again from memory.
    Reopened {
        /// Durable end of the log.
        last: LogId,
        /// Durable hard state.
        hard: HardState,
        /// Entries that are corrupt.
        corrupt: Vec<CorruptEntry>,
    },
    /// A persist ran out of space and wrote nothing. The driver has dropped it, all later persists
    /// and resets, and any pending repair. The core immediately reissues the writes it still needs.
    NoSpace {
        /// The log as it is on disk, whether or not it was truncated.
        log: Box<Recovered>,
    },
    /// Reports whether the log has space for another command. The core accepts none until it does.
    Room {
        /// False from a write that ran out of space until space is reported again.
        has: bool,
    },
    /// A read found corrupt entries. Contains everything known about them.
    Damaged {
        /// The corrupt entries, ascending.
        corrupt: Vec<CorruptEntry>,
    },
    /// The write requested by [`Effect::Repair`] has finished.
    Repaired {
        /// The repaired indexes. Empty if the repair was rejected.
        filled: Vec<Index>,
    },
    /// Entries that [`Effect::Fetch`] asked for.
    Fetched {
        /// The request id.
        fetch: FetchId,
        /// The entries, or why there are none.
        entries: Result<Entries, LogFault>,
    },
    /// The state machine has applied up to here.
    Applied {
        /// Last applied index.
        through: Index,
    },
    /// A snapshot was published and verified.
    Snapshotted {
        /// Its metadata.
        meta: SnapshotMeta,
    },
    /// The log discarded the entries before `first`.
    Compacted {
        /// First index still stored.
        first: Index,
    },
    /// An outgoing snapshot transfer ended.
    TransferEnded {
        /// The transfer id.
        transfer: TransferId,
        /// True if the follower has the snapshot.
        ok: bool,
    },
    /// The snapshot announced by [`Effect::Expect`] is verified, published and durable. The core
    /// checks that it is still needed and responds with [`Effect::Reset`].
    SnapshotReceived {
        /// Its metadata.
        meta: SnapshotMeta,
    },
    /// A snapshot that [`Effect::Expect`] asked for will not come; the leader will offer again.
    SnapshotAborted {
        /// The transfer.
        transfer: TransferId,
    },
    /// The log cannot allocate the next spare segment, or can again.
    Headroom {
        /// True while it cannot.
        low: bool,
    },
    /// Transfers leadership to this voter, if this replica is the leader. The voter is told to
    /// campaign as soon as it has the whole log, within about one election timeout. Proposals are
    /// rejected meanwhile, unless the voter does not keep up with the log.
    Transfer {
        /// The voter.
        to: MemberId,
    },
}

/// An action that the host must perform.
///
/// Effects may be performed immediately and in any order, except that persists and resets must stay
/// in FIFO order. The core withholds votes and acknowledgements until the persist they depend on is
/// durable, so a host cannot acknowledge too early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Make this batch durable.
    Persist(Persist),
    /// Durably set the log's base to the end of a received snapshot. Resets share the FIFO order of
    /// persists and also complete with [`Input::Persisted`]. Once the reset is durable, the driver
    /// restores the state machine from the snapshot before applying any later entry.
    Reset {
        /// The write's sequence number, from the same sequence as persists.
        seq: Seq,
        /// The snapshot's metadata.
        meta: SnapshotMeta,
        /// The expected last entry afterwards: `meta.last`, or the end of the suffix that is
        /// retained because the entry at `meta.last` matches. The log must agree.
        last: LogId,
    },
    /// Replace corrupt entries with these copies from other members. Completes with
    /// [`Input::Repaired`], [`Input::PersistFailed`] or [`Input::NoSpace`]. At most one repair is
    /// in flight. Repairs are not ordered with persists, because the log skips entries that are no
    /// longer corrupt.
    Repair {
        /// The entries, ascending.
        entries: Vec<Entry>,
    },
    /// Send a message.
    Send {
        /// The receiver.
        to: MemberId,
        /// The message.
        message: Message,
        /// The message's priority class.
        lane: SendLane,
    },
    /// Read entries older than the cached tail from the log.
    Fetch {
        /// The request id.
        fetch: FetchId,
        /// The follower that needs the entries. Reads for one peer never wait for those of another.
        peer: MemberId,
        /// First index.
        from: Index,
        /// Last index, inclusive.
        to: Index,
        /// Stop after this weight (but return at least one entry).
        max_bytes: usize,
    },
    /// Entries up to here are committed. Monotone.
    Commit {
        /// The last committed entry.
        through: LogId,
    },
    /// A proposal was appended to the log. Its index and term determine its outcome.
    Accepted {
        /// The proposal.
        ticket: Ticket,
        /// Its index and term.
        at: LogId,
    },
    /// A proposal or read was rejected without entering the log, so it is certainly not committed.
    Refused {
        /// The proposal or read.
        ticket: Ticket,
        /// The reason.
        why: Refusal,
    },
    /// Proposals from this index onwards were truncated locally. Their outcome is unknown, because
    /// another member may still have them and commit them.
    Lost {
        /// The first truncated index.
        from: Index,
    },
    /// A read may be served once the replica has applied `index`.
    ReadAt {
        /// The read.
        ticket: Ticket,
        /// The index.
        index: Index,
    },
    /// Send a snapshot to a peer: offer it, then its chunks.
    Ship {
        /// The transfer id.
        transfer: TransferId,
        /// The receiver.
        to: MemberId,
        /// The leader's term, for the offer and the chunks.
        term: Term,
        /// The snapshot's metadata.
        meta: SnapshotMeta,
    },
    /// Stop an outgoing transfer (the peer was found not to need it, or leadership ended).
    StopShip {
        /// The transfer id.
        transfer: TransferId,
    },
    /// Get ready to receive a snapshot.
    Expect {
        /// The transfer id.
        transfer: TransferId,
        /// The sender.
        from: MemberId,
        /// The sender's term.
        term: Term,
        /// The snapshot's metadata.
        meta: SnapshotMeta,
    },
    /// Report an event.
    Observe(Event),
    /// This replica must stop. It has sent no incorrect result.
    Stop(crate::fault::StopReason),
}

/// Settings of the core. All times in microseconds, all sizes in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoreConfig {
    /// This member.
    pub member: MemberId,
    /// Shortest election timeout. Both timeouts double while elections fail, and then shrink again.
    pub election_min: Micros,
    /// Longest election timeout (exclusive).
    pub election_max: Micros,
    /// Heartbeat interval.
    pub heartbeat: Micros,
    /// The maximum number of bytes of entries in one append.
    pub append_bytes: usize,
    /// The maximum number of bytes of entries in flight to one peer.
    pub window_bytes: usize,
    /// The maximum number of appends with entries in flight to one peer.
    pub window_messages: usize,
    /// The maximum number of bytes of entries that the leader holds uncommitted; beyond it callers
    /// get `Busy`.
    pub uncommitted_bytes: usize,
    /// The maximum number of bytes of durable entries kept in memory for followers and the applier.
    pub cache_bytes: usize,
    /// Largest command.
    pub command_bytes: usize,
    /// The maximum number of reads waiting for confirmation.
    pub reads: usize,
    /// A write counts as stalled after four times the 99th percentile of the write latency or after
    /// this time, whichever is shorter, but never before an election timeout. A leader steps down for
    /// a stalled write if another voter has made its entries durable in a quarter of the time.
    ///
    /// A replica also transfers leadership if it applies no committed entry for this long, or for an
    /// election timeout if that is longer.
    pub write_stall: Micros,
}

impl CoreConfig {
    /// The defaults for a member: heartbeats every 50 ms, elections after 150 to 300 ms.
    #[must_use]
    pub const fn new(member: MemberId) -> Self {
        Self {
            member,
            election_min: 150_000,
            election_max: 300_000,
            heartbeat: 50_000,
            append_bytes: 1 << 20,
            window_bytes: 8 << 20,
            window_messages: 64,
            uncommitted_bytes: 64 << 20,
            cache_bytes: 16 << 20,
            command_bytes: 1 << 20,
            reads: 65_536,
            write_stall: 2_000_000,
        }
    }
}
