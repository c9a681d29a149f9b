//! Read-only verification of the whole audit log.
//!
//! Every line must chain to the previous one. Purges are recorded in `purge_audit` entries (see [`super::purge`]): a
//! file with purge markers must match, byte for byte, a file that such an entry names, and a removed file must be named
//! with the chain values before and after it. Those entries are ordinary lines, so forging one breaks the chain. The
//! head is compared with the anchor in the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use api_types::node::{AuditBreak, AuditCut, AuditHead, AuditVerification};
use protocol::io::{Access, FileSystem};
use serde::{Deserialize, Serialize};

use super::AuditError;
use super::entry::{Chain, Line, read, split};
use super::event_types::AuditResource;
use super::lines::{Lines, Next};
use super::log::{Head, Segment};
use super::purge::{Fate, Signed};
use crate::meta::Operation;

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditChainReport {
    /// Files.
    pub files: u64,
    /// Entries.
    pub entries: u64,
    /// Entries a purge removed.
    pub purged: u64,
    /// The end of the log.
    pub head: Head,
    /// The start of the log, if a purge removed its beginning.
    pub begins_after: Option<Cut>,
    /// Trailing bytes left by a crash, which the next start truncates.
    pub unfinished: u64,
    /// The first place where the chain breaks.
    pub broken: Option<Broken>,
}

/// A beginning that a purge removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The last position removed.
    pub seq: u64,
    /// Its chain value.
    pub chain: Chain,
    /// The actor of the purge.
    pub by: String,
}

/// A location where the log differs from what was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broken {
    /// The file.
    pub file: String,
    /// The line in it, from 1; 0: the file as a whole.
    pub line: u64,
    /// The position that was expected there.
    pub seq: u64,
    /// A description of the defect.
    pub why: String,
}

impl From<AuditChainReport> for AuditVerification {
    fn from(found: AuditChainReport) -> Self {
        let AuditChainReport { files, entries, purged, head, begins_after, unfinished, broken } = found;
        let head = AuditHead { seq: head.seq, chain: head.chain.to_string() };
        let begins_after = begins_after.map(|Cut { seq, chain, by }| AuditCut { seq, chain: chain.to_string(), by });
        let broken = broken.map(|Broken { file, line, seq, why }| AuditBreak { file, line, seq, why });
        Self { files, entries, purged, head, begins_after, unfinished, broken }
    }
}

/// The file changes recorded by purges.
#[derive(Debug, Default)]
struct Purges {
    /// Files that are gone, by their first position.
    gone: BTreeMap<u64, (Signed, String)>,
    /// The allowed hashes of files with purge markers, by first position.
    kept: BTreeSet<(u64, Chain)>,
}

/// Verifies `segments` in `dir`, each up to its listed length. `anchor` is the head stored in the metadata.
///
/// # Errors
/// I/O errors. A broken chain is reported in the result, not as an error.
pub fn verify(
    fs: &dyn FileSystem,
    dir: &Path,
    segments: &[Segment],
    anchor: Option<Head>,
) -> Result<AuditChainReport, AuditError> {
    let purges = purges(fs, dir, segments)?;
    let mut walk = Walk { purges, anchor, event: 0, found: AuditChainReport::default() };
    for (n, segment) in segments.iter().enumerate() {
        let file = fs.open(&dir.join(Segment::name(segment.first)), Access::Read)?;
        let lines = Lines::new(file, 0, segment.len);
        if let Some(broken) = walk.file(segment, lines, n + 1 == segments.len())? {
            walk.found.broken = Some(broken);
            return Ok(walk.found);
        }
    }
    walk.end(segments);
    Ok(walk.found)
}

/// Collects the purge entries. The chain check later shows whether they are authentic.
fn purges(fs: &dyn FileSystem, dir: &Path, segments: &[Segment]) -> io::Result<Purges> {
    let mut purges = Purges::default();
    for segment in segments {
        let file = fs.open(&dir.join(Segment::name(segment.first)), Access::Read)?;
        let mut lines = Lines::new(file, 0, segment.len);
        while let Next::Line(line) = lines.next()? {
            for signed in super::purge::signed(&line) {
                match signed.fate {
                    Fate::Gone => drop(purges.gone.insert(signed.first, (signed, who(&line)))),
                    Fate::Kept(digest) => drop(purges.kept.insert((signed.first, digest))),
                }
            }
        }
    }
    Ok(purges)
}

fn who(line: &[u8]) -> String {
    match read(line) {
        Ok(Line::Entry(entry)) => entry.act.actor.as_ref().to_owned(),
        Ok(Line::Stone(_)) | Err(_) => String::new(),
    }
}

struct Walk {
    purges: Purges,
    anchor: Option<Head>,
    event: u64,
    found: AuditChainReport,
}

impl Walk {
    /// Skips purged files up to position `first`. Fails with a description if purges do not account for the gap.
    fn over_gone(&mut self, first: u64) -> Result<(), String> {
        while self.found.head.seq + 1 < first {
            let next = self.found.head.seq + 1;
            let Some((signed, by)) = self.purges.gone.get(&next) else {
                return Err(format!("entries {next} to {} are missing, and no purge removed them", first - 1));
            };
            if signed.follows != self.found.head.chain {
                return Err(format!("the log was changed before entry {next}, which a purge removed"));
            }
            let head = Head { seq: signed.to, chain: signed.chain };
            if self.found.entries == 0 {
                self.found.begins_after = Some(Cut { seq: head.seq, chain: head.chain, by: by.clone() });
            }
            self.found.purged += signed.to + 1 - signed.first;
            self.found.head = head;
            self.event = signed.event;
        }
        Ok(())
    }

    fn file(&mut self, segment: &Segment, mut lines: Lines, last: bool) -> io::Result<Option<Broken>> {
        let name = Segment::name(segment.first);
        let broken = |line, seq, why: String| Some(Broken { file: name.clone(), line, seq, why });
        if segment.len == 0 && last {
            // Made just before a crash.
            return Ok(None);
        }
        if let Err(why) = self.over_gone(segment.first) {
            return Ok(broken(0, self.found.head.seq + 1, why));
        }
        if segment.first != self.found.head.seq + 1 {
            return Ok(broken(0, self.found.head.seq + 1, "the file begins at the wrong position".into()));
        }
        self.found.files += 1;
        let (mut number, mut hash, mut marked) = (0, blake3::Hasher::new(), false);
        loop {
            let expected = self.found.head.seq + 1;
            let at = lines.at();
            let line = match lines.next()? {
                Next::Line(line) => line,
                Next::End => break,
                Next::Torn => {
                    if last && self.anchor.is_none_or(|anchor| anchor.seq < expected) {
                        self.found.unfinished = segment.len - at;
                        break;
                    }
                    return Ok(broken(number + 1, expected, "the line is incomplete".into()));
                }
            };
            number += 1;
            hash.update(&line);
            match self.line(&line, number == 1) {
                Ok(stone) => marked |= stone,
                Err(why) => return Ok(broken(number, expected, why)),
            }
        }
        if marked && !self.purges.kept.contains(&(segment.first, Chain::of(&hash))) {
            return Ok(broken(0, segment.first, "entries were removed from this file, and not by a purge".into()));
        }
        Ok(None)
    }

    /// Verifies one line, and returns whether it is a purge marker.
    fn line(&mut self, line: &[u8], first: bool) -> Result<bool, String> {
        let (content, chain) = split(line)?;
        let before = self.found.head;
        let (head, follows) = match read(line)? {
            Line::Entry(entry) => {
                if before.chain.next(content) != chain {
                    return Err("the line was changed, or does not follow the one before".into());
                }
                if entry.told.operation == Operation::Break && entry.told.kind == AuditResource::Audit {
                    return Err("the log was found cut or changed when the node started; see `before`".into());
                }
                if entry.follows.is_some() != first || entry.seq != before.seq + 1 {
                    return Err("the line is out of order".into());
                }
                let follows = entry.follows;
                self.event = match entry.event {
                    Some(event) if event <= self.event => {
                        return Err(format!("event {event} of the store appears twice"));
                    }
                    event => event.or(follows.map(|follows| follows.event)).unwrap_or(self.event),
                };
                self.found.entries += 1;
                (Head { seq: entry.seq, chain }, follows)
            }
            Line::Stone(stone) => {
                if stone.purged != before.seq + 1 || stone.to < stone.purged {
                    return Err("a purge marker is out of order".into());
                }
                self.found.purged += stone.to + 1 - stone.purged;
                self.event = stone.event;
                (Head { seq: stone.to, chain }, Some(stone.follows))
            }
        };
        if follows.is_some_and(|follows| follows.chain != before.chain) {
            return Err("the line does not refer to the preceding line".into());
        }
        self.found.head = head;
        match self.anchor {
            Some(anchor) if anchor.seq == head.seq && anchor.chain != head.chain => {
                Err("the end of the log does not match the metadata".into())
            }
            Some(_) | None => Ok(matches!(line.get(2), Some(b'p'))),
        }
    }

    fn end(&mut self, segments: &[Segment]) {
        let head = self.found.head;
        let Some(anchor) = self.anchor.filter(|anchor| anchor.seq > head.seq) else { return };
        let file = segments.last().map(|last| Segment::name(last.first)).unwrap_or_default();
        let why = format!("the log ends here; the metadata knows entries up to {}", anchor.seq);
        self.found.broken = Some(Broken { file, line: 0, seq: head.seq + 1, why });
    }
}

/// Lists the current files and verifies them.
///
/// # Errors
/// As [`verify()`].
pub fn verify_now(fs: &Arc<dyn FileSystem>, dir: &Path, anchor: Option<Head>) -> Result<AuditChainReport, AuditError> {
    verify(&**fs, dir, &super::log::segments(&**fs, dir)?, anchor)
}
