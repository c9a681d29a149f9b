//! Appends to the audit log and recovers it after a crash.
//!
//! An append is one write and one sync. Then the head (position and chain value) is anchored in the metadata, out of
//! reach of an attacker who can only change the log files, and the outbox drops the events. After a crash in between,
//! the outbox delivers them again, and the log skips those up to the last event it holds. The anchor of a batch of
//! pulls is synced with a later commit.
//!
//! On open, the last file is scanned. A tail that breaks the chain is a batch that was never synced, and is truncated.
//! If it has complete lines, they are saved as `<first position>.torn-<offset>`, because the cause may be tampering and
//! not a crash; the anchor shows which. If the log ends before its anchor, a `break_audit` entry is appended, which
//! [`super::verify()`] reports from then on.
//!
//! In a cluster the files are also stored in the metadata, before their head is anchored (`replication`).

mod replication;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::io::{Access, EntryKind, File, FileSystem};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::AuditError;
use super::entry::{AuditDraft, AuditEntry, AuditEvent, Chain, Follows, Line, read, split};
use super::event_types::AuditResource;
use super::lines::{LONGEST, Lines, Next};
use super::sink::AuditSink;
use crate::health::Health;
use crate::meta::{AuditContext, MetaStore, Operation};

/// The setting the head is anchored in.
pub const HEAD: &str = "audit.head";

/// The file size in bytes after which a new file starts.
const SEGMENT: u64 = 64 << 20;

/// Store events, and sink entries, moved per batch.
const BATCH: usize = 512;

/// The end of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// Position of the last entry; 0 when there is none.
    pub seq: u64,
    /// Its chain value.
    pub chain: Chain,
}

/// A file of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// Position of the first entry that was written to it.
    pub first: u64,
    /// Its length in bytes.
    pub len: u64,
}

impl Segment {
    /// Its name in the directory.
    #[must_use]
    pub fn name(first: u64) -> String {
        format!("{first:020}.jsonl")
    }
}

/// Lists the log files in `dir`, in order. Returns an empty list if the directory is missing.
pub fn segments(fs: &dyn FileSystem, dir: &Path) -> io::Result<Vec<Segment>> {
    let listed = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        outcome => outcome?,
    };
    let files = listed.into_iter().filter(|found| found.kind == EntryKind::File);
    let mut segments: Vec<_> = files
        .filter_map(|found| {
            let first: u64 = found.name.strip_suffix(".jsonl")?.parse().ok()?;
            (Segment::name(first) == found.name).then_some(Segment { first, len: found.len })
        })
        .collect();
    segments.sort_unstable_by_key(|segment| segment.first);
    Ok(segments)
}

/// The log's files, with a single owner and writer.
#[derive(Debug)]
pub struct AuditLog {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    health: Health,
    sink: AuditSink,
    open: Option<Open>,
    head: Head,
    /// The last event of the store that is in the log.
    last: u64,
    /// The time of the last entry.
    latest: Timestamp,
    /// The head as anchored in the metadata. `None` until it is first read.
    anchored: Option<Head>,
    /// The term for which a cluster's leader has restored the files.
    term: Option<u64>,
    /// [`MetaStore::resets`] at that restore. A database that went back gives the same term again.
    resets: u64,
    /// Whether a restore changed lines that the index may know.
    pub(super) was_rewritten: bool,
}

#[derive(Debug)]
struct Open {
    file: Arc<dyn File>,
    len: u64,
}

impl AuditLog {
    /// Opens the log in `dir`, creating it if absent, and finds its end.
    pub fn open(fs: Arc<dyn FileSystem>, dir: PathBuf, health: Health) -> Result<Self, AuditError> {
        fs.create_dir_all(&dir)?;
        if let Some(parent) = dir.parent() {
            fs.sync_dir(parent)?;
        }
        drop_leftovers(&*fs, &dir)?;
        let sink = AuditSink::new();
        let mut log = Self {
            fs,
            dir,
            health,
            sink,
            open: None,
            head: Head::default(),
            last: 0,
            latest: Timestamp(0),
            anchored: None,
            term: None,
            resets: 0,
            was_rewritten: false,
        };
        log.find_end()?;
        Ok(log)
    }

    fn find_end(&mut self) -> Result<(), AuditError> {
        (self.open, self.head, self.last, self.anchored) = (None, Head::default(), 0, None);
        // Newest first: the last file may have been made just before a crash and hold nothing.
        for segment in segments(&*self.fs, &self.dir)?.iter().rev() {
            if self.recover(segment)? {
                break;
            }
        }
        Ok(())
    }

    /// The position of the last event of the store in the log; 0 when there is none.
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.last
    }

    /// The end of the log.
    #[must_use]
    pub const fn head(&self) -> Head {
        self.head
    }

    /// The sink for entries that are not store events.
    #[must_use]
    pub const fn sink(&self) -> &AuditSink {
        &self.sink
    }

    /// Moves pending items from the outbox and the sink into the log, and returns the number of entries written. A
    /// follower only updates its files.
    ///
    /// # Errors
    /// [`AuditError`]; unwritten items stay queued.
    pub async fn drain(&mut self, meta: &MetaStore) -> Result<u64, AuditError> {
        if meta.is_replica() && !self.follow_or_lead(meta)? {
            return Ok(0);
        }
        self.settle(meta).await?;
        let mut moved = 0;
        loop {
            let events = meta.outbox(BATCH)?;
            let newest = events.last().map(|event| event.seq);
            let mut waiting: Vec<AuditEntry> = events
                .iter()
                .filter(|event| event.seq > self.last)
                .map(|event| AuditEntry::of(0, event))
                .filter(|entry| self.sink.writes(entry.told.event_type()))
                .collect();
            let notes = self.sink.take(BATCH);
            if newest.is_none() && notes.is_empty() {
                self.anchor(meta).await?;
                return Ok(moved);
            }
            waiting.extend(notes.iter().cloned().map(|draft| AuditEntry::new(0, None, draft)));
            match self.append(waiting) {
                Ok(new) => moved += new,
                Err(error) => {
                    self.sink.give_back(notes);
                    return Err(error);
                }
            }
            self.replicate(meta).await?;
            // Either write may be durable without the other: an anchor is a lower bound, and redelivered events are
            // skipped.
            let forgotten = async {
                match newest {
                    Some(newest) => Ok(meta.acknowledge(newest).await?),
                    None => Ok(()),
                }
            };
            if newest.is_some_and(|newest| newest > self.last) {
                // The remaining events are of disabled types. They are not logged and must not be redelivered.
                self.last = newest.unwrap_or(self.last);
            }
            let head = self.head;
            if newest.is_none() && notes.iter().all(|note| note.told.operation == Operation::Pull) {
                meta.put_setting_deferred(HEAD, serde_json::to_vec(&head)?).await?;
            } else {
                let (anchored, forgotten) = tokio::join!(put_head(meta, head), forgotten);
                forgotten.and(anchored)?;
            }
            self.anchored = Some(head);
            // Later items wait for the next call. Following them would add a sync to every commit of a busy node.
            if events.len() < BATCH && notes.len() < BATCH {
                return Ok(moved);
            }
        }
    }

    /// Compares the log's head with the anchor, once. Logs a break if the log ends earlier or with another chain value.
    async fn settle(&mut self, meta: &MetaStore) -> Result<(), AuditError> {
        if self.anchored.is_some() {
            return Ok(());
        }
        let known = match meta.setting(HEAD)? {
            None => Head::default(),
            Some(bytes) => serde_json::from_slice(&bytes).unwrap_or_default(),
        };
        self.leave_cluster(meta, known).await?;
        if self.lacks(known) {
            tracing::error!(known = known.seq, found = self.head.seq, "the audit log was cut or changed");
            let told = AuditEvent {
                before: Some(json!({ "known": known, "found": self.head })),
                ..AuditEvent::done(Operation::Break, AuditResource::Audit, "audit")
            };
            self.head.seq = known.seq;
            // Start a new file, so that the gap between the two files also shows the break.
            self.open = None;
            self.append(vec![AuditEntry::new(
                0,
                None,
                AuditDraft { act: of_the_node(self.latest.max(self.sink.latest())), told },
            )])?;
        }
        self.anchored = Some(known);
        self.anchor(meta).await
    }

    /// Whether the log ends before `known`, or there with another chain value.
    fn lacks(&self, known: Head) -> bool {
        known.seq > self.head.seq || (known.seq == self.head.seq && known.chain != self.head.chain)
    }

    /// Stores the head in the metadata.
    pub(super) async fn anchor(&mut self, meta: &MetaStore) -> Result<(), AuditError> {
        if self.anchored != Some(self.head) {
            self.replicate(meta).await?;
            put_head(meta, self.head).await?;
            self.anchored = Some(self.head);
        }
        Ok(())
    }

    /// The next entry begins a new file.
    pub(super) fn rotate(&mut self) {
        self.open = None;
    }

    /// Numbers, chains, writes and syncs entries; returns how many.
    pub fn append(&mut self, entries: Vec<AuditEntry>) -> Result<u64, AuditError> {
        if let Some(fallen) = self.health.read_only() {
            return Err(AuditError::ReadOnly(fallen.cause.clone()));
        }
        if entries.is_empty() {
            return Ok(0);
        }
        let new = entries.len() as u64;
        let fresh = self.open.as_ref().is_none_or(|open| open.len >= SEGMENT);
        let (mut head, mut last, mut latest, mut lines) = (self.head, self.last, self.latest, Vec::new());
        for (n, mut entry) in entries.into_iter().enumerate() {
            entry.seq = head.seq + 1;
            entry.follows = (fresh && n == 0).then_some(Follows { chain: head.chain, event: last });
            lines.extend(entry.seal(head.chain)?);
            head = Head { seq: entry.seq, chain: entry.chain };
            last = entry.event.unwrap_or(last);
            latest = entry.act.at;
        }
        let open = match self.open.take() {
            Some(open) if !fresh => open,
            _ => self.create(self.head.seq + 1)?,
        };
        if let Err(error) = open.file.write_all_at(&lines, open.len) {
            // A partial line may have been written. Truncate it, and continue in the same file once there is space. If
            // that fails too, the next write overwrites it. An empty file is started again, because its first line is
            // special.
            let _ = open.file.set_len(open.len);
            self.open = (open.len > 0).then_some(open);
            return Err(error.into());
        }
        if let Err(error) = open.file.sync() {
            self.health.fail(format!("sync of the audit log: {error}"));
            return Err(error.into());
        }
        self.open = Some(Open { len: open.len + lines.len() as u64, ..open });
        (self.head, self.last, self.latest) = (head, last, latest);
        Ok(new)
    }

    fn create(&self, first: u64) -> io::Result<Open> {
        // `Create`, not `CreateNew`: a crash may have left an empty file of this name.
        let file = self.fs.open(&self.dir.join(Segment::name(first)), Access::Create)?;
        file.set_len(0)?;
        self.sync_dir()?;
        Ok(Open { file, len: 0 })
    }

    /// Makes the names of the files durable. A failure makes the store read-only, as that of any sync does.
    pub(super) fn sync_dir(&self) -> io::Result<()> {
        self.fs.sync_dir(&self.dir).inspect_err(|error| self.health.fail(format!("sync of the audit log: {error}")))
    }

    /// Scans the newest file, truncates a tail that breaks the chain, and resumes at its end. Returns `false` if it has
    /// no valid line.
    fn recover(&mut self, segment: &Segment) -> Result<bool, AuditError> {
        let path = self.dir.join(Segment::name(segment.first));
        let file = self.fs.open(&path, Access::Write)?;
        let walked = walk(&file)?;
        let len = file.len()?;
        let Some((head, last)) = walked.head else {
            // Move the file out of the way, because the log continues in the previous one.
            if walked.keep {
                let aside = free_name(&*self.fs, &self.dir, segment.first, 0)?;
                tracing::warn!(file = %aside, "an audit log file has no valid entries and was set aside");
                self.fs.rename(&path, &self.dir.join(aside))?;
            } else {
                self.fs.remove_file(&path)?;
            }
            self.sync_dir()?;
            return Ok(false);
        };
        if walked.end < len {
            if walked.keep {
                keep_beside(&*self.fs, &self.dir, segment.first, &file, walked.end..len)?;
            }
            file.set_len(walked.end)?;
        }
        (self.head, self.last, self.latest) = (head, last, walked.latest);
        self.open = Some(Open { file, len: walked.end });
        Ok(true)
    }
}

/// Returns the actor of the node's own entries.
pub(super) fn of_the_node(at: Timestamp) -> AuditContext {
    AuditContext { actor: "portolan".into(), at, request: "audit".into(), via: Default::default() }
}

async fn put_head(meta: &MetaStore, head: Head) -> Result<(), AuditError> {
    Ok(meta.put_setting(HEAD, serde_json::to_vec(&head)?).await?)
}

/// The result of scanning a file.
struct Walked {
    /// The offset at which the valid chain ends.
    end: u64,
    /// The last line's position and chain value, and the last event of the store.
    head: Option<(Head, u64)>,
    /// The last entry's time.
    latest: Timestamp,
    /// Whether the invalid tail is more than one partly written line: complete lines, from any writer.
    keep: bool,
}

fn walk(file: &Arc<dyn File>) -> io::Result<Walked> {
    let mut lines = Lines::new(Arc::clone(file), 0, file.len()?);
    let mut walked = Walked { end: 0, head: None, latest: Timestamp(0), keep: false };
    loop {
        match lines.next()? {
            Next::Line(line) => match follow(walked.head, &line) {
                Some((head, last, at)) => {
                    walked.head = Some((head, last));
                    walked.latest = at;
                    walked.end = lines.at();
                }
                None => {
                    walked.keep = true;
                    return Ok(walked);
                }
            },
            // The log never writes a line this long, so this data is foreign.
            Next::Torn => {
                walked.keep = file.len()?.saturating_sub(walked.end) > LONGEST as u64;
                return Ok(walked);
            }
            Next::End => return Ok(walked),
        }
    }
}

/// Returns the log's state after a line, or `None` if the line breaks the chain.
fn follow(before: Option<(Head, u64)>, line: &[u8]) -> Option<(Head, u64, Timestamp)> {
    let (content, chain) = split(line).ok()?;
    match (before, read(line).ok()?) {
        (None, Line::Entry(entry)) => {
            let follows = entry.follows?;
            let right = follows.chain.next(content) == chain;
            right.then_some((Head { seq: entry.seq, chain }, entry.event.unwrap_or(follows.event), entry.act.at))
        }
        (Some((head, last)), Line::Entry(entry)) => {
            let right = entry.seq == head.seq + 1 && head.chain.next(content) == chain;
            right.then_some((Head { seq: entry.seq, chain }, entry.event.unwrap_or(last), entry.act.at))
        }
        // A purge marker. Verification decides whether it is legitimate.
        (_, Line::Stone(stone)) => Some((Head { seq: stone.to, chain }, stone.event, Timestamp(0))),
    }
}

/// Returns an unused name for a saved tail. An earlier crash may have left one for the same offset.
fn free_name(fs: &dyn FileSystem, dir: &Path, first: u64, at: u64) -> io::Result<String> {
    let taken: BTreeSet<String> = fs.list(dir)?.into_iter().map(|found| found.name).collect();
    let bare = format!("{first:020}.torn-{at}");
    let more = (2_u64..).map(|n| format!("{bare}-{n}"));
    let mut names = std::iter::once(bare.clone()).chain(more);
    names.find(|name| !taken.contains(name)).ok_or_else(|| io::ErrorKind::AlreadyExists.into())
}

fn keep_beside(
    fs: &dyn FileSystem,
    dir: &Path,
    first: u64,
    file: &Arc<dyn File>,
    part: std::ops::Range<u64>,
) -> Result<(), AuditError> {
    let name = free_name(fs, dir, first, part.start)?;
    tracing::warn!(file = %name, "audit log lines that break the chain were moved to a separate file");
    let copy = fs.open(&dir.join(name), Access::Create)?;
    let (mut buffer, mut at) = (vec![0; 256 * 1024], part.start);
    while at < part.end {
        let read = file.read_at(&mut buffer, at)?;
        if read == 0 {
            break;
        }
        copy.write_all_at(&buffer[..read], at - part.start)?;
        at += read as u64;
    }
    copy.sync()?;
    fs.sync_dir(dir)?;
    Ok(())
}

/// Removes the temporary files of an unfinished purge. The purge runs again when it is next due.
fn drop_leftovers(fs: &dyn FileSystem, dir: &Path) -> io::Result<()> {
    for found in fs.list(dir)?.iter().filter(|found| found.name.ends_with(".part")) {
        fs.remove_file(&dir.join(&found.name))?;
    }
    Ok(())
}
