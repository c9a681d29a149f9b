//! Layers that a bundle carries as recipes. The base is a layer that the receiver has stated to hold, so a lost or late
//! bundle takes no base away.

use std::collections::BTreeMap;

use protocol::{Digest, RepositoryName};
use storage::blobs::OpenBlob;
use storage::local_table;
use transfer::{CarriedRecipe, RecipeFormat};

use super::export::Order;
use super::format::{DeltaPart, FORMAT, MAX_DELTAS, Part, Statement};
use super::images::Content;
use super::import::Received;
use super::{BundleError, open_staged};
use crate::Bundles;

// The newest format of bundles that each site has stated to read.
local_table!(READS_DELTAS: u32 = "bundle-deltas.", POSTCARD, Discard);

impl Bundles {
    /// Records the newest format that the exporter of a bundle reads.
    pub(super) async fn record_format(&self, statement: &Statement) -> Result<(), BundleError> {
        let row = READS_DELTAS.row(statement.exporter.key, &statement.reads);
        Ok(self.store.meta().put_locals(vec![row]).await?)
    }

    /// Takes the layers that have a recipe out of `content`. Returns their parts, and the recipes by their digests.
    pub(super) async fn choose_deltas(
        &self,
        order: &Order,
        content: &mut Content,
    ) -> Result<(Vec<DeltaPart>, BTreeMap<Digest, OpenBlob>), BundleError> {
        let (mut parts, mut recipes) = (Vec::new(), BTreeMap::new());
        let Some(receiver) = &order.receiver else { return Ok((parts, recipes)) };
        let reads = READS_DELTAS.get(self.store.meta(), &receiver.key.to_string())?;
        for (digest, (name, held)) in std::mem::take(&mut content.bases) {
            if reads < Some(FORMAT)
                || held.is_empty()
                || parts.len() == MAX_DELTAS
                || content.manifests.contains_key(&digest)
            {
                continue;
            } else if order.is_dry_run {
                content.notes.insert("layers are counted whole; deltas may make the file smaller".into());
            } else if let Some((recipe, own)) = self.transfers.recipe_to_carry(&name, digest, held).await
                && !content.has(&own)
                && !recipes.contains_key(&own)
                && let Some(size) = content.blobs.remove(&digest)
            {
                let (CarriedRecipe { mut bases, root, bytes, .. }, layer) = (recipe, Part { digest, size });
                let base = bases.remove(0);
                parts.push(DeltaPart {
                    layer,
                    base,
                    further_bases: Some(bases),
                    root,
                    recipe: Part { digest: own, size: bytes.size },
                });
                recipes.insert(own, bytes);
            }
        }
        Ok((parts, recipes))
    }

    /// Rebuilds a layer for these repositories, and adds it to the received content. Each must have the bases: knowing a
    /// digest is no right to its bytes. Returns the reason if that fails.
    pub(super) async fn rebuild_layer(
        &self,
        received: &mut Received,
        &DeltaPart { layer, base, ref further_bases, root, recipe }: &DeltaPart,
        repositories: Vec<&RepositoryName>,
    ) -> Result<Result<(), String>, BundleError> {
        let bases = [&[base], further_bases.as_deref().unwrap_or_default()].concat();
        for name in repositories {
            for base in &bases {
                if self.store.meta().blob(name, base)?.is_none_or(|row| row.quarantined.is_some()) {
                    return Ok(Err(format!("{name} no longer has the layer {base}")));
                }
            }
        }
        let format = if further_bases.is_some() { RecipeFormat::V2 } else { RecipeFormat::V1 };
        let Some(staged) = received.content.get(&recipe.digest) else { return Ok(Err("it has no recipe".into())) };
        let recipe = CarriedRecipe { format, bases, root, bytes: open_staged(staged)? };
        let rebuilt = self.transfers.rebuild_carried(recipe, &layer.digest, layer.size).await;
        Ok(rebuilt.map(|staged| drop(received.content.insert(layer.digest, staged))).map_err(|why| why.to_string()))
    }
}
