//! Size limit of the audit log when no retention is configured.

use std::path::Path;
use std::sync::Arc;

use protocol::Timestamp;
use protocol::io::{Access, FileSystem};

use super::AuditError;
use super::entry::{Line, read};
use super::event_types::EventType;
use super::lines::{Lines, Next};
use super::log::{Segment, segments};
use super::parameters::PurgeParameters;
use super::purge::PurgeRules;

pub(super) const HOUR: u64 = 3_600_000;

/// The most bytes of the marker that replaces a run of purged entries.
const MARKER: u64 = 300;

/// Returns the time before which the entries that `rules` select must go, so that the log is a sixteenth below `most`
/// bytes. That is the time of the rules if all of them are not enough. Returns `None` if the log already fits.
pub(super) fn cutoff(
    fs: &dyn FileSystem,
    dir: &Path,
    most: u64,
    rules: &PurgeRules,
) -> Result<Option<Timestamp>, AuditError> {
    let files = segments(fs, dir)?;
    let mut left: u64 = files.iter().map(|file| file.len).sum();
    if left <= most {
        return Ok(None);
    }
    for segment in &files {
        let file = fs.open(&dir.join(Segment::name(segment.first)), Access::Read)?;
        let mut lines = Lines::new(file, 0, segment.len);
        let mut has_marker = false;
        while let Next::Line(line) = lines.next()? {
            match read(&line) {
                Ok(Line::Entry(entry)) if rules.take(&entry) => {
                    left = (left + if has_marker { 0 } else { MARKER }).saturating_sub(line.len() as u64);
                    has_marker = true;
                    if left <= most - most / 16 {
                        return Ok(Some(Timestamp(entry.act.at.0 + 1)));
                    }
                }
                Ok(Line::Stone(_)) => has_marker = true,
                Ok(Line::Entry(_)) | Err(_) => has_marker = false,
            }
        }
    }
    Ok(Some(rules.before))
}

/// Returns the purge that shrinks the log to about `most` bytes, keeping whole hours. Returns `None` if the log already
/// fits.
pub(super) fn purge(
    fs: &dyn FileSystem,
    dir: &Path,
    most: u64,
    now: Timestamp,
) -> Result<Option<PurgeParameters>, AuditError> {
    let files = segments(fs, dir)?;
    let mut left: u64 = files.iter().map(|file| file.len).sum();
    let goes = files.iter().take_while(|file| {
        let is_too_much = left > most;
        left -= file.len;
        is_too_much
    });
    let goes = goes.count();
    // The active file is kept, whatever its size.
    let Some(first) = files.get(goes.min(files.len().saturating_sub(1))).filter(|_| goes > 0) else { return Ok(None) };
    let Some(since) = begins(fs, dir, first)? else { return Ok(None) };
    let hours = now.0.saturating_sub(since.0).div_ceil(HOUR).max(1);
    let mut operations: Vec<_> = EventType::all().map(|of| of.operation.name()).collect();
    operations.sort_unstable();
    operations.dedup();
    Ok(Some(PurgeParameters {
        audit_retention_hour: u32::try_from(hours).unwrap_or(u32::MAX),
        include_operations: operations.join(","),
        ..PurgeParameters::default()
    }))
}

/// Returns the time of a file's first entry.
fn begins(fs: &dyn FileSystem, dir: &Path, segment: &Segment) -> Result<Option<Timestamp>, AuditError> {
    let file = fs.open(&dir.join(Segment::name(segment.first)), Access::Read)?;
    let mut lines = Lines::new(Arc::clone(&file), 0, segment.len);
    while let Next::Line(line) = lines.next()? {
        if let Ok(Line::Entry(entry)) = read(&line) {
            return Ok(Some(entry.act.at));
        }
    }
    Ok(None)
}
