//! The local records that one node has written.

use std::collections::{BTreeMap, BTreeSet};

use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::record::{Incarnation, Position, Record, RecordKind};
use storage::meta::{Listing, MetaError, Pager};

use super::Site;

impl Site {
    /// Visits each readable record of a node.
    pub(super) async fn each_of(&self, node: NodeKey, mut visit: impl FnMut(&Record) + Send) -> Result<(), MetaError> {
        let mut records = Pager::<Record>::new(|last, limit| {
            let after = last.and_then(|last| Some(last.body()?.position));
            Ok(Listing::up_to(limit, self.store.meta().records_by(node, after, limit)?))
        })
        .take_while(|record| record.body().is_some());
        while let Some(record) = records.next().await? {
            visit(&record);
        }
        Ok(())
    }

    /// The last positions of a node that are known here, also those that cuts have removed.
    pub(super) fn places_of(&self, node: NodeKey) -> Result<Vec<Position>, MetaError> {
        let (meta, mut last) = (self.store.meta(), BTreeMap::<Incarnation, u64>::new());
        for position in [meta.last_stored(node)?, meta.last_removed(node)?].concat() {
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
