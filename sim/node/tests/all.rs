//! One seed of the node simulator, and checks of the sources that it runs.
#![expect(clippy::disallowed_methods, reason = "the tests read sources")]

mod common;

use common::files;
use holdfast_sim_node::{Source, generated_methods, run};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Its neighbours take longer.
const SHORT_SEED: u64 = 3;

#[test]
fn one_seed_keeps_every_property() {
    let run = run(&Source::Seed(SHORT_SEED));
    assert_eq!(run.violation, None);
    assert!(!run.calls.is_empty());
}

/// The public methods of the service that are not requests, and what they do instead.
const PLUMBING: &[(&str, &str)] = &[
    ("new", "constructs the service"),
    ("authenticate", "precedes every generated call"),
    ("admission", "precedes every generated write and barrier"),
    ("audit_request", "precedes every generated call"),
    ("audit_denied_key", "logs a request that a protocol has rejected"),
    ("next_steps", "is the list whose first step next_step returns"),
    ("pursue_change", "is change_member for a command that has been answered before"),
    ("recheck", "repeats the authentication of a request"),
    ("check_votes", "is a probe that the checker of membership calls"),
    ("metrics", "lends the counters to a protocol"),
    ("bodies_kib", "lends a memory limit to a protocol"),
    ("revision_skips", "lends the translation of revisions to a protocol"),
    ("identity", "returns a constant of the process"),
    ("timeout", "returns a setting"),
    ("trusts_loopback", "returns a setting"),
    ("advertised_url", "returns a setting"),
    ("stream_contact_timeout", "returns a setting"),
];

#[test]
fn every_method_of_the_service_has_a_generator() {
    let sources = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../net/service/src"));
    let code: String = sources.iter().map(|it| fs::read_to_string(it).expect("a file")).collect();
    let blocks = code.split("\nimpl").filter_map(|it| it.split_once("\n}")?.0.split_once('\n'));
    let public: BTreeSet<_> = blocks
        .filter(|(head, _)| head.ends_with(" Service {") || head.ends_with("::Service {"))
        .flat_map(|(_, block)| block.lines())
        .filter_map(|line| line.strip_prefix("    pub ")?.split_once("fn "))
        .filter_map(|(_, signature)| signature.split(['(', '<']).next())
        .collect();
    let mut listed = BTreeSet::from_iter(generated_methods());
    for (method, reason) in PLUMBING {
        assert!(listed.insert(method), "{method} is generated, but exempt because it {reason}");
    }
    let (missing, unknown) = (&public - &listed, &listed - &public);
    assert!(unknown.is_empty(), "the service has no methods {unknown:?}");
    assert!(missing.is_empty(), "no family of calls generates {missing:?}");
}

/// These would make runs differ without failing them.
#[test]
fn simulated_code_reads_no_real_clock_and_makes_no_unseeded_choice() {
    // The simulator has no TLS, traces or schema checks, and its inboxes never block.
    const OUTSIDE: [&str; 5] = ["/tls/", "/traces/", "/schema/", "tests.rs", "handle/inbox.rs"];
    let net = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../net");
    let crates = ["embed", "host", "node", "service", "server", "client", "."];
    for path in crates.iter().flat_map(|name| files(&net.join(name).join("src"))) {
        let text = fs::read_to_string(&path).expect("a source file");
        let (code, name) =
            (text.split("mod tests {").next().unwrap_or_default(), path.to_string_lossy());
        if OUTSIDE.iter().any(|part| name.contains(part)) {
            continue;
        }
        for call in ["Instant::now", "SystemTime::now", ".elapsed()"] {
            assert!(!code.contains(call), "{name} calls {call}; use holdfast_env::clock");
        }
        let is_biased =
            |rest: &str| rest.trim_start_matches(['\n', ' ', '/']).starts_with("biased;");
        assert!(
            code.split("select! {").skip(1).all(is_biased),
            "{name} has a select! without `biased;`"
        );
    }
}
