//! The choice of a base among the blobs of the layer's own repository: by size at the receiver, which lacks the layer,
//! and then by file names at the sender.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;

use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use storage::Store;
use storage::meta::BlobRow;

use super::codec::Cursor;
use crate::Transfers;

/// Most bases that a receiver names.
pub(super) const MAX_BASES: usize = 8;

/// Most blobs of a repository that are considered.
const MAX_BLOBS: usize = 20_000;

/// The largest factor between the sizes of a layer and its base, and the factor within which sizes count as equal.
const MAX_FACTOR: f64 = 4.0;
const SAME_SIZE: f64 = 1.1;

/// The bytes of a tar from which file names are taken, and the number of those.
const SAMPLE_BYTES: u64 = 1 << 20;
const SAMPLE_NAMES: usize = 256;

/// The name of a base in a request. Only a site that knows the base's root recognises it, and it differs for each layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct BaseTag([u8; 16]);

/// A stored blob from which a layer may be rebuilt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Base {
    pub(super) digest: Digest,
    pub(super) tag: BaseTag,
}

impl Base {
    fn new(digest: Digest, row: &BlobRow, layer: &Digest) -> Self {
        let (mut hasher, mut tag) = (blake3::Hasher::new_derive_key("portolan delta base 1"), [0; 16]);
        hasher.update(&row.root.0).update(layer.hash()).finalize_xof().fill(&mut tag);
        Self { digest, tag: BaseTag(tag) }
    }
}

/// The likeliest bases are downloaded from the bucket, up to this many. The others count only if they are on the disk.
const FROM_BUCKET: usize = 2;

/// The first file names of a layer; none unless it is a tar, plain or with gzip. Blocks on the disk.
fn file_names(store: &Store, layer: &Digest, most: usize) -> BTreeSet<Vec<u8>> {
    let (Ok(Some(blob)), mut magic) = (store.open(layer), [0; 2]) else { return BTreeSet::new() };
    let bytes = Cursor::new(&*blob.file, |_| Ok(())).take(SAMPLE_BYTES);
    let tar: Box<dyn Read> = match (blob.file.read_full_at(&mut magic, 0), magic) {
        (Ok(_), [0x1f, 0x8b]) => Box::new(flate2::read::MultiGzDecoder::new(bytes)),
        _ => Box::new(bytes),
    };
    let mut archive = tar::Archive::new(tar.take(SAMPLE_BYTES));
    let entries = archive.entries().into_iter().flatten().map_while(Result::ok);
    entries.take(most).map(|entry| entry.path_bytes().into_owned()).collect()
}

impl Transfers {
    /// The likeliest bases of a layer that `is_usable` accepts: the closest in size first, and of those the newest.
    pub(super) async fn likely_bases(
        &self,
        repository: &RepositoryName,
        (layer, size): (Digest, u64),
        is_usable: impl Fn(&Base) -> bool + Send + 'static,
    ) -> io::Result<Vec<Base>> {
        let (store, repository) = (Arc::clone(&self.0.parts.store), repository.clone());
        let search = move || async move {
            let mut blobs = store.meta().blobs_in(&repository, MAX_BLOBS).await.map_err(io::Error::other)?;
            let factor = |row: &BlobRow| row.size.max(size) as f64 / row.size.min(size) as f64;
            blobs.retain(|(digest, row)| *digest != layer && row.quarantined.is_none() && factor(row) <= MAX_FACTOR);
            blobs.sort_by_cached_key(|(_, row)| (factor(row).log(SAME_SIZE) as u32, Reverse(row.committed)));
            let bases = blobs.iter().map(|(digest, row)| Base::new(*digest, row, &layer)).filter(is_usable);
            let bases: Vec<Base> = bases.take(2 * MAX_BASES).collect();
            for base in bases.iter().take(FROM_BUCKET) {
                // A base that can't be loaded has no file names.
                drop(store.load_and_keep(&base.digest).await);
            }
            let tars = bases.into_iter().filter(|base| !file_names(&store, &base.digest, 1).is_empty());
            io::Result::Ok(tars.take(MAX_BASES).collect())
        };
        self.0.parts.scope.drive("bases of a layer", search).await.map_err(io::Error::other)?
    }

    /// The first of the bases that share nearly the most file names with a stored layer; `None` if that is no tar.
    pub(super) async fn best_base(&self, layer: Digest, bases: Vec<Base>) -> Option<Base> {
        let store = Arc::clone(&self.0.parts.store);
        store.load_and_keep(&layer).await.ok()?;
        let compare = move || {
            let names = Some(file_names(&store, &layer, SAMPLE_NAMES)).filter(|names| !names.is_empty())?;
            let shared = |base: &Base| file_names(&store, &base.digest, SAMPLE_NAMES).intersection(&names).count();
            let counts: Vec<usize> = bases.iter().map(shared).collect();
            let most = *counts.iter().max()?;
            bases.into_iter().zip(counts).find(|(_, count)| count * 10 >= most * 9).map(|(base, _)| base)
        };
        self.0.parts.scope.run_blocking("compare layers", compare).await.ok()?
    }
}
