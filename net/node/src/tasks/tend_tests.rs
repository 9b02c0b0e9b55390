//! Automatic replacement and placement passes on whole nodes.

use super::*;
use crate::config::Settings;
use crate::node::passes::Pass;
use crate::node::rules::{Rules, replace_key};
use crate::store;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{MemberId, Micros};
use holdfast_controller::passes::Earlier;
use holdfast_controller::records::Codec;
use holdfast_controller::{Context, Event, Step};
use holdfast_env::process::Process;
use holdfast_env::{self as env, clock};
use holdfast_fsm::Command;
use holdfast_sim_node::testbed::{Child, Testbed, block_on};
use holdfast_socket::transport::Listener;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::rc::Rc;
use tokio::sync::oneshot;

const DEADLINE: Duration = Duration::from_secs(60);
const SILENCE_S: u64 = 600;

/// The duty with an altered observation: after its first step, `lost` has been silent for long enough.
struct FastForward {
    duty: AutoMembership,
    lost: MemberId,
    skipped: Micros,
}

impl Duty for FastForward {
    type Request = Request;
    type Response = ();
    const POLL: Micros = AutoMembership::POLL;

    fn step(&mut self, event: Event<()>, cx: &mut Context<'_>) -> Step<Request> {
        let mut observed = cx.observed.clone();
        observed.now += std::mem::replace(&mut self.skipped, SILENCE_S * 1_000_000);
        let lost = observed.progress.iter_mut().filter(|peer| peer.member == self.lost);
        lost.for_each(|peer| peer.silent = None);
        let mut cx = Context { observed: &observed, view: cx.view, notices: Vec::new() };
        self.duty.step(event, &mut cx)
    }
}

/// A node in a process of its own, so that its connections end with it.
struct Machine {
    node: Arc<Node>,
    peer: SocketAddr,
    process: Rc<Child>,
}

impl Machine {
    /// Starts an empty node, which bootstraps a cluster or waits to join that of `first`.
    fn start(dir: &Path, name: &str, first: Option<&Self>) -> Self {
        let listener = block_on(Listener::bind((Ipv4Addr::LOCALHOST, 0).into()));
        let listener = listener.expect("a free port");
        let peer = listener.local_addr().expect("bound");
        let (state, n1) = first.map_or(("new", peer), |first| ("existing", first.peer));
        let text = format!(
            "name = '{name}'\npeer_addr = '{peer}'\ncluster_state = '{state}'\nsegment_bytes = 65536\n\
             initial_members = [{{ name = 'n1', peer = '{n1}' }}]"
        );
        let settings: Settings = toml::from_str(&text).expect("settings");
        let home = tempfile::tempdir_in(dir).expect("a directory").keep();
        let config = Settings { data_dir: Some(home), ..settings }.validate().expect("valid");
        let (report, started) = oneshot::channel();
        let process = Child::spawn(Process::default(), async move {
            let running = Node::builder(config).start_on(listener).expect("started");
            assert!(report.send(Arc::clone(&running.node)).is_ok());
            running.join().await.expect("an orderly end");
            0
        });
        Self { node: block_on(started).expect("started"), peer, process }
    }

    fn member(&self) -> MemberId {
        self.node.member()
    }

    fn end(self) {
        self.node.stop();
        assert_eq!(self.process.wait(), Some(0));
    }

    fn replica(&self) -> ReplicaStatus {
        until(|| self.node.published().replica.clone())
    }

    fn fulfil(&self, request: &MembershipRequest) {
        until(|| {
            let end = block_on(self.node.fulfil(request.clone(), TIMEOUT));
            matches!(end, MembershipOutcome::Done { .. }).then_some(())
        });
    }

    /// Returns the change that a fresh instance of the duty requests in its first poll.
    fn change(&self, lost: MemberId) -> Option<Change> {
        let duty = FastForward { duty: AutoMembership::default(), lost, skipped: 0 };
        let mut runner = Runner::new(&self.node, duty);
        block_on(runner.run());
        runner.respond(());
        match block_on(runner.run()).expect("the node runs") {
            Request::Change(change) => Some(change),
            Request::PreferLeaders(_) => None,
        }
    }
}

fn until<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let started = clock::instant();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(clock::since(started) < DEADLINE, "not within {DEADLINE:?}");
        block_on(env::sleep(Duration::from_millis(20)));
    }
}

#[test]
fn two_lost_members_are_replaced_in_turn() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let n1 = Machine::start(dir.path(), "n1", None);
    let empty = |name| Machine::start(dir.path(), name, Some(&n1));
    let [n2, n3] = ["n2", "n3"].map(|name| {
        let machine = empty(name);
        n1.fulfil(&MembershipRequest::Join { name: name.into(), votes: true });
        machine
    });
    let node = &n1.node;
    let rules = Rules { replace_after_s: Some(SILENCE_S), ..Rules::default() }.encode();
    assert!(block_on(replace_key(node, Rules::KEY.into(), None, rules.into())));
    let is_connected =
        |member| node.peers().known_peers().get(&member).is_some_and(|peer| peer.connections > 0);

    let (lost, new_n3) = (n3.member(), empty("n3"));
    until(|| is_connected(new_n3.member()).then_some(()));
    assert_eq!(n1.change(lost), None, "it is silent, but still running");
    n3.end();
    until(|| {
        if let Some(change) = n1.change(lost) {
            block_on(request_change(node, change, &LogLimiter::default()));
        }
        let members = n1.replica().membership;
        (members.is_voter(new_n3.member()) && !members.is_voter(lost)).then_some(())
    });

    let (lost, new_n2) = (n2.member(), empty("n2"));
    until(|| is_connected(new_n2.member()).then_some(()));
    n2.end();
    until(|| (!is_connected(lost) && n1.replica().membership.outgoing.is_empty()).then_some(()));
    assert_eq!(until(|| n1.change(lost)), Change::Replace { name: "n2".into(), lost });
    n1.fulfil(&MembershipRequest::Replace { name: "n2".into(), by: "n2".into() });
    [new_n2, new_n3, n1].into_iter().for_each(Machine::end);
}

#[test]
fn pass_of_a_deposed_leader_does_not_reach_its_successor() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let n1 = Machine::start(dir.path(), "n1", None);
    let n2 = Machine::start(dir.path(), "n2", Some(&n1));
    n1.fulfil(&MembershipRequest::Join { name: "n2".into(), votes: true });
    let (node, command) = (&n1.node, Command::KvDelete { key: "k".into() });
    let pass = Pass::start(node, n1.replica().hard.term);
    let propose = || {
        block_on(store::propose_in(
            node,
            &pass,
            &holdfast_controller::Proposal::Command(command.clone()),
            None,
        ))
    };
    propose().expect("it leads the term");
    until(|| {
        block_on(node.transfer(n2.member(), TIMEOUT));
        n1.replica().leader.filter(|leader| *leader == n2.member())
    });
    assert_eq!(propose().expect_err("the term has ended").may_commit, Some(false));
    let drain = node.passes().mark();
    assert_eq!(node.passes().before(drain), Earlier::Running);
    drop(pass);
    until(|| (node.passes().before(drain) == Earlier::Settled).then_some(()));
    [n1, n2].into_iter().for_each(Machine::end);
}
