//! Replacement by the rules, on whole nodes. Only the silence of the lost member is made up.

use super::*;
use crate::config::Settings;
use crate::node::Running;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

const PATIENCE: Duration = Duration::from_secs(60);
const SILENCE: Duration = Duration::from_secs(600);

/// A node with threads of its own, so that its connections end with it.
struct Machine {
    running: Running,
    peer: SocketAddr,
    runtime: Runtime,
}

impl Machine {
    /// Starts an empty node: the first one, or one that knows where that is.
    fn start(dir: &Path, name: &str, first: Option<&Self>) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
        let listener = listener.expect("a free port");
        let peer = listener.local_addr().expect("bound");
        let (state, n1) = first.map_or(("new", peer), |first| ("existing", first.peer));
        // The test speaks to the first node, which must not lose its lead on a busy machine.
        let text = format!(
            "name = '{name}'\npeer_addr = '{peer}'\ncluster_state = '{state}'\nsegment_bytes = 65536\n\
             election_min_ms = 600\ninitial_members = [{{ name = 'n1', peer = '{n1}' }}]"
        );
        let settings: Settings = toml::from_str(&text).expect("settings");
        let home = tempfile::tempdir_in(dir).expect("a directory").keep();
        let config = Settings { data_dir: Some(home), ..settings }.validate().expect("valid");
        let running = runtime
            .block_on(async { crate::node::Node::builder(config).start(listener) })
            .expect("started");
        Self { running, peer, runtime }
    }

    fn member(&self) -> MemberId {
        self.running.node.member()
    }

    fn end(self) {
        self.running.node.stop();
        self.runtime.block_on(self.running.join()).expect("an orderly end");
    }

    fn replica(&self) -> ReplicaStatus {
        until(|| self.running.node.published().replica.clone())
    }

    fn fulfil(&self, wish: &MembershipRequest) {
        until(|| {
            let end = self.runtime.block_on(self.running.node.fulfil(wish.clone(), WITHIN));
            matches!(end, MembershipOutcome::Done { .. }).then_some(())
        });
    }

    /// What this leader would do if `lost` had been silent for long, knowing only what its store holds.
    fn task(&self, rules: &Rules, lost: MemberId) -> (Option<Task>, LastReplaced) {
        let node = &self.running.node;
        self.runtime.block_on(node.barrier(WITHIN));
        let (_, last) = self.runtime.block_on(look(node, LastReplaced::default())).expect("runs");
        let mut replica = self.replica();
        let peer = replica.peers.iter_mut().filter(|peer| peer.member == lost);
        peer.for_each(|peer| peer.silent = None);
        (task(node, rules, &replica, &last, SILENCE, &Said::default()), last)
    }
}

fn until<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(begun.elapsed() < PATIENCE, "not within {PATIENCE:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_lost_member_is_replaced_by_itself_and_a_second_one_within_the_hour_only_on_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let n1 = Machine::start(dir.path(), "n1", None);
    let empty = |name| Machine::start(dir.path(), name, Some(&n1));
    let [n2, n3] = ["n2", "n3"].map(|name| {
        let machine = empty(name);
        n1.fulfil(&MembershipRequest::Join { name: name.into(), votes: true });
        machine
    });
    let rules = Rules { replace_after_s: Some(SILENCE.as_secs()), ..Rules::default() };
    let waits = |machine: &Machine| {
        let met = n1.running.node.peers().acquaintances();
        met.get(&machine.member()).filter(|met| met.connections > 0).map(drop)
    };

    let (lost, new_n3) = (n3.member(), empty("n3"));
    until(|| waits(&new_n3));
    assert_eq!(n1.task(&rules, lost).0, None, "it is silent, and still runs");
    n3.end();
    until(|| {
        if let (Some(task), last) = n1.task(&rules, lost) {
            n1.runtime.block_on(carry_out(&n1.running.node, task, &last, &Said::default()));
        }
        let members = n1.replica().membership;
        (members.is_voter(new_n3.member()) && !members.is_voter(lost)).then_some(())
    });

    let (lost, new_n2) = (n2.member(), empty("n2"));
    until(|| waits(&new_n2));
    n2.end();
    // Only the record of the first replacement stands in the way.
    until(|| {
        let mut replica = n1.replica();
        replica.peers.iter_mut().filter(|p| p.member == lost).for_each(|p| p.silent = None);
        let (none, said) = (LastReplaced::default(), Said::default());
        task(&n1.running.node, &rules, &replica, &none, SILENCE, &said)
    });
    assert_eq!(n1.task(&rules, lost).0, None, "twice in an hour");
    n1.fulfil(&MembershipRequest::Replace { name: "n2".into(), by: "n2".into() });
    [new_n2, new_n3, n1].into_iter().for_each(Machine::end);
}
