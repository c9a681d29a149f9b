//! Copies the attachments of an image: referrers and cosign's tags. Signatures go first, and one attachment that fails
//! does not hold back the others.

use content::is_signature_type;
use protocol::selection::SUFFIXES;
use protocol::{Digest, MediaType, Reference, Tag};

use crate::concurrency::{Locked, Work, side_by_side};
use crate::error::TransferError;
use crate::transfer::{Attempt, Provenance, TAGS_AT_ONCE};

/// A referrer's digest and artifact type.
pub(super) type TypedReferrer = (Digest, Option<MediaType>);

impl Attempt<'_> {
    /// Copies the attachments of a manifest and of its children, and theirs.
    pub(super) fn copy_attachments(&self, subject: Digest, depth: usize) -> Work<'_, Result<(), TransferError>> {
        Box::pin(async move {
            if !self.seen.lock().0.insert(subject) {
                return Ok(());
            }
            self.count(depth)?;
            let [signature, other_tags @ ..] = SUFFIXES;
            self.copy_cosign_tag(subject, signature, depth + 1).await?;
            let referrers = self.copy_referrers(subject, depth + 1).await;
            let referrers = self.defer(&format!("the referrers of {subject}"), referrers)?.unwrap_or_default();
            for suffix in other_tags {
                self.copy_cosign_tag(subject, suffix, depth + 1).await?;
            }
            let children = self.children_of(subject).await?;
            self.widen(subject, &children, depth).await?;
            let mut work = Vec::new();
            for digest in children.into_iter().chain(referrers) {
                work.push(self.copy_attachments(digest, depth + 1));
            }
            side_by_side(TAGS_AT_ONCE, work).await
        })
    }

    /// Logs the failure of an attachment and keeps it for the end of the attempt. Only an outage ends the attempt at once.
    fn defer<T>(&self, what: &str, outcome: Result<T, TransferError>) -> Result<Option<T>, TransferError> {
        let error = match outcome {
            Ok(done) => return Ok(Some(done)),
            Err(TransferError::CameFromThere) => return Ok(None),
            Err(error) if error.is_outage() => return Err(error),
            Err(error) => error,
        };
        let text = format!("failed to copy {what}: {error}");
        self.of.record(&text);
        let mut deferred = self.deferred.lock();
        // A transient failure takes precedence, so that the image is retried.
        if error.is_passing() {
            *deferred = Some(error);
        } else if deferred.is_none() {
            *deferred = Some(TransferError::Incomplete(text));
        }
        Ok(None)
    }

    async fn copy_cosign_tag(&self, subject: Digest, suffix: &str, depth: usize) -> Result<(), TransferError> {
        let Ok(tag) = format!("{}{suffix}", subject.to_string().replace(':', "-")).parse::<Tag>() else {
            return Ok(());
        };
        if self.of.listed.get().is_some_and(|listed| !listed.contains(&tag)) {
            return Ok(());
        }
        let outcome = match self.at_source(&Reference::Tag(tag.clone())).await {
            Ok(Some(digest)) => self.copy_tag(&tag, digest, depth).await,
            absent => absent.map(drop),
        };
        self.defer(tag.as_str(), outcome).map(drop)
    }

    /// Returns the referrers that the destination has afterwards.
    async fn copy_referrers(&self, subject: Digest, depth: usize) -> Result<Vec<Digest>, TransferError> {
        let mut referrers = self.source_referrers(&subject).await?;
        if referrers.is_empty() {
            return Ok(Vec::new());
        }
        referrers.sort_by_key(|(_, kind)| !kind.as_ref().is_some_and(is_signature_type));
        // Two tags of one image must not both change the list of its referrers.
        let _alone = self.lock(Locked::ReferrersTag, subject).await;
        let (present, mut arrived) = (self.destination_referrers(&subject).await?, Vec::new());
        for (digest, kind) in referrers {
            if present.contains(&digest) && !self.needs_repair(digest, depth).await? {
                arrived.push(digest);
                continue;
            }
            let kind = kind.as_ref().map_or("no type", MediaType::as_str);
            let what = format!("{digest} ({kind})");
            match self.copy_referrer(subject, digest, depth).await {
                // Only a Portolan reads these reports, and a registry that limits artifact types never takes them.
                Err(TransferError::Declined(400 | 415 | 422, why)) if kind == scanners::REPORT_MEDIA_TYPE => {
                    self.of.record(&format!("left out the scan report {what}: {why}"));
                }
                outcome => arrived.extend(self.defer(&what, outcome)?.map(|()| digest)),
            }
        }
        Ok(arrived)
    }

    async fn copy_referrer(&self, subject: Digest, digest: Digest, depth: usize) -> Result<(), TransferError> {
        let origin = self.origin_to_send(None)?;
        let (reference, from) = (Reference::Digest(digest), Provenance { origin: &origin, time: None });
        if let Some(unlisted) = self.copy_manifest(digest, &reference, from, depth).await? {
            self.change_referrers_tag(&subject, digest, Some(&unlisted)).await?;
        }
        self.of.record(&format!("{} {digest}, which refers to {subject}", self.verb()));
        Ok(())
    }
}
