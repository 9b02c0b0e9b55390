//! The offline comparison of two states.

use crate::common::{Dev, Testbed, holdfast, http, stdout};

#[test]
fn two_states_are_compared_row_by_row() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let image = |name: &str| dir.path().join(name).to_str().expect("UTF-8").to_owned();
    let (one, other) = (image("one.image"), image("other.image"));
    let put = |key: &str, value: &[u8]| http(dev.http, "PUT", &format!("/v1/kv/{key}"), value).0;
    assert_eq!([put("same", b"s"), put("changed", b"before")], [200; 2]);
    assert!(dev.run(&["export", &one]).status.success());
    assert_eq!(put("changed", b"\x1b[31mafter"), 200);
    assert!(dev.run(&["export", &other]).status.success());
    let same = holdfast(&["snapshot", "inspect", &one, "--diff", &one]);
    assert!(same.status.success() && stdout(&same).contains("the same rows"), "{}", stdout(&same));
    let differ = holdfast(&["snapshot", "inspect", &one, "--diff", &other]);
    let text = stdout(&differ);
    assert_eq!(differ.status.code(), Some(1), "{text}");
    assert!(text.contains("kv changed") && text.contains("before"), "{text}");
    assert!(!text.contains("kv same") && !text.contains('\x1b'), "{text}");
    dev.stop();
}
