//! Parses a bundle from chunks of any size. No I/O; it buffers the start of the file until the statement is complete.

use std::collections::VecDeque;
use std::sync::Arc;

use api_types::bundle::BundleReport;
use bytes::Bytes;
use protocol::digest::Hasher;
use protocol::identity::{Signature, verify};
use serde::Deserialize;

use super::format;
use super::format::{BLOCK, BundleRefusal, CONTEXT, Entry, FORMAT, MAX_LIST, Statement, padding};

/// The offsets of the signature and the statement.
const SIGNATURE_AT: usize = 3 * BLOCK;
const STATEMENT_AT: usize = 5 * BLOCK;

/// An item that the reader has parsed. The consumer of an entry's bytes must verify them against its digest.
#[derive(Debug)]
pub(super) enum Found {
    /// The statement, signed by the key that it names as the exporter's.
    Statement(Arc<Statement>, Box<BundleReport>),
    Begin(Entry),
    Data(Bytes),
    End(Entry),
}

#[derive(Debug)]
enum Expecting {
    /// The head: its bytes so far, and the statement's length once known.
    Head(Vec<u8>, Option<usize>),
    /// These bytes, and then the content of this entry, or the end of the file.
    Header(Bytes, Option<Entry>),
    /// This many more bytes of an entry.
    Content(Entry, u64),
    Nothing,
}

/// An incremental bundle parser.
#[derive(Debug)]
pub(super) struct Reader {
    expecting: Expecting,
    entries: VecDeque<Entry>,
    offset: u64,
}

impl Default for Reader {
    fn default() -> Self {
        Self { expecting: Expecting::Head(Vec::new(), None), entries: VecDeque::new(), offset: 0 }
    }
}

impl Reader {
    /// Consumes bytes from the front of `input` until it has parsed an item. `None`: it needs more input.
    pub(super) fn next(&mut self, input: &mut Bytes) -> Result<Option<Found>, BundleRefusal> {
        loop {
            let (at, offset) = (self.offset, &mut self.offset);
            let mut take = |most: usize| {
                let taken = input.split_to(most.min(input.len()));
                *offset += taken.len() as u64;
                taken
            };
            match &mut self.expecting {
                Expecting::Head(head, length) => {
                    let wanted = STATEMENT_AT + length.map_or(0, |length| length + padding(length as u64));
                    head.extend_from_slice(&take(wanted - head.len()));
                    let marker = format::header(format::LAYOUT.0, format::LAYOUT.1.len() as u64);
                    if !head.iter().zip(&marker).all(|(found, expected)| found == expected) {
                        return Err(BundleRefusal::NotABundle);
                    }
                    if head.len() < wanted {
                        return Ok(None);
                    }
                    let Some(length) = *length else {
                        *length = Some(statement_length(head)?);
                        continue;
                    };
                    let (statement, report) = read_statement(head, length)?;
                    self.entries = statement.entries().collect();
                    self.expect_header(0);
                    return Ok(Some(Found::Statement(Arc::new(statement), Box::new(report))));
                }
                Expecting::Header(expected, entry) => {
                    let taken = take(expected.len());
                    if expected.split_to(taken.len()) != taken {
                        return Err(BundleRefusal::Damaged(format!("a tar header near byte {at} is wrong")));
                    }
                    if !expected.is_empty() {
                        return Ok(None);
                    }
                    let entry = *entry;
                    self.expecting = entry.map_or(Expecting::Nothing, |it| Expecting::Content(it, it.part.size));
                    if let Some(entry) = entry {
                        return Ok(Some(Found::Begin(entry)));
                    }
                }
                Expecting::Content(entry, 0) => {
                    let entry = *entry;
                    self.expect_header(padding(entry.part.size));
                    return Ok(Some(Found::End(entry)));
                }
                Expecting::Content(_, left) => {
                    let taken = take(usize::try_from(*left).unwrap_or(usize::MAX));
                    *left -= taken.len() as u64;
                    return Ok((!taken.is_empty()).then_some(Found::Data(taken)));
                }
                // Tapes and `dd` fill their last block with zeros.
                Expecting::Nothing if take(usize::MAX).iter().all(|byte| *byte == 0) => return Ok(None),
                Expecting::Nothing => return Err(BundleRefusal::Damaged("there is data after its end".into())),
            }
        }
    }

    fn expect_header(&mut self, padding: usize) {
        let entry = self.entries.pop_front();
        let header = entry.map_or_else(|| vec![0; 2 * BLOCK], |entry| entry.header());
        self.expecting = Expecting::Header([vec![0; padding], header].concat().into(), entry);
    }

    /// Checks that the file may end here.
    pub(super) fn finish(&self) -> Result<(), BundleRefusal> {
        if matches!(self.expecting, Expecting::Nothing) { Ok(()) } else { Err(BundleRefusal::Truncated(self.offset)) }
    }
}

fn statement_length(head: &[u8]) -> Result<usize, BundleRefusal> {
    let header = &head[STATEMENT_AT - BLOCK..STATEMENT_AT];
    let length = tar::Header::from_byte_slice(header).entry_size().ok();
    let length = length.filter(|length| *length <= MAX_LIST && format::header(format::STATEMENT, *length) == header);
    length.and_then(|length| usize::try_from(length).ok()).ok_or(BundleRefusal::NotABundle)
}

fn read_statement(head: &[u8], length: usize) -> Result<(Statement, BundleReport), BundleRefusal> {
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    let text = &head[STATEMENT_AT..STATEMENT_AT + length];
    let signature = head[SIGNATURE_AT..].first_chunk().ok_or(BundleRefusal::NotABundle)?;
    if format::head(signature, text) != head {
        return Err(BundleRefusal::Damaged("one of its first tar headers is wrong".into()));
    }
    let unreadable = |_| BundleRefusal::Damaged("its statement can't be read".into());
    match serde_json::from_slice(text).map_err(unreadable)? {
        Versioned { format } if format > FORMAT => return Err(BundleRefusal::Newer(format)),
        Versioned { .. } => {}
    }
    let statement: Statement = serde_json::from_slice(text).map_err(unreadable)?;
    if !verify(&statement.exporter.key, &blake3::derive_key(CONTEXT, text), &Signature(*signature)) {
        return Err(BundleRefusal::Signature);
    }
    statement.check().map_err(BundleRefusal::Malformed)?;
    let report = statement.report(text);
    Ok((statement, report))
}

/// Checks a bundle without a node: its signature, its structure and every digest. Only a node can tell whether the
/// exporter is a site of its mesh.
#[derive(Debug, Default)]
pub struct BundleCheck {
    reader: Reader,
    hasher: Option<Hasher>,
    report: Option<BundleReport>,
}

impl BundleCheck {
    /// Consumes the next bytes of the file.
    pub fn feed(&mut self, mut input: Bytes) -> Result<(), BundleRefusal> {
        while let Some(found) = self.reader.next(&mut input)? {
            match found {
                Found::Statement(_, report) => self.report = Some(*report),
                Found::Begin(entry) => self.hasher = Some(Hasher::new(entry.part.digest.algorithm())),
                Found::Data(bytes) => self.hasher.iter_mut().for_each(|hasher| hasher.update(&bytes)),
                Found::End(entry) => {
                    if self.hasher.take().map(Hasher::finish) != Some(entry.part.digest) {
                        return Err(entry.damaged());
                    }
                }
            }
        }
        Ok(())
    }

    /// The length of the whole file, once the statement has been read.
    #[must_use]
    pub fn length(&self) -> Option<u64> {
        self.report.as_ref().map(|report| report.bytes)
    }

    /// Ends the file.
    ///
    /// # Errors
    /// [`BundleRefusal::Truncated`].
    pub fn finish(self) -> Result<BundleReport, BundleRefusal> {
        self.reader.finish()?;
        self.report.ok_or(BundleRefusal::NotABundle)
    }
}
