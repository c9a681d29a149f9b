//! Removes old entries and keeps the remaining log verifiable.
//!
//! A purge has three steps, and a crash at any point leaves a log that verifies:
//! 1. Each partly purged file is copied to `<first position>.part`. In the copy, a marker replaces the purged entries
//!    with their positions and last chain value, so the next line still chains.
//! 2. A `purge_audit` entry records the actor and the rules, and for each file either the hash of the copy or, if the
//!    whole file is purged, its positions and the chain values before and after it. The entry starts a new file, and is
//!    synced and anchored.
//! 3. The copies replace their files, and fully purged files are removed.
//!
//! After a crash before step 3 the old files are intact and still chain, and the purge runs again when it is due. Purge
//! entries are never purged, because verification depends on them.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use protocol::Timestamp;
use protocol::io::{Access, File};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::AuditError;
use super::entry::{AuditDraft, AuditEntry, AuditEvent, AuditOutcome, Chain, Follows, Line, Stone, read, split};
use super::event_types::{AuditResource, EventType};
use super::lines::{Lines, Next};
use super::log::{AuditLog, Segment, segments};
use crate::meta::{AuditContext, MetaStore, Operation};

/// Maximum files per purge. The next purge handles the rest.
const FILES: usize = 256;

/// The rules that select entries to purge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PurgeRules {
    /// Entries older than this.
    pub before: Timestamp,
    /// The event types to purge. If empty, nothing is purged.
    pub types: BTreeSet<EventType>,
    /// Counts entries without removing them.
    pub dry_run: bool,
    /// Entries after this position are kept, because a reader has not consumed them.
    pub read_up_to: Option<u64>,
    /// The positions of changes that are kept, because an authority lacks them.
    pub undelivered: BTreeSet<u64>,
    /// Whether the copies of other sites' changes are purged too.
    pub includes_copies: bool,
    /// Whether only pulls, log-ins and refusals are purged.
    pub spares_changes: bool,
}

impl PurgeRules {
    pub(super) fn take(&self, entry: &AuditEntry) -> bool {
        let of = entry.told.event_type();
        let is_read = self.read_up_to.is_none_or(|last| entry.seq <= last) && !self.undelivered.contains(&entry.seq);
        let is_access = matches!(of.operation, Operation::Pull | Operation::Login | Operation::Logout);
        let is_spared = self.spares_changes && !is_access && entry.told.outcome == AuditOutcome::Done;
        is_read && !is_spared && entry.act.at < self.before && !of.is_own() && self.types.contains(&of)
    }
}

/// The result of a purge or a dry run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeReport {
    /// Entries examined.
    pub examined: u64,
    /// Entries removed.
    pub purged: u64,
    /// Files removed.
    pub files_removed: u64,
    /// Files rewritten.
    pub files_rewritten: u64,
}

impl std::ops::AddAssign for PurgeReport {
    fn add_assign(&mut self, other: Self) {
        self.examined += other.examined;
        self.purged += other.purged;
        self.files_removed += other.files_removed;
        self.files_rewritten += other.files_rewritten;
    }
}

/// A purge entry's description of one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Signed {
    /// Its first position.
    pub(super) first: u64,
    /// Its last position.
    pub(super) to: u64,
    /// The chain value before it.
    pub(super) follows: Chain,
    /// The chain value of its last line.
    pub(super) chain: Chain,
    /// The last event of the store up to its end.
    pub(super) event: u64,
    /// The purge's effect on the file.
    pub(super) fate: Fate,
}

/// The effect of a purge on a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Fate {
    /// It is removed.
    Gone,
    /// It is replaced by a copy with this hash.
    Kept(Chain),
}

/// Returns the files that a line describes, if it is a purge entry.
pub(super) fn signed(line: &[u8]) -> Vec<Signed> {
    let needle = b"\"operation\":\"purge\"";
    if !line.windows(needle.len()).any(|part| part == needle) {
        return Vec::new();
    }
    match read(line) {
        Ok(Line::Entry(entry)) => of_entry(&entry),
        Ok(Line::Stone(_)) | Err(_) => Vec::new(),
    }
}

/// Returns the files that an entry describes, if it is a purge entry.
pub(super) fn of_entry(entry: &AuditEntry) -> Vec<Signed> {
    if entry.told.operation != Operation::Purge || entry.told.kind != AuditResource::Audit {
        return Vec::new();
    }
    let files = entry.told.after.as_ref().and_then(|after| after.get("files"));
    files.and_then(|files| serde_json::from_value(files.clone()).ok()).unwrap_or_default()
}

/// A file as a purge would leave it.
struct Planned {
    signed: Signed,
    examined: u64,
    purged: u64,
}

impl AuditLog {
    /// Removes the entries that `rules` select, on behalf of `act`.
    ///
    /// # Errors
    /// [`AuditError`]; nothing was removed unless the last step, replacing the files, failed.
    pub async fn purge(
        &mut self,
        rules: &PurgeRules,
        act: AuditContext,
        meta: &MetaStore,
    ) -> Result<PurgeReport, AuditError> {
        self.purge_unless(rules, act, meta, &|| false).await
    }

    /// Purges, unless `stop` returns true before anything is removed.
    ///
    /// # Errors
    /// [`AuditError::Stopped`]; else as [`AuditLog::purge`].
    pub async fn purge_unless(
        &mut self,
        rules: &PurgeRules,
        act: AuditContext,
        meta: &MetaStore,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<PurgeReport, AuditError> {
        self.drain(meta).await?;
        let mut report = PurgeReport::default();
        let mut plan = Vec::new();
        if rules.types.is_empty() {
            return Ok(report);
        }
        for segment in segments(&*self.fs, &self.dir)? {
            if stop() {
                return Err(AuditError::Stopped);
            }
            let planned = self.plan(&segment, rules)?;
            report.examined += planned.examined;
            if planned.purged == 0 {
                continue;
            }
            report.purged += planned.purged;
            match planned.signed.fate {
                Fate::Gone => report.files_removed += 1,
                Fate::Kept(_) => report.files_rewritten += 1,
            }
            plan.push(planned.signed);
            if plan.len() == FILES {
                break;
            }
        }
        if rules.dry_run || plan.is_empty() {
            return Ok(report);
        }
        if stop() {
            return Err(AuditError::Stopped);
        }
        self.sync_dir()?;
        let told = AuditEvent {
            before: Some(json!({
                "older_than": rules.before,
                "types": rules.types.iter().map(|of| of.name()).collect::<Vec<_>>(),
                "spares_changes": rules.spares_changes,
                "purged": report.purged,
            })),
            after: Some(json!({ "files": plan })),
            ..AuditEvent::done(Operation::Purge, AuditResource::Audit, "audit")
        };
        self.rotate();
        self.append(vec![AuditEntry::new(0, None, AuditDraft { act, told })])?;
        self.anchor(meta).await?;
        for signed in &plan {
            let path = self.dir.join(Segment::name(signed.first));
            match signed.fate {
                Fate::Gone => self.fs.remove_file(&path)?,
                Fate::Kept(_) => self.fs.rename(&self.part(signed.first), &path)?,
            }
        }
        self.sync_dir()?;
        self.replicate(meta).await?;
        Ok(report)
    }

    fn part(&self, first: u64) -> PathBuf {
        self.dir.join(format!("{first:020}.part"))
    }

    /// Scans a file and, if it is partly purged, writes a copy with the remaining entries beside it.
    fn plan(&self, segment: &Segment, rules: &PurgeRules) -> Result<Planned, AuditError> {
        let file = self.fs.open(&self.dir.join(Segment::name(segment.first)), Access::Read)?;
        let mut planned = survey(&file, segment, rules)?;
        if planned.purged == 0 || planned.signed.fate == Fate::Gone || rules.dry_run {
            return Ok(planned);
        }
        let copy = self.fs.open(&self.part(segment.first), Access::Create)?;
        copy.set_len(0)?;
        let mut left = Left { file: copy, at: 0, hash: blake3::Hasher::new(), buffer: Vec::new(), stone: None };
        each(&file, segment, |line, read, follows, event| {
            match read {
                Line::Stone(stone) => left.remove(*stone),
                Line::Entry(entry) if rules.take(entry) => {
                    left.remove(Stone { purged: entry.seq, to: entry.seq, follows, event, chain: entry.chain })
                }
                Line::Entry(_) => left.keep(line)?,
            }
            Ok(())
        })?;
        planned.signed.fate = Fate::Kept(left.end()?);
        Ok(planned)
    }
}

/// Determines which entries of a file would be purged.
fn survey(file: &Arc<dyn File>, segment: &Segment, rules: &PurgeRules) -> Result<Planned, AuditError> {
    let nothing = Chain::default();
    let (mut first, mut kept) = (None, 0_u64);
    let signed = Signed { first: segment.first, to: 0, follows: nothing, chain: nothing, event: 0, fate: Fate::Gone };
    let mut planned = Planned { signed, examined: 0, purged: 0 };
    each(file, segment, |_, read, follows, event| {
        first.get_or_insert(follows.chain);
        let (to, chain) = match read {
            Line::Stone(stone) => (stone.to, stone.chain),
            Line::Entry(entry) => {
                planned.examined += 1;
                let goes = rules.take(entry);
                planned.purged += u64::from(goes);
                kept += u64::from(!goes);
                (entry.seq, entry.chain)
            }
        };
        planned.signed = Signed { to, chain, event, ..planned.signed };
        Ok(())
    })?;
    planned.signed.follows = first.unwrap_or_default();
    if kept > 0 {
        planned.signed.fate = Fate::Kept(nothing);
    }
    Ok(planned)
}

/// Calls `with` on each line, its link to the previous line, and the last event up to it. A file with a broken chain is
/// not purged, which preserves the evidence.
fn each(
    file: &Arc<dyn File>,
    segment: &Segment,
    mut with: impl FnMut(&[u8], &Line, Follows, u64) -> Result<(), AuditError>,
) -> Result<(), AuditError> {
    let damaged = |seq: u64, why: &str| AuditError::Damaged(format!("entry {seq}: {why}"));
    let mut lines = Lines::new(Arc::clone(file), 0, segment.len);
    let mut before: Option<(u64, Follows)> = None;
    loop {
        let seq = before.map_or(segment.first, |(seq, _)| seq + 1);
        let line = match lines.next()? {
            Next::Line(line) => line,
            Next::End => return Ok(()),
            Next::Torn => return Err(damaged(seq, "the line is incomplete")),
        };
        let (content, chain) = split(&line).map_err(|why| damaged(seq, why))?;
        let read = read(&line).map_err(|why| damaged(seq, why))?;
        let (follows, to, event) = match (&read, before) {
            (Line::Stone(stone), _) if stone.purged == seq => (stone.follows, stone.to, stone.event),
            (Line::Entry(entry), _) if entry.seq == seq => {
                let follows = before.map(|(_, follows)| follows).or(entry.follows);
                let follows = follows.ok_or_else(|| damaged(seq, "the file does not name the preceding entry"))?;
                if follows.chain.next(content) != chain {
                    return Err(damaged(seq, "the line was changed"));
                }
                (follows, seq, entry.event.unwrap_or(follows.event))
            }
            (Line::Stone(_) | Line::Entry(_), _) => return Err(damaged(seq, "the line is out of order")),
        };
        with(&line, &read, follows, event)?;
        before = Some((to, Follows { chain, event }));
    }
}

/// A writer for the remaining lines of a file.
struct Left {
    file: Arc<dyn File>,
    at: u64,
    hash: blake3::Hasher,
    buffer: Vec<u8>,
    /// The marker for the current run of purged entries, pending until another line follows.
    stone: Option<Stone>,
}

impl Left {
    fn remove(&mut self, stone: Stone) {
        self.stone = Some(match self.stone {
            Some(before) => Stone { purged: before.purged, follows: before.follows, ..stone },
            None => stone,
        });
    }

    fn keep(&mut self, line: &[u8]) -> Result<(), AuditError> {
        if let Some(stone) = self.stone.take() {
            self.buffer.extend(stone.line()?);
        }
        self.buffer.extend_from_slice(line);
        if self.buffer.len() > 1 << 20 {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.buffer, self.at)?;
        self.hash.update(&self.buffer);
        self.at += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Flushes and syncs the file, and returns its hash.
    fn end(mut self) -> Result<Chain, AuditError> {
        if let Some(stone) = self.stone.take() {
            self.buffer.extend(stone.line()?);
        }
        self.write()?;
        self.file.sync()?;
        Ok(Chain::of(&self.hash))
    }
}
