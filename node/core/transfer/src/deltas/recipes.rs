//! The recipes at this node, made here or received. Each is a temporary file that others read while it grows.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use delta::Format;

use base::cost::Mutex;
use protocol::io::File;
use protocol::record::ScopeId;
use protocol::{ContentRoot, Digest, RepositoryName};
use tokio::sync::watch;

use super::bases::Base;
use crate::Transfers;

/// Most recipes, and the bytes from which no further one is begun. They also take at most half of the spare disk.
const MAX_RECIPES: usize = 128;
const MAX_BYTES: u64 = 1 << 30;

/// The shortest and the longest time for which a recipe stays after its last use.
const IN_USE: Duration = Duration::from_secs(60);
const KEPT: Duration = Duration::from_secs(48 * 3600);

/// The time after its last use at which a recipe leaves the encoder's queue.
pub(super) const AWAITED: Duration = Duration::from_secs(15);

/// A layer in a repository. A recipe holds parts of it, and so serves no other repository.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) project: ScopeId,
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    pub(super) size: u64,
}

/// The state of a recipe's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Making,
    Receiving,
    Complete,
    /// The layer gains nothing from these bases. The entry stays, so that this is found out once.
    Useless,
    /// A further attempt may succeed.
    Failed,
}

impl Stage {
    pub(super) const fn is_growing(self) -> bool {
        matches!(self, Self::Making | Self::Receiving)
    }
}

/// The instructions for rebuilding one layer.
#[derive(Debug)]
pub(super) struct Recipe {
    pub(super) file: Arc<dyn File>,
    pub(super) format: Format,
    pub(super) bases: Vec<Digest>,
    /// The size and the root of the layer.
    pub(super) size: u64,
    pub(super) root: ContentRoot,
    /// The bytes that may be read, and the stage.
    pub(super) progress: watch::Sender<(u64, Stage)>,
    /// Received bytes that have not been set off against rebuilt ones yet.
    pub(super) unpaid: AtomicU64,
}

impl Recipe {
    pub(super) fn new(
        file: Arc<dyn File>,
        format: Format,
        bases: Vec<Digest>,
        size: u64,
        root: ContentRoot,
        stage: Stage,
    ) -> Arc<Self> {
        Arc::new(Self {
            file,
            format,
            bases,
            size,
            root,
            progress: watch::Sender::new((0, stage)),
            unpaid: AtomicU64::new(0),
        })
    }

    pub(super) fn len(&self) -> u64 {
        self.progress.borrow().0
    }

    pub(super) fn stage(&self) -> Stage {
        self.progress.borrow().1
    }

    pub(super) fn grow_to(&self, len: u64) {
        self.progress.send_if_modified(|(known, _)| std::mem::replace(known, len.max(*known)) < len);
    }

    pub(super) fn end(&self, stage: Stage) {
        self.progress.send_modify(|progress| progress.1 = stage);
    }

    /// Waits until it has more than `at` bytes or has ended, and returns its length.
    pub(super) async fn beyond(&self, at: u64) -> u64 {
        let mut progress = self.progress.subscribe();
        progress.wait_for(|(len, stage)| *len > at || !stage.is_growing()).await.map_or(0, |progress| progress.0)
    }
}

/// Recipes with the time of their last use.
type Table = BTreeMap<(Target, Format, Vec<Base>), (Arc<Recipe>, Duration)>;

#[derive(Debug, Default)]
pub(super) struct Recipes(Mutex<Table>);

impl Recipes {
    /// The bytes of the layers whose recipes are being made. Other layers of its repository would share the link as well.
    pub(super) fn backlog(&self, target: &Target) -> u64 {
        let is_extra = |other: &Target| other.repository != target.repository || other.digest == target.digest;
        let table = self.0.lock();
        table
            .iter()
            .filter(|(key, (it, _))| it.stage() == Stage::Making && is_extra(&key.0))
            .map(|(key, _)| key.0.size)
            .sum()
    }

    /// Whether a site has asked for a recipe of late. One that waits does so every few seconds.
    pub(super) fn is_awaited(&self, recipe: &Recipe, now: Duration) -> bool {
        !self.0.lock().values().any(|(it, used)| std::ptr::eq(&**it, recipe) && now > *used + AWAITED)
    }

    /// Drops failed and old recipes, and then idle ones until there is room, also for `further` ones. Returns whether there is.
    fn trim(&self, further: usize, room: u64, now: Duration) -> bool {
        // Closing a file frees its blocks, which must happen outside the lock.
        let (mut dropped, mut table) = (Vec::new(), self.0.lock());
        dropped.extend(table.extract_if(.., |_, (it, used)| it.stage() == Stage::Failed || now > *used + KEPT));
        while table.len() + further > MAX_RECIPES || table.values().map(|(it, _)| it.len()).sum::<u64>() >= room {
            let idle = table.iter().filter(|(_, (it, used))| Arc::strong_count(it) == 1 && now > *used + IN_USE);
            let Some(oldest) = idle.min_by_key(|(_, (_, used))| *used).map(|(key, _)| key.clone()) else {
                return false;
            };
            dropped.extend(table.remove_entry(&oldest));
        }
        true
    }
}

impl Transfers {
    /// The recipes of a layer that have not failed, with their bases.
    pub(super) fn recipes(&self, target: &Target, format: Format) -> Vec<(Vec<Base>, Arc<Recipe>)> {
        let (mut table, mut found) = (self.0.deltas.recipes.0.lock(), Vec::new());
        for ((layer, version, bases), (recipe, used)) in table.iter_mut() {
            if layer == target && *version == format && recipe.stage() != Stage::Failed {
                *used = self.0.parts.clock.monotonic();
                found.push((bases.clone(), Arc::clone(recipe)));
            }
        }
        found
    }

    /// Joins a recipe, or begins it at `stage`. One that is to be made goes to the encoder.
    pub(super) async fn open_recipe(
        &self,
        target: &Target,
        format: Format,
        bases: &[Base],
        root: ContentRoot,
        stage: Stage,
    ) -> io::Result<Arc<Recipe>> {
        let (this, key) = (self.clone(), (target.clone(), format, bases.to_vec()));
        let open = move || {
            let (has_room, bases) = (this.trim_recipes(1), key.2.iter().map(|base| base.digest).collect());
            let recipe = Recipe::new(this.0.parts.store.uploads().temporary()?, format, bases, key.0.size, root, stage);
            let mut table = this.0.deltas.recipes.0.lock();
            let fits = |known: &Recipe| {
                known.root == root
                    && ([stage, Stage::Complete].contains(&known.stage())
                        || (stage, known.stage()) == (Stage::Making, Stage::Useless))
            };
            if let Some((known, _)) = table.get(&key).filter(|(known, _)| fits(known)) {
                return Ok(Arc::clone(known));
            } else if !has_room {
                return Err(io::Error::other("there is no room for another recipe"));
            } else if stage == Stage::Making {
                this.encode(key.0.digest, Arc::clone(&recipe));
            }
            table.insert(key, (Arc::clone(&recipe), this.0.parts.clock.monotonic()));
            Ok(recipe)
        };
        self.0.parts.scope.run_blocking("open a recipe", open).await.map_err(io::Error::other)?
    }

    pub(super) fn trim_recipes(&self, further: usize) -> bool {
        let parts = &self.0.parts;
        self.0.deltas.recipes.trim(further, parts.store.uploads().spare().min(MAX_BYTES), parts.clock.monotonic())
    }

    /// Drops the sketches of deleted blobs, and recipes that are old or take space that is needed.
    pub async fn expire_deltas(self) {
        if let Err(error) = self.expire_sketches().await {
            tracing::debug!(%error, "the sketches of deleted blobs are dropped later");
        }
        let _ = self.0.parts.scope.clone().run_blocking("drop recipes", move || self.trim_recipes(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn idle_recipes_make_room_and_those_in_use_stay() {
        let (site, recipes, digest) = (crate::testing::place().await, Recipes::default(), Digest::sha256(b""));
        let mut held = Vec::new();
        for size in 0..4 {
            let file = site.store.uploads().temporary().unwrap();
            let recipe = Recipe::new(file, Format::V2, Vec::new(), size, ContentRoot([0; 32]), Stage::Complete);
            recipe.grow_to(100);
            held.extend((size == 0).then(|| Arc::clone(&recipe)));
            let target = Target { project: ScopeId([0; 32]), repository: "a/b".parse().unwrap(), digest, size };
            recipes.0.lock().insert((target, Format::V2, Vec::new()), (recipe, Duration::from_secs(size)));
        }
        for (room, now, fits, left) in [
            (350, IN_USE, false, &[0, 1, 2, 3][..]),
            (350, 2 * IN_USE, true, &[0, 2, 3]),
            (0, 2 * IN_USE, false, &[0]),
            (350, 2 * KEPT, true, &[]),
        ] {
            assert_eq!(recipes.trim(1, room, now), fits);
            assert_eq!(recipes.0.lock().keys().map(|(target, ..)| target.size).collect::<Vec<_>>(), left);
        }
    }
}
