//! The local records that one node has written.

use std::collections::{BTreeMap, BTreeSet};

use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::record::{Incarnation, Position, Record, RecordKind};
use storage::meta::MetaError;

use super::Site;

/// Records read at once.
const PAGE: usize = 1024;

impl Site {
    /// Visits each readable record of a node.
    pub(super) async fn each_of(&self, node: NodeKey, mut visit: impl FnMut(&Record) + Send) -> Result<(), MetaError> {
        let mut after = None;
        loop {
            let page = self.store.meta().records_by(node, after, PAGE).await?;
            page.iter().for_each(&mut visit);
            after = page.last().and_then(|last| Some(last.body()?.position));
            if after.is_none() {
                return Ok(());
            }
            base::workers::yield_now().await;
        }
    }

    /// The last positions of a node that are known here, also those that cuts have removed.
    pub(super) async fn places_of(&self, node: NodeKey) -> Result<Vec<Position>, MetaError> {
        let (meta, mut last) = (self.store.meta(), BTreeMap::<Incarnation, u64>::new());
        for position in [meta.last_stored(node).await?, meta.last_removed(node).await?].concat() {
            let seq = last.entry(position.incarnation).or_default();
            *seq = position.seq.max(*seq);
        }
        Ok(last.into_iter().map(|(incarnation, seq)| Position { incarnation, seq }).collect())
    }

    /// The repositories in which any of these nodes has pushed or deleted a manifest.
    pub async fn repositories_written_by(&self, nodes: &[NodeKey]) -> Result<BTreeSet<RepositoryName>, MetaError> {
        let mut names = BTreeSet::new();
        for node in nodes {
            self.each_of(*node, |record| {
                let body = record.body().filter(|body| body.kind == RecordKind::MANIFEST);
                names.extend(body.and_then(|body| body.key.as_manifest()).map(|(name, _)| name));
            })
            .await?;
        }
        Ok(names)
    }
}
