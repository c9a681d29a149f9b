//! The comparison of a node's records with those in its database, for `portolan recover`.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::workers::{TaskScope, report};
use protocol::Digest;
use protocol::record::RecordKind;
use storage::meta::{MetaError, MetaStore};
use storage::recovery_requests::{ComparedChange, ComparedSide, Comparison, RecoveryRequest};

use crate::connection::LONG;
use crate::entries::NextEntries;
use crate::{ClusterError, Node, TICK, position};

/// The most changes listed for one side.
const MAX_LISTED: usize = 1000;

async fn changes_only_in(side: &MetaStore, other: &MetaStore) -> Result<ComparedSide, MetaError> {
    let (mut total, mut newest, mut records) = (0, BTreeSet::new(), side.walk_records(None));
    while let Some(page) = records.next_page().await? {
        let shared = other.held_records(page.iter().map(|held| held.record.id()).collect())?;
        let shared = BTreeSet::from_iter(shared.iter().map(|held| held.record.id()));
        for record in page.iter().map(|held| &held.record).filter(|record| !shared.contains(&record.id())) {
            let Some(body) = record.body() else { continue };
            let removal = if record.value().is_none() { " deleted" } else { "" };
            let change =
                format!("{}{}{removal}", body.kind, subject(body.kind, body.key.as_bytes()).unwrap_or_default());
            newest.insert(ComparedChange { at: record.time().moment(), actor: body.actor.to_string(), change });
            total += 1;
            if newest.len() > MAX_LISTED {
                newest.pop_first();
            }
        }
    }
    Ok(ComparedSide { entry: position(side).unwrap_or_default().seq, total, changes: newest.into_iter().collect() })
}

/// The readable form of a record's key. Those of accounts are hashes.
fn subject(kind: RecordKind, key: &[u8]) -> Option<String> {
    let mut parts = key.splitn(2, |byte| *byte == 0);
    let name = std::str::from_utf8(parts.next()?).ok().filter(|name| name.chars().all(|c| c.is_ascii_graphic()))?;
    Some(match parts.next() {
        Some(digest) if kind == RecordKind::MANIFEST => format!(" {name}@{}", Digest::from_key(digest)?),
        Some(rest) => format!(" {name}:{}", std::str::from_utf8(rest).ok()?),
        None => format!(" {name}"),
    })
}

impl Node {
    pub(crate) async fn serve_comparisons(self: Arc<Self>, meta: MetaStore) {
        let requests = meta.requests();
        loop {
            self.clock.sleep(TICK).await;
            if requests.is_open(RecoveryRequest::Compare) {
                let (scope, path) = (TaskScope::new(), self.files.data.join("meta.compared"));
                let answer: Comparison = self.compare(&meta, &path, &scope).await.map_err(|error| error.to_string());
                scope.stop(LONG).await;
                drop(self.files.fs.remove_file(&path));
                report("the comparison can't be saved", requests.answer(&answer));
                requests.close(RecoveryRequest::Compare);
            }
        }
    }

    async fn compare(
        self: &Arc<Self>,
        meta: &MetaStore,
        path: &std::path::Path,
        scope: &TaskScope,
    ) -> Result<Option<[ComparedSide; 2]>, ClusterError> {
        let problem = self.observed.lock().problem.clone();
        if !matches!(problem, Some(ClusterError::Behind { .. })) {
            return problem.map_or(Ok(None), Err);
        }
        let connection = &mut self.database.connection();
        let log = self.read_site(connection).await?.log.ok_or(ClusterError::NoLog)?;
        let (copy, mut at) = (self.download(&log, path, scope).await?, log.checkpoint);
        while at.seq < log.head.seq {
            let NextEntries::Found(entries, last) = self.entries_after(connection, at).await? else {
                return Err(ClusterError::Damaged(format!("entry {}", at.seq + 1)));
            };
            self.blocking("apply the log", &copy, move |_, copy| Ok(copy.apply(at, &entries, last)?)).await?;
            at = last;
        }
        Ok(Some([changes_only_in(meta, &copy).await?, changes_only_in(&copy, meta).await?]))
    }
}
