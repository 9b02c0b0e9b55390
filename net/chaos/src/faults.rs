//! Carries out one fault: lets it begin, last and end.

use crate::cluster::{Cluster, wrong};
use crate::disk;
use crate::failure::Failure;
use crate::network::{CLIENTS, Filter, Network};
use crate::plan::{Fault, Kind, Step};
use crate::shim::Told;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How often a disk that is kept full is filled again.
const REFILL: Duration = Duration::from_millis(100);

/// The nodes and what lies between them.
pub(crate) struct World {
    pub(crate) cluster: Cluster,
    /// None on loopback.
    pub(crate) network: Option<Network>,
}

fn network(of: &mut Option<Network>) -> Result<&mut Network, Failure> {
    of.as_mut()
        .ok_or_else(|| Failure::Usage("on loopback there is no network to disturb".to_owned()))
}

impl World {
    /// Does a step, and undoes it. The nodes may need a while afterwards.
    pub(crate) async fn carry_out(&mut self, step: &Step) -> Result<(), Failure> {
        if let Some(fault) = &step.meanwhile {
            self.begin(fault).await?;
        }
        if step.leads {
            self.cluster.wish(step.fault.victim, "transfer").await?;
        }
        let victim = step.fault.victim;
        match step.fault.kind {
            Kind::KillAll => self.kill_all(step.hold).await?,
            Kind::Restart => self.restart_all(false).await?,
            Kind::Transfer => self.cluster.wish(victim, "transfer").await?,
            Kind::Leave => self.leave_and_join(victim).await?,
            Kind::Replace => self.replace(victim).await?,
            Kind::Upgrade => {
                self.cluster.stop(victim).await?;
                self.cluster.upgrade(victim);
                self.cluster.start(victim, &[])?;
            }
            _ => {
                self.begin(&step.fault).await?;
                self.last(&step.fault, step.hold).await?;
                self.end(&step.fault).await?;
            }
        }
        match &step.meanwhile {
            Some(fault) => self.end(fault).await,
            None => Ok(()),
        }
    }

    /// Begins a fault that lasts until it is ended.
    async fn begin(&mut self, fault: &Fault) -> Result<(), Failure> {
        let Fault { kind, victim, degree } = *fault;
        let signed = i64::try_from(degree).unwrap_or(0);
        match kind {
            Kind::Kill => self.cluster.kill(victim).await,
            Kind::Pause => self.cluster.signal(victim, Signal::STOP),
            Kind::FullDisk => self.fill(victim),
            Kind::SlowDisk => {
                let told = Told { sync_us: 1000 * (5 + signed), clock_s: 0 };
                told.write(&self.cluster.told(victim))
            }
            // Hours, ahead or behind.
            Kind::Clock => {
                let told = Told { sync_us: 0, clock_s: (signed - 50) * 1800 };
                told.write(&self.cluster.told(victim))
            }
            Kind::Delay => {
                network(&mut self.network)?.delay(victim, 5 + degree, 1 + degree / 4).await
            }
            _ => {
                let filters = self.filters(fault);
                let network = network(&mut self.network)?;
                for (node, filter) in &filters {
                    network.filter(*node, filter).await?;
                }
                Ok(())
            }
        }
    }

    /// Ends it.
    async fn end(&mut self, fault: &Fault) -> Result<(), Failure> {
        let victim = fault.victim;
        match fault.kind {
            Kind::Kill => self.cluster.start(victim, &[]),
            Kind::Pause => self.cluster.signal(victim, Signal::CONT),
            Kind::FullDisk => {
                let at = self.cluster.disk(victim);
                disk::free(&at).map_err(|e| wrong(&at, &e))
            }
            Kind::SlowDisk | Kind::Clock => Told::default().write(&self.cluster.told(victim)),
            Kind::Delay => network(&mut self.network)?.undelay(victim).await,
            _ => {
                let filters = self.filters(fault);
                let network = network(&mut self.network)?;
                for (node, _) in &filters {
                    network.filter(*node, &Filter::default()).await?;
                }
                Ok(())
            }
        }
    }

    /// Lets a fault last.
    async fn last(&self, fault: &Fault, hold: Duration) -> Result<(), Failure> {
        let until = Instant::now() + hold;
        while fault.kind == Kind::FullDisk && Instant::now() < until {
            self.fill(fault.victim)?;
            sleep(REFILL).await;
        }
        sleep(until.saturating_duration_since(Instant::now())).await;
        Ok(())
    }

    fn fill(&self, victim: usize) -> Result<(), Failure> {
        let at = self.cluster.disk(victim);
        disk::fill(&at).map_err(|e| wrong(&at, &e))
    }

    /// Whose packets go where during a fault of the network.
    fn filters(&self, fault: &Fault) -> Vec<(usize, Filter)> {
        let Fault { kind, victim, degree } = *fault;
        let others: Vec<usize> = (0..self.nodes()).filter(|node| *node != victim).collect();
        let (left, right) = others.split_at(others.len() / 2);
        match kind {
            // Now and then its clients hear nothing of it either.
            Kind::Isolate if degree % 3 == 0 => {
                let everybody = others.into_iter().chain([CLIENTS]).collect();
                vec![(victim, Filter::apart(everybody))]
            }
            Kind::Isolate => vec![(victim, Filter::apart(others))],
            Kind::OneWay if degree % 2 == 0 => {
                vec![(victim, Filter { deaf_to: others, ..Filter::default() })]
            }
            Kind::OneWay => vec![(victim, Filter { mute_to: others, ..Filter::default() })],
            Kind::Bridge => left.iter().map(|n| (*n, Filter::apart(right.to_vec()))).collect(),
            _ => vec![(victim, Filter { loss: 5 + degree / 4, ..Filter::default() })],
        }
    }

    fn nodes(&self) -> usize {
        self.cluster.setup.nodes
    }

    async fn kill_all(&mut self, hold: Duration) -> Result<(), Failure> {
        for node in 0..self.nodes() {
            self.cluster.signal(node, Signal::KILL)?;
        }
        for node in 0..self.nodes() {
            self.cluster.kill(node).await?;
        }
        sleep(hold / 4).await;
        (0..self.nodes()).try_for_each(|node| self.cluster.start(node, &[]))
    }

    /// Restarts one node after the other, in good order, with other ports if they are to move.
    pub(crate) async fn restart_all(&mut self, moves: bool) -> Result<(), Failure> {
        for node in (0..self.nodes()).filter(|node| self.cluster.runs(*node)).collect::<Vec<_>>() {
            self.cluster.stop(node).await?;
            if moves {
                self.cluster.move_ports(node);
            }
            self.cluster.start(node, &[])?;
            self.cluster.well().await?;
        }
        Ok(())
    }

    /// Stops all nodes in good order, and starts them with other ports when none runs any more.
    pub(crate) async fn move_all(&mut self) -> Result<(), Failure> {
        for node in 0..self.nodes() {
            self.cluster.signal(node, Signal::TERM)?;
        }
        for node in 0..self.nodes() {
            self.cluster.left(node).await?;
        }
        (0..self.nodes()).for_each(|node| self.cluster.move_ports(node));
        (0..self.nodes()).try_for_each(|node| self.cluster.start(node, &[]))
    }

    /// A member goes in good order and ends by itself.
    pub(crate) async fn leave(&mut self, victim: usize) -> Result<(), Failure> {
        self.cluster.wish(victim, "leave").await?;
        self.cluster.left(victim).await?;
        self.cluster.wipe(victim)
    }

    /// An empty node is taken in.
    pub(crate) async fn join(&mut self, victim: usize) -> Result<(), Failure> {
        self.cluster.start(victim, &[])?;
        self.cluster.wish(victim, "join").await
    }

    async fn leave_and_join(&mut self, victim: usize) -> Result<(), Failure> {
        self.leave(victim).await?;
        self.join(victim).await
    }

    /// A member loses all that it stored, and an empty node takes its place.
    pub(crate) async fn replace(&mut self, victim: usize) -> Result<(), Failure> {
        self.cluster.kill(victim).await?;
        self.cluster.wipe(victim)?;
        self.cluster.start(victim, &[])?;
        self.cluster.wish(victim, "replace").await
    }
}
