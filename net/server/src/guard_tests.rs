//! Tests every route on a running node: without credentials, with insufficient rights and with
//! sufficient ones.

mod protocols;

use crate::Server;
use crate::http::routes::{Access, ROUTES, Right, Route};
use crate::http::{ApiError, guard};
use bytes::Bytes;
use holdfast_client::{Error, Level, Options};
use holdfast_env as env;
use holdfast_host::peer::auth::Token;
use holdfast_node::auth::PresentedCredentials;
use holdfast_node::auth::access_file::LocalAccess;
use holdfast_node::auth::caller::{Origin, Principal};
use holdfast_node::auth::grants::Grant;
use holdfast_node::auth::records::{self, Strangers};
use holdfast_node::client::{Answer, Client};
use holdfast_node::config::{Config, Settings};
use holdfast_node::node::Node;
use holdfast_node::startup::Running;
use holdfast_service::users::change::{self, NewUser};
use holdfast_service::{Credentials, Need};
use holdfast_sim_node::testbed::Testbed;
use holdfast_socket::transport::Listener;
use hyper::{Method, StatusCode};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::oneshot;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A new single-node cluster that is configured to listen beyond loopback, and to trust local callers.
struct SingleNode {
    node: Arc<Node>,
    endpoint: String,
    dir: TempDir,
    running: Running,
    _server: oneshot::Sender<()>,
}

impl SingleNode {
    async fn start() -> Self {
        let single = Self::spawn().await;
        single.until(|single| single.node.published().not_ready().is_none()).await;
        single
    }

    /// Starts the node without waiting for it to catch up.
    async fn spawn() -> Self {
        Self::spawn_in(tempfile::tempdir().expect("a directory"), |config| config).await
    }

    async fn spawn_in(dir: TempDir, edit: fn(Config) -> Config) -> Self {
        let text = "name = 'n1'\nhttp_addr = '0.0.0.0:7600'\ncluster_state = 'new'\nsegment_bytes = 65536\n\
             insecure_loopback = true\ninitial_members = [{ name = 'n1', peer = '127.0.0.1:0' }]";
        let settings: Settings = toml::from_str(text).expect("settings");
        let settings = Settings { data_dir: Some(dir.path().join("n1")), ..settings };
        let token = Token::parse("a token that has 32 characters or more").ok();
        let config =
            edit(Config { token, insecure_plaintext: true, ..settings.validate().expect("valid") });
        let listener = || async {
            Listener::bind((Ipv4Addr::LOCALHOST, 0).into()).await.expect("a free port")
        };
        let running = Node::builder(config).start_on(listener().await).expect("started");
        let node = Arc::clone(&running.node);
        let listener = listener().await;
        let endpoint = format!("http://{}", listener.local_addr().expect("bound"));
        let (server, stop) = oneshot::channel();
        env::spawn(Server::on(listener, &node, 16).run(stop));
        Self { node, endpoint, dir, running, _server: server }
    }

    async fn until(&self, is_so: impl Fn(&Self) -> bool) {
        let wait = async {
            while !is_so(self) {
                env::sleep(Duration::from_millis(10)).await;
            }
        };
        env::timeout(TIMEOUT, wait).await.expect("in time");
    }

    /// Creates a user with these grants, and returns its token.
    async fn user(&self, name: &str, grants: &[&str]) -> String {
        let administrator = grants == ["admin:cluster"];
        let grants: Vec<Grant> = grants.iter().map(|text| text.parse().expect("a grant")).collect();
        change::set_role(&self.node, name, &grants, None).await.expect("a role");
        let (name, roles) = (name.to_owned(), vec![name.to_owned()]);
        let new = NewUser { name: name.clone(), password: None, roles, administrator };
        change::add_user(&self.node, new).await.expect("a user");
        let made =
            change::add_token(&self.node, &name, None, String::new()).await.expect("a token");
        made.token
    }

    async fn send(&self, token: Option<&str>, method: &Method, path: &str, body: &str) -> Answer {
        let mut client = Client::connect(&self.endpoint).await.expect("connected");
        client.authorization = token.map(|token| format!("Bearer {token}"));
        let body = Bytes::from(body.to_owned());
        client.request(method.clone(), path, body, TIMEOUT).await.expect("an answer")
    }

    async fn stop(self) -> TempDir {
        self.node.stop();
        self.running.join().await.expect("an orderly stop");
        self.dir
    }
}

/// Returns grants that are just insufficient for a right, and grants that are just sufficient.
fn grants(right: Right) -> Option<(&'static str, &'static str)> {
    Some(match right {
        Right::Open | Right::Named | Right::User | Right::Member => return None,
        Right::Key(Access::Read) => ("admin:topics:*", "read:keys:*"),
        Right::Key(_) => ("read:keys:*", "write:keys:*"),
        Right::Topic(Access::Read) => ("admin:keys:*", "read:topics:*"),
        Right::Topic(Access::Write) => ("read:topics:*", "write:topics:*"),
        Right::Topic(Access::Admin) => ("write:topics:*", "admin:topics:*"),
        Right::Cluster(Access::Read) => ("admin:keys:*", "read:cluster"),
        Right::Export => ("read:cluster", "read:export"),
        Right::Cluster(_) | Right::Administrator => ("read:cluster", "admin:cluster"),
    })
}

fn path(route: &Route) -> String {
    let path = route.path.replace("{*key}", "a/b").replace("{name}", "nobody");
    let path = path.replace("{partition}", "0");
    let path = path.replace("{version}", "1").replace("{topic}", "there");
    let path = path.replace("{consumer}", "reader");
    path.replace("{id}", "0123456789abcdef").replace("{verb}", "sing")
}

#[test]
fn every_route_requires_its_declared_right() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let mut tokens = std::collections::BTreeMap::new();
        // The first one must be an administrator.
        let all = [
            "admin:cluster",
            "admin:topics:*",
            "admin:keys:*",
            "read:cluster",
            "read:export",
            "read:keys:*",
            "write:keys:*",
            "read:topics:*",
            "write:topics:*",
        ];
        for (number, grant) in all.into_iter().enumerate() {
            tokens.insert(grant, single.user(&format!("u{number}"), &[grant]).await);
        }
        for route in ROUTES {
            let (path, what) = (path(route), format!("{} {}", route.method, route.path));
            let stranger = single.send(None, &route.method, &path, "{}").await;
            let is_open = route.right == Right::Open;
            assert_eq!(stranger.status != StatusCode::UNAUTHORIZED, is_open, "{what}");
            let unknown = single.send(Some("hf_0"), &route.method, &path, "{}").await;
            assert_eq!(unknown.status != StatusCode::UNAUTHORIZED, is_open, "{what}");
            if route.right == Right::Member {
                let admin = Some(&*tokens["admin:cluster"]);
                let admin = single.send(admin, &route.method, &path, "{}").await;
                assert_eq!(admin.status, StatusCode::FORBIDDEN, "{what}");
            }
            let Some((few, enough)) = grants(route.right) else { continue };
            let few = single.send(Some(&tokens[few]), &route.method, &path, "{}").await;
            assert_eq!(few.status, StatusCode::FORBIDDEN, "{what}");
            let exporter =
                single.send(Some(&tokens["read:export"]), &route.method, &path, "{}").await;
            assert_eq!(
                exporter.status != StatusCode::FORBIDDEN,
                route.right == Right::Export,
                "{what}"
            );
            let enough = single.send(Some(&tokens[enough]), &route.method, &path, "{}").await;
            let refused = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
            assert!(!refused.contains(&enough.status), "{what}: {}", enough.status);
        }
        single.stop().await;
    });
}

#[test]
fn a_grant_for_a_consumer_moves_its_cursor_and_appends_nothing() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let admin = single.user("admin", &["admin:cluster"]).await;
        let writer = single.user("writer", &["write:streams:app-*"]).await;
        let reader =
            single.user("reader", &["read:streams:app-a", "write:streams:app-a/mine"]).await;
        let other = single.user("other", &["admin:topics:*", "admin:keys:*", "read:cluster"]).await;
        let (event, done) = (r#"{"events":[{"value":"e"}]}"#, r#"{"through":1}"#);
        for (method, path, body, refused, allowed) in [
            (Method::PUT, "other", "{}", &writer, &admin),
            (Method::PUT, "app-a", "{}", &reader, &writer),
            (Method::POST, "app-a/events", event, &reader, &writer),
            (Method::GET, "app-a/events", "", &other, &reader),
            (Method::GET, "app-a", "", &other, &reader),
            (Method::POST, "app-a/consumers/mine", done, &other, &reader),
            (Method::POST, "app-a/consumers/theirs", done, &reader, &writer),
            (Method::DELETE, "app-a/consumers/theirs", "", &reader, &writer),
            (Method::PATCH, "app-a", r#"{"retention_ms":1}"#, &writer, &admin),
            (Method::DELETE, "app-a", "", &writer, &admin),
        ] {
            let path = format!("/v1/streams/{path}");
            let status =
                async |token: &str| single.send(Some(token), &method, &path, body).await.status;
            assert_eq!(status(refused).await, StatusCode::FORBIDDEN, "{method} {path}");
            assert!(status(allowed).await.is_success(), "{method} {path}");
        }
        let listed =
            single.send(Some(&writer), &Method::GET, "/v1/streams?limit=1", "").await.json();
        assert!(listed["streams"] == serde_json::json!([]) && listed["next"].is_null(), "{listed}");
        single.stop().await;
    });
}

#[test]
fn body_items_are_authorized_and_listings_filtered() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let admin = single.user("admin", &["admin:cluster"]).await;
        let bob = single.user("bob", &["write:keys:app/*", "write:topics:app-*"]).await;
        let send = async |token: &str, method: &Method, path: &str, body: &str| {
            single.send(Some(token), method, path, body).await
        };
        let (get, post) = (&Method::GET, &Method::POST);
        for name in ["app-a", "other"] {
            let body = format!("{{\"name\":\"{name}\",\"partitions\":1}}");
            let made = send(&bob, post, "/v1/topics", &body).await.status;
            assert_eq!(made == StatusCode::FORBIDDEN, name == "other");
            send(&admin, post, "/v1/topics", &body).await;
        }
        let listed = send(&bob, get, "/v1/topics", "").await.json();
        assert_eq!(listed["topics"].as_array().map(Vec::len), Some(1), "{listed}");
        let writes = r#"{"writes":[{"put":{"key":"app/a","value":"1"}},{"put":{"key":"b","value":"1"}},
        {"put":{"key":"_holdfast/members","value":"{}"}},{"delete_topic":{"name":"app-a"}}]}"#;
        let outcomes = send(&bob, post, "/v1/batch", writes).await.json();
        let statuses = [0, 1, 2, 3].map(|at| outcomes["outcomes"][at]["status"].as_u64());
        assert_eq!(statuses, [Some(200), Some(403), Some(403), Some(403)], "{outcomes}");
        // Both branches of a transaction are authorized, and a rejected transaction has no effect.
        let part = r#"{"put":{"key":"app/b","value":"1"}}"#;
        for (status, txn) in [
            (200, format!(r#"{{"then":[{part}]}}"#)),
            (403, format!(r#"{{"then":[{part},{{"delete":{{"key":"b"}}}}]}}"#)),
            (403, format!(r#"{{"then":[{part}],"else":[{{"get":{{"key":"b"}}}}]}}"#)),
            (403, format!(r#"{{"then":[{part}],"else":[{{"renew":{{"key":"b","ttl_ms":1}}}}]}}"#)),
            (403, format!(r#"{{"compare":[{{"key":"b","absent":true}}],"then":[{part}]}}"#)),
            (
                403,
                format!(r#"{{"compare":[{{"topic":"other","incarnation":1}}],"then":[{part}]}}"#),
            ),
            (403, r#"{"then":[{"put":{"key":"_holdfast/members","value":"{}"}}]}"#.to_owned()),
        ] {
            let answer = send(&bob, post, "/v1/txn", &txn).await;
            assert_eq!(answer.status, status, "{txn}: {}", answer.json());
        }
        let rows = send(&admin, &Method::PUT, "/v1/kv/_holdfast/ttl/of/a", "x").await;
        assert_eq!(rows.status, StatusCode::FORBIDDEN, "the cluster's own, whoever asks");
        assert_eq!(send(&bob, get, "/v1/kv", "").await.status, StatusCode::FORBIDDEN);
        assert_eq!(
            send(&bob, get, "/v1/kv?prefix=app/", "").await.json()["keys"][0]["key"],
            "app/a"
        );
        let of_n1 = r#"{"instance":"a","address":"b"}"#;
        for (method, path) in
            [(get, "/v1/remotes"), (get, "/v1/brokers"), (&Method::PUT, "/v1/brokers/n1")]
        {
            assert_eq!(
                send(&bob, method, path, of_n1).await.status,
                StatusCode::FORBIDDEN,
                "{path}"
            );
        }
        let broker = single.user("broker", &["write:topics:*"]).await;
        assert_eq!(
            send(&broker, &Method::PUT, "/v1/brokers/n1", of_n1).await.status,
            StatusCode::CREATED
        );
        let gone = r#"{"kind":"topic","name":"other","incarnation":1}"#;
        assert_eq!(send(&bob, post, "/v1/confirm", gone).await.status, StatusCode::FORBIDDEN);
        single.stop().await;
    });
}

#[test]
fn link_is_visible_only_with_both_topics() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let admin = single.user("admin", &["admin:cluster"]).await;
        let bob = single.user("bob", &["admin:topics:app-*"]).await;
        for name in ["app-a", "app-b", "app-c", "aaa", "other"] {
            let body = format!(r#"{{"name":"{name}","partitions":1}}"#);
            single.send(Some(&admin), &Method::POST, "/v1/topics", &body).await;
        }
        for (child, parent) in [("aaa", "app-a"), ("app-b", "other"), ("app-c", "app-a")] {
            let (path, body) =
                (format!("/v1/links/{child}"), format!(r#"{{"parent":"{parent}"}}"#));
            assert_eq!(single.send(Some(&admin), &Method::PUT, &path, &body).await.status, 201);
        }
        let get = async |path: &str| single.send(Some(&bob), &Method::GET, path, "").await;
        let page = get("/v1/links?limit=1").await.json();
        assert_eq!([&page["links"][0]["child"], &page["next"]], ["app-c"; 2], "{page}");
        for (child, status) in [("aaa", 403), ("app-b", 404), ("app-c", 200)] {
            assert_eq!(get(&format!("/v1/links/{child}")).await.status, status, "{child}");
        }
        single.stop().await;
    });
}

#[test]
fn no_route_leaks_user_records() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let admin = single.user("admin", &["admin:cluster"]).await;
        let all = single.user("all", &["admin:keys:*"]).await;
        single.send(Some(&admin), &Method::PUT, "/v1/kv/zoo", "1").await;
        for path in [
            "/v1/kv/_holdfast/access/state",
            "/v1/kv?prefix=_holdfast/",
            "/v1/kv?prefix=_holdfast/access/users",
            "/v1/export",
        ] {
            assert_eq!(
                single.send(Some(&all), &Method::GET, path, "").await.status,
                StatusCode::FORBIDDEN,
                "{path}"
            );
        }
        // These keys sort into the middle of a listing, which skips them.
        for path in ["/v1/kv", "/v1/kv?limit=1", "/v1/kv?after=_holdfast/a"] {
            let listed = single.send(Some(&all), &Method::GET, path, "").await.json();
            assert_eq!(listed["keys"][0]["key"], "zoo", "{path}");
            assert!(!listed.to_string().contains("_holdfast"), "{listed}");
        }
        let write =
            single.send(Some(&admin), &Method::PUT, "/v1/kv/_holdfast/access/state", "{}").await;
        assert_eq!(write.status, StatusCode::FORBIDDEN, "not even an administrator by accident");
        let client = |token: &str| {
            holdfast_client::Client::with_token([&single.endpoint], Options::default(), token)
                .expect("an endpoint")
        };
        let by_all = client(&all);
        let refused = |result: Result<_, Error>| match result {
            Err(Error::Refused { code, .. }) => code,
            other => panic!("{other:?}"),
        };
        let key = "_holdfast/access/state";
        assert_eq!(refused(by_all.get(key, Level::Linearizable).await.map(drop)), "forbidden");
        assert_eq!(refused(by_all.put(key, "{}").await.map(drop)), "forbidden");
        assert_eq!(refused(by_all.keys(key, None, 9, Level::Local).await.map(drop)), "forbidden");
        let keys = by_all.keys("", None, 9, Level::Local).await.expect("a list");
        assert_eq!(keys.iter().map(|(key, _)| &key[..]).collect::<Vec<_>>(), [b"zoo"]);
        assert_eq!(
            refused(client("hf_0").get("zoo", Level::Local).await.map(drop)),
            "unauthorized"
        );
        let nobody = holdfast_client::Client::new([&single.endpoint]).expect("an endpoint");
        assert_eq!(refused(nobody.get("zoo", Level::Local).await.map(drop)), "unauthorized");
        single.stop().await;
    });
}

#[test]
fn revocation_or_user_removal_invalidates_a_token() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let admin = single.user("admin", &["admin:cluster"]).await;
        let bob = single.user("bob", &["read:keys:*"]).await;
        let works = async |token: &str| {
            single.send(Some(token), &Method::GET, "/v1/kv", "").await.status.is_success()
        };
        assert!(works(&bob).await);
        let tokens = single.send(Some(&bob), &Method::GET, "/v1/tokens", "").await.json();
        let id = tokens["tokens"][0]["id"].as_str().expect("one of his own").to_owned();
        let path = format!("/v1/tokens/{id}");
        assert!(single.send(Some(&bob), &Method::DELETE, &path, "").await.status.is_success());
        assert!(!works(&bob).await, "at once");
        let made =
            change::add_token(&single.node, "bob", None, String::new()).await.expect("a token");
        let again = &made.token;
        assert!(works(again).await);
        assert!(
            single
                .send(Some(&admin), &Method::DELETE, "/v1/users/bob", "")
                .await
                .status
                .is_success()
        );
        let new = NewUser {
            name: "bob".into(),
            password: None,
            roles: vec!["bob".into()],
            administrator: false,
        };
        change::add_user(&single.node, new).await.expect("another bob");
        assert!(!works(again).await, "a new user of the same name has nothing of the old one");
        let late =
            change::add_token(&single.node, "bob", Some(0), String::new()).await.expect("a token");
        assert!(!works(&late.token).await, "it has expired");
        single.stop().await;
    });
}

/// Its applied state may predate the first administrator.
#[test]
fn catching_up_node_admits_no_anonymous_caller() {
    Testbed::run(async {
        let single = SingleNode::spawn().await;
        let here = Origin { address: Some([127, 0, 0, 1].into()), is_local: true };
        let admit = async || {
            let credentials = Credentials::new(PresentedCredentials::Nothing, here);
            holdfast_service::Service::new(Arc::clone(&single.node))
                .authenticate(credentials, Need::LocalRead, Duration::ZERO)
                .await
        };
        assert_eq!(
            admit().await.map(drop).map_err(|why| ApiError::from(why).into_parts().0),
            Err(StatusCode::SERVICE_UNAVAILABLE)
        );
        single.until(|single| single.node.published().not_ready().is_none()).await;
        assert!(admit().await.is_ok_and(|cx| cx.caller().who == Principal::Anybody));
        single.stop().await;
    });
}

#[test]
fn cluster_that_leaves_loopback_is_closed_and_its_members_get_a_secret() {
    Testbed::run(async {
        let on_loopback =
            |config| Config { http_addr: (Ipv4Addr::LOCALHOST, 7600).into(), ..config };
        let first = SingleNode::spawn_in(tempfile::tempdir().expect("created"), on_loopback).await;
        first.until(|single| single.node.published().not_ready().is_none()).await;
        let dir = first.stop().await;
        let single = SingleNode::spawn_in(dir, |config| Config { token: None, ..config }).await;
        let state = |single: &SingleNode| {
            let stored = records::read::<records::State>(single.node.view()?, records::STATE_KEY);
            Some(stored.ok()??.record)
        };
        single.until(|single| state(single).is_some()).await;
        let strangers = state(&single).expect("committed").strangers;
        assert_eq!(strangers, None, "nobody has decided");
        assert!(single.node.sign_request(&Method::GET, "/v1/status").await.is_some());
        let stranger = Origin { address: Some([192, 0, 2, 1].into()), is_local: false };
        let nothing = PresentedCredentials::Nothing;
        let known = single.node.auth().identify(&*single.node, &nothing, stranger).await;
        assert_eq!(known.expect_err("it is closed").code, "unauthorized");
        single.stop().await;
    });
}

#[test]
fn new_cluster_rejects_remote_callers_until_opened() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let stranger = Origin { address: Some([10, 0, 0, 1].into()), is_local: false };
        let here = Origin { is_local: true, ..stranger };
        let who = async |presented: &PresentedCredentials, from| {
            let known = single.node.auth().identify(&*single.node, presented, from).await;
            known.map(|caller| caller.who.clone()).map_err(|why| ApiError::from(why).into_parts())
        };
        assert_eq!(who(&PresentedCredentials::Nothing, here).await, Ok(Principal::Anybody));
        let (status, why) =
            who(&PresentedCredentials::Nothing, stranger).await.expect_err("a stranger");
        assert_eq!(status, StatusCode::UNAUTHORIZED);
        assert!(
            why["message"].as_str().is_some_and(|text| text.contains("holdfast user add")),
            "{why}"
        );
        // The secret from the data directory grants full access, even to a remote caller.
        single.until(|single| LocalAccess::read(&single.dir.path().join("n1")).is_ok()).await;
        let note = LocalAccess::read(&single.dir.path().join("n1")).expect("a note");
        assert_eq!(
            who(&PresentedCredentials::Token(note.secret.clone()), stranger).await,
            Ok(Principal::Owner)
        );
        // Another member is admitted for the one request that it signed.
        let (http, path) = (&single.node.http, "/v1/status?scope=local");
        let word = single.node.sign_request(&Method::GET, path).await;
        let asked = http
            .once_as(word.clone(), &single.endpoint, Method::GET, path, TIMEOUT)
            .await
            .expect("an answer");
        assert_eq!(asked.status, StatusCode::OK);
        let other = http
            .once_as(word, &single.endpoint, Method::GET, "/v1/export", TIMEOUT)
            .await
            .expect("an answer");
        assert_eq!(other.status, StatusCode::UNAUTHORIZED);
        change::set_strangers(&single.node, Strangers::Allowed).await.expect("set");
        assert_eq!(who(&PresentedCredentials::Nothing, stranger).await, Ok(Principal::Anybody));
        let made =
            single.send(None, &Method::PUT, "/v1/users/eve", "{\"administrator\":true}").await;
        assert_eq!(
            made.status,
            StatusCode::UNAUTHORIZED,
            "nobody makes the first administrator from outside"
        );
        single.stop().await;
    });
}

#[test]
fn member_credentials_cover_only_membership_and_partitions() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        single.user("admin", &["admin:cluster"]).await;
        let mut asked = std::collections::BTreeSet::new();
        for route in ROUTES.iter().filter(|route| route.right != Right::Open) {
            let path = path(route);
            let word = single.node.sign_request(&route.method, &path).await;
            let (http, method) = (&single.node.http, route.method.clone());
            let answer = http.once_as(word, &single.endpoint, method, &path, TIMEOUT).await;
            if answer.expect("an answer").status != StatusCode::FORBIDDEN {
                asked.insert(format!("{} {}", route.method, route.path));
            }
        }
        let expected = [
            "GET /v1/members",
            "GET /v1/nodes",
            "GET /v1/nodes/{name}/drain",
            "GET /v1/partitions",
            "GET /v1/rebalance",
            "GET /v1/repair",
            "GET /v1/repair/copies",
            "GET /v1/repair/uncovered",
            "GET /v1/status",
            "POST /v1/members/{name}/{verb}",
            "POST /v1/nodes/{name}/drain",
            "POST /v1/nodes/{name}/resume",
            "POST /v1/partitions/{name}/{partition}/move",
            "POST /v1/rebalance",
            "POST /v1/repair",
            "POST /v1/repair/compare",
        ];
        assert_eq!(asked.iter().map(String::as_str).collect::<Vec<_>>(), expected);
        single.stop().await;
    });
}

#[test]
fn first_administrator_is_unique_and_the_last_is_kept() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let new = |name: &str, administrator| NewUser {
            name: name.to_owned(),
            password: None,
            roles: Vec::new(),
            administrator,
        };
        fn code<T>(result: Result<T, holdfast_node::error::Error>) -> Result<(), &'static str> {
            result.map(drop).map_err(|why| why.code)
        }
        let node = &single.node;
        assert_eq!(code(change::add_user(node, new("bob", false)).await), Err("no_administrator"));
        // A new cluster has no policy for a moment.
        let key = records::STATE_KEY;
        let policy = || node.view().expect("a store").kv_get(key.as_bytes()).expect("a read").value;
        single.until(|_| policy().is_some()).await;
        let delete = holdfast_fsm::Command::KvDelete { key: key.into() };
        holdfast_node::store::propose(node, &delete, None).await.expect("deleted");
        assert_eq!(code(change::set_roles(node, "bob", Vec::new(), false).await), Err("not_found"));
        assert!(policy().is_none(), "a rejected change has set the policy");
        let both = tokio::join!(
            change::add_user(node, new("a", true)),
            change::add_user(node, new("b", true))
        );
        let both = [code(both.0), code(both.1)];
        assert_eq!(both.iter().filter(|made| made.is_ok()).count(), 1, "{both:?}");
        assert!(both.contains(&Err("administrator_exists")), "{both:?}");
        let first = if both[0].is_ok() { "a" } else { "b" };
        assert_eq!(code(change::remove_user(node, first).await), Err("last_administrator"));
        assert_eq!(
            code(change::set_roles(node, first, Vec::new(), false).await),
            Err("last_administrator")
        );
        assert_eq!(code(change::add_user(node, new("c", true)).await), Ok(()));
        // If two administrators remove each other concurrently, one remains.
        let both = tokio::join!(change::remove_user(node, first), change::remove_user(node, "c"));
        let both = [code(both.0), code(both.1)];
        assert_eq!(both.iter().filter(|gone| gone.is_ok()).count(), 1, "{both:?}");
        single.stop().await;
    });
}

#[test]
fn removed_user_does_not_count_as_an_administrator() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let node = &single.node;
        single.user("admin", &["admin:cluster"]).await;
        single.user("bob", &[]).await;
        let (promoted, removed) = tokio::join!(
            change::set_roles(node, "bob", Vec::new(), true),
            change::remove_user(node, "bob")
        );
        assert!(removed.is_ok() && promoted.err().is_none_or(|why| why.code == "not_found"));
        let state =
            records::read::<records::State>(node.view().expect("a store"), records::STATE_KEY);
        let state = state.expect("a read").expect("a policy").record;
        assert_eq!(Vec::from_iter(state.administrators.into_keys()), ["admin"]);
        // The same race leaves this state if the node stops before it has cleaned up.
        single.user("carol", &["admin:cluster"]).await;
        let delete = holdfast_fsm::Command::KvDelete { key: records::user_key("carol").into() };
        holdfast_node::store::propose(node, &delete, None).await.expect("deleted");
        let rejected = change::remove_user(node, "admin").await.err();
        assert_eq!(rejected.map(|why| why.code), Some("last_administrator"));
        single.stop().await;
    });
}

#[test]
fn route_table_has_no_duplicates() {
    let mut seen = std::collections::BTreeSet::new();
    for route in ROUTES {
        assert!(
            seen.insert((route.method.as_str(), route.path)),
            "{} {}",
            route.method,
            route.path
        );
        assert!(!route.about.is_empty() && !route.about.ends_with('.'), "{}", route.path);
    }
    assert!(guard::context().is_err(), "no handler runs here");
}

#[test]
fn topic_ownership_follows_the_user_id() {
    Testbed::run(async {
        let single = SingleNode::start().await;
        let admin = single.user("admin", &["admin:cluster"]).await;
        let (alice, bob) =
            (single.user("alice", &[]).await, single.user("bob", &["write:topics:*"]).await);
        let send = async |token: &str, method: &Method, path: &str, body: &str| {
            single.send(Some(token), method, path, body).await
        };
        let (get, post, delete) = (&Method::GET, &Method::POST, &Method::DELETE);
        let (patch, a) = (&Method::PATCH, "/v1/topics/a");
        let owned = r#"{"name":"a","partitions":1,"owner":"alice"}"#;
        let made = send(&bob, post, "/v1/topics", owned).await;
        assert_eq!(made.status, StatusCode::FORBIDDEN, "he could delete what he gives himself");
        assert_eq!(send(&admin, post, "/v1/topics", owned).await.status, StatusCode::CREATED);
        assert_eq!(send(&alice, get, a, "").await.json()["owner"], "alice");
        assert_eq!(send(&alice, patch, a, r#"{"partitions":2}"#).await.status, StatusCode::OK);
        assert_eq!(send(&bob, patch, a, r#"{"partitions":3}"#).await.status, StatusCode::FORBIDDEN);
        let others = r#"{"name":"b","partitions":1}"#;
        assert_eq!(send(&admin, post, "/v1/topics", others).await.status, StatusCode::CREATED);
        assert_eq!(send(&alice, delete, "/v1/topics/b", "").await.status, StatusCode::FORBIDDEN);

        // A user without grants sees its own topics and the public ones.
        let names = async |token: &str| {
            let listed = send(token, get, "/v1/topics", "").await.json();
            let topics = listed["topics"].as_array().expect("a list").iter();
            topics.map(|t| t["name"].as_str().expect("a name").to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(names(&alice).await, ["a"]);
        let public = r#"{"visibility":"public"}"#;
        assert_eq!(send(&admin, patch, "/v1/topics/b", public).await.status, StatusCode::OK);
        assert_eq!(names(&alice).await, ["a", "b"]);
        assert_eq!(send(&alice, get, "/v1/topics/b", "").await.status, StatusCode::OK);
        assert_eq!(send(&alice, patch, "/v1/topics/b", public).await.status, StatusCode::FORBIDDEN);

        // A new user with the same name inherits nothing.
        assert_eq!(send(&admin, delete, "/v1/users/alice", "").await.status, StatusCode::OK);
        let id =
            |roles| NewUser { name: "alice".into(), password: None, roles, administrator: false };
        change::add_user(&single.node, id(Vec::new())).await.expect("another alice");
        let made =
            change::add_token(&single.node, "alice", None, String::new()).await.expect("a token");
        let later = made.token;
        assert_eq!(send(&later, get, a, "").await.status, StatusCode::FORBIDDEN);
        assert_eq!(send(&later, delete, a, "").await.status, StatusCode::FORBIDDEN);
        assert_eq!(send(&admin, get, a, "").await.json()["owner"], serde_json::Value::Null);
        let mine = r#"{"owner":"alice"}"#;
        assert_eq!(send(&admin, patch, a, mine).await.status, StatusCode::OK);
        assert_eq!(send(&later, delete, a, "").await.status, StatusCode::OK);
        single.stop().await;
    });
}
