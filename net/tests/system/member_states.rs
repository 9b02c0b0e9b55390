//! Whatever state one member is in, every kind of client that knows the other members succeeds.

use crate::common::etcd_client::*;
use crate::common::history::enable;
use crate::common::watches::lines;
use crate::common::{
    Cluster, address, binary_after, done, eventually, holdfast, http, kill, stdout, wait_not_ready,
};
use crate::prerequisite;
use holdfast_client::{Client, Level};
use holdfast_log::RealDisk;
use holdfast_log::home::fence;
use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use std::fs;
use std::os::unix::fs::FileExt;
use std::process::Command;

/// A busy machine must not cause an election, which can leave a write in doubt.
const CALM: [&str; 2] = ["--election-min-ms=2000", "--election-max-ms=3000"];
const FOREVER_MS: i64 = 3_600_000;
const WRITES: i64 = 3;

/// A state, whether n3 certainly sends writes elsewhere in it, and how n3 gets there from the previous state.
type State = (&'static str, bool, fn(&mut Cluster));

const STATES: [State; 10] = [
    ("stalled", false, |trio| {
        restart(trio, &[]);
        trio.ready(2);
        http(trio.port + 2, "PUT", "/v1/kv/filler", b"");
        delay_syncs(trio, FOREVER_MS);
        http(trio.port, "PUT", "/v1/kv/filler", b"");
        eventually("n3 is impaired although it passes a barrier", || {
            let read = http(trio.port + 2, "GET", "/v1/kv/filler?level=linearizable", b"");
            impairment(trio).filter(|_| read.0 == 200)
        });
    }),
    ("stopping", true, |trio| {
        kill(trio.node(2).pid(), Signal::TERM);
        wait_not_ready(trio.port + 2, &["stopping"]);
    }),
    ("starting", true, |trio| {
        restart(trio, &[]);
        wait_not_ready(trio.port + 2, &["opening its files"]);
    }),
    ("full", true, |trio| {
        delay_syncs(trio, 0);
        restart(trio, &[]);
        trio.ready(2);
        let (pid, limit) = (Pid::from_child(&trio.node(2).child), Some(1));
        prlimit(Some(pid), Resource::Fsize, Rlimit { current: limit, maximum: limit })
            .expect("a child");
        write_until_impaired(trio);
    }),
    ("cut-off", true, |trio| {
        let file = trio.dir.join("token");
        fs::write(&file, "a-token-that-the-other-members-do-not-have").expect("written");
        restart(trio, &[&format!("--peer-token-file={}", file.display())]);
        wait_not_ready(trio.port + 2, &["no leader"]);
    }),
    ("fenced", true, |trio| {
        trio.kill(2);
        fence(&RealDisk::open(trio.data(2)).expect("a directory"), "a test").expect("written");
        restart(trio, &[]);
        wait_not_ready(trio.port + 2, &["fenced"]);
    }),
    ("empty", true, |trio| {
        trio.wipe(2);
        restart(trio, &[]);
        wait_not_ready(trio.port + 2, &["under another member id"]);
    }),
    ("learner", false, |trio| {
        trio.cluster(0, &["forget", "n3", "--yes"]);
        trio.cluster(0, &["join", "n3", "--learner"]);
        trio.ready(2);
    }),
    ("removed", false, |trio| {
        // It exits after its last sync.
        delay_syncs(trio, 500);
        trio.cluster(0, &["leave", "n3", "--yes"]);
        trio.node(2).wait_for_line("its removal", |line| line.contains("was removed from"));
    }),
    ("displaced", true, |trio| {
        trio.wipe(2);
        delay_syncs(trio, 0);
        let [image, data] =
            [trio.dir.join("image"), trio.data(2)].map(|it| it.display().to_string());
        trio.must(&["export", &image]);
        done(&holdfast(&["import", &image, "--name", "n3", "--data-dir", &data]));
        restart(trio, &[]);
        wait_not_ready(trio.port + 2, &["serves nothing"]);
    }),
];

fn restart(trio: &mut Cluster, flags: &[&str]) {
    trio.nodes[2] = None;
    let mut sh = binary_after("trap '' XFSZ; ");
    sh.env("LD_PRELOAD", trio.dir.join("shim.so")).env("CHAOS_SHIM", trio.dir.join("delay"));
    trio.start(2, sh, &[&CALM, flags].concat());
}

fn delay_syncs(trio: &Cluster, ms: i64) {
    let file = fs::File::options().write(true).open(trio.dir.join("delay")).expect("it exists");
    file.write_all_at(&(ms * 1000).to_ne_bytes(), 0).expect("written");
}

fn write_until_impaired(trio: &Cluster) {
    eventually("n3 reports that it is impaired", || {
        http(trio.port, "PUT", "/v1/kv/filler", b"");
        impairment(trio)
    });
}

fn impairment(trio: &Cluster) -> Option<String> {
    let mut head = lines(trio.port + 2, "GET /livez", "").take_while(|line| !line.is_empty());
    head.find(|line| line.starts_with("holdfast-impaired"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_state_of_one_member_fails_a_request_or_repeats_a_write() {
    if ["cc", "etcdctl"].iter().any(|name| Command::new(name).arg("--help").output().is_err()) {
        return prerequisite::missing("cc and etcdctl", "install gcc and etcd-client");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &CALM);
    let shim = concat!(env!("CARGO_MANIFEST_DIR"), "/chaos/src/shim.c");
    let flags = ["-shared", "-fPIC", "-o", "shim.so", shim, "-ldl"];
    done(&Command::new("cc").current_dir(&trio.dir).args(flags).output().expect("it runs"));
    fs::write(trio.dir.join("delay"), [0; 16]).expect("written");
    enable(trio.port);
    trio.cluster(0, &["transfer", "n1"]);
    let endpoints = [2, 0, 1].map(|node| address(trio.port + node));
    let list = endpoints.join(",");
    let cli = |args: &[&str]| holdfast(&[args, &["--endpoint", &list]].concat());
    let etcdctl = |args: &[&str]| {
        done(
            &Command::new("etcdctl")
                .args(["--endpoints", &list])
                .args(args)
                .output()
                .expect("it runs"),
        )
    };
    for (state, redirects, enter) in STATES {
        println!("n3 is {state}");
        enter(&mut trio);
        for _ in 0..WRITES {
            etcdctl(&["put", state, "etcdctl"]);
            assert!(etcdctl(&["get", state]).contains("etcdctl"));
        }
        // etcdctl chooses its first member at random.
        if redirects {
            let go = Grpc::connect(trio.port + 2).await.with("client-api-version", "3.5");
            for method in ["KV/Put", "Lock/Unlock", "Auth/Authenticate"] {
                let error = go.error(method, pb(state)).await;
                assert_eq!(error, "14 there is no connection available", "{method}");
            }
        }

        let client = Client::new(&endpoints).expect("endpoints");
        client.put(state, "rust").await.expect("written");
        assert!(client.get(state, Level::Linearizable).await.expect("read").is_some());

        done(&cli(&["kv", "put", state, "cli"]));
        assert_eq!(done(&cli(&["kv", "get", state, "--linearizable"])).trim(), "cli");
        let status = stdout(&cli(&["status", "--json"]));
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        assert_eq!(status["leader"], "n1", "{status}");

        let stored = Grpc::connect(trio.port).await.ok("KV/Range", pb(state)).await;
        let version = stored.get(range::KVS).int(kv::VERSION);
        assert_eq!(version, WRITES + 2, "the version counts the writes");
    }
}
