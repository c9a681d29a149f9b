//! Id blocks, from which authorities allocate the ids of users, groups and projects without coordination. Each gets its
//! blocks from the one that admitted it, and the grants record them. Other sites create nothing that has an id.

use protocol::trust::{IdBlock, MeshTrust};

use super::{MeshError, Site};

/// The blocks of an authority whose issuer has many: its own, and one for each authority that it invites.
pub(super) const AUTHORITY_BLOCKS: u32 = 8;

impl Site {
    /// The ids that this site may distribute.
    pub(super) fn shared_ids(&self, trust: &MeshTrust) -> IdBlock {
        trust.ids(&self.store.meta().membership().grant)
    }

    /// The ids for a site that this one admits.
    pub(super) fn ids_for(&self, trust: &MeshTrust, is_authority: bool) -> Result<IdBlock, MeshError> {
        let shared = self.shared_ids(trust);
        // Versions up to 0.5 draw an id before they pass a change on to an authority, and never store it.
        let nominal = IdBlock { first: shared.first + shared.own().count.saturating_sub(1), count: 1 };
        if is_authority { free_ids(trust, shared) } else { Ok(nominal) }
    }
}

/// The unassigned ranges within `shared`, each for one authority. The distributing site uses the first block itself.
pub(super) fn free_ranges(trust: &MeshTrust, shared: IdBlock) -> impl Iterator<Item = IdBlock> + use<> {
    // A site that has all of these got them to distribute.
    let given = trust.grants_of_authorities().map(|grant| trust.ids(&grant)).filter(|other| !other.includes(shared));
    let taken = Vec::from_iter(given.chain([shared.own()]));
    let count = IdBlock::SIZE * if shared.count > AUTHORITY_BLOCKS * IdBlock::SIZE { AUTHORITY_BLOCKS } else { 1 };
    let ranges = (0..shared.count / count).map(move |number| IdBlock { first: shared.first + number * count, count });
    ranges.filter(move |range| taken.iter().all(|other| range.is_apart_from(*other)))
}

/// The first of them.
pub(super) fn free_ids(trust: &MeshTrust, shared: IdBlock) -> Result<IdBlock, MeshError> {
    free_ranges(trust, shared).next().ok_or(MeshError::NoIds)
}
