//! Long keys and users, across a restart of `holdfast dev`.

use crate::common::history::put;
use crate::common::{Dev, done, fed, http_with, patient_options, wait_for_owner};
use holdfast_client::{Client, Error, Level};
use std::assert_matches;

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_long_key_needs_a_grant_and_dev_restarts_with_users() {
    let (dir, dev) = Dev::temporary(1, &[]);
    let (key, data, port) = ("k".repeat(300), dir.path().join("n1"), dev.http);
    put(port, &key, "v");
    wait_for_owner(&data);
    let owner = |command: &str| {
        let args = command.split(' ').chain(["--data-dir", data.to_str().expect("UTF-8")]);
        done(&fed(dir.path(), &args.collect::<Vec<_>>(), ""))
    };
    owner("user add alice --admin --no-password");
    owner("role set reader --grant read:keys:*");
    owner("user add bob --role reader --no-password");
    let token = owner("token add bob");
    dev.stop();
    let dev = Dev::start_at(dir.path(), 1, port, &[]);
    let bearer = format!("authorization: Bearer {token}");
    for route in ["/v1/kv/", "/v1/kv?prefix="] {
        assert_eq!(http_with(port, "DELETE", &format!("{route}{key}"), &[&bearer], b"").0, 403);
    }
    assert_eq!(http_with(port, "POST", "/v1/cluster/etcd", &[&bearer], b"").0, 403);
    let client = Client::with_token([dev.url(0)], patient_options(), token).expect("an endpoint");
    let denied = client.delete(key.clone()).await;
    assert_matches!(denied, Err(Error::Refused { code, .. }) if code == "forbidden");
    assert!(client.get(key, Level::Local).await.expect("read").is_some());
    assert!(!dev.process.text().contains("cannot enable"), "{}", dev.process.text());
}
