//! openraft, which has no core apart from its tasks: all of them on a runtime of one thread, calling each other.

use super::{Cluster, MEMBERS, Outcome, Work, place};
use bytes::Bytes;
use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    AnyError, BasicNode, Config, EntryPayload, LogState, Raft, RaftLogReader, RaftNetwork,
    RaftNetworkFactory, RaftSnapshotBuilder, Snapshot, SnapshotMeta, SnapshotPolicy, StorageError,
    StorageIOError, StoredMembership, Vote,
};
use std::collections::BTreeSet;
use std::io::Cursor;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

openraft::declare_raft_types!(Types: D = Bytes, R = ());

type Entry = openraft::Entry<Types>;
type LogId = openraft::LogId<u64>;
type Stored<T> = Result<T, StorageError<u64>>;
type Answered<T, E = RaftError<u64>> = Result<T, RPCError<u64, BasicNode, E>>;

const PATIENCE: Option<Duration> = Some(Duration::from_secs(10));

pub(super) struct Three {
    members: Vec<Raft<Types>>,
    stores: [Store; 3],
    runtime: Runtime,
}

impl Cluster for Three {
    fn elected() -> Outcome<Self> {
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let (stores, network) = (<[Store; 3]>::default(), Network::default());
        // As with the others, no clock ticks and no snapshot is taken.
        let snapshot_policy = SnapshotPolicy::Never;
        let config = Arc::new(Config { enable_tick: false, snapshot_policy, ..Config::default() });
        let mut members = Vec::new();
        for (id, store) in MEMBERS.into_iter().zip(&stores) {
            let (config, network) = (Arc::clone(&config), network.clone());
            members.push(runtime.block_on(Raft::new(
                id,
                config,
                network,
                store.clone(),
                store.clone(),
            ))?);
        }
        network.0.get_or_init(|| members.clone());
        runtime.block_on(members[0].initialize(BTreeSet::from(MEMBERS)))?;
        runtime.block_on(applied(&members, 1))?;
        Ok(Self { members, stores, runtime })
    }

    fn commit(&mut self, work: Work) -> Outcome<[usize; 3]> {
        self.runtime.block_on(async {
            let (mut answers, mut last) = (Vec::new(), 0);
            for _ in 0..work.batches {
                for command in work.commands() {
                    answers.push(self.members[0].client_write_ff(command).await?);
                }
                for answer in answers.drain(..) {
                    last = answer.await??.log_id.index;
                }
            }
            applied(&self.members, last).await
        })?;
        Ok(self.stores.each_ref().map(|store| store.held().read))
    }
}

async fn applied(members: &[Raft<Types>], index: u64) -> Outcome<()> {
    for member in members {
        member.wait(PATIENCE).applied_index_at_least(Some(index), "applied").await?;
    }
    Ok(())
}

#[derive(Clone, Default)]
struct Network(Arc<OnceLock<Vec<Raft<Types>>>>);

struct Link(u64, Raft<Types>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &BasicNode) -> Link {
        Link(to, self.0.get().expect("all are there before one campaigns")[place(to)].clone())
    }
}

impl RaftNetwork<Types> for Link {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answered<AppendEntriesResponse<u64>> {
        Ok(self.1.append_entries(request).await.map_err(|e| RemoteError::new(self.0, e))?)
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Answered<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        Ok(self.1.install_snapshot(request).await.map_err(|e| RemoteError::new(self.0, e))?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Answered<VoteResponse<u64>> {
        Ok(self.1.vote(request).await.map_err(|e| RemoteError::new(self.0, e))?)
    }
}

/// Log and state machine of a member.
#[derive(Clone, Default)]
struct Store(Arc<Mutex<Held>>);

#[derive(Default)]
struct Held {
    vote: Option<Vote<u64>>,
    /// By index.
    log: Vec<Entry>,
    applied: Option<LogId>,
    membership: StoredMembership<u64, BasicNode>,
    read: usize,
}

impl Store {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn no_snapshots() -> StorageError<u64> {
    StorageIOError::write(AnyError::error("this measurement takes no snapshots")).into()
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Stored<Vec<Entry>> {
        let first = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let held = self.held();
        let from = held.log.iter().skip(first as usize);
        Ok(from.take_while(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let last_log_id = self.held().log.last().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        self.held().vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(self.held().vote)
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        flushed: LogFlushed<Types>,
    ) -> Stored<()> {
        self.held().log.extend(entries);
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Stored<()> {
        self.held().log.truncate(from.index as usize);
        Ok(())
    }

    async fn purge(&mut self, _: LogId) -> Stored<()> {
        Err(no_snapshots())
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        Err(no_snapshots())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Stored<(Option<LogId>, StoredMembership<u64, BasicNode>)> {
        let held = self.held();
        Ok((held.applied, held.membership.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry>>(&mut self, entries: I) -> Stored<Vec<()>> {
        let mut held = self.held();
        let apply = |entry: Entry| {
            held.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => held.read += command.len(),
                EntryPayload::Membership(m) => {
                    held.membership = StoredMembership::new(held.applied, m)
                }
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Err(no_snapshots())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, BasicNode>,
        _: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        Err(no_snapshots())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(None)
    }
}
