//! A write wakes only the streams of etcd's API that watch its keys.

use crate::common::etcd_client::*;
use crate::common::{Dev, Testbed, block_on};
use futures_util::future::join_all;
use holdfast_env::clock;

const STREAMS: u64 = 100;

/// Opens a stream with a watcher for each key. Their ids count from zero.
async fn watch_all(client: &Grpc, keys: &[&str]) -> Responses {
    let requests = keys.iter().flat_map(|key| watch::CREATE.of(pb(key)).framed());
    let mut responses = client.open("Watch/Watch", Vec::from_iter(requests)).await;
    for _ in keys {
        assert_eq!(responses.next().await.int(watch::CREATED), 1);
    }
    responses
}

async fn next_revision(stream: &mut Responses) -> i64 {
    stream.next().await.get(watch::EVENTS).get(event::KV).int(kv::MOD_REVISION)
}

#[test]
fn a_put_between_the_keys_of_a_stream_does_not_wake_it() {
    let testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    block_on(async {
        let client = Grpc::connect(dev.http).await;
        let polls_of_a_put = async || {
            let before = testbed.polls();
            for _ in 0..20 {
                client.put("m", "").await;
            }
            (testbed.polls() - before) / 20
        };
        let alone = polls_of_a_put().await;
        // The streams of one connection would share a task.
        let open = async |_| watch_all(&Grpc::connect(dev.http).await, &["a", "z"]).await;
        let streams = join_all((0..STREAMS).map(open)).await;
        let beside = polls_of_a_put().await;
        assert!(beside < alone + STREAMS / 4, "{alone} polls alone, {beside} beside watchers");
        let revisions = [client.put("z", "").await, client.put("a", "").await];
        for mut stream in streams {
            let mut seen = [next_revision(&mut stream).await, next_revision(&mut stream).await];
            seen.sort_unstable();
            assert_eq!(seen, revisions);
        }
    });
}

#[test]
fn a_stream_is_woken_for_a_watcher_that_reuses_an_id() {
    Testbed::run(async {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let client = Grpc::connect(dev.http).await;
        let (requests, mut stream) = client.duplex("Watch/Watch").await;
        for key in ["a", "b", "a"] {
            let create = watch::CREATE.of(pb(key).with_int(create::WATCH_ID, 7));
            requests.send(create.framed()).await.expect("an open stream");
            assert_eq!(stream.next().await.int(watch::CREATED), 1);
            client.put("other", "").await;
            let start = clock::instant();
            assert_eq!(client.put(key, "").await, next_revision(&mut stream).await);
            assert_eq!(clock::since(start).as_secs(), 0, "before the next tick");
            let cancel = watch::CANCEL.of(number(7));
            requests.send(cancel.framed()).await.expect("an open stream");
            assert_eq!(stream.next().await.int(watch::CANCELED), 1);
        }
    });
}
