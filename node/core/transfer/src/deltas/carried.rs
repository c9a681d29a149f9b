//! Recipes that travel in bundles.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::sync::Arc;

use delta::Format;
use protocol::digest::{Algorithm, Hasher};
use protocol::transfer::TransferClass;
use protocol::tree::GROUP;
use protocol::{ContentRoot, Digest, RepositoryName};
use storage::blobs::OpenBlob;
use storage::uploads::StagedBlob;

use super::choice::{METERED, is_worth_asking, patience};
use super::codec::Cursor;
use super::recipes::{AWAITED, Recipe, Stage, Target};
use super::sketches::MAX_BASES;
use crate::Transfers;

/// A complete recipe.
#[derive(Clone, Debug)]
pub struct CarriedRecipe {
    /// The version of the codec.
    pub format: Format,
    /// The layers that the receiver must have; at least one.
    pub bases: Vec<Digest>,
    /// The root of the layer that it rebuilds.
    pub root: ContentRoot,
    /// Its bytes.
    pub bytes: OpenBlob,
}

impl Transfers {
    /// The recipe of a stored layer, with its own digest, for a site that has these blobs of the repository; `None` if
    /// none pays. It is tried out, since its receiver can't ask for the layer instead.
    pub async fn recipe_to_carry(
        &self,
        repository: &RepositoryName,
        digest: Digest,
        held: Arc<BTreeSet<Digest>>,
    ) -> Option<(CarriedRecipe, Digest)> {
        let format = Format::V2;
        let row = self.0.parts.store.meta().blob(repository, &digest).ok()??;
        let (project, size) = (self.scope_of(repository).filter(|_| is_worth_asking(row.size, 0))?, row.size);
        let (target, name) = (Target { project, repository: repository.clone(), digest, size }, repository.clone());
        let candidates =
            self.candidates(&target, move |it| it.repository == name && held.contains(&it.digest)).await.ok()?;
        let (bases, _) =
            self.choose_bases(&target, format, candidates, METERED).await.ok().filter(|it| !it.0.is_empty())?;
        let recipe = self.open_recipe(&target, format, &bases, row.root, Stage::Making).await.ok()?;
        let bases = recipe.bases.clone();
        // Each look shows the encoder that the recipe is still awaited.
        while self.0.parts.clock.within(AWAITED / 3, recipe.beyond(u64::MAX)).await.is_none() {
            self.recipes(&target, format);
        }
        let bytes = OpenBlob { file: Arc::clone(&recipe.file), size: recipe.len() };
        let mut pieces =
            (recipe.stage() == Stage::Complete).then(|| self.decode(Arc::clone(&recipe), TransferClass::Pull))?;
        while pieces.recv().await.transpose().ok()?.is_some() {}
        let hash = move || {
            let (mut file, mut hasher) = (Cursor::new(&*recipe.file, |_| Ok(())), Hasher::new(Algorithm::Sha256));
            let mut buffer = vec![0; GROUP];
            while let read @ 1.. = file.read(&mut buffer).ok()? {
                hasher.update(&buffer[..read]);
            }
            Some(hasher.finish())
        };
        let own = self.0.parts.scope.run_blocking("hash a recipe", hash).await.ok()??;
        Some((CarriedRecipe { format, bases, root: row.root, bytes }, own))
    }

    /// Rebuilds a layer, and checks its digest. It may go only into repositories that have the bases.
    pub async fn rebuild_carried(&self, carried: CarriedRecipe, digest: &Digest, size: u64) -> io::Result<StagedBlob> {
        if carried.bases.len() > MAX_BASES {
            return Err(io::Error::other("it has too many bases"));
        }
        let recipe =
            Recipe::new(carried.bytes.file, carried.format, carried.bases, size, carried.root, Stage::Complete);
        let mut writer = self.0.parts.store.uploads().begin_unlisted(digest.algorithm()).map_err(io::Error::other)?;
        let mut pieces = self.decode(recipe, TransferClass::Pull);
        loop {
            let piece = self.0.parts.clock.within(patience(size, METERED), pieces.recv()).await;
            let piece = piece.ok_or(io::ErrorKind::TimedOut)?.transpose()?;
            let Some((bytes, _)) = piece else { return writer.finish(digest).await.map_err(io::Error::other) };
            writer.append(bytes).await.map_err(io::Error::other)?;
        }
    }
}
