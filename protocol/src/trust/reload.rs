//! Full evaluation of stored records with little memory.
//!
//! Most records of a large mesh are about one site, and nothing depends on them. Only the rest are loaded together.

use std::sync::Arc;

use super::{Grant, MeshTrust, TrustImpact, renewal};
use crate::record::{KindValue, RecordId, RecordKind, StoredRecord};

fn is_about_one_site(StoredRecord { record, value }: &StoredRecord) -> bool {
    match record.body().map(|body| body.kind).zip(value.as_deref()) {
        Some((RecordKind::LEVEL | RecordKind::RENEWAL, _)) => true,
        Some((RecordKind::GRANT, value)) => Grant::from_bytes(value).is_ok_and(|grant| !grant.admits()),
        _ => false,
    }
}

impl MeshTrust {
    /// Returns the result of [`MeshTrust::from_records`], sharing unchanged grants with this state. The first `batch`
    /// records are read only once.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn reloaded<E>(
        &self,
        ids: &[RecordId],
        batch: usize,
        read: impl Fn(&RecordId) -> Result<StoredRecord, E>,
    ) -> Result<Self, E> {
        let (mut loaded, mut streamed) = (Vec::new(), Vec::new());
        for id in ids {
            let held = read(id)?;
            if loaded.len() >= batch && is_about_one_site(&held) { streamed.push(id) } else { loaded.push(held) }
        }
        loop {
            let (mut trust, before) = (Self::from_records(self.root, &loaded), loaded.len());
            for id in std::mem::take(&mut streamed) {
                let held = read(id)?;
                let (record, value) = (&held.record, held.value.as_deref());
                if trust.bearing(record, value) == TrustImpact::Now
                    && value.and_then(|value| trust.apply(record, value, &|_| None)).is_none()
                {
                    // Something depends on it, such as the removal of its site.
                    loaded.push(held);
                    continue;
                }
                streamed.push(id);
                for grant in renewal::subject(record).iter().flat_map(|node| self.grants_of(node)) {
                    if let Some((new, old)) = trust.grants.get_mut(&grant).zip(self.grants.get(&grant))
                        && new.grant == old.grant
                    {
                        new.grant = Arc::clone(&old.grant);
                    }
                }
            }
            if loaded.len() == before {
                return Ok(trust);
            }
        }
    }
}
