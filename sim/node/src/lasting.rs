//! Faults that last: slow syncs, slow applying, slow links, thin links and repeated resets.
//!
//! Each kind strikes its own subset of the machines, with one delay. None of them keeps a member from exchanging
//! messages or from finishing its writes.

use crate::check::progress::Delay;
use crate::world::{SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_consensus::rng::SplitMix64;
use holdfast_sim::choices::{Actor, Choices, Stream};
use tokio::sync::Notify;

/// The place of these decisions on a tape. The attempts at a plan come before it.
const PLACE: u64 = 2;
/// The delays, in percent of the longest election timeout. Each is about 1.6 times the one before.
const PERCENTS: [u64; 10] = [30, 50, 80, 120, 200, 300, 500, 800, 1_300, PERCENT_MAX];
const PERCENT_MAX: u64 = 2_000;
/// The bytes that a connection carries in a second on a thin link. Heartbeats take up to a quarter of them.
const THIN_RATE: u64 = 32 << 10;
/// Two resets are at least this many round trips apart, because connecting takes several.
const TRIPS_BETWEEN_RESETS: u64 = 20;

/// One kind of fault.
#[derive(Copy, Clone, Debug, Default)]
struct Fault {
    /// One bit for each machine that it strikes.
    machines: u64,
    delay: Micros,
}

impl Fault {
    /// The names are those of its two decisions on a tape.
    fn draw(world: &World, choices: &mut Choices, [kind, percent]: [&'static str; 2]) -> Self {
        let everyone = (1 << world.machines.len()) - 1;
        // Half of the runs are without this kind.
        let subsets = Vec::from_iter((1..=everyone).flat_map(|subset| [0, subset]));
        let machines = choices.choose(kind, (0, everyone), &subsets);
        if machines == 0 {
            return Self::default();
        }
        let percent = choices.choose(percent, (1, PERCENT_MAX), &PERCENTS);
        Self { machines, delay: world.setup.election() * percent / 100 }
    }

    const fn strikes(self, machine: usize) -> bool {
        self.machines >> machine & 1 == 1
    }

    const fn delay_at(self, machine: usize) -> Micros {
        if self.strikes(machine) { self.delay } else { 0 }
    }
}

/// The lasting faults of a run.
#[derive(Debug, Default)]
pub(crate) struct Lasting {
    /// The delay is added to each write of a log.
    syncs: Fault,
    /// It is added to each batch of entries that is applied.
    applying: Fault,
    /// It is added to each round trip.
    links: Fault,
    /// It is the time that a large write takes to pass.
    thin: Fault,
    /// It is added to the shortest time between two resets.
    resets: Fault,
}

impl Lasting {
    pub(crate) fn draw(world: &World) -> Self {
        let choices = &mut *world.choices.borrow_mut();
        choices.enter_at(Stream::Act, Actor::World, PLACE);
        let faults = Self {
            syncs: Fault::draw(world, choices, ["slow-syncs", "sync-percent"]),
            applying: Fault::draw(world, choices, ["slow-applying", "apply-percent"]),
            links: Fault::draw(world, choices, ["slow-links", "link-percent"]),
            thin: Fault::draw(world, choices, ["thin-links", "thin-percent"]),
            resets: Fault::draw(world, choices, ["repeated-resets", "reset-percent"]),
        };
        choices.leave();
        faults
    }

    /// What the faults add to the work of a machine.
    pub(crate) const fn delay(&self, machine: usize) -> Delay {
        Delay {
            jobs: self.syncs.delay_at(machine) + self.applying.delay_at(machine),
            links: self.links.delay_at(machine) + self.thin.delay_at(machine),
        }
    }

    /// The bytes that take the drawn time on a thin link, or zero without such a link.
    pub(crate) fn large_write(&self) -> usize {
        usize::try_from(self.thin.delay * THIN_RATE / SECOND).expect("it is below a mebibyte")
    }

    /// Runs `work` under the faults. Each signal of `writes` is a good moment for a reset.
    pub(crate) async fn during(
        &self,
        world: &World,
        writes: &Notify,
        work: impl Future<Output = ()>,
    ) {
        tracing::info!("FAULT {self:?}");
        self.begin(world);
        tokio::select! {
            biased;
            () = work => {}
            () = self.reset_repeatedly(world, writes), if self.resets.machines != 0 => {}
        }
        self.end(world);
        world.truth.borrow_mut().forget_slow_links(world);
        tracing::info!("the lasting faults have ended");
    }

    fn begin(&self, world: &World) {
        let mut network = world.network.borrow_mut();
        for machine in &world.machines {
            let number = machine.number;
            machine.slow_down("persist", self.syncs.delay_at(number));
            machine.slow_down("apply", self.applying.delay_at(number));
            machine.slow_down("apply-streams", self.applying.delay_at(number));
            if self.links.strikes(number) {
                network.set_extra_latency(number, self.links.delay / 2);
            }
            if self.thin.strikes(number) {
                network.set_rate(number, Some(THIN_RATE));
            }
        }
        let kinds = [
            ("slow-syncs", self.syncs),
            ("slow-applying", self.applying),
            ("slow-links", self.links),
            ("thin-links", self.thin),
        ];
        for (mark, _) in kinds.into_iter().filter(|(_, fault)| fault.machines != 0) {
            world.mark(mark);
        }
    }

    fn end(&self, world: &World) {
        let mut network = world.network.borrow_mut();
        for machine in &world.machines {
            machine.speed_up(world.now());
            network.set_extra_latency(machine.number, 0);
            network.set_rate(machine.number, None);
            // Otherwise the bytes in flight would still be late.
            if self.delay(machine.number).links > 0 {
                network.reset(machine.number);
            }
        }
    }

    /// Breaks the connections again and again, if possible while a write is on its way.
    async fn reset_repeatedly(&self, world: &World, writes: &Notify) {
        let setup = &world.setup;
        let usual_trip = 3 * setup.network_latency;
        let longest_trip = usual_trip + self.links.delay + self.thin.delay;
        let gap = setup.election() + self.resets.delay + TRIPS_BETWEEN_RESETS * longest_trip;
        let write_time = 2 * usual_trip + setup.disk_latency + self.links.delay + self.syncs.delay;
        let mut rng = SplitMix64::new(setup.seed);
        loop {
            tokio::select! {
                biased;
                () = writes.notified() => sleep(rng.between(0, write_time)).await,
                () = sleep(gap) => {}
            }
            tracing::info!("FAULT resets");
            for machine in (0..world.machines.len()).filter(|it| self.resets.strikes(*it)) {
                world.network.borrow_mut().reset(machine);
            }
            world.mark("repeated-resets");
            sleep(gap).await;
        }
    }
}
