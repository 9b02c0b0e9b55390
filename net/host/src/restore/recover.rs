//! The steps of a [recovery](super::sequence) for an application.

use super::export;
use super::files::{RECORD_MAX, failed, lock, preview, rejected, seed};
use super::sequence::{self, Recovery};
use crate::error::HostError;
use crate::rivals::Source;
use holdfast_consensus::fault::{HasRemedy, Problem};
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{LogId, Membership};
use holdfast_durable::internal::{
    Backup, BackupCall, Cursor, HAS_GROUPS, StoreSettings, check_log,
};
use holdfast_durable::replicated::Replicated;
use holdfast_log::disk::tree::exists;
use holdfast_log::layout::{IMAGE, RECOVERY, RESTORED};
use holdfast_log::restore::catch_up;
use holdfast_log::{
    DataDir, Disk, HomeOptions, IdentityState, Mode, RealDisk, disk::atomic_file, inspect,
};
use std::error::Error;
use std::io;
use std::marker::PhantomData;

const USE_ANOTHER: &str = "recover another member, or restore a backup";

/// What opening a stopped member needs.
#[derive(Clone, Debug)]
pub struct OpenOptions {
    /// For its log.
    pub home: HomeOptions,
    /// For its database, if it has one.
    pub store: StoreSettings,
    /// Overrides the [risks](sequence::risk) of a recovery.
    pub accept_loss: bool,
}

/// Returns the state after every entry of the log. Any of them may have been acknowledged, and no quorum is left to ask.
///
/// It reads a locked directory without changing the member's files.
fn last_state<A: Replicated>(
    disk: &RealDisk,
    options: &OpenOptions,
) -> Result<(A::Preview, Source), HostError> {
    let identity = inspect::identity(disk)?;
    if identity.is_none_or(|it| it.state == IdentityState::Empty) {
        return Err(rejected(disk, format!("holds no member; check the path, {USE_ANOTHER}")));
    }
    let overlay = preview(disk).map_err(failed(disk))?;
    let (_, identity, log) = DataDir::open(overlay.clone(), &options.home)?.into_parts();
    let mut remedy = None;
    let apply_log = || -> Result<_, Box<dyn Error>> {
        let recovered = log.recovered();
        let mut state = A::open_preview(disk, overlay, &options.store)
            .inspect_err(|error| remedy = error.remedy())?;
        // The verified part of a fenced log may end anywhere, so it cannot be compared with the state.
        if recovered.fenced.is_none() {
            recovered.reconcile(state.applied().last).map_err(|why| why.to_string())?;
        }
        check_log(&state.view(), &log).inspect_err(|error| remedy = error.remedy())?;
        let corrupt = catch_up::<Box<dyn Error>>(&log, &mut state)?;
        if state.applied().last == LogId::default() {
            return Err("it has no intact entry".into());
        }
        let membership = state.view().membership();
        Ok((
            state,
            sequence::risk(identity.member, &membership, corrupt, recovered.fenced.as_deref()),
        ))
    };
    let (state, risk) = apply_log().map_err(|why| {
        let message = format!("cannot be recovered ({why}); {USE_ANOTHER}");
        rejected(disk, Problem { message, remedy })
    })?;
    if state.view().group_changes() > 0 {
        return Err(rejected(disk, HAS_GROUPS));
    }
    match risk {
        Some(risk) if !options.accept_loss => {
            let last = state.applied().last;
            let why = format!(
                "holds the state through {last}, but {risk}. Another member may have more; {USE_ANOTHER}. \
                 `Builder::accept_loss` uses this one anyway"
            );
            return Err(rejected(disk, why));
        }
        Some(risk) => {
            tracing::warn!("accepting a possible loss in {}: {risk}", disk.root().display())
        }
        None => {}
    }
    Ok((state, Source { cluster: identity.cluster, epoch: identity.epoch }))
}

/// Returns the last entry that [`recover`] would keep. It changes nothing.
pub fn last_entry<A: Replicated>(
    disk: &RealDisk,
    options: &OpenOptions,
) -> Result<LogId, HostError> {
    let _lock = lock(disk)?;
    match exists(disk, RECOVERY).map_err(failed(disk))? {
        true => Ok(saved_state::<A>(disk)?.last),
        false => Ok(last_state::<A>(disk, options)?.0.applied().last),
    }
}

/// Makes a stopped member the only voter of the random recovery epoch `epoch`. Returns the last entry that it had.
pub fn recover<A: Replicated>(
    disk: &RealDisk,
    options: &OpenOptions,
    epoch: u64,
    now_ms: u64,
) -> Result<LogId, HostError> {
    sequence::run(
        disk,
        Steps::<A> { options, epoch, now_ms, last: LogId::default(), app: PhantomData },
    )
}

struct Steps<'a, A> {
    options: &'a OpenOptions,
    epoch: u64,
    now_ms: u64,
    /// The last entry of the restored image.
    last: LogId,
    app: PhantomData<A>,
}

impl<A: Replicated> Recovery for Steps<'_, A> {
    type Record = Source;
    type Image = Backup;
    type Outcome = LogId;
    type Error = HostError;

    fn save(&mut self, disk: &RealDisk) -> Result<Source, Self::Error> {
        let failed = failed(disk);
        // If the member has not run since an earlier recovery, its old peers still have the epoch before that one.
        // The record is read first, so that a corrupt one rejects the recovery before any write.
        let earlier = atomic_file::read(disk, RESTORED, RECORD_MAX).map_err(&failed)?;
        let earlier = earlier.map(|text| crate::rivals::parse_source(RESTORED, &text));
        let earlier = earlier.transpose().map_err(&failed)?;
        let (state, source) = last_state::<A>(disk, self.options)?;
        let write = |file: &_| export::write(&state.view(), file, &BackupCall::default());
        export::replace(disk, IMAGE, &format!("{IMAGE}.new"), write).map_err(&failed)?;
        Ok(earlier.unwrap_or(source))
    }

    fn open(disk: &RealDisk, _: &Source) -> Result<Option<Backup>, Self::Error> {
        saved_state::<A>(disk).map(Some)
    }

    fn restore(
        &mut self,
        disk: &RealDisk,
        source: &Source,
        image: Backup,
    ) -> Result<(), Self::Error> {
        let mut home = DataDir::open(disk.clone(), &self.options.home)?;
        let alone =
            Membership::of_voters([(home.identity().member, self.options.home.name.clone())]);
        self.last = image.last;
        seed(&mut home, image, (source.cluster, self.epoch), alone, self.now_ms)
    }

    /// The first start uses the record to tell old members from other recovered ones.
    fn finish(self, disk: &RealDisk, _: Source) -> io::Result<LogId> {
        disk.rename(RECOVERY, RESTORED)?;
        disk.sync_dir("")?;
        disk.unlink(IMAGE).map(|()| self.last)
    }
}

fn saved_state<A: Replicated>(disk: &RealDisk) -> Result<Backup, HostError> {
    let image = disk.open(IMAGE, Mode::Read).map_err(failed(disk))?;
    let unfinished = |why| format!("has an unfinished recovery, but {IMAGE} {why}");
    let backup = Backup::load::<A>(Box::new(Cursor::from(image)));
    backup.map_err(|problem| rejected(disk, problem.map(unfinished)))
}
