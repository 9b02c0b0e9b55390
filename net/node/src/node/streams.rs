//! The state of the streams group on this node.

use super::RealStore;
use holdfast_env as env;
use holdfast_host::{Group, GroupStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Where the group stands on this node.
#[derive(Clone)]
pub enum Standing {
    /// There is none that this node knows of.
    None,
    /// The one of this number does not run, and why.
    Away(u64, String),
    Runs(Group<RealStore>),
}

/// Who wants the group waits here.
pub struct Streams(watch::Sender<Standing>);

impl Default for Streams {
    fn default() -> Self {
        Self(watch::Sender::new(Standing::None))
    }
}

impl Streams {
    /// The group of this number if it runs here within this time, or else why it does not.
    pub async fn group(&self, number: u64, within: Duration) -> Result<Group<RealStore>, String> {
        let mut standing = self.0.subscribe();
        let runs = |it: &Standing| matches!(it, Standing::Runs(group) if group.number() == number);
        // What stands there afterwards says how that went.
        env::timeout(within, standing.wait_for(runs)).await.ok();
        match self.0.borrow().clone() {
            Standing::Runs(group) if group.number() == number => Ok(group),
            Standing::Away(away, why) if away == number => Err(why),
            _ => Err("it is starting".to_owned()),
        }
    }

    /// The group, if it runs here.
    pub fn running(&self) -> Option<Group<RealStore>> {
        match &*self.0.borrow() {
            Standing::Runs(group) => Some(group.clone()),
            Standing::None | Standing::Away(..) => None,
        }
    }

    /// Its number, and why it does not run here, if it is not among these groups that do.
    pub fn missing(&self, running: &[Arc<GroupStatus>]) -> Option<(u64, String)> {
        match &*self.0.borrow() {
            Standing::Away(number, why) if running.iter().all(|it| it.group != *number) => {
                Some((*number, why.clone()))
            }
            _ => None,
        }
    }

    /// The number of the streams group, whether or not it runs here.
    pub fn number(&self) -> Option<u64> {
        match &*self.0.borrow() {
            Standing::None => None,
            Standing::Away(number, _) => Some(*number),
            Standing::Runs(group) => Some(group.number()),
        }
    }

    pub fn set(&self, standing: Standing) {
        self.0.send_replace(standing);
    }

    pub fn away(&self, number: u64, why: String) {
        self.0.send_replace(Standing::Away(number, why));
    }
}
