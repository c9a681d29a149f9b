//! Ids of users, groups and projects, which sites make without asking each other: each has blocks of its own, given to it by
//! whoever let it in. Owns no state: the grants say who has which.

use protocol::trust::{IdBlock, MeshTrust};

use super::Site;

/// Blocks of ids an authority gets to share out.
pub(super) const AUTHORITY_BLOCKS: u32 = 64;

impl Site {
    /// The ids this site may share out.
    pub(super) fn shared_ids(&self, trust: &MeshTrust) -> IdBlock {
        trust.ids(&self.store.meta().membership().grant)
    }
}

/// How many blocks of ids a site gets.
pub(super) const fn blocks(authority: bool) -> usize {
    if authority { AUTHORITY_BLOCKS as usize } else { 1 }
}

/// Where blocks of these ids begin that no site has, ascending. Whoever shares them out gives out the first block itself.
pub(super) fn free_blocks(trust: &MeshTrust, shared: IdBlock) -> Vec<u32> {
    let mut taken = vec![shared.own()];
    for node in trust.nodes() {
        let blocks = trust.grants_of(&node).map(|grant| trust.ids(&grant));
        // One that has all of these got them to share out.
        taken.extend(blocks.filter(|other| !other.includes(shared)));
    }
    let firsts = (0..shared.count / IdBlock::SIZE).map(|number| shared.first + number * IdBlock::SIZE);
    let is_free = |first: &u32| {
        let block = IdBlock { first: *first, count: IdBlock::SIZE };
        taken.iter().all(|other| block.is_apart_from(*other))
    };
    firsts.filter(is_free).collect()
}

/// The first of them, or the first run of as many as an authority gets.
pub(super) fn free_ids(trust: &MeshTrust, shared: IdBlock, authority: bool) -> Option<IdBlock> {
    let count = u32::try_from(blocks(authority)).ok()? * IdBlock::SIZE;
    let free = free_blocks(trust, shared);
    let is_run = |run: &&[u32]| run.first().zip(run.last()).is_some_and(|(a, b)| b - a == count - IdBlock::SIZE);
    let first = free.windows(blocks(authority)).find(is_run)?.first()?;
    Some(IdBlock { first: *first, count })
}
