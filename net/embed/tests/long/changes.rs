//! Crosses each kind of change to a type with each place, in a rollback and a rolling upgrade under load.
//!
//! Both builds have every case as a variant, so that the host is compiled only twice.

use crate::cluster::{Cluster, eventually, soon, stop_all};
use holdfast::{App, Context, ErrorKind, Host};
use holdfast_env as env;
use holdfast_sim_node::testbed::Testbed;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// The number in every value. A reader that loses it finds zero.
const NUMBER: u64 = 1999;
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Change {
    Add,
    Remove,
    Rename,
    Retype,
    Reorder,
}

#[derive(Copy, Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Nested,
    Tagged,
    Flattened,
}

#[derive(Copy, Clone, Debug, PartialEq)]
enum Place {
    State,
    Command,
    Reply,
}

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Clone, Debug, Serialize, Deserialize)] $item)* };
}

trait Changed {
    fn new() -> Self;
    fn number(&self) -> u64;
}

types! {
    enum Shaped<T> { Nested(Vec<T>), Tagged(Tagged<T>), Flattened(Flattened<T>) }
    #[serde(tag = "type")]
    enum Tagged<T> { Only(T) }
    struct Flattened<T> { id: u8, #[serde(flatten)] inner: T }
}

impl<T: Changed> Shaped<T> {
    fn new(shape: Shape) -> Self {
        match shape {
            Shape::Nested => Self::Nested(vec![T::new(), T::new()]),
            Shape::Tagged => Self::Tagged(Tagged::Only(T::new())),
            Shape::Flattened => Self::Flattened(Flattened { id: 1, inner: T::new() }),
        }
    }

    fn number(&self) -> u64 {
        match self {
            Self::Nested(all) => all[1].number(),
            Self::Tagged(Tagged::Only(inner)) | Self::Flattened(Flattened { inner, .. }) => {
                inner.number()
            }
        }
    }
}

/// A build that takes part in every case.
trait Build: App {
    fn command(case: Case) -> Self::Command;
    fn number_in(reply: &Self::Reply) -> Option<u64>;
    /// The number of commands, and the numbers in the state.
    fn contents(&self) -> (u64, Vec<u64>);
}

macro_rules! build {
    ($version:literal; $($change:ident: $type:ident = $new:expr, $field:ident;)*) => {
        types! {
            pub(super) enum Value { $($change(Shaped<$type>)),* }
            pub(super) enum Command { Store(Change, Shape), Carry(Value), Return(Change, Shape) }
            #[derive(Default)]
            pub(super) struct State { count: u64, values: Vec<Value> }
        }

        $(impl Changed for $type {
            fn new() -> Self {
                $new
            }

            fn number(&self) -> u64 {
                self.$field.try_into().unwrap_or(0)
            }
        })*

        impl Value {
            fn new(change: Change, shape: Shape) -> Self {
                match change { $(Change::$change => Self::$change(Shaped::new(shape))),* }
            }

            fn number(&self) -> u64 {
                match self { $(Self::$change(shaped) => shaped.number()),* }
            }
        }

        impl App for State {
            type Command = Command;
            type Reply = Option<Value>;
            const VERSION: u16 = $version;

            fn apply(&mut self, command: Command, _: &Context) -> Option<Value> {
                self.count += 1;
                match command {
                    Command::Store(change, shape) => self.values = vec![Value::new(change, shape)],
                    Command::Carry(value) => assert_eq!(value.number(), NUMBER, "{value:?}"),
                    Command::Return(change, shape) => return Some(Value::new(change, shape)),
                }
                None
            }
        }

        impl Build for State {
            fn command(Case { change, shape, place }: Case) -> Command {
                match place {
                    Place::State => Command::Store(change, shape),
                    Place::Command => Command::Carry(Value::new(change, shape)),
                    Place::Reply => Command::Return(change, shape),
                }
            }

            fn number_in(reply: &Option<Value>) -> Option<u64> {
                reply.as_ref().map(Value::number)
            }

            fn contents(&self) -> (u64, Vec<u64>) {
                (self.count, self.values.iter().map(Value::number).collect())
            }
        }
    };
}

mod old {
    use super::*;

    types! {
        pub(super) struct Added { number: u64 }
        pub(super) struct Removed { number: u64, note: String }
        pub(super) struct Renamed { #[serde(default)] number: u64 }
        pub(super) struct Retyped { number: u16 }
        pub(super) struct Reordered { number: u64, other: u64 }
    }

    build! { 1;
        Add: Added = Self { number: NUMBER }, number;
        Remove: Removed = Self { number: NUMBER, note: "kept".into() }, number;
        Rename: Renamed = Self { number: NUMBER }, number;
        Retype: Retyped = Self { number: 1999 }, number;
        Reorder: Reordered = Self { number: NUMBER, other: 0 }, number;
    }
}

mod new {
    use super::*;

    types! {
        #[derive(Default)]
        pub(super) enum Kind { #[default] Task, Bug }
        pub(super) struct Added { #[serde(default)] kind: Kind, number: u64, #[serde(default)] due: Option<u64> }
        pub(super) struct Removed { number: u64 }
        pub(super) struct Renamed { #[serde(default, alias = "number")] amount: u64 }
        pub(super) struct Retyped { number: i64 }
        pub(super) struct Reordered { other: u64, number: u64 }
    }

    build! { 2;
        Add: Added = Self { kind: Kind::Task, number: NUMBER, due: None }, number;
        Remove: Removed = Self { number: NUMBER }, number;
        Rename: Renamed = Self { amount: NUMBER }, amount;
        Retype: Retyped = Self { number: 1999 }, number;
        Reorder: Reordered = Self { other: 0, number: NUMBER }, number;
    }
}

#[derive(Copy, Clone, Debug)]
struct Case {
    change: Change,
    shape: Shape,
    place: Place,
}

impl Case {
    /// The manual allows these changes in one step.
    fn is_compatible(self) -> bool {
        matches!(self.change, Change::Add | Change::Retype | Change::Reorder)
    }
}

#[derive(Clone)]
enum Member {
    Old(Host<old::State>),
    New(Host<new::State>),
}

macro_rules! on_host {
    ($member:expr, $host:ident => $body:expr) => {
        match $member {
            Member::Old($host) => $body,
            Member::New($host) => $body,
        }
    };
}

struct Run {
    case: Case,
    cluster: Cluster,
    members: RefCell<[Option<Member>; 3]>,
    /// The commands that have taken effect.
    applied: Cell<u64>,
}

impl Run {
    fn member(&self, n: usize) -> Option<Member> {
        self.members.borrow()[n - 1].clone()
    }

    /// Returns false if the command is rejected. Only an incompatible change may be.
    async fn send<A: Build>(&self, host: &Host<A>) -> bool {
        let case = self.case;
        match host.execute_once(host.request_id(), &A::command(case)).await {
            Ok(reply) => {
                let expected = (case.place == Place::Reply).then_some(NUMBER);
                assert_eq!(A::number_in(&reply), expected, "{case:?}");
                self.applied.update(|count| count + 1);
                true
            }
            Err(error) => {
                let is_expected = case.place == Place::Command && !case.is_compatible();
                assert!(is_expected && error.kind() == ErrorKind::OlderMember, "{case:?}: {error}");
                let names_field = ["`note`", ".note`", ".amount`"]
                    .iter()
                    .any(|field| error.to_string().contains(field));
                assert!(names_field, "{case:?}: {error}");
                false
            }
        }
    }

    /// Sends commands through these members until `work` ends.
    async fn under_load<T>(&self, members: &[usize], work: impl Future<Output = T>) -> T {
        let is_done = Cell::new(false);
        let load = async {
            while !is_done.get() {
                for member in members.iter().filter_map(|n| self.member(*n)) {
                    on_host!(&member, host => self.send(host).await);
                }
                env::sleep(PAUSE).await;
            }
        };
        let work = async {
            let result = work.await;
            is_done.set(true);
            result
        };
        tokio::join!(biased; Box::pin(load), Box::pin(work)).1
    }

    /// Restarts a member with a build. Returns false if that build cannot read the data.
    async fn restart<A: Build>(&self, n: usize, wrap: fn(Host<A>) -> Member) -> bool {
        let others = Vec::from_iter((1..=3).filter(|other| *other != n));
        let restart = async {
            let running = self.members.borrow_mut()[n - 1].take();
            if let Some(member) = running {
                on_host!(member, host => soon(host.stop()).await).expect("it has kept running");
            }
            let host = self.cluster.start_with::<A>(n, self.cluster.builder(n)).await?;
            // It stops here if a command that it cannot read was committed while it was down.
            soon(host.ready()).await?;
            self.members.borrow_mut()[n - 1] = Some(wrap(host));
            Ok::<_, holdfast::Error>(())
        };
        let started = self.under_load(&others, restart).await;
        if let Err(error) = &started {
            assert!(!self.case.is_compatible(), "{:?}: {error}", self.case);
            assert_eq!(error.remedy(), Some(holdfast::Remedy::RunCompatibleBuild), "{error}");
        }
        self.under_load(&[1, 2, 3], env::sleep(3 * PAUSE)).await;
        started.is_ok()
    }

    async fn check_states(&self) {
        let numbers = Vec::from_iter((self.case.place == Place::State).then_some(NUMBER));
        for member in (1..=3).map(|n| self.member(n).expect("it runs")) {
            let found = on_host!(member, host => host.read(Build::contents).await);
            assert_eq!(found, Ok((self.applied.get(), numbers.clone())), "{:?}", self.case);
        }
    }
}

/// Returns false if the new build is rejected.
async fn roll(run: &Run) -> bool {
    let hosts = run.cluster.start_all::<old::State>().await;
    assert!(run.send(&hosts[0]).await);
    for (member, host) in run.members.borrow_mut().iter_mut().zip(hosts) {
        *member = Some(Member::Old(host));
    }
    let has_started = run.restart(1, Member::New).await;
    assert!(run.restart(1, Member::Old).await, "{:?} cannot be rolled back", run.case);
    run.check_states().await;
    if !has_started {
        return false;
    }
    for n in 1..=3 {
        if !run.restart(n, Member::New).await {
            assert!(run.restart(n, Member::Old).await, "{:?} cannot be rolled back", run.case);
            run.check_states().await;
            return false;
        }
    }
    let Some(Member::New(host)) = run.member(1) else { unreachable!("it was upgraded") };
    eventually(async || host.status().version.filter(|version| *version == 2).ok_or(run.case))
        .await;
    assert!(run.send(&host).await);
    run.check_states().await;
    true
}

fn cross(change: Change) {
    for place in [Place::State, Place::Command, Place::Reply] {
        for shape in [Shape::Nested, Shape::Tagged, Shape::Flattened] {
            let case = Case { change, shape, place };
            Testbed::run(async {
                let cluster = Cluster::new(3);
                let run = Run { case, cluster, members: RefCell::default(), applied: Cell::new(0) };
                let is_upgraded = roll(&run).await;
                // Only a build that would drop a stored value cannot be installed.
                assert!(is_upgraded || change == Change::Remove, "{case:?}");
                assert!(!is_upgraded || (change, place) != (Change::Remove, Place::State));
                for member in run.members.take().into_iter().flatten() {
                    on_host!(member, host => stop_all(&[host]).await);
                }
            });
        }
    }
}

#[test]
fn an_added_field_works_everywhere() {
    cross(Change::Add);
}

#[test]
fn a_removed_field_is_never_lost_silently() {
    cross(Change::Remove);
}

#[test]
fn a_renamed_field_is_never_lost_silently() {
    cross(Change::Rename);
}

#[test]
fn a_widened_number_works_everywhere() {
    cross(Change::Retype);
}

#[test]
fn reordered_fields_work_everywhere() {
    cross(Change::Reorder);
}
