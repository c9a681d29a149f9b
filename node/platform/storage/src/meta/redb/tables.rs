//! The tables of the embedded engine and the keys of their rows.
//!
//! A repository's content is keyed by its project's number, never by the project's name alone: a name can be reused,
//! and the new project must not inherit the old one's content.
//!
//! Keys are bytes, joined so that key order is listing order. Repository names and tags contain no NUL, so NUL
//! terminates them. A digest's first key byte gives its length, so it needs no terminator.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Bound;

use base::cost::{CostUnit, spend};
use bytes::Bytes;
use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, RepositoryName, Tag, Timestamp};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata, Table, TableDefinition, TableHandle,
    WriteTransaction,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::changes;
use super::failure::Failure;
use super::recent_rows::RecentRows;
use super::row_cache::{ChangedKeys, PullTable};
use crate::meta::{Listing, ListingRange, rows};

/// Every table maps bytes to bytes; the functions below and the row types of [`rows`] say which.
pub(super) type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;
/// A table of a read transaction.
pub(super) type Reading = ReadOnlyTable<&'static [u8], &'static [u8]>;
/// A table of a write transaction.
pub(super) type Writable<'t> = Table<'t, &'static [u8], &'static [u8]>;

macro_rules! tables {
    ($($(#[$doc:meta])+ $field:ident = $name:literal $(, $kept:ident)?;)+) => {
        /// All tables of one transaction.
        #[derive(Debug)]
        pub(super) struct Tables<T> {
            $($(#[$doc])+ pub(super) $field: Rows<T>,)+
        }

        /// All tables, for snapshots.
        pub(super) const ALL: &[Definition] = &[$(TableDefinition::new($name)),+];

        impl<T> Tables<T> {
            /// In a loop: an early return for each field makes code that grows with the square of their number.
            fn open(open: &dyn Fn(Definition) -> Result<T, redb::TableError>) -> Result<Self, Failure> {
                let mut outcome = Ok(());
                let all = [$($name),+].map(|name| {
                    Some(Rows::new(open(TableDefinition::new(name)).map_err(|error| outcome = Err(error)).ok()?, name))
                });
                outcome?;
                let [$($field),+] = all.map(|table| table.unwrap_or_else(|| unreachable!("none has failed")));
                Ok(Self { $($field),+ })
            }
        }

        impl Tables<Reading> {
            /// Opens all tables for reading.
            pub(super) fn read(transaction: &ReadTransaction) -> Result<Self, Failure> {
                Self::open(&|table| transaction.open_table(table))
            }
        }

        impl<'t> Tables<Writable<'t>> {
            /// Opens all tables for writing, creating missing ones.
            pub(super) fn write(transaction: &'t WriteTransaction) -> Result<Self, Failure> {
                let mut all = Self::open(&|table| transaction.open_table(table))?;
                $($(all.$field.changed_keys = Some((PullTable::$kept, ChangedKeys::default()));)?)+
                $(all.$field.recent = Some(RefCell::default());)+
                Ok(all)
            }

            /// The keys that were written or removed in the tables whose rows are kept in memory.
            pub(super) fn take_changed_keys(&mut self) -> Vec<(PullTable, ChangedKeys)> {
                [$(self.$field.changed_keys.take()),+].into_iter().flatten().collect()
            }

            /// The table with this name in the file.
            pub(super) fn by_name(&mut self, name: &[u8]) -> Option<&mut Rows<Writable<'t>>> {
                match text(name)? {
                    $($name => Some(&mut self.$field),)+
                    _ => None,
                }
            }

            /// Marks all rows that are kept in memory as changed.
            pub(super) fn change_all_keys(&mut self) {
                $($(self.$field.changed_keys = Some((PullTable::$kept, ChangedKeys::All));)?)+
            }

            /// Captures all further changes, for a cluster's log.
            pub(super) fn capture(&mut self) {
                $(self.$field.captured = Some(Vec::new());)+
            }

            /// The captured changes, as [`changes::apply`] reads them.
            pub(super) fn take_captured(&mut self) -> Vec<u8> {
                let mut all = Vec::new();
                $(self.$field.move_captured(&mut all);)+
                all
            }

            /// Whether a row was written or removed.
            pub(super) const fn changed(&self) -> bool {
                false $(|| self.$field.changed)+
            }
        }

        impl View {
            /// Opens a table whose rows are kept in memory.
            pub(super) fn pull_table(&self, table: PullTable) -> Result<Rows<Reading>, Failure> {
                match table {
                    $($(PullTable::$kept => self.$field(),)?)+
                }
            }

            $($(#[$doc])+ #[allow(dead_code, reason = "made for every table, read on its own or not")]
            pub(super) fn $field(&self) -> Result<Rows<Reading>, Failure> {
                Ok(Rows::new(self.0.open_table(TableDefinition::new($name))?, $name))
            })+
        }
    };
}

tables! {
    /// Setting name → its bytes, as given.
    settings = "settings_1";
    /// Record → [`super::records::NumberRow`].
    numbers = "record_numbers_1";
    /// Number → header and value of a record (`records.rs`).
    records = "records_1";
    /// [`super::records::topic`] → its number, eight bytes.
    topics = "record_topics_1";
    /// The same for the topics with several live heads.
    conflicting = "topics_conflicting_1";
    /// Per-topic state, by topic number: [`super::records::view`] → [`protocol::view::TopicView`],
    /// [`super::records::version`] → [`super::records::VersionRow`], [`super::records::head`] → nothing.
    kept = "topics_kept_1";
    /// Record and follower, by number → nothing: which records name one as their predecessor.
    followers = "record_followers_1";
    /// Author, position and record, by number → nothing: an author's records by position.
    places = "record_places_1";
    /// Author → its number, eight bytes.
    authors = "record_authors_1";
    /// Scope → [`protocol::view::ProjectFacts`].
    facts = "project_facts_1";
    /// [`named`] → nothing: the scopes that are bound to a project's name.
    names = "project_scopes_1";
    /// [`named`] → nothing: those scopes whose content is retained (`follow.rs`).
    held_scopes = "scopes_held_1";
    /// Arrival number → record number: the order of arrival.
    arrivals = "record_arrivals_1";
    /// Record → nothing: the records that affect trust.
    acts = "trust_acts_1";
    /// Grant, record → nothing: the records that were stored while the grant that they name did not count.
    awaiting_grant = "records_awaiting_grant_1";
    /// [`super::records::moment`] → nothing: the records of a scope by time.
    moments = "record_times_1";
    /// [`PEN`] → [`crate::meta::author::AuthorState`], which copies omit; [`CLOCK`] → the last time issued; [`KEY`] → the key
    /// of the author.
    author = "author_1";
    /// [`crate::meta::entry::key`] → [`rows::EntryRow`].
    entries = "entries_1";
    /// [`position`] of the last change of an entry → its key, as it is.
    entry_changes = "entry_changes_1";
    /// Project → [`rows::ProjectRow`].
    projects = "projects_1", Projects;
    /// [`ProjectNumber`] → the scope of the project.
    numbered_scopes = "project_numbers_1";
    /// Project name → the [`ProjectNumber`] of the project that now has it. Lookups by name reach a project's content
    /// only through this row.
    named_projects = "projects_named_1", NamedProjects;
    /// [`ProjectNumber`] → [`rows::UsageRow`].
    usage = "project_usage_2";
    /// [`counted`] → how many of the project's repositories have it published, eight bytes.
    counted = "project_counted_2";
    /// [`StoredRepository`] → [`rows::RepositoryRow`].
    repositories = "repositories_2";
    /// Name of a repository that is listed → the [`ProjectNumber`] of its project, which has its name.
    named_repositories = "repositories_named_1";
    /// [`repository_id`] → name of a repository that is reachable by name, newest first.
    repository_ids = "repository_ids_1";
    /// [`project_repository`] → name of a repository, by project, newest first.
    project_repositories = "project_repositories_2";
    /// The totals of each project and of the site, and their repositories by last update (`list_index.rs`).
    repository_times = "repository_times_1";
    /// [`shelved`] of a tag → its name.
    tag_times = "tag_times_1";
    /// [`shelved`] → [`super::list_index::ShelfRow`]: the listed artifacts by repository, most recently pushed first.
    shelf = "artifact_shelf_2";
    /// [`tag`] → [`rows::TagRow`].
    tags = "tags_2", Tags;
    /// [`tag_of`] → nothing: the tags that name a manifest.
    tags_of = "tags_by_digest_2";
    /// [`item`] of a manifest → [`rows::ManifestRow`].
    manifests = "manifests_2", Manifests;
    /// [`absent`] → its listing row (`remote.rs`): manifests that are alive and have no bytes here.
    absent = "manifests_absent_2";
    /// Digest → the bytes of a manifest, once for all repositories.
    manifest_bytes = "manifest_bytes_1", ManifestBytes;
    /// [`item`] of a manifest → [`rows::PartsRow`].
    parts = "manifest_parts_2";
    /// [`pin`] → nothing: which manifests of a repository need a blob of it.
    pins = "pins_2";
    /// [`pin`] of a manifest by another → nothing: which live manifests of a repository name it.
    parents = "manifest_parents_2";
    /// The reverse index: the children of a live manifest.
    children = "manifest_children_2";
    /// [`tag`], NUL and digest → nothing: the targets of a tag's losing heads.
    losers = "tag_losers_2";
    /// [`tag_of`] of the same → nothing.
    losers_of = "tag_losers_by_digest_2";
    /// [`item`] of a blob → [`rows::LinkRow`].
    links = "links_2", Links;
    /// Digest → [`rows::HeldRow`].
    held = "held_1", Held;
    /// Digest → [`crate::blobs::object::StoredObject`].
    objects = "objects_1";
    /// Digest and the random part of the object's name → [`crate::blobs::object::UnusedObject`].
    unused_objects = "objects_unused_1";
    /// [`holder`] → nothing: which repositories hold bytes, and as what.
    holders = "holders_2";
    /// [`referrer`] → [`crate::meta::Referrer`].
    referrers = "referrers_2";
    /// [`StoredCandidate::key`] → nothing.
    candidates = "candidates_2";
    /// [`position`] → [`crate::meta::Event`].
    outbox = "outbox_2";
    /// In a cluster: first [`position`] of a file of the audit log → its length, eight bytes.
    audit_files = "audit_files_1";
    /// The same position and a block's number → its bytes, compressed (`audit_files.rs`).
    audit_blocks = "audit_blocks_1";
    /// The claims of a project's records on content that is not stored here (`claims.rs`).
    claims = "content_claims_1";
    /// [`item`] of a stored manifest whose layers are elsewhere → the number of its record.
    claimants = "manifest_claimants_1";
    /// [`absent`] → nothing: absent manifests that this site fetches in the background.
    wanted = "manifests_wanted_1";
    /// [`crate::meta::holds::hold_key`] → [`crate::meta::holds::ManifestHold`].
    delete_holds = "delete_holds_1";
    /// The same key → [`crate::meta::holds::HoldParts`].
    delete_hold_parts = "delete_hold_parts_1";
    /// The start of a hold and its key → nothing.
    delete_hold_order = "delete_hold_order_1";
    /// Digest → how many holds keep it, eight bytes.
    delete_hold_pins = "delete_hold_pins_1";
    /// The hold key of a manifest, and the digest of an index on hold that names it → nothing.
    delete_hold_children = "delete_hold_children_1";
    /// The state and the open work of [`super::history`], and the [`super::deleted_rows`].
    history = "history_1";
    /// Scope and cut → the stamp since which it has counted, if it does.
    cuts = "cuts_1";
    /// Cut → its value.
    cut_values = "cut_values_1";
    /// Scope, day and cut → the first and the last time of that day that the cut names.
    cut_days = "cut_days_1";
    /// Record → [`super::history::Mark`].
    cut_marks = "cut_marks_1";
    /// Stamp → a record that a cut dropped then.
    aside = "records_aside_1";
    /// Record number → its arrival number, unless that is the next number.
    late_arrivals = "record_late_arrivals_1";
    /// [`item`] of a live manifest → the last time that a tag left it, by the versions that cuts removed.
    untagged_times = "manifest_untagged_times_1";
    /// [`TOTALS`] → [`rows::Totals`].
    totals = "totals_1";
}

/// The one key of the totals table.
pub(super) const TOTALS: &[u8] = b"totals";
/// The table of the author.
pub(super) const AUTHOR: &str = "author_1";
/// The key of the author's write position.
pub(super) const PEN: &[u8] = b"pen";
/// The key of the last time issued, the only part of the write position that copies include.
pub(super) const CLOCK: &[u8] = b"clock";
/// The key of a replica's [`super::LogPosition`], in the author's table. It counts only beside a [`PEN`].
pub(super) const LOG: &[u8] = b"log";
/// The key of the row with the author's public key.
pub(super) const KEY: &[u8] = b"key";
/// The setting that holds the format of these tables.
pub(super) const FORMAT_SETTING: &str = "meta.format";
/// The format this program writes: the set of tables and what their keys mean.
pub(super) const FORMAT: u32 = 9;
/// The setting that holds the version of the program that opened these tables last.
pub(super) const PROGRAM_SETTING: &str = "meta.program";
/// The oldest readable format, which the first release wrote. It is upgraded on open ([`super::upgrade`]).
pub(super) const OLDEST_FORMAT: u32 = 7;

/// A project's number in row keys. It is assigned to its scope once, and never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProjectNumber(pub(super) u64);

impl ProjectNumber {
    /// Its encoding in keys.
    pub(super) const fn key(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

/// A repository qualified by its project's number, so that a later project with the same name shares none of its rows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StoredRepository {
    /// The project.
    pub(super) project: ProjectNumber,
    /// The full name.
    pub(super) name: RepositoryName,
}

impl StoredRepository {
    /// Its encoding in keys.
    pub(super) fn key(&self) -> Vec<u8> {
        join(&[&self.project.key(), self.name.as_str().as_bytes()])
    }
}

/// The role in which a repository holds bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A linked blob.
    Blob,
    /// A manifest.
    Manifest,
}

impl Kind {
    const fn key(self) -> u8 {
        match self {
            Self::Blob => b'b',
            Self::Manifest => b'm',
        }
    }
}

/// One read transaction, of which a read opens only the tables it needs.
#[derive(Debug)]
pub(super) struct View(pub(super) ReadTransaction);

impl View {
    /// All tables at once.
    pub(super) fn all(&self) -> Result<Tables<Reading>, Failure> {
        Tables::read(&self.0)
    }
}

/// Joins parts of a key.
pub(super) fn join(parts: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(parts.iter().map(|part| part.len()).sum());
    for part in parts {
        key.extend_from_slice(part);
    }
    key
}

/// The key of a repository by id, greatest first.
pub(super) const fn repository_id(id: u32) -> [u8; 4] {
    (u32::MAX - id).to_be_bytes()
}

/// The key of a repository by project and id, greatest first.
pub(super) fn project_repository(project: ProjectNumber, id: u32) -> Vec<u8> {
    join(&[&project.key(), &repository_id(id)])
}

/// The key of a listed artifact or tag, newest first.
pub(super) fn shelved(at: &StoredRepository, pushed: Timestamp, id: u32) -> Vec<u8> {
    join(&[&repository(at), &super::list_index::newest_first(pushed, id)])
}

/// The prefix of all keys of one repository.
pub(super) fn repository(at: &StoredRepository) -> Vec<u8> {
    join(&[&at.project.key(), at.name.as_str().as_bytes(), b"\0"])
}

/// The key of a tag.
pub(super) fn tag(at: &StoredRepository, tag: &Tag) -> Vec<u8> {
    join(&[&at.project.key(), at.name.as_str().as_bytes(), b"\0", tag.as_str().as_bytes()])
}

/// The key of a digest in a repository, and the prefix of [`tag_of`].
pub(super) fn item(at: &StoredRepository, digest: &Digest) -> Vec<u8> {
    join(&[&at.project.key(), at.name.as_str().as_bytes(), b"\0", &digest.to_key()])
}

/// The key of an absent manifest. It starts with the repository name, which lookups use.
pub(super) fn absent(at: &StoredRepository, digest: &Digest) -> Vec<u8> {
    join(&[&absent_by_name(&at.name, digest), &at.project.key()])
}

/// The key prefix of absent manifests with one name and digest.
pub(super) fn absent_by_name(name: &RepositoryName, digest: &Digest) -> Vec<u8> {
    join(&[name.as_str().as_bytes(), b"\0", &digest.to_key()])
}

/// Reads what [`absent`] wrote.
pub(super) fn read_absent(key: &[u8]) -> Option<(StoredRepository, Digest)> {
    let end = key.iter().position(|&byte| byte == 0)?;
    let (digest, project) = split_digest(key.get(end + 1..)?)?;
    Some((StoredRepository { project: read_project(project)?, name: text(&key[..end])?.parse().ok()? }, digest))
}

/// The key of a tag under its target.
pub(super) fn tag_of(at: &StoredRepository, digest: &Digest, tag: &Tag) -> Vec<u8> {
    join(&[&item(at, digest), tag.as_str().as_bytes()])
}

/// The key of a losing head's target.
pub(super) fn loser(at: &StoredRepository, tag: &Tag, digest: &Digest) -> Vec<u8> {
    join(&[&losers(at, tag), &digest.to_key()])
}

/// The key prefix of a tag's losing heads.
pub(super) fn losers(at: &StoredRepository, tag: &Tag) -> Vec<u8> {
    join(&[&self::tag(at, tag), b"\0"])
}

/// The key of a scope under the name it is bound to.
pub(super) fn named(name: &ProjectName, scope: &ScopeId) -> Vec<u8> {
    join(&[&names(name), &scope.0])
}

/// Reads the scope at the end of a key written by [`named`].
pub(super) fn read_named(scope: &[u8], _: &[u8]) -> Result<Option<ScopeId>, String> {
    scope.try_into().map(|scope| Some(ScopeId(scope))).map_err(|_| "the scope can't be read".into())
}

/// The key prefix of a name's scopes.
pub(super) fn names(name: &ProjectName) -> Vec<u8> {
    join(&[name.as_str().as_bytes(), b"\0"])
}

/// The key of a manifest's pin on a blob. It begins with the [`item`] of the blob.
pub(super) fn pin(at: &StoredRepository, blob: &Digest, by: &Digest) -> Vec<u8> {
    join(&[&item(at, blob), &by.to_key()])
}

/// The key prefix of a digest's holders of one kind.
pub(super) fn holders(digest: &Digest, kind: Kind) -> Vec<u8> {
    join(&[&digest.to_key(), &[kind.key()]])
}

/// The key of a digest published in a project.
pub(super) fn counted(project: ProjectNumber, digest: &Digest) -> Vec<u8> {
    join(&[&project.key(), &digest.to_key()])
}

/// The key of a digest's holder, by repository name.
pub(super) fn holder(digest: &Digest, kind: Kind, at: &StoredRepository) -> Vec<u8> {
    join(&[&holders(digest, kind), &by_name(at)])
}

/// Encodes a repository name first, for keys that are scanned in name order.
fn by_name(at: &StoredRepository) -> Vec<u8> {
    join(&[at.name.as_str().as_bytes(), b"\0", &at.project.key()])
}

/// Reads what [`by_name`] wrote.
pub(super) fn read_by_name(key: &[u8]) -> Option<StoredRepository> {
    let (name, project) = key.split_last_chunk::<8>()?;
    let name = text(name.strip_suffix(b"\0")?)?.parse().ok()?;
    Some(StoredRepository { project: ProjectNumber(u64::from_be_bytes(*project)), name })
}

fn read_project(key: &[u8]) -> Option<ProjectNumber> {
    Some(ProjectNumber(u64::from_be_bytes(key.try_into().ok()?)))
}

/// The key prefix of a subject's referrers.
pub(super) fn referrers(at: &StoredRepository, subject: &Digest) -> Vec<u8> {
    item(at, subject)
}

/// The key of a referrer. The digest is in text form, because page cursors are text.
pub(super) fn referrer(at: &StoredRepository, subject: &Digest, by: &Digest) -> Vec<u8> {
    join(&[&item(at, subject), by.to_string().as_bytes()])
}

/// A GC candidate: bytes, or a repository's link to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredCandidate {
    /// The earliest time of collection.
    pub(super) due: Timestamp,
    /// The digest of the bytes.
    pub(super) digest: Digest,
    /// The repository of the link. `None` means the bytes themselves.
    pub(super) link: Option<StoredRepository>,
}

impl StoredCandidate {
    /// Its key: in the order of due time, digest, repository (the bytes themselves first).
    pub(super) fn key(&self) -> Vec<u8> {
        let link = self.link.as_ref().map(by_name).unwrap_or_default();
        join(&[&self.due.0.to_be_bytes(), &self.digest.to_key(), &link])
    }

    /// Reads a key.
    pub(super) fn read(key: &[u8]) -> Option<Self> {
        let (due, rest) = key.split_first_chunk::<8>()?;
        let (digest, link) = split_digest(rest)?;
        let link = if link.is_empty() { None } else { Some(read_by_name(link)?) };
        Some(Self { due: Timestamp(u64::from_be_bytes(*due)), digest, link })
    }
}

/// The position of an event.
pub(super) const fn position(seq: u64) -> [u8; 8] {
    seq.to_be_bytes()
}

/// Splits a digest off the front of a key.
pub(super) fn split_digest(key: &[u8]) -> Option<(Digest, &[u8])> {
    let len = match key.first()? {
        1 => 33,
        2 => 65,
        _ => return None,
    };
    let (digest, rest) = key.split_at_checked(len)?;
    Some((Digest::from_key(digest)?, rest))
}

/// A part of a key that is text.
pub(super) fn text(part: &[u8]) -> Option<&str> {
    std::str::from_utf8(part).ok()
}

/// A table with its name, for error messages.
#[derive(Debug)]
pub(super) struct Rows<T> {
    table: T,
    name: &'static str,
    changed: bool,
    /// Set in a write transaction, for a table whose rows are kept in memory.
    changed_keys: Option<(PullTable, ChangedKeys)>,
    /// Set in a write transaction of a cluster's leader.
    captured: Option<Vec<u8>>,
    /// Set in a write transaction.
    recent: Option<RefCell<RecentRows>>,
}

impl<T> Rows<T> {
    const fn new(table: T, name: &'static str) -> Self {
        Self { table, name, changed: false, changed_keys: None, captured: None, recent: None }
    }

    /// The error for a row that can't be read.
    pub(super) fn damaged(&self, key: &[u8], why: &str) -> Failure {
        Failure::Damaged(format!("table {}, key {}: {why}", self.name, key.escape_ascii()))
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Rows<T> {
    /// Passes the value of a row to `read`. Returns `None` if there is no such row.
    pub(super) fn with<V>(&self, key: &[u8], read: impl FnOnce(&[u8]) -> V) -> Result<Option<V>, Failure> {
        spend(CostUnit::StoreRow, 1);
        let mut recent = self.recent.as_ref().and_then(|recent| recent.try_borrow_mut().ok());
        if let Some(row) = recent.as_mut().and_then(|recent| recent.get(key)) {
            return Ok(row.value().map(read));
        }
        let row = self.table.get(key)?;
        let value = row.as_ref().map(|row| row.value());
        if let Some(recent) = &mut recent {
            recent.put(key, value);
        }
        Ok(value.map(read))
    }

    /// Reads a row.
    pub(super) fn get<V: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<V>, Failure> {
        self.with(key, |value| rows::decode(value).map_err(|why| self.damaged(key, &why)))?.transpose()
    }

    /// Reads a row that must exist, because another row references it.
    pub(super) fn promised<V: DeserializeOwned>(&self, key: &[u8]) -> Result<V, Failure> {
        self.get(key)?.ok_or_else(|| self.damaged(key, "the row is gone"))
    }

    /// Reads a value as raw bytes.
    pub(super) fn raw(&self, key: &[u8]) -> Result<Option<Bytes>, Failure> {
        self.with(key, Bytes::copy_from_slice)
    }

    /// Whether there is a row.
    pub(super) fn has(&self, key: &[u8]) -> Result<bool, Failure> {
        Ok(self.with(key, |_| ())?.is_some())
    }

    /// Returns the number of rows, without a scan.
    pub(super) fn count(&self) -> Result<u64, Failure> {
        Ok(ReadableTableMetadata::len(&self.table)?)
    }

    /// Scans the rows whose key begins with `prefix`, starting after `after` (given without the prefix), until `visit`
    /// returns `false`. `visit` gets the key without the prefix, and the value.
    pub(super) fn scan(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let start = after.map(|after| join(&[prefix, after]));
        let bound = start.as_deref().map_or(Bound::Included(prefix), Bound::Excluded);
        for entry in self.table.range::<&[u8]>((bound, Bound::Unbounded))? {
            spend(CostUnit::StoreRow, 1);
            let (key, value) = entry?;
            let Some(rest) = key.value().strip_prefix(prefix) else { break };
            if !visit(rest, value.value())? {
                break;
            }
        }
        Ok(())
    }

    /// Like [`Rows::scan`], from the first row with this prefix, or `backwards` from the last.
    pub(super) fn walk(
        &self,
        prefix: &[u8],
        backwards: bool,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        if !backwards {
            return self.scan(prefix, None, visit);
        }
        let end = prefix.iter().rposition(|byte| *byte < u8::MAX).map(|at| join(&[&prefix[..at], &[prefix[at] + 1]]));
        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        for row in self.table.range::<&[u8]>((Bound::Included(prefix), end))?.rev() {
            spend(CostUnit::StoreRow, 1);
            let (key, value) = row?;
            if !visit(&key.value()[prefix.len()..], value.value())? {
                break;
            }
        }
        Ok(())
    }

    /// The rest of the first key that begins with `prefix`.
    pub(super) fn first(&self, prefix: &[u8]) -> Result<Option<Vec<u8>>, Failure> {
        let mut first = None;
        self.scan(prefix, None, |rest, _| {
            first = Some(rest.to_vec());
            Ok(false)
        })?;
        Ok(first)
    }

    /// The rest of the last key that begins with `prefix`, below one with this rest.
    pub(super) fn last_below(&self, prefix: &[u8], rest: &[u8]) -> Result<Option<Vec<u8>>, Failure> {
        let end = join(&[prefix, rest]);
        let last = self.table.range::<&[u8]>((Bound::Included(prefix), Bound::Excluded(&*end)))?.next_back();
        Ok(match last {
            Some(entry) => entry?.0.value().strip_prefix(prefix).map(<[u8]>::to_vec),
            None => None,
        })
    }

    /// Whether a key begins with `prefix` and comes after this rest.
    pub(super) fn any_after(&self, prefix: &[u8], rest: &[u8]) -> Result<bool, Failure> {
        let mut any = false;
        self.scan(prefix, Some(rest), |_, _| {
            any = true;
            Ok(false)
        })?;
        Ok(any)
    }

    /// Returns the digests at the end of the keys with this prefix.
    pub(super) fn digests(&self, prefix: &[u8]) -> Result<BTreeSet<Digest>, Failure> {
        let page = self.page(prefix, None, usize::MAX, |rest, _| {
            Digest::from_key(rest).map(Some).ok_or_else(|| "the digest can't be read".into())
        })?;
        Ok(page.items.into_iter().collect())
    }

    /// Whether a key begins with `prefix`.
    pub(super) fn any(&self, prefix: &[u8]) -> Result<bool, Failure> {
        let mut any = false;
        self.scan(prefix, None, |_, _| {
            any = true;
            Ok(false)
        })?;
        Ok(any)
    }

    /// Returns a range of the rows with this prefix whose value `counts`. `item` gets the key without the prefix, and
    /// the value.
    pub(super) fn slice<I>(
        &self,
        (prefix, backwards): (&[u8], bool),
        slice: ListingRange,
        counts: impl Fn(&[u8]) -> bool,
        mut item: impl FnMut(&[u8], &[u8]) -> Result<I, String>,
    ) -> Result<Vec<I>, Failure> {
        let (mut items, mut seen) = (Vec::new(), 0);
        self.walk(prefix, backwards, |rest, value| {
            if counts(value) && items.len() < slice.limit {
                if seen >= slice.offset {
                    items.push(item(rest, value).map_err(|why| self.damaged(&join(&[prefix, rest]), &why))?);
                }
                seen += 1;
            }
            Ok(items.len() < slice.limit)
        })?;
        Ok(items)
    }

    /// Returns a page of items. `item` maps a key (without prefix) and value to an item, or to `None` to skip the row.
    pub(super) fn page<I>(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        item: impl FnMut(&[u8], &[u8]) -> Result<Option<I>, String>,
    ) -> Result<Listing<I>, Failure> {
        self.page_while(prefix, after, limit, |_| true, item)
    }

    /// A page that also ends before the first item that does not fit.
    pub(super) fn page_while<I>(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        mut fits: impl FnMut(&I) -> bool,
        mut item: impl FnMut(&[u8], &[u8]) -> Result<Option<I>, String>,
    ) -> Result<Listing<I>, Failure> {
        let mut listing = Listing { items: Vec::new(), more: false };
        self.scan(prefix, after, |rest, value| {
            let made = item(rest, value).map_err(|why| self.damaged(&join(&[prefix, rest]), &why))?;
            if let Some(made) = made {
                if listing.items.len() == limit || !fits(&made) {
                    listing.more = true;
                    return Ok(false);
                }
                listing.items.push(made);
            }
            Ok(true)
        })?;
        Ok(listing)
    }
}

impl Rows<Writable<'_>> {
    fn capture(&mut self, operation: u8, key: &[u8], value: &[u8]) {
        if let Some(captured) = &mut self.captured {
            changes::push(captured, operation, key, value);
        }
    }

    fn move_captured(&mut self, all: &mut Vec<u8>) {
        if let Some(captured) = self.captured.take().filter(|captured| !captured.is_empty()) {
            changes::push(all, changes::TABLE, self.name.as_bytes(), &[]);
            all.extend(captured);
        }
    }

    fn record_change(&mut self, key: &[u8], value: Option<&[u8]>) {
        if let Some(recent) = &mut self.recent {
            recent.get_mut().put(key, value);
        }
        self.changed = true;
        if let Some((_, keys)) = &mut self.changed_keys {
            keys.add(key);
        }
    }

    /// Writes a row.
    pub(super) fn put<V: Serialize>(&mut self, key: &[u8], row: &V) -> Result<(), Failure> {
        let value = rows::encode(row).ok_or_else(|| self.damaged(key, "the row can't be written"))?;
        self.put_raw(key, &value)
    }

    /// Writes a row in which only the last pull time changed. Pulls don't read that field, so the cached row stays.
    pub(super) fn put_pull_time<V: Serialize>(&mut self, key: &[u8], row: &V) -> Result<(), Failure> {
        let changed_keys = self.changed_keys.take();
        let written = self.put(key, row);
        self.changed_keys = changed_keys;
        written
    }

    /// Writes bytes as they are.
    pub(super) fn put_raw(&mut self, key: &[u8], value: &[u8]) -> Result<(), Failure> {
        self.record_change(key, Some(value));
        self.capture(changes::PUT, key, value);
        self.table.insert(key, value)?;
        Ok(())
    }

    /// Writes a key with an empty value.
    pub(super) fn mark(&mut self, key: &[u8]) -> Result<(), Failure> {
        self.put_raw(key, &[])
    }

    /// Removes a row. Returns whether it existed.
    pub(super) fn remove(&mut self, key: &[u8]) -> Result<bool, Failure> {
        let there = self.table.remove(key)?.is_some();
        if there {
            self.capture(changes::REMOVE, key, &[]);
            self.record_change(key, None);
        }
        Ok(there)
    }

    /// Removes every row whose key begins with this.
    pub(super) fn remove_below(&mut self, prefix: &[u8]) -> Result<(), Failure> {
        let keys = self.page(prefix, None, usize::MAX, |rest, _| Ok(Some(rest.to_vec())))?;
        for rest in keys.items {
            self.remove(&join(&[prefix, &rest]))?;
        }
        Ok(())
    }

    /// Removes the rows from `first` on, and rewrites them in order.
    pub(super) fn rewrite_from(&mut self, first: &[u8]) -> Result<(), Failure> {
        let mut rows = Vec::new();
        self.table.retain_in::<&[u8], _>((Bound::Included(first), Bound::Unbounded), |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            false
        })?;
        self.changed = true;
        self.capture(changes::REWRITE_FROM, first, &[]);
        for (key, value) in &rows {
            self.table.insert(key.as_slice(), value.as_slice())?;
        }
        Ok(())
    }

    /// Removes every row up to and including a key.
    pub(super) fn remove_through(&mut self, key: &[u8]) -> Result<(), Failure> {
        let mut removed = false;
        self.table.retain_in::<&[u8], _>((Bound::Unbounded, Bound::Included(key)), |_, _| {
            removed = true;
            false
        })?;
        self.changed |= removed;
        self.recent = self.recent.take().map(|_| RefCell::default());
        self.capture(changes::REMOVE_THROUGH, key, &[]);
        if let Some((_, keys)) = &mut self.changed_keys {
            *keys = ChangedKeys::All;
        }
        Ok(())
    }
}

/// The name of a table, for snapshots.
pub(super) fn name(definition: &Definition) -> String {
    definition.name().to_owned()
}
