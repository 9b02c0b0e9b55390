//! The [`LogStore`] cases that corrupt durable entries. They are skipped if the factory cannot
//! inject corruption.

use super::log_store::{batch, bootstrap_batch, commands, hard, make_spares, persist, read_all};
use super::samples::label;
use super::{LogFactory, Verdict, context, ensure, ensure_eq, run_case};
use crate::damage::CorruptEntry;
use crate::fault::LogFault;
use crate::traits::{LogReader, LogStore};
use crate::types::{Body, Entry, Index, LogId, Recovered};

/// Runs every case twice: with the corrupt entry's identity known, and unknown.
pub(super) fn log_corruption<F: LogFactory>(factory: &mut F) -> Verdict {
    for identity_kept in [true, false] {
        let name = if identity_kept { "known" } else { "unknown" };
        run_case(&format!("corrupt entry, {name}"), || detection(factory, identity_kept))?;
        run_case(&format!("repair, {name}"), || repair(factory, identity_kept))?;
        run_case(&format!("removal of a corrupt entry, {name}"), || {
            removal(factory, identity_kept)
        })?;
    }
    Ok(())
}

/// Creates a log of entries 1..=9 and corrupts entry 5. Returns `None` if the factory cannot.
fn corrupted_log<F: LogFactory>(
    factory: &mut F,
    identity_kept: bool,
) -> Result<Option<(Recovered, F::Log)>, String> {
    let mut log = factory.create()?;
    make_spares(&mut log)?;
    let rest = batch(2, None, [commands(1, 2, 4), commands(2, 5, 9)].concat(), Some(hard(2, 1)));
    persist(&mut log, &[bootstrap_batch(1), rest])?;
    // A later batch lets recovery see that these entries were durable, and not a torn write.
    persist(&mut log, &[batch(3, None, vec![], Some(hard(3, 0)))])?;
    let before = log.recovered();
    let Some(mut log) = factory.damage_entry(log, Index(5), identity_kept)? else {
        return Ok(None);
    };
    make_spares(&mut log)?;
    Ok(Some((before, log)))
}

fn original(index: u64) -> Entry {
    commands(2, index, index).remove(0)
}

fn expected_corruption(identity_kept: bool) -> Result<CorruptEntry, String> {
    let identity = context("identity", original(5).identity())?;
    Ok(CorruptEntry { index: Index(5), known: identity_kept.then_some(identity) })
}

fn is_corrupt_at(result: Result<crate::Entries, LogFault>, index: u64) -> bool {
    matches!(result, Err(LogFault::Damaged { first, last, .. })
        if first == Index(index) && last == Index(index))
}

fn detection<F: LogFactory>(factory: &mut F, identity_kept: bool) -> Verdict {
    let Some((before, mut log)) = corrupted_log(factory, identity_kept)? else { return Ok(()) };
    for when in ["immediately", "at the next open"] {
        let found = log.recovered();
        ensure_eq!(
            found.corrupt,
            vec![expected_corruption(identity_kept)?],
            "corruption is reported {when}"
        );
        ensure_eq!(found.fenced, None, "one corrupt entry does not fence the log {when}");
        ensure_eq!(found.last, before.last, "the last entry is recovered {when}");
        ensure_eq!(found.hard, before.hard, "the hard state is recovered {when}");
        ensure_eq!(found.term_at(Index(6)), before.term_at(Index(6)), "terms are known {when}");
        let reader = log.reader();
        ensure!(
            is_corrupt_at(reader.read(Index(5), Index(7), 1 << 20), 5),
            "a read that starts at the corrupt entry reports exactly that entry"
        );
        let piece =
            context("a read up to the corrupt entry", reader.read(Index(3), Index(9), 1 << 20))?;
        ensure_eq!(
            piece.last(),
            Some(LogId::new(1, 4)),
            "a read stops before the corrupt entry {when}"
        );
        ensure_eq!(read_all(&log, 6, 9)?, commands(2, 6, 9), "the rest is readable {when}");
        ensure_eq!(
            reader.corrupt(Index(5), Index(5)),
            vec![expected_corruption(identity_kept)?],
            "a reader reports the corrupt entry with any known identity"
        );
        log = factory.crash(log)?;
    }
    make_spares(&mut log)?;
    persist(&mut log, &[batch(7, None, commands(3, 10, 12), Some(hard(3, 2)))])?;
    log = factory.crash(log)?;
    let found = log.recovered();
    ensure_eq!(read_all(&log, 6, 12)?.len(), 7, "appends succeed after a corrupt entry");
    ensure_eq!(
        found.corrupt,
        vec![expected_corruption(identity_kept)?],
        "appends do not hide a corrupt entry"
    );
    ensure_eq!(found.hard, hard(3, 2), "a hard state is durable after a corrupt entry");
    Ok(())
}

fn repair<F: LogFactory>(factory: &mut F, identity_kept: bool) -> Verdict {
    let Some((_, mut log)) = corrupted_log(factory, identity_kept)? else { return Ok(()) };
    let forged = Entry { id: LogId::new(3, 5), ..original(5) };
    let rejected = log.repair(&[forged]);
    ensure!(
        matches!(rejected, Err(LogFault::Refused(_))),
        "a replacement with an impossible term is rejected: {rejected:?}"
    );
    if identity_kept {
        let other = Entry { body: Body::Blank, ..original(5) };
        let rejected = log.repair(&[other]);
        ensure!(
            matches!(rejected, Err(LogFault::Refused(_))),
            "a replacement with a different identity is rejected: {rejected:?}"
        );
    }
    ensure_eq!(log.recovered().corrupt.len(), 1, "a rejected repair changes nothing");
    let other = Entry { body: Body::Blank, ..original(6) };
    let filled = context("repair", log.repair(&[original(4 + 3), other, original(5)]))?;
    let intact = vec![Index(5), Index(7)];
    ensure_eq!(filled, intact, "repair returns replaced and identical entries, and skips others");
    make_spares(&mut log)?;
    for when in ["immediately", "at the next open"] {
        let found = log.recovered();
        ensure_eq!(found.corrupt, vec![], "no corrupt entry is left {when}");
        ensure_eq!(found.terms, vec![LogId::new(1, 1), LogId::new(2, 5)], "terms, {when}");
        let want = [commands(1, 2, 4), commands(2, 5, 9)].concat();
        ensure_eq!(read_all(&log, 2, 9)?, want, "everything is readable {when}");
        log = factory.crash(log)?;
    }
    make_spares(&mut log)?;
    let again = context("repair of an intact entry", log.repair(&[original(5)]))?;
    ensure_eq!(again, vec![Index(5)], "an identical entry counts as repaired");
    persist(&mut log, &[batch(9, None, commands(3, 10, 12), None)])?;
    log = factory.crash(log)?;
    ensure_eq!(read_all(&log, 10, 12)?, commands(3, 10, 12), "appends succeed after a repair");
    Ok(())
}

fn removal<F: LogFactory>(factory: &mut F, identity_kept: bool) -> Verdict {
    let Some((_, mut log)) = corrupted_log(factory, identity_kept)? else { return Ok(()) };
    persist(&mut log, &[batch(7, Some(5), commands(3, 5, 6), None)])?;
    log = factory.crash(log)?;
    ensure_eq!(log.recovered().corrupt, vec![], "a truncation removes corrupt entries");
    ensure_eq!(read_all(&log, 5, 6)?, commands(3, 5, 6), "the replacement is readable");
    let Some((before, mut log)) = corrupted_log(factory, identity_kept)? else { return Ok(()) };
    let last = context("reset", log.reset(&label(LogId::new(2, 5))))?;
    ensure_eq!(last, before.last, "a reset at the corrupt entry keeps the suffix");
    make_spares(&mut log)?;
    log = factory.crash(log)?;
    ensure_eq!(
        log.recovered().corrupt,
        vec![],
        "a reset removes the corrupt entries that it covers"
    );
    ensure_eq!(read_all(&log, 6, 9)?, commands(2, 6, 9), "the suffix is readable");
    Ok(())
}
