//! The checks before the entry that ends an upgrade.

use crate::cluster::{Cluster, eventually, soon, stop_all};
use holdfast::{App, Context, Host, Remedy};
use holdfast_sim_node::testbed::Testbed;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Old {
    prices: Vec<String>,
}

impl App for Old {
    type Command = String;
    type Reply = ();
    const NAME: &str = "shop";
    const VERSION: u16 = 1;

    fn apply(&mut self, price: String, _: &Context) {
        self.prices.push(price);
    }
}

/// The price at which the new build writes its field too early.
const EARLY: &str = "1";
/// The price at which its migration panics.
const UNPARSABLE: &str = "on request";

#[derive(Default, Serialize, Deserialize)]
struct New {
    prices: Vec<String>,
    #[serde(default)]
    total: u64,
}

impl App for New {
    type Command = String;
    type Reply = ();
    const NAME: &str = "shop";
    const VERSION: u16 = 2;

    fn apply(&mut self, price: String, _: &Context) {
        self.total += u64::from(price == EARLY);
        self.prices.push(price);
    }

    fn migrate(&mut self, _: &Context) {
        // The testbed fails at any panic that runs its hook.
        let panic = |_| std::panic::resume_unwind(Box::new("a number"));
        let cents = self.prices.iter().map(|price| price.parse::<u64>().unwrap_or_else(panic));
        self.total += cents.sum::<u64>();
    }
}

async fn restart<A: App>(cluster: &Cluster, n: usize, running: &Host<impl App>) -> Host<A> {
    soon(running.stop()).await.expect("it has kept running");
    let host = cluster.start(n).await;
    soon(host.ready()).await.expect("it catches up");
    host
}

/// Adds a price just before the last member is upgraded. The cluster must keep serving, say why, and roll back.
async fn is_withheld(price: &str, why: &str) {
    let cluster = Cluster::new(3);
    let old = cluster.start_all::<Old>().await;
    old[0].execute(&"5".to_owned()).await.expect("it commits");
    let mut new = Vec::<Host<New>>::new();
    for n in 1..=2 {
        new.push(restart(&cluster, n, &old[n - 1]).await);
    }
    // The last member gets an unparsable price only after its start, which would reject it.
    if price == UNPARSABLE {
        soon(old[2].stop()).await.expect("it has kept running");
    }
    new[0].execute_once("price", &price.to_owned()).await.expect("it commits");
    if price == EARLY {
        old[2].read(|_| ()).await.expect("it has the price");
    }
    new.push(restart(&cluster, 3, &old[2]).await);
    for host in &new {
        let withheld = eventually(async || host.status().upgrade_withheld.ok_or(())).await;
        assert!(withheld.contains(why), "{withheld}");
        host.execute(&"7".to_owned()).await.expect("it keeps serving");
        assert_eq!(host.status().version, Some(1));
    }
    let mut old = Vec::<Host<Old>>::new();
    for n in 1..=3 {
        old.push(restart(&cluster, n, &new[n - 1]).await);
    }
    for host in &old {
        let prices = host.read(|shop| shop.prices.clone()).await.expect("it serves");
        assert_eq!(prices, ["5", price, "7", "7", "7"]);
    }
    stop_all(&old).await;
}

#[test]
fn states_that_differ_keep_the_cluster_at_its_version() {
    Testbed::run(is_withheld(EARLY, "would have another state"));
}

#[test]
fn a_migration_that_panics_keeps_the_cluster_at_its_version() {
    Testbed::run(is_withheld(UNPARSABLE, "`migrate` to version 2 panics: a number"));
}

#[test]
fn a_migration_that_panics_at_the_stored_state_prevents_the_start() {
    Testbed::run(async {
        let cluster = Cluster::new(1);
        let old = cluster.start::<Old>(1).await;
        old.execute(&UNPARSABLE.to_owned()).await.unwrap();
        soon(old.stop()).await.unwrap();
        let error = cluster.start_with::<New>(1, cluster.builder(1)).await.unwrap_err();
        assert!(error.to_string().contains("`migrate` to version 2 panics"), "{error}");
        assert_eq!(error.remedy(), Some(Remedy::RunCompatibleBuild));
        let old = cluster.start::<Old>(1).await;
        assert_eq!(old.read(|shop| shop.prices.len()).await, Ok(1));
        soon(old.stop()).await.unwrap();
    });
}

#[test]
fn the_largest_command_is_confirmed_by_the_other_build() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let old = cluster.start_all::<Old>().await;
        old[0].read(|_| ()).await.unwrap();
        let new = restart::<New>(&cluster, 1, &old[0]).await;
        new.execute(&"0".repeat((1 << 20) - 100)).await.unwrap();
        assert_eq!(old[1].read(|shop| shop.prices.len()).await, Ok(1));
        soon(new.stop()).await.unwrap();
        stop_all(&old).await;
    });
}

// ANCHOR: migrate
/// Version 1 has only `prices`.
#[derive(Default, Serialize, Deserialize)]
struct Shop {
    #[serde(default)]
    prices: Vec<String>,
    #[serde(default)]
    cents: Vec<Option<u64>>,
}

impl App for Shop {
    type Command = String;
    type Reply = ();
    const NAME: &str = "shop";
    const VERSION: u16 = 2;

    fn apply(&mut self, price: String, context: &Context) {
        match context.version() {
            1 => self.prices.push(price),
            _ => self.cents.push(price.parse().ok()),
        }
    }

    fn migrate(&mut self, context: &Context) {
        if context.version() == 2 {
            self.cents = self.prices.drain(..).map(|price| price.parse().ok()).collect();
        }
    }
}
// ANCHOR_END: migrate

#[test]
fn a_migration_converts_the_commands_of_the_whole_upgrade() {
    Testbed::run(async {
        let cluster = Cluster::new(3);
        let old = cluster.start_all::<Old>().await;
        old[0].execute(&UNPARSABLE.to_owned()).await.unwrap();
        let mut new = Vec::<Host<Shop>>::new();
        for n in 1..=3 {
            new.push(restart(&cluster, n, &old[n - 1]).await);
            new[0].execute_once(n as u128, &n.to_string()).await.unwrap();
        }
        for host in &new {
            eventually(async || host.status().version.filter(|version| *version == 2).ok_or(()))
                .await;
            let found = host.read(|shop| (shop.prices.len(), shop.cents.clone())).await;
            assert_eq!(found, Ok((0, vec![None, Some(1), Some(2), Some(3)])));
        }
        stop_all(&new).await;
    });
}
