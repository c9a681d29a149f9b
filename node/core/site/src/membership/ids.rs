//! Id blocks, from which sites allocate the ids of users, groups and projects without coordination. Each site gets its
//! blocks from the site that admitted it, and the grants record them.

use protocol::trust::{IdBlock, MeshTrust};

use super::Site;

/// The id blocks that an authority gets to distribute.
pub(super) const AUTHORITY_BLOCKS: u32 = 64;

impl Site {
    /// The ids that this site may distribute.
    pub(super) fn shared_ids(&self, trust: &MeshTrust) -> IdBlock {
        trust.ids(&self.store.meta().membership().grant)
    }
}

/// The number of id blocks that a site gets.
pub(super) const fn blocks(authority: bool) -> usize {
    if authority { AUTHORITY_BLOCKS as usize } else { 1 }
}

/// Returns the starts of the unassigned blocks within `shared`, ascending. The distributing site uses the first block
/// itself.
pub(super) fn free_blocks(trust: &MeshTrust, shared: IdBlock) -> Vec<u32> {
    let mut taken = vec![shared.own()];
    for node in trust.nodes() {
        let blocks = trust.grants_of(&node).map(|grant| trust.ids(&grant));
        // A site that has all of these got them to distribute.
        taken.extend(blocks.filter(|other| !other.includes(shared)));
    }
    let firsts = (0..shared.count / IdBlock::SIZE).map(|number| shared.first + number * IdBlock::SIZE);
    let is_free = |first: &u32| {
        let block = IdBlock { first: *first, count: IdBlock::SIZE };
        taken.iter().all(|other| block.is_apart_from(*other))
    };
    firsts.filter(is_free).collect()
}

/// Returns the first free block, or for an authority the first long enough run.
pub(super) fn free_ids(trust: &MeshTrust, shared: IdBlock, authority: bool) -> Option<IdBlock> {
    let count = u32::try_from(blocks(authority)).ok()? * IdBlock::SIZE;
    let free = free_blocks(trust, shared);
    let is_run = |run: &&[u32]| run.first().zip(run.last()).is_some_and(|(a, b)| b - a == count - IdBlock::SIZE);
    let first = free.windows(blocks(authority)).find(is_run)?.first()?;
    Some(IdBlock { first: *first, count })
}
