//! Detects a move whose target is clearly unfinished, before the move is completed.
//!
//! The source's writes are paused meanwhile, so this reads only lengths and a few tails. It is no part of the guard's
//! invariant: a completion that it misses leaves the old copy in place. A wrong rejection would block a broker that
//! has its own layout, so every doubt counts in favour of the move.

use super::Gap;
use super::declaration::{Declaration, locate};
use super::protocol::{self, EXTENTS_MAX, Extent, Finding, Listing, Report, Subject, TAIL};
use crate::guard::Keep;
use crate::plane::{BrokerFile, ReadFrom};
use crate::stamp::CopyStamp;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The node of a move's source or target.
pub trait Party {
    /// The error of a question.
    type Error: From<Keep>;

    /// Its copy.
    fn copy(&self) -> &CopyStamp;

    /// Passes a question to [`PartitionStorage::respond`](crate::plane::PartitionStorage::respond) on that node.
    fn ask(&self, question: Bytes) -> impl Future<Output = Result<Bytes, Self::Error>> + Send;
}

/// Returns what the target lacks, if each of its files is a prefix of the source's, and the source's records continue.
///
/// # Errors
/// A node has not responded.
pub async fn unfinished<P: Party>(
    source: &P,
    target: &P,
    nonce: u64,
) -> Result<Option<Gap>, P::Error> {
    let Some(mut sent) = listing(source, nonce).await? else { return Ok(None) };
    let Some(mut arrived) = listing(target, nonce).await? else { return Ok(None) };
    let Ok(declaration) = Declaration::parse(&arrived.declaration) else { return Ok(None) };
    sent.files.retain(|file| !declaration.exempts(&file.path));
    arrived.files.retain(|file| !declaration.exempts(&file.path));
    let may_be_prefix = |file: &BrokerFile| len_in(&sent.files, file) >= Some(file.len);
    if !arrived.files.iter().all(may_be_prefix) {
        return Ok(None);
    }
    let Some((file, offset)) = first_unsent(&sent.files, &arrived.files) else { return Ok(None) };

    let last_files = arrived.files.iter().rev().take(EXTENTS_MAX - 1);
    let mut extents = Vec::from_iter(last_files.map(Extent::tail));
    let arrived_tails = findings(target, nonce, &extents).await?;
    let next = Extent { file: file.clone(), bytes: offset..file.len.min(offset + TAIL) };
    let zeros = Vec::from_iter(next.bytes.clone().map(|_| 0));
    extents.push(next);
    let mut sent_tails = findings(source, nonce, &extents).await?;
    // A broker may preallocate its files.
    let has_more = matches!(
        sent_tails.pop(),
        Some(Finding::Present(hash)) if hash != Some(protocol::hash(&zeros))
    );
    let file = file.path.clone();
    let gap = if offset == 0 { Gap::Missing { file } } else { Gap::Shorter { file, offset } };
    Ok((has_more && sent_tails == arrived_tails).then_some(gap))
}

fn len_in(files: &[BrokerFile], file: &BrokerFile) -> Option<u64> {
    let found = files.binary_search_by(|it| it.path.cmp(&file.path));
    found.ok().map(|index| files[index].len)
}

/// The first file of records that has not fully arrived, and the length that has.
///
/// The records are taken to be the series with the most bytes, because a target may rebuild the other files. It may
/// also leave out expired segments, so a missing file counts only if it is the last one.
fn first_unsent<'a>(
    sent: &'a [BrokerFile],
    arrived: &[BrokerFile],
) -> Option<(&'a BrokerFile, u64)> {
    let mut all_series = BTreeMap::<_, BTreeMap<_, _>>::new();
    for file in sent {
        let (series, position) = locate(&file.path);
        all_series.entry(series).or_default().insert(position, file);
    }
    let records = all_series
        .into_values()
        .max_by_key(|files| files.values().map(|it| it.len).fold(0, u64::saturating_add))?;
    let last = *records.values().last()?;
    records.into_values().find_map(|file| match len_in(arrived, file) {
        Some(len) => (len < file.len).then_some((file, len)),
        None => (file == last).then_some((file, 0)),
    })
}

async fn report<P: Party>(party: &P, nonce: u64, subject: Subject) -> Result<Report, P::Error> {
    let question = protocol::ask(party.copy(), [nonce, 0], subject)?;
    let response = party.ask(question.clone()).await?;
    Ok(protocol::report(&question, &response)?)
}

/// Returns `None` if the copy's files cannot be listed.
async fn listing<P: Party>(party: &P, nonce: u64) -> Result<Option<Listing>, P::Error> {
    match report(party, nonce, Subject::Files).await? {
        Report::Files(listing) => Ok(listing),
        Report::NoCopy => Ok(Some(Listing::default())),
        Report::Extents(_) | Report::BadDeclaration(_) => Err(Keep::StrangeReply.into()),
    }
}

/// Returns no findings if the copy cannot be read.
async fn findings<P: Party>(
    party: &P,
    nonce: u64,
    extents: &[Extent],
) -> Result<Vec<Finding>, P::Error> {
    match report(party, nonce, Subject::Extents(extents.to_vec(), ReadFrom::Cache)).await? {
        Report::Extents(findings) => Ok(findings),
        Report::NoCopy | Report::BadDeclaration(_) => Ok(Vec::new()),
        Report::Files(_) => Err(Keep::StrangeReply.into()),
    }
}
