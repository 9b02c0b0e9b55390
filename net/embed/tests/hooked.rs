//! A store whose methods a test can delay or fail, and whose data it can damage.
#![allow(dead_code, reason = "each target uses its own part")]

use crate::cluster::{Cluster, Counter};
use holdfast::store::{Directory, Note, Result};
use holdfast::{Builder, Context, Error, Host, OnDisk, Store};
use holdfast_sim::lab::Journaled;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

type Inner = Journaled<Counter>;
type Hook = Arc<dyn Fn(&str) -> Result<()> + Send + Sync>;

pub(crate) type Member<const VERSION: u16 = 0> = Host<OnDisk<Hooked<VERSION>>>;

/// The settings of a [`Hooked`] store. Clones share their hook.
#[derive(Clone, Default)]
pub(crate) struct Hooks {
    hook: Arc<Mutex<Option<Hook>>>,
    /// It is added to the sum outside the log, the next time that a database opens.
    damage: Arc<Mutex<Option<u64>>>,
}

impl Hooks {
    /// `hook` gets the name of each step before it runs.
    pub(crate) fn set(&self, hook: impl Fn(&str) -> Result<()> + Send + Sync + 'static) {
        *self.hook.lock().expect("no panic") = Some(Arc::new(hook));
    }

    /// The step fails with an error that shows no cause.
    pub(crate) fn fail(&self, step: &'static str) {
        self.set(move |name| if name == step { Err("it is injected".into()) } else { Ok(()) });
    }

    pub(crate) fn clear(&self) {
        self.set(|_| Ok(()));
    }

    pub(crate) fn damage(&self, amount: u64) {
        *self.damage.lock().expect("no panic") = Some(amount);
    }

    fn enter(&self, step: &str) -> Result<()> {
        let hook = self.hook.lock().expect("no panic").clone();
        hook.map_or(Ok(()), |hook| hook(step))
    }

    pub(crate) async fn start<const VERSION: u16>(
        &self,
        cluster: &Cluster,
        n: usize,
        adjust: impl FnOnce(Builder) -> Builder,
    ) -> Member<VERSION> {
        let builder = adjust(cluster.builder(n)).store_settings(self.clone());
        cluster.start_with(n, builder).await.expect("the member starts")
    }
}

/// A sum. Like most libraries, it reports errors without their causes, and it syncs in `commit`.
pub(crate) struct Hooked<const VERSION: u16 = 0> {
    inner: Inner,
    hooks: Hooks,
    journal: holdfast::store::RealFile,
}

pub(crate) struct Transaction<'a> {
    inner: <Inner as Store>::Transaction<'a>,
    hooks: &'a Hooks,
    journal: &'a holdfast::store::RealFile,
    is_upgrade: bool,
}

fn opaque(error: impl ToString) -> holdfast::store::Error {
    error.to_string().into()
}

impl<const VERSION: u16> Hooked<VERSION> {
    pub(crate) const fn sum(&self) -> u64 {
        self.inner.state().0
    }
}

pub(crate) async fn sum<const VERSION: u16>(
    host: &Member<VERSION>,
) -> std::result::Result<u64, Error> {
    host.read(|store| store.sum()).await
}

impl<const VERSION: u16> Store for Hooked<VERSION> {
    type Command = u64;
    type Reply = u64;
    type Transaction<'a> = Transaction<'a>;
    type Reader = (Counter, Hooks);

    const NAME: &'static str = "hooked";
    const VERSION: u16 = VERSION;

    fn open(directory: &Directory) -> Result<Self> {
        use holdfast::store::{Disk, Mode};
        let hooks = directory.settings::<Hooks>().ok_or("there are no settings")?.clone();
        let mut inner = Inner::open(directory)?;
        if let Some(amount) = hooks.damage.lock().expect("no panic").take() {
            let mut transaction = inner.begin()?;
            Inner::apply(&mut transaction, amount, &Context::new(0, Duration::ZERO))?;
            Inner::commit(transaction)?;
        }
        Ok(Self { inner, hooks, journal: directory.disk().open("journal", Mode::Write)? })
    }

    fn begin(&mut self) -> Result<Transaction<'_>> {
        let inner = self.inner.begin()?;
        Ok(Transaction { inner, hooks: &self.hooks, journal: &self.journal, is_upgrade: false })
    }

    fn migrate(transaction: &mut Transaction<'_>, context: &Context) -> Result<()> {
        transaction.is_upgrade = context.version() > 0;
        Ok(())
    }

    fn apply(transaction: &mut Transaction<'_>, amount: u64, context: &Context) -> Result<u64> {
        transaction.hooks.enter("apply")?;
        Inner::apply(&mut transaction.inner, amount, context)
    }

    fn set_note(transaction: &mut Transaction<'_>, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        Inner::set_note(&mut transaction.inner, key, value)
    }

    fn commit(transaction: Transaction<'_>) -> Result<()> {
        transaction.hooks.enter(if transaction.is_upgrade {
            "commit an upgrade"
        } else {
            "commit"
        })?;
        Inner::commit(transaction.inner).map_err(opaque)?;
        holdfast::store::DiskFile::sync(transaction.journal).map_err(opaque)
    }

    fn sync(&self) -> Result<()> {
        self.hooks.enter("sync")?;
        self.inner.sync().map_err(opaque)
    }

    fn notes(&self) -> Result<Vec<Note>> {
        self.inner.notes()
    }

    fn reader(&self) -> Result<Self::Reader> {
        Ok((self.inner.reader()?, self.hooks.clone()))
    }

    fn export((state, hooks): Self::Reader, to: &mut dyn Write) -> Result<()> {
        hooks.enter("export")?;
        Inner::export(state, to)
    }

    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        self.hooks.enter("import")?;
        self.inner.import(from)
    }
}
