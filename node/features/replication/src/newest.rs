//! The newest images of a repository at the source, counted as a policy counts them.

use std::collections::{BTreeMap, BTreeSet};

use base::cost::Mutex;
use protocol::placement::PlacedImage;
use protocol::{Digest, Reference, Tag, Timestamp};

use crate::concurrency::{Work, side_by_side};
use crate::error::TransferError;
use crate::transfer::{Attempt, TAGS_AT_ONCE};

/// The most tags that are compared at another registry. Each costs a request.
const MAX_COMPARED: usize = 5000;

impl Attempt<'_> {
    /// The selected tags of the newest images that pass the other filters.
    pub(super) async fn newest_tags(&self) -> Result<BTreeSet<Tag>, TransferError> {
        let (of, run, placement) = (self.of, self.of.run, &self.of.run.replication.placement);
        let all = if run.rule.pulls {
            self.images_there().await?
        } else {
            placement.placed_images(&of.here).await.map_err(TransferError::lasting)?
        };
        let mut images = Vec::new();
        for mut image in all {
            image.tags.retain(|tag| tag.parse().is_ok_and(|tag| run.selection.takes_tag(&tag)));
            if !image.tags.is_empty()
                && run.selection.takes_labels(&of.labels_of(&image.digest))
                && (!run.selection.only_images || self.is_image_at_source(image.digest).await?)
            {
                images.push(image);
            }
        }
        let newest = |images: &[PlacedImage]| run.selection.newest(images).into_iter().collect();
        if !run.rule.pulls {
            placement.mark_refused(&of.here, &mut images, &newest).await.map_err(TransferError::lasting)?;
        }
        let tags = run.selection.newest(&images).into_iter().flat_map(|at| &images[at].tags);
        Ok(tags.filter_map(|tag| tag.parse().ok()).collect())
    }

    /// The images of the selected tags. Only Harbor's API tells their age; without one, the tags give the order.
    async fn images_there(&self) -> Result<Vec<PlacedImage>, TransferError> {
        let tags = self.source_tags().await?;
        if tags.len() > MAX_COMPARED {
            let why = format!("newest compares at most {MAX_COMPARED} tags: narrow the rule by tags or versions");
            return Err(TransferError::Lasting(why));
        }
        let found = Mutex::new(BTreeMap::<Digest, Vec<String>>::new());
        let mut work = Vec::<Work<'_, Result<(), TransferError>>>::new();
        for tag in tags {
            let found = &found;
            work.push(Box::pin(async move {
                if let Some(digest) = self.at_source(&Reference::Tag(tag.clone())).await? {
                    found.lock().entry(digest).or_default().push(tag.to_string());
                }
                Ok(())
            }));
        }
        side_by_side(TAGS_AT_ONCE, work).await?;
        let mut images = Vec::new();
        for (digest, tags) in found.into_inner() {
            let pushed = self.pushed_there(&digest).await?.unwrap_or_default();
            let (labels, types, indexes, release) = Default::default();
            images.push(PlacedImage {
                digest,
                tags,
                labels,
                types,
                pushed,
                first_pushed: pushed,
                indexes,
                release,
                is_refused: false,
            });
        }
        Ok(images)
    }

    /// The age of an image at a Harbor that tells it.
    pub(super) async fn pushed_there(&self, digest: &Digest) -> Result<Option<Timestamp>, TransferError> {
        if self.of.run.upstream.kind != "harbor" {
            return Ok(None);
        }
        match self.client.harbor_first_pushed(&self.of.there, digest).await {
            Err(error) if error.is_passing() => Err(error.into()),
            pushed => Ok(pushed.unwrap_or_default()),
        }
    }
}
