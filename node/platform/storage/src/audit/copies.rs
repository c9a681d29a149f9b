//! An authority's copies of the changes in other sites' audit logs. They are what those sites claim: a site can add to
//! its own copies up to a quota, but can't alter one, or push out a recent one.

use std::collections::BTreeMap;

use protocol::Timestamp;
use protocol::identity::NodeKey;
use serde::{Deserialize, Serialize};

use super::AuditEntry;
use crate::meta::{MetaError, MetaStore};

// A key begins with the inverted time, so the newest copy is the first.
crate::local_table!(COPIES: AuditCopy = "audit-copies.", JSON, Fail);
crate::local_table!(SOURCES: Source = "audit-sources.", JSON, Fail);

/// The age, in milliseconds, from which copies make room for newer ones.
const KEPT: u64 = 90 * 24 * 3600 * 1000;

/// How far a site's clock may be ahead, in milliseconds. Later entries are listed by their arrival.
const MAX_AHEAD: u64 = 60_000;

/// An entry of another site.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuditCopy {
    /// The key of the site that sent it.
    pub node: String,
    /// The time of its arrival.
    pub received: Timestamp,
    /// The entry.
    pub entry: AuditEntry,
}

impl AuditCopy {
    /// The time by which it is listed.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        if self.entry.act.at.0 > self.received.0.saturating_add(MAX_AHEAD) { self.received } else { self.entry.act.at }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Source {
    position: u64,
    bytes: usize,
    quota: usize,
}

/// The answer to a site's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Receipt {
    /// All changes up to this position are stored. After a restore it is lower than the sender expects.
    Has(u64),
    /// The site's quota is used up.
    Full,
}

/// The copies.
#[derive(Debug)]
pub struct AuditCopies {
    meta: MetaStore,
    writing: tokio::sync::Mutex<()>,
}

impl AuditCopies {
    pub(super) fn new(meta: MetaStore) -> Self {
        Self { meta, writing: tokio::sync::Mutex::default() }
    }

    /// The key after which the copies of this time and older ones follow.
    #[must_use]
    pub fn key_at(time: Timestamp) -> String {
        format!("{:016x}", !time.0)
    }

    /// The position up to which a site's changes are stored.
    pub fn position(&self, node: NodeKey) -> Result<u64, MetaError> {
        Ok(SOURCES.get(&self.meta, &node.to_string())?.unwrap_or_default().position)
    }

    /// Stores the changes between two positions of a site's log, all or none. `quota` is in bytes.
    pub async fn add(
        &self,
        node: NodeKey,
        (after, end): (u64, u64),
        entries: Vec<AuditEntry>,
        quota: usize,
        received: Timestamp,
    ) -> Result<Receipt, MetaError> {
        let (_turn, node) = (self.writing.lock().await, node.to_string());
        let Source { position, mut bytes, .. } = SOURCES.get(&self.meta, &node)?.unwrap_or_default();
        if after > position {
            return Ok(Receipt::Has(position));
        }
        let mut rows = BTreeMap::new();
        for entry in entries {
            let copy = AuditCopy { node: node.clone(), received, entry };
            let key = format!("{}{node:.16}{:016x}", Self::key_at(copy.time()), !copy.entry.seq);
            if self.meta.local(COPIES.name(&key))?.is_none() {
                rows.extend([COPIES.row(key, &copy)]);
            }
        }
        bytes += rows.values().flatten().map(Vec::len).sum::<usize>();
        if bytes > quota {
            return Ok(Receipt::Full);
        }
        rows.extend([SOURCES.row(node, &Source { position: end, bytes, quota })]);
        self.meta.put_locals(rows.into_iter().collect()).await?;
        Ok(Receipt::Has(end))
    }

    /// The next copies after a key, newest first, each with its key and its size. Empty at the end.
    pub async fn after(&self, key: &str) -> Result<Vec<(String, usize, AuditCopy)>, MetaError> {
        base::workers::yield_now().await;
        let read = |(key, bytes): (String, Vec<u8>)| match (COPIES.codec.decode)(&bytes) {
            Some(copy) => Ok((key, bytes.len(), copy)),
            None => Err(MetaError::Damaged(format!("the audit copy {key} can't be read"))),
        };
        self.meta.locals_after(COPIES.prefix, key, 256)?.into_iter().map(read).collect()
    }

    /// Removes the old copies of the sites that have used three quarters of their quota.
    pub async fn make_room(&self, now: Timestamp) -> Result<(), MetaError> {
        let mut crowded = BTreeMap::from_iter(SOURCES.list(&self.meta, "")?);
        crowded.retain(|_, source| source.bytes > source.quota / 4 * 3);
        if crowded.is_empty() {
            return Ok(());
        }
        self.remove(Timestamp(now.0.saturating_sub(KEPT)), &|copy| crowded.contains_key(&copy.node)).await
    }

    /// Removes chosen copies up to a time.
    pub(super) async fn remove(
        &self,
        until: Timestamp,
        is_chosen: &(dyn Fn(&AuditCopy) -> bool + Sync),
    ) -> Result<(), MetaError> {
        let mut cursor = Self::key_at(until);
        loop {
            let (_turn, page) = (self.writing.lock().await, self.after(&cursor).await?);
            let Some((last, ..)) = page.last() else { return Ok(()) };
            cursor.clone_from(last);
            let (mut rows, mut freed) = (Vec::new(), BTreeMap::<String, usize>::new());
            for (key, bytes, copy) in page {
                if is_chosen(&copy) {
                    rows.push(COPIES.removal(key));
                    *freed.entry(copy.node).or_default() += bytes;
                }
            }
            for (node, bytes) in freed {
                let source = SOURCES.get(&self.meta, &node)?.unwrap_or_default();
                rows.push(SOURCES.row(node, &Source { bytes: source.bytes.saturating_sub(bytes), ..source }));
            }
            if !rows.is_empty() {
                self.meta.put_locals(rows).await?;
            }
        }
    }
}
