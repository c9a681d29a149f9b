//! The indexes above a manifest, as the records name them. No state.

use std::collections::BTreeSet;

use protocol::{Digest, RepositoryName};
use storage::meta::{MetaError, MetaStore};

/// Most indexes that are listed for one image.
const MAX_INDEXES: usize = 10_000;

/// Most indexes whose signatures count as parts of one image. A gate examines no more.
const MAX_VOUCHING: usize = 256;

/// The indexes that name a manifest, directly or through others, by digest.
pub fn indexes_of(meta: &MetaStore, name: &RepositoryName, digest: Digest) -> Result<Vec<Digest>, MetaError> {
    let mut found = BTreeSet::new();
    let mut open = vec![digest];
    while let Some(child) = open.pop().filter(|_| found.len() < MAX_INDEXES) {
        let parents = meta.parents_of(name, &child, MAX_INDEXES - found.len())?;
        open.extend(parents.into_iter().filter(|parent| found.insert(*parent)));
    }
    Ok(Vec::from_iter(found))
}

/// The indexes whose signatures or attestations can admit an image at a gate, and those between them and the image. A
/// site needs their manifests, because only the bytes of an index prove that it names the image.
pub(crate) fn vouching_indexes(
    meta: &MetaStore,
    name: &RepositoryName,
    image: Digest,
) -> Result<BTreeSet<Digest>, MetaError> {
    let mut vouching = BTreeSet::new();
    let mut between = Vec::new();
    for index in indexes_of(meta, name, image)?.into_iter().take(MAX_VOUCHING) {
        if !meta.accessories_of(name, &index, 1)?.is_empty() {
            vouching.insert(index);
        } else if !meta.parents_of(name, &index, 1)?.is_empty() {
            between.push(index);
        }
    }
    if !vouching.is_empty() {
        vouching.extend(between);
    }
    Ok(vouching)
}
