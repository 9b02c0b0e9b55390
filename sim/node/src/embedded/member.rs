//! The program that embeds a host. It makes each call, and checks the result against the documentation.

use super::app::{Append, Data, EXPIRY};
use super::builds::{Command, OLD};
use super::{Method, Outcome, divergence, is_plain};
use crate::check::broken;
use crate::slots::Slot;
use crate::world::World;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::process::PEER_PORT;
use futures_util::{FutureExt, future::LocalBoxFuture};
use holdfast::store::Replicated;
use holdfast::{Builder, Error, ErrorKind, Host, Leadership, Role};
use holdfast_durable::internal::version_of;
use holdfast_host::{AppMachine, CallError, internal::Listener};
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::{any::Any, borrow, cell::RefCell, rc::Rc, time::Duration};

/// Ends the run at the first rule that is broken.
macro_rules! check {
    ($member:ident, $evidence:expr, $($rules:tt)+) => {
        if let Some(why) = broken!($($rules)+) {
            $member.world.fail("embedded-call", format!("{} {why}: {:?}", $member.machine.name, $evidence));
        }
    };
}

fn data(app: &impl borrow::Borrow<Data>) -> &Data {
    app.borrow()
}

/// Longer than any bound on progress, so that the checker judges a probe before it times out.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

fn timeout(call: Slot) -> Duration {
    if Method::of(&call) == Method::Probe {
        return PROBE_TIMEOUT;
    }
    Duration::from_millis(call.pick("timeout", &[1_000, 1_000, 30, 100, 400, 1_500, 4_000]))
}

struct Member<'a, A: Replicated> {
    world: &'a World,
    machine: &'a Machine,
    host: Host<A>,
    inner: holdfast_host::Host<A::Machine>,
    /// Its latest term, which may have ended.
    leadership: RefCell<Option<Leadership<A>>>,
}

pub(super) async fn run<A: Replicated<Command: Command, Reply = usize> + borrow::Borrow<Data>>(
    world: &World,
    machine: &Machine,
    peers: Listener,
) -> Result<(), Error> {
    let (setup, shared, ms) = (&world.setup, &world.embedded, Duration::from_millis);
    let listed = if machine.bootstraps.get() { setup.nodes } else { setup.machines };
    let mut builder = Builder::new(&machine.name, DATA_DIR)
        .initial_members(
            world.machines[..listed].iter().map(|it| (&it.name, it.address(PEER_PORT))),
        )
        .timing(ms(setup.timing.heartbeat_ms), ms(setup.timing.election_min_ms))
        .snapshot_entries(setup.snapshot_entries)
        .compare_states(shared.divergence.interval())
        .insecure_plaintext(true)
        .peer_token(&"a".repeat(32));
    builder = match shared.is_restored.get() {
        true => builder.restore_from("backup"),
        false => builder.bootstrap(machine.bootstraps.get()),
    };
    if shared.is_lost.borrow().contains(&machine.number) {
        if shared.is_restored.get() {
            builder.set_aside().await?;
        } else {
            assert_eq!(builder.last_entry::<A>().await?, builder.recover::<A>().await?);
        }
        shared.is_lost.borrow_mut().remove(&machine.number);
    }
    let (host, inner) = builder.start_on::<A>(machine.address(PEER_PORT), peers, 64 << 10).await?;
    let member = &Member { world, machine, host, inner, leadership: RefCell::default() };
    let (sender, mut inbox) = tokio::sync::mpsc::unbounded_channel();
    let mut calls = Vec::new();
    shared.inboxes.borrow_mut().insert(machine.number, sender);
    let host = member.host.clone();
    let status: Rc<dyn Fn() -> holdfast::Status> = Rc::new(move || host.status());
    shared.statuses.borrow_mut().insert(machine.number, Rc::downgrade(&status));
    let serve = poll_fn(|cx| {
        while let Poll::Ready(Some((call, reply))) = inbox.poll_recv(cx) {
            calls.push(member.serve(call).map(|outcome| drop(reply.send(outcome))).boxed_local());
        }
        poll_in_order(&mut calls, cx);
        Poll::<()>::Pending
    });
    let end = tokio::select! {
        biased;
        () = serve => unreachable!("it serves until the host stops"),
        (end, ()) = async { tokio::join!(member.host.stopped(), member.lead()) } => end,
    };
    // No call outlasts its host.
    poll_fn(|cx| {
        poll_in_order(&mut calls, cx);
        if calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    let (read, status) = (member.host.read_stale(|_| ()).await, member.host.status());
    check!(member, status, "serves after its stop" unless read.is_err() && status.leader.is_none() && !status.is_ready(),);
    end.inspect_err(|error| divergence::on_stop(world, machine, error))
}

/// Polls the calls in the order of their arrival, and removes those that end.
///
/// `FuturesUnordered` follows the order of wakeups, which tokio's `watch` channel draws without a seed.
fn poll_in_order(calls: &mut Vec<LocalBoxFuture<'_, ()>>, cx: &mut Context<'_>) {
    calls.retain_mut(|call| call.poll_unpin(cx).is_pending());
}

impl<A: Replicated<Command: Command, Reply = usize> + borrow::Borrow<Data>> Member<'_, A> {
    /// The number of commands that it has applied, even if its store has lost some since.
    fn applied(&self) -> usize {
        let view = self.inner.view();
        let count = view.try_read_open(|state| Some(data(state?).ids.len()));
        count.expect("`apply` does not panic").unwrap_or_else(|| {
            let highest = view.summary().highest_applied.0;
            self.world.history().steps.partition_point(|step| step.context.index() <= highest)
        })
    }

    /// The older interface, which only the build with the older trait has.
    fn plain(&self, call: Slot) -> Option<&holdfast_host::Host<AppMachine<Data>>> {
        (&self.inner as &dyn Any).downcast_ref().filter(|_| call.target.is_multiple_of(2))
    }

    async fn lead(&self) {
        while let Ok(leadership) = self.host.leadership().await {
            let (term, status) = (leadership.term(), self.host.status());
            let is_current = {
                let applied = self.applied();
                let history = self.world.history();
                let first = history.entries.iter().find(|it| it.1.id.term.0 == term);
                first.is_some_and(|(at, _)| {
                    history.steps[applied..].iter().all(|it| it.context.index() > *at)
                })
            };
            check!(self, status,
                "leads before it has applied the earlier terms" unless is_current,
                "does not lead" unless status.term == term && status.leader.as_deref() == Some(self.host.name()),
            );
            self.world.embedded.leader.set(Some(self.machine.number));
            self.leadership.replace(Some(leadership.clone()));
            leadership.lost().await;
            check!(self, term, "reports the loss of its current term" unless self.inner.status().led_term().is_none_or(|it| it.0 != term),);
        }
    }

    async fn serve(&self, call: Slot) -> Outcome {
        self.call(call).await.inspect(|()| self.world.count(call.kind, "embedder"))
    }

    async fn call(&self, call: Slot) -> Outcome {
        let (world, host) = (self.world, self.host.with_timeout(timeout(call)));
        let (name, known) =
            (&world.machines[call.target % world.machines.len()].name, world.history().steps.len());
        let copy = |it: &A| data(it).clone();
        let (least, data) = match (Method::of(&call), self.plain(call)) {
            (Method::Read, Some(plain)) => (known, plain.read(Data::clone, timeout(call)).await?),
            (Method::Read, None) => (known, host.read(copy).await?),
            (Method::Probe, _) => {
                self.write(&host, call).await?;
                (known + 1, host.read(copy).await?)
            }
            (Method::ReadStale, _) => (0, host.read_stale(copy).await?),
            (Method::Wait, _) => {
                host.wait_for(move |it| data(it).ids.len() > known).await?;
                let state = self.inner.view().try_read_open(|state| state.map(copy))?;
                (known + 1, state.ok_or("the store has failed since")?)
            }
            (Method::Subscribe, _) => return self.subscribe(&host, known).await,
            (Method::Backup, _) => return self.backup(&host, known).await,
            (Method::Status, _) => return self.status(),
            (Method::Ready, _) => return Ok(host.ready().await?),
            (Method::Join, _) => return Ok(host.join(name).await?),
            (Method::JoinAsLearner, _) => return Ok(host.join_as_learner(name).await?),
            (Method::Remove, _) => return Ok(host.remove(name).await?),
            (Method::Replace, _) => return Ok(host.replace(name).await?),
            (Method::Transfer, _) => return Ok(host.transfer(name).await?),
            (Method::Stop, _) => return Ok(host.stop().await?),
            (
                Method::Execute
                | Method::Once
                | Method::Retry
                | Method::Reuse
                | Method::Oversized
                | Method::Fenced
                | Method::InTask,
                _,
            ) => return self.write(&host, call).await,
        };
        check!(self, (call, least, &data), "reads a stale or wrong state" unless world.history().has(&data, least),);
        Ok(())
    }

    fn draw(&self, call: Slot, term: Option<u64>) -> Append {
        let (id, mut sent) =
            (self.world.executor.new_id(), self.world.embedded.requests.borrow_mut());
        let needs = call.pick("needs", &[0, 0, 0, 1, 2, 3]).min(A::VERSION);
        let label = (needs > OLD).then_some(id);
        let new = Append { id, term, needs, label, ..Append::default() };
        let mut known = sent.iter().rev().filter(|it| it.needs <= A::VERSION);
        match (
            Method::of(&call),
            known.nth(call.pick("request", &[0, 0, 1, 3, 6, 12, 20])).cloned(),
        ) {
            (Method::Retry, Some(earlier)) => earlier,
            (Method::Reuse, Some(earlier)) => Append { request: earlier.request, ..new },
            (Method::Once, _) => {
                sent.push(Append { request: Some(id.into()), ..new });
                sent[sent.len() - 1].clone()
            }
            (Method::InTask, _) => {
                Append { request: call.pick("request", &[None, Some(id.into())]), ..new }
            }
            (Method::Oversized, _) => Append { padding: "x".repeat(1 << 20), ..new },
            (Method::Probe, _) => Append { id, ..Append::default() },
            _ => new,
        }
    }

    /// True if a member runs another version. Unlike the status, this includes one whose removal is not committed.
    fn is_mixed(&self) -> bool {
        let builds = holdfast_host::AsHost::core(&self.inner).member_builds();
        builds.into_iter().map(|it| version_of(it.runs?.1)).any(|it| it != Some(A::VERSION))
    }

    async fn write(&self, host: &Host<A>, call: Slot) -> Outcome {
        let (world, version, start) = (self.world, host.status().version, self.world.now());
        let method = Method::of(&call);
        let is_fenced = matches!(method, Method::Fenced | Method::InTask);
        let leadership = self.leadership.borrow().clone().filter(|_| is_fenced);
        let append = self.draw(call, leadership.as_ref().map(Leadership::term));
        let Append { id, request, term, needs, .. } = &append;
        // Such a call is sent again, so only the window limits its effects.
        let is_repeated = request.is_some() && timeout(call) <= A::RETRY_WINDOW / 2;
        let attempts = if is_repeated { 100 } else { 1 };
        world.history().allow(*id, attempts);
        let rejected = || check!(self, call, "rejects a command that has taken effect" unless world.history().allow(*id, -attempts),);
        let command = A::Command::from(append.clone());
        let execute = async {
            match request {
                Some(request) => host.execute_once(*request, &command).await,
                None => host.execute(&command).await,
            }
        };
        let result = match (method, &leadership, self.plain(call)) {
            (Method::Execute, _, Some(plain)) => {
                let result = plain.execute(&append, timeout(call)).await;
                Ok(result.inspect_err(|it| {
                    if !matches!(it, CallError::Unknown(_)) {
                        rejected()
                    }
                })?)
            }
            (Method::Fenced, Some(it), _) => it.execute(&command).await,
            (_, Some(it), _) => it.run_until_lost(execute).await.ok_or("the term has ended")?,
            _ => execute.await,
        };
        let position = result.inspect_err(|error| {
            let is_rival = |it: &Append| it.request == *request && it.id != *id;
            let (has_cause, is_safe) = match error.kind() {
                ErrorKind::Unknown => (true, is_repeated),
                ErrorKind::Unavailable => (true, true),
                // Such a command is encoded without names, which needs the same build everywhere.
                ErrorKind::OlderMember if method == Method::Oversized => (self.is_mixed(), true),
                ErrorKind::OlderMember => (version < Some(*needs), true),
                ErrorKind::Invalid => (method == Method::Oversized, false),
                ErrorKind::Conflict => (
                    request.is_some()
                        && world.history().steps.iter().any(|it| is_rival(&it.append)),
                    false,
                ),
                ErrorKind::LeadershipLost => {
                    (leadership.is_some_and(|it| it.lost().now_or_never().is_some()), false)
                }
                ErrorKind::Diverged => (world.embedded.divergence.has_begun(), false),
                _ => (self.inner.status().is_ending(), false),
            };
            check!(self, (call, error),
                "fails without that cause" unless has_cause,
                "gives the wrong advice on a retry" unless error.is_safe_to_retry() == is_safe,
            );
            if error.kind() != ErrorKind::Unknown {
                rejected();
            }
        })?;
        let is_own = world.history().steps.get(position).is_some_and(|it| it.append == append);
        check!(self, (call, position),
            "returns the reply to another command" unless is_own,
            "replies before it has applied the command" unless position < self.applied() || self.inner.status().is_ending()
                || Duration::from_micros(world.now() - start) * 101 / 100 >= timeout(call).min(Duration::from_secs(3)),
        );
        world.mark(if term.is_some() { "embedded-fenced-write" } else { "embedded-write" });
        Ok(())
    }

    async fn subscribe(&self, host: &Host<A>, known: usize) -> Outcome {
        let ((first, mut due), mut commands) =
            host.subscribe(|it| (data(it).ids.len(), data(it).due)).await?;
        check!(self, (first, known), "subscribes at a stale state" unless first >= known,);
        holdfast_env::timeout(Duration::from_secs(2), host.stopped()).await.unwrap_or(Ok(()))?;
        let applied = self.applied();
        for position in first..=applied {
            let next = loop {
                let next = commands.next().now_or_never().transpose()?;
                let next = next.map(|it| (it.command.clone().into(), it.context, it.reply));
                let Some((Append { id: EXPIRY, .. }, context, _)) = next else { break next };
                let expired = due.take();
                check!(self, (context, expired),
                    "announces an expiry that is not due" unless expired.is_some_and(|at| at <= context.time()),
                );
            };
            let history = self.world.history();
            let step = history.steps[..applied].get(position);
            if let Some(step) = step {
                check!(self, (due, step.due_before),
                    "announces other expiries than it has applied" unless due == step.due_before,
                );
                due = step.after.due;
            }
            let step = step.map(|it| (it.append.clone(), it.context, position));
            check!(self, (next, step), "announces another command than it has applied" unless next == step,);
        }
        Ok(())
    }

    async fn backup(&self, host: &Host<A>, known: usize) -> Outcome {
        let path = format!("{DATA_DIR}/backup-{}", self.world.executor.new_id());
        let last = host.backup(&path).await?;
        let count =
            self.world.history().steps.partition_point(|it| it.context.index() <= last.index);
        let file = self.machine.disk().synced(&[&path]).files().remove(&path);
        check!(self, last,
            "omits a committed command from a backup" unless count >= known,
            "has not synced a backup" unless file.is_some(),
        );
        self.world.embedded.backup.replace(file.map(|it| (count, it)));
        Ok(())
    }

    /// Succeeds if the status is that of an idle and upgraded cluster, whose deadline has been handled.
    fn status(&self) -> Outcome {
        let (status, history) = (self.host.status(), self.world.history());
        let members = &history.members;
        let mut expected =
            Vec::from_iter(members.names.iter().map(|(id, it)| (it, members.is_voter(*id))));
        expected.sort();
        let leads = status.leader.as_deref() == Some(self.host.name());
        let is_healthy = |it: &holdfast::Member| {
            let is_leader = status.leader.as_ref() == Some(&it.name);
            (it.role == Role::Leader) == is_leader
                && (!leads && !is_leader
                    || (it.is_connected, it.lag, it.version) == (true, Some(0), Some(A::VERSION)))
        };
        let is_due = |state: Option<&A>| state.is_none_or(|it| data(it).due.is_some());
        let awaits_deadline = !is_plain(self.world) && self.inner.view().try_read_open(is_due)?;
        let is_settled = status
            .members
            .iter()
            .map(|it| (&it.name, it.role != Role::Learner))
            .eq(expected)
            && status.members.iter().all(is_healthy)
            && !awaits_deadline
            && (status.is_ready(), status.version) == (true, Some(A::VERSION))
            && history.entries.keys().last() == Some(&status.applied_index)
            && self.host.metrics().contains(&format!("\nholdfast_is_leader {}", u8::from(leads)));
        if is_settled { Ok(()) } else { Err(format!("{status:?}").into()) }
    }
}
