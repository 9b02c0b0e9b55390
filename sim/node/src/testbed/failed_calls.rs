//! Fails each disk call of a procedure in turn: with an error, with zeros, or with a file that seems empty.

use super::disk::locate;
use holdfast_log::mem_disk::{Call, CallFault, CallLog};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

/// Of the calls with the same method and file, the first few are failed. A large file gets many more.
const REPEATS: usize = 2;

/// One run of a procedure.
pub struct Attempt<'a> {
    dir: &'a Path,
    fault: Option<(Call, CallFault)>,
    log: RefCell<CallLog>,
}

impl Attempt<'_> {
    /// Call it where the procedure begins. The fault strikes a later call of the process that uses the directory.
    pub fn begin(&self) {
        self.log.replace(locate(self.dir).0.record_calls(self.fault.clone()));
    }

    /// Call it where the procedure ends, unless its process ends there too.
    pub fn end(&self) {
        locate(self.dir).0.clear_failures();
    }
}

impl std::fmt::Display for Attempt<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.fault {
            Some((call, fault)) => write!(f, "{fault:?} in {call:?}"),
            None => write!(f, "no fault"),
        }
    }
}

/// Runs the procedure without a fault, and then once for each fault of each call that `is_new` accepts. It must start from
/// the same directory each time, and check the result. Returns the number of faults.
pub fn fail_each_call(
    dir: &Path,
    mut is_new: impl FnMut(&Call) -> bool,
    mut procedure: impl FnMut(&Attempt<'_>),
) -> usize {
    let mut run = |fault| {
        let attempt = Attempt { dir, fault, log: RefCell::default() };
        procedure(&attempt);
        attempt.log.into_inner()
    };
    let mut calls = BTreeSet::from_iter(run(None).calls().iter().cloned());
    calls.retain(|call| call.repeat < REPEATS && is_new(call));
    let faults = calls.iter().flat_map(|call| call.faults().iter().map(|it| (call.clone(), *it)));
    faults.map(|fault| run(Some(fault))).count()
}
