//! Concurrent commands whose node dies.

use crate::common::{Dev, eventually, holdfast, kill, stderr, stdout};
use rustix::process::Signal;

#[test]
fn commands_keep_writing_when_their_node_dies() {
    let (_dir, dev) = Dev::temporary(3, &[]);
    let (_, pid, leader) = dev.leader();
    let put = |n: u32| {
        let args = dev.args(leader, &["kv", "put", &format!("k{n}"), "v", "--timeout", "30"]);
        holdfast(&args.iter().map(String::as_str).collect::<Vec<_>>())
    };
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4)
            .map(|w| {
                scope.spawn({
                    let put = &put;
                    move || [4 * w, 4 * w + 1, 4 * w + 2].map(put)
                })
            })
            .collect();
        eventually("a first write", || {
            Some(()).filter(|()| dev.run(&["kv", "get", "k0"]).status.success())
        });
        kill(pid, Signal::KILL);
        for output in writers.into_iter().flat_map(|writer| writer.join().expect("it writes")) {
            assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
        }
    });
    dev.stop();
}
