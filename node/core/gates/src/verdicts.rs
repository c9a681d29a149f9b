//! Reads the verdicts of an image from the records.

use std::sync::Arc;

use protocol::identity::NodeKey;
use protocol::record::governed::ScanVerdict;
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId, StoredRecord};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Timestamp};
use storage::meta::MetaError;

use crate::Gates;

/// A verdict with the provenance from its record.
#[derive(Clone, Debug)]
pub struct SiteVerdict {
    /// The findings.
    pub verdict: Arc<ScanVerdict>,
    /// The node that signed it.
    pub author: NodeKey,
    /// The name of that node's site.
    pub site: String,
    /// The newest database for which it holds: its own, or that of its author's epoch.
    pub database: Timestamp,
}

/// The topic of an image's verdict.
#[must_use]
pub fn verdict_topic(scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> Topic {
    Topic { scope, kind: RecordKind::VERDICT, key: RecordKey::manifest(repository, digest) }
}

/// The topic of a node's epoch in a project.
#[must_use]
pub fn epoch_topic(scope: ScopeId, node: &NodeKey) -> Topic {
    Topic { scope, kind: RecordKind::SCAN_EPOCH, key: RecordKey::named(&node.to_string()) }
}

fn value_of(kind: RecordKind, held: &StoredRecord) -> Option<Value> {
    Value::read(kind, held.value.as_deref()?).ok()
}

impl Gates {
    /// The verdicts of an image, that of the newest database first. There are several if sites scanned it concurrently.
    pub fn verdicts_of(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Vec<SiteVerdict>, MetaError> {
        let (meta, mut found) = (self.store.meta(), Vec::new());
        for head in meta.heads(&verdict_topic(scope, &self.recorded_name(repository), digest))? {
            let Some(Value::Verdict(verdict)) = value_of(RecordKind::VERDICT, &head) else { continue };
            if !verdict.is_readable() {
                continue;
            }
            let (author, mut database) = (head.record.author(), verdict.database);
            for held in meta.heads(&epoch_topic(scope, &author))? {
                if held.record.author() == author
                    && let Some(Value::ScanEpoch(epoch)) = value_of(RecordKind::SCAN_EPOCH, &held)
                    && epoch.scanner == verdict.scanner
                    && !epoch.except.contains(digest)
                {
                    database = database.max(epoch.database);
                }
            }
            // A site that was renamed keeps its results.
            let trust = meta.trust();
            let grant = head.record.body().map(|body| trust.lasting(&author).unwrap_or(body.grant));
            let granted = grant.and_then(|grant| Some(trust.grant(&grant)?.site.clone()));
            let site = granted.unwrap_or_else(|| self.site.name());
            found.push(SiteVerdict { verdict: Arc::new(verdict), author, site, database });
        }
        found.sort_by_key(|one| std::cmp::Reverse(one.database));
        Ok(found)
    }
}
