//! The questions that one node asks another about a copy, and the side that responds. The encodings are frozen.
//!
//! The responder keeps no state, and the size of a question bounds its work and memory.

use super::Gap;
use super::declaration::Declaration;
use crate::guard::Keep;
use crate::plane::{
    BrokerFile, DECLARATION_FILE, Hash, ListError, PartitionStorage, Place, ReadFrom,
};
use crate::stamp::CopyStamp;
use bytes::Bytes;
use holdfast_consensus::codec;
use holdfast_disk::Disk;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io;
use std::ops::Range;

/// The most extents in one question.
pub(super) const EXTENTS_MAX: usize = 128;
/// The most bytes that one question asks the responder to read.
pub(super) const BYTES_MAX: u64 = 8 << 20;
/// The number of bytes at the end of a file that a quick check compares.
pub(super) const TAIL: u64 = 4096;

#[derive(Serialize, Deserialize)]
struct Question {
    /// Makes a late or cached response to an earlier question useless.
    nonce: [u64; 2],
    /// The responder's copy.
    copy: CopyStamp,
    subject: Subject,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Subject {
    /// The copy's files and its declaration.
    Files,
    /// The hash of each extent.
    Extents(Vec<Extent>, ReadFrom),
}

/// Some bytes of a file that must have at least the length `file.len`. Without bytes, only that length is checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extent {
    pub(super) file: BrokerFile,
    pub(super) bytes: Range<u64>,
}

impl Extent {
    pub(super) fn tail(file: &BrokerFile) -> Self {
        Self { file: file.clone(), bytes: file.len.saturating_sub(TAIL)..file.len }
    }

    pub(super) const fn len(&self) -> u64 {
        self.bytes.end.saturating_sub(self.bytes.start)
    }
}

#[derive(Serialize, Deserialize)]
struct Response {
    /// The hash of the question.
    to: Hash,
    report: Report,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    /// The node has no such copy outside its trash.
    NoCopy,
    /// `None` if the files cannot be listed.
    Files(Option<Listing>),
    /// One finding for each extent.
    Extents(Vec<Finding>),
    /// The declaration is invalid or unreadable.
    BadDeclaration(String),
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Listing {
    pub(super) files: Vec<BrokerFile>,
    pub(super) declaration: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Finding {
    /// The file is long enough, and the extent has this hash unless it is empty.
    Present(Option<Hash>),
    /// The declaration says that the file has no records.
    Ignored,
    /// The declaration says that retention has removed the file.
    Expired,
    Missing,
    /// The file has only this length.
    Shorter(u64),
    Unreadable(String),
}

pub(super) fn ask(copy: &CopyStamp, nonce: [u64; 2], subject: Subject) -> Result<Bytes, Keep> {
    let question = Question { nonce, copy: copy.clone(), subject };
    codec::encode("question", &question).map(Bytes::from).map_err(|_| Keep::StrangeReply)
}

/// Returns the report, if it responds to exactly this question.
pub(super) fn report(question: &[u8], response: &[u8]) -> Result<Report, Keep> {
    match codec::decode::<Response>("response", response) {
        Ok(response) if response.to == hash(question) => Ok(response.report),
        Ok(_) | Err(_) => Err(Keep::StrangeReply),
    }
}

pub(super) fn hash(bytes: &[u8]) -> Hash {
    Sha256::digest(bytes).into()
}

pub(super) fn bad_declaration(why: String) -> Gap {
    Gap::Unusable { file: DECLARATION_FILE.to_owned(), why }
}

impl<D: Disk> PartitionStorage<D> {
    /// Responds to a [question](super::Comparison::question) of another node about a copy on this one. It reads at most
    /// 8 MiB, and takes no lock that a writer needs.
    ///
    /// Accept questions only from the cluster's own nodes, because the responses can reveal the records.
    ///
    /// # Errors
    /// [`Keep::StrangeReply`] if the question is malformed or too large. Another [`Keep`] if the copy's stamp is
    /// unreadable.
    pub fn respond(&self, question: &[u8]) -> Result<Bytes, Keep> {
        let Question { copy, subject, .. } =
            codec::decode("question", question).map_err(|_| Keep::StrangeReply)?;
        let dir = Place::of(&copy).dir();
        let mut report = match subject {
            _ if !self.has_copy(&copy)? => Report::NoCopy,
            Subject::Files => Report::Files(self.listing(&dir)?),
            Subject::Extents(extents, from) => {
                check_limits(&extents)?;
                self.inspect_all(&dir, &extents, from)
                    .map_or_else(Report::BadDeclaration, Report::Extents)
            }
        };
        // The copy may have gone to the trash meanwhile. Its files then seem to be missing.
        if !self.has_copy(&copy)? {
            report = Report::NoCopy;
        }
        let response = codec::encode("response", &Response { to: hash(question), report });
        response.map(Bytes::from).map_err(|_| Keep::StrangeReply)
    }

    fn listing(&self, dir: &str) -> Result<Option<Listing>, Keep> {
        let unreadable = |why: io::Error| Keep::Disk(why.to_string());
        match self.broker_files(dir) {
            Ok(files) => {
                Ok(Some(Listing { files, declaration: self.declaration(dir).map_err(unreadable)? }))
            }
            Err(ListError::Io(why)) => Err(unreadable(why)),
            Err(ListError::TooMany | ListError::NotUtf8) => Ok(None),
        }
    }

    /// Fails if the declaration cannot be used.
    fn inspect_all(
        &self,
        dir: &str,
        extents: &[Extent],
        from: ReadFrom,
    ) -> Result<Vec<Finding>, String> {
        let read = || Declaration::parse(&self.declaration(dir).map_err(|why| why.to_string())?);
        let declaration = read()?;
        let inspect = |extent: &Extent| {
            exemption(&declaration, extent)
                .unwrap_or_else(|| self.inspect(dir, extent, from).unwrap_or_else(unreadable))
        };
        let mut findings = Vec::from_iter(extents.iter().map(inspect));
        let is_present = |finding: &Finding| matches!(finding, Finding::Present(_));
        if from == ReadFrom::Device {
            let present = extents.iter().zip(&findings).filter(|(_, it)| is_present(it));
            let paths = present.map(|(extent, _)| extent.file.path.as_str());
            if let Err(why) = self.sync_names(dir, paths) {
                for finding in findings.iter_mut().filter(|it| is_present(it)) {
                    *finding = Finding::Unreadable(why.to_string());
                }
            }
        }
        // Retention may have declared and removed a file since the declaration was read.
        if !findings
            .iter()
            .all(|it| is_present(it) || matches!(it, Finding::Ignored | Finding::Expired))
        {
            let declaration = read()?;
            for (extent, finding) in extents.iter().zip(&mut findings) {
                if let Some(exemption) = exemption(&declaration, extent) {
                    *finding = exemption;
                }
            }
        }
        Ok(findings)
    }

    fn inspect(&self, dir: &str, extent: &Extent, from: ReadFrom) -> io::Result<Finding> {
        let Extent { file, bytes } = extent;
        Ok(match self.file_len(dir, &file.path)? {
            None => Finding::Missing,
            Some(len) if len < file.len => Finding::Shorter(len),
            Some(_) if bytes.is_empty() => Finding::Present(None),
            Some(_) => Finding::Present(Some(self.hash(dir, &file.path, bytes.clone(), from)?)),
        })
    }
}

fn exemption(declaration: &Declaration, extent: &Extent) -> Option<Finding> {
    let path = &extent.file.path;
    if declaration.ignores(path) {
        return Some(Finding::Ignored);
    }
    declaration.exempts(path).then_some(Finding::Expired)
}

fn unreadable(why: io::Error) -> Finding {
    Finding::Unreadable(why.to_string())
}

fn check_limits(extents: &[Extent]) -> Result<(), Keep> {
    let bytes = extents.iter().map(Extent::len).fold(0, u64::saturating_add);
    let is_inside =
        |extent: &Extent| extent.file.path.split('/').all(|part| !matches!(part, "" | "." | ".."));
    if extents.len() <= EXTENTS_MAX && bytes <= BYTES_MAX && extents.iter().all(is_inside) {
        return Ok(());
    }
    Err(Keep::StrangeReply)
}
