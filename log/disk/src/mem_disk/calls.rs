//! Faults of single calls, for a search that fails each call of a procedure in turn, and reads that return zeros.
//!
//! None of these faults changes a byte on the disk. They end with the process.

use super::MemDisk;
use super::image::{Image, Ino};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// What a faulty call does.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallFault {
    /// It returns an I/O error, and has no effect.
    Error,
    /// A read returns zeros.
    Zeros,
    /// A file seems to be empty.
    Empty,
}

/// A method of a disk or of a file.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// Opens an existing file.
    Open,
    /// Lists a directory.
    List,
    /// Looks a name up.
    Stat,
    /// Returns the length of a file.
    Len,
    /// Reads or changes something.
    Op(super::Op),
}

/// One call of a process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Call {
    /// What it does.
    pub method: Method,
    /// The path on the whole disk, without digits. These differ between runs.
    pub path: String,
    /// The number of earlier calls with this method and path.
    pub repeat: usize,
}

impl Call {
    /// The faults that can strike this call.
    #[must_use]
    pub const fn faults(&self) -> &'static [CallFault] {
        match self.method {
            Method::Op(super::Op::Read) => &[CallFault::Error, CallFault::Zeros],
            Method::Len => &[CallFault::Error, CallFault::Empty],
            Method::Open | Method::List | Method::Stat | Method::Op(_) => &[CallFault::Error],
        }
    }
}

/// The calls that a disk has recorded. They remain after the process has ended.
#[derive(Clone, Debug, Default)]
pub struct CallLog(Arc<Mutex<Vec<Call>>>);

impl CallLog {
    /// The calls so far.
    pub fn calls(&self) -> MutexGuard<'_, Vec<Call>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Calls {
    /// `None` unless they are recorded.
    seen: Option<CallLog>,
    fault: Option<(Call, CallFault)>,
    /// A part of the paths whose reads return zeros, and the offset from which they do.
    zeroed: Option<(String, u64)>,
}

impl MemDisk {
    /// Records the calls from now on, and lets the fault strike one of them.
    pub fn record_calls(&self, fault: Option<(Call, CallFault)>) -> CallLog {
        let log = CallLog::default();
        self.image().calls = Some(Calls { seen: Some(log.clone()), fault, zeroed: None });
        log
    }

    /// Makes the files whose paths contain `path_part` read as zeros from this offset on, until
    /// [`MemDisk::clear_failures`].
    pub fn read_zeros(&self, path_part: &str, from: u64) {
        self.image().calls.get_or_insert_default().zeroed = Some((path_part.to_owned(), from));
    }
}

impl Image {
    /// Records a call. Returns true if it must give a wrong result.
    pub(super) fn on_call(
        &mut self,
        method: Method,
        path: impl Fn(&Self) -> String,
    ) -> io::Result<bool> {
        if self.calls.is_none() {
            return Ok(false);
        }
        let path = path(self).replace(|c: char| c.is_ascii_digit(), "");
        let Some(Calls { seen: Some(seen), fault, .. }) = &mut self.calls else { return Ok(false) };
        let mut seen = seen.calls();
        let repeat = seen.iter().filter(|it| it.method == method && it.path == path).count();
        let call = Call { method, path, repeat };
        let fault = fault.take_if(|(faulty, _)| *faulty == call);
        seen.push(call);
        match fault {
            Some((call, CallFault::Error)) => {
                self.counts.failed += 1;
                Err(io::Error::other(format!("input/output error (planned failure of {call:?})")))
            }
            Some((_, CallFault::Zeros | CallFault::Empty)) => Ok(true),
            None => Ok(false),
        }
    }

    /// Reads from a file, unless a fault strikes.
    pub(super) fn read_into(&mut self, ino: Ino, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let is_wrong = self.on_call(Method::Op(super::Op::Read), |image| image.path_of(ino))?;
        into.copy_from_slice(self.read(ino, offset, into.len())?);
        let zeroed = self.calls.as_ref().and_then(|calls| calls.zeroed.as_ref());
        let zeroed = zeroed.filter(|(part, _)| self.path_of(ino).contains(part));
        if let Some(from) = is_wrong.then_some(0).or(zeroed.map(|(_, from)| *from)) {
            let intact = usize::try_from(from.saturating_sub(offset)).unwrap_or(usize::MAX);
            into.iter_mut().skip(intact).for_each(|byte| *byte = 0);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::atomic_file::read;

    fn disk() -> MemDisk {
        MemDisk::from_files([("file1".to_owned(), vec![7; 3])].into())
    }

    #[test]
    fn each_fault_strikes_its_call_once() {
        let disk = disk();
        let log = disk.record_calls(None);
        read(&disk, "file1", 9).unwrap();
        let mut results = Vec::new();
        for call in log.calls().iter() {
            for fault in call.faults() {
                disk.record_calls(Some((call.clone(), *fault)));
                results.push(read(&disk, "file1", 9).ok().flatten());
                assert_eq!(read(&disk, "file1", 9).unwrap(), Some(vec![7; 3]));
            }
        }
        assert_eq!(results, [None, None, Some(vec![]), None, Some(vec![0; 3])]);
    }

    #[test]
    fn reads_return_zeros_until_the_failures_are_cleared() {
        let disk = disk();
        disk.read_zeros("file", 1);
        assert_eq!(read(&disk, "file1", 9).unwrap(), Some(vec![7, 0, 0]));
        disk.clear_failures();
        assert_eq!(read(&disk, "file1", 9).unwrap(), Some(vec![7; 3]));
    }
}
