//! Generates the calls with which a protocol finds out that its node has lost contact with the cluster.

use crate::check::availability::silence;
use crate::check::ensure;
use crate::check::quorum::{service_time, truth};
use crate::clients::calls::Family;
use crate::clients::request::{Request, inside};
use crate::slots::Slot;
use crate::world::{MILLISECOND, SECOND, World};
use holdfast_consensus::Micros;
use holdfast_env::{clock, sleep, timeout};
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_service::{Need, Service};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

methods! {
    ContactLost "contact_lost" 1,
    WhileInContact "while_in_contact" 1,
    HasLostLeader "has_lost_leader" 1,
}

pub(crate) const CONTACT: Family = Family {
    methods: Method::ALL,
    period: 400 * MILLISECOND,
    call: |world, slot| Box::pin(call(world, slot)),
};

async fn call(world: Rc<World>, slot: Slot) {
    let (machine, shared) =
        (&world.machines[Request::draw(&world, &slot, Need::LastKnown).machine], Rc::clone(&world));
    let number = machine.number;
    let verdict =
        inside(&world, machine, async move |node| wait(&shared, number, node, slot).await).await;
    verdict
        .iter()
        .for_each(|_| Request::by_owner(&world, number, Need::LastKnown).count(slot.kind));
    world.check(
        "status",
        verdict.unwrap_or(Ok(())).map_err(|why| format!("{} of {} {why}", slot.kind, machine.name)),
    );
}

async fn wait(world: &World, machine: usize, node: Arc<Node>, slot: Slot) -> Result<(), String> {
    let (service, begun, opened) = (Service::new(Arc::clone(&node)), world.now(), clock::instant());
    let limit: Micros = slot.pick("limit", &[40, 300, 1_000, 1_000, 2_500]) * MILLISECOND;
    let lasts = (slot.pick("wait", &[100, 1_500, 4_500]) * MILLISECOND)
        .min(world.setup.duration.saturating_sub(begun));
    let [patience, work] = [limit, lasts].map(Duration::from_micros);
    let age = || node.age().unwrap_or_else(|| clock::since(opened));
    let has_peers =
        || node.published().replica.as_ref().is_some_and(|it| it.membership.names.len() > 1);
    let had_peers = has_peers();
    let work_done = async {
        sleep(work).await;
        Ok::<_, Error>(())
    };
    let is_lost = match Method::of(&slot) {
        Method::ContactLost => timeout(work, service.contact_lost(patience)).await.is_ok(),
        Method::WhileInContact => service.while_in_contact(patience, work_done).await.is_err(),
        Method::HasLostLeader => {
            sleep(work).await;
            let is_old =
                age() >= Duration::from_micros((4 * SECOND).max(2 * world.setup.election()));
            let is_lost =
                is_old && node.published().replica.as_ref().is_none_or(|it| it.leader.is_none());
            ensure!(
                service.has_lost_leader(opened) == is_lost,
                "is not {is_lost} after {:?} without contact",
                age()
            );
            return Ok(());
        }
    };
    let (silence, truth) = (silence(world, machine), truth(world));
    if is_lost {
        world.mark("contact-lost");
        let works = truth.works(0, machine, world.now().saturating_sub(limit))
            && limit / 4 > service_time(world);
        let is_due = age() >= patience && clock::since(opened) >= patience / 4;
        ensure!(
            is_due && has_peers() && !works,
            "gives up after {:?} of {patience:?}; a quorum works: {works}",
            age()
        );
    } else {
        let is_overdue = silence.min(lasts) > limit + limit / 2 + truth.slack
            && world.machines[machine].delayed_at.get() < begun
            && truth.groups[0].reconfigured_at < begun;
        ensure!(
            !(is_overdue && had_peers),
            "still waits after {silence} microseconds without a quorum, instead of {limit}"
        );
    }
    Ok(())
}
