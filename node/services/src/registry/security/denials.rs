//! Digests that no site serves. No state: each is a record, which travels ahead of all others.

use std::sync::Arc;

use protocol::Digest;
use wire::security::DeniedDigest;

use crate::directory::{DirectoryDraft, DirectoryError};
use crate::policy::AdminPermit;
use crate::registry::Registry;
use crate::registry::projects::still_administers;

impl Registry {
    /// The denied digests, in their order.
    #[must_use]
    pub fn denied_digests(&self, _permit: &AdminPermit) -> Vec<DeniedDigest> {
        let denied = self.directory.read(|book| Arc::clone(book.security().denied()));
        let show = |(digest, reason): (&Digest, &Arc<str>)| DeniedDigest {
            digest: digest.to_string(),
            reason: reason.to_string(),
        };
        let mut all: Vec<_> = denied.iter().map(show).collect();
        all.sort_unstable_by(|one, other| one.digest.cmp(&other.digest));
        all
    }

    /// Denies a manifest or a blob in all projects; without a reason, lifts that.
    ///
    /// # Errors
    /// [`DirectoryError`].
    pub async fn deny_digest(
        &self,
        permit: &AdminPermit,
        digest: &Digest,
        reason: Option<&str>,
        request: &Arc<str>,
    ) -> Result<(), DirectoryError> {
        let decide = |draft: &mut DirectoryDraft<'_>| {
            still_administers(draft.book, permit)?;
            draft.deny(digest, reason)
        };
        self.directory.change(&self.act(permit.actor(), request), decide).await
    }
}
