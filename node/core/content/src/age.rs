//! The age of an image, and the time that a copy of it gets.
//!
//! The record of a copied manifest holds the time from its source. An ordinary push writes a record without one, and so
//! makes the image new. Senders are not trusted: no time lies in the future, and none makes an existing image older.

use std::time::Duration;

use client::SourceTime;
use protocol::identity::NodeKey;
use protocol::record::value::ManifestValue;
use protocol::record::{StoredRecord, ValueLayout as _};
use protocol::view::Topic;
use protocol::{Digest, Manifest, Reference, RepositoryName, Timestamp};
use serde::Deserialize;
use storage::error::InternalError;

use crate::Content;
use crate::stored::MAX_CONFIG;

/// The start of 2010. Reproducible builds state earlier times, which say nothing about an image's age.
const EARLIEST: Timestamp = Timestamp(1_262_304_000_000);

/// The children of an index that are searched for a time of creation.
const CHILDREN_READ: usize = 8;

/// The age at which a record can no longer belong to a push in progress.
const UNDER_WAY: Duration = Duration::from_secs(300);

const CREATED: &str = "org.opencontainers.image.created";

#[derive(Deserialize)]
struct StatedCreation {
    created: api_types::Time,
}

/// The live records of a manifest, each with the time that came with it.
pub struct ManifestPushes(Vec<(StoredRecord, ManifestValue)>);

impl ManifestPushes {
    /// The pushes among the heads of a manifest's topic.
    #[must_use]
    pub fn of(heads: Vec<StoredRecord>) -> Self {
        let push = |head: StoredRecord| {
            let (value, _) = ManifestValue::decode(head.value.as_deref()?).ok()?;
            (!value.withdrawn).then_some((head, value))
        };
        Self(heads.into_iter().filter_map(push).collect())
    }

    /// The time of the latest push. A restore is none.
    pub fn pushed(&self) -> Option<Timestamp> {
        self.0.iter().map(|(head, value)| value.pushed(head.record.time().moment())).max()
    }

    /// The manifests that it names.
    pub fn children(&self) -> &[Digest] {
        self.0.first().map_or(&[][..], |(_, value)| value.children.as_slice())
    }

    /// The time from the source, if all pushes were copies.
    fn source_pushed(&self) -> Option<Timestamp> {
        self.0.iter().map(|(_, value)| value.copied()).reduce(|one, other| Some(one?.max(other?)))?
    }

    /// The time that gives the age of an image that was last pushed or tagged at `pushed`.
    pub fn first_pushed(&self, pushed: Timestamp) -> Timestamp {
        self.source_pushed().map_or(pushed, |at| at.min(pushed))
    }
}

fn plausible(time: api_types::Time) -> Option<Timestamp> {
    time.timestamp().filter(|at| *at >= EARLIEST)
}

impl Content {
    fn pushes_of(&self, name: &RepositoryName, digest: &Digest) -> Result<ManifestPushes, InternalError> {
        let scope = self.model.read(|snapshot| snapshot.project(&name.project()).map(|it| it.scope));
        let Some(scope) = scope else { return Ok(ManifestPushes(Vec::new())) };
        Ok(ManifestPushes::of(self.store.meta().heads(&Topic::manifest(scope, name, digest))?))
    }

    /// The time that came with a copied manifest.
    pub fn source_pushed(&self, name: &RepositoryName, digest: &Digest) -> Result<Option<Timestamp>, InternalError> {
        Ok(self.pushes_of(name, digest)?.source_pushed())
    }

    /// The time that came with a copy which `site` is storing now. An earlier copy must not age a new push.
    pub(crate) fn source_pushed_at(
        &self,
        site: NodeKey,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Timestamp>, InternalError> {
        let (pushes, now) = (self.pushes_of(name, digest)?, self.clock.now());
        let is_under_way =
            |head: &StoredRecord| head.record.author() == site && now.since(head.record.time().moment()) < UNDER_WAY;
        Ok(pushes.source_pushed().filter(|_| pushes.0.iter().any(|(head, _)| is_under_way(head))))
    }

    /// The time that gives the age of a manifest; `None` if the repository does not have it.
    pub fn first_pushed(&self, name: &RepositoryName, digest: &Digest) -> Result<Option<Timestamp>, InternalError> {
        let pushes = self.pushes_of(name, digest)?;
        let tags = self.store.meta().tags_of(name, digest, usize::MAX)?;
        let pushed = tags.iter().map(|tag| tag.pushed).max().or_else(|| pushes.pushed());
        Ok(pushed.map(|pushed| pushes.first_pushed(pushed)))
    }

    /// The time for the record of a copy, whose blobs and children are in the repository already.
    pub async fn time_of_copy(
        &self,
        (name, digest): (&RepositoryName, &Digest),
        manifest: &Manifest,
        source: SourceTime,
    ) -> Result<Timestamp, InternalError> {
        let claimed = match source {
            SourceTime::Pushed(at) if at >= EARLIEST => at,
            SourceTime::Pushed(_) => self.clock.now(),
            SourceTime::Copied(began) => self.created(name, manifest).await?.unwrap_or(began),
        };
        let known = self.first_pushed(name, digest)?;
        Ok(claimed.max(known.unwrap_or_default()).min(self.clock.now()))
    }

    /// Returns an image's stated build time. An index has that of its first child with such a time.
    async fn created(&self, name: &RepositoryName, manifest: &Manifest) -> Result<Option<Timestamp>, InternalError> {
        let own = self.stated_creation(name, manifest).await;
        for child in manifest.children().iter().take(CHILDREN_READ) {
            let stored = self.store.meta().manifest(name, &Reference::Digest(child.digest))?;
            if let Some(child) = stored.and_then(|it| Manifest::parse(&it.bytes, Some(&it.media_type)).ok())
                && let Some(created) = self.stated_creation(name, &child).await
            {
                return Ok(own.max(Some(created)));
            }
        }
        Ok(own)
    }

    /// The later of the times in a manifest's annotation and in its configuration.
    async fn stated_creation(&self, name: &RepositoryName, manifest: &Manifest) -> Option<Timestamp> {
        let annotated = manifest.annotations().get(CREATED);
        let annotated =
            annotated.and_then(|text| serde_json::from_value(text.as_str().into()).ok()).and_then(plausible);
        let Some(config) = manifest.config().filter(|config| config.size <= MAX_CONFIG) else { return annotated };
        let bytes = self.config(name, &config.digest).await.ok().flatten();
        let config = bytes.and_then(|bytes| serde_json::from_slice::<StatedCreation>(&bytes).ok());
        annotated.max(config.and_then(|config| plausible(config.created)))
    }
}
