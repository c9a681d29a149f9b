//! Finds the images that gates or blocks refuse, for the rules that count the newest images.

use std::collections::BTreeSet;
use std::time::Duration;

use content::ArtifactError;
use gates::{EvidenceSource, Refusal, RefusalKind};
use protocol::placement::PlacedImage;
use protocol::{Digest, Reference, RepositoryName};

use crate::Placement;

/// After this time, a search goes on with the manifests and signatures that are here.
const FETCH_TIME: Duration = Duration::from_secs(5);

/// Returns the positions of the images that some rules select.
type Selection<'a> = &'a (dyn Fn(&[PlacedImage]) -> Vec<usize> + Sync);

impl Placement {
    /// The refusal of an image for any of these platforms (none: all), wherever it is stored.
    pub(crate) async fn refusal(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
        source: EvidenceSource,
    ) -> Result<Option<Refusal>, ArtifactError> {
        if self.gates.guarded_scope(name).is_none() {
            return Ok(None);
        }
        let mut pull = self.registry.availability_with(name, &Reference::Digest(digest), platforms, source).await?;
        Ok(pull.versions.pop().and_then(|version| version.refusal))
    }

    /// Sets [`PlacedImage::is_refused`] as far back as it changes the selection. An image that can't be checked now is
    /// marked too, and returned.
    #[base::boxed]
    pub async fn mark_refused<'a>(
        &self,
        name: &RepositoryName,
        images: &mut [PlacedImage],
        select: Selection<'a>,
    ) -> Result<BTreeSet<Digest>, ArtifactError> {
        let (mut checked, mut unknown) = (BTreeSet::new(), BTreeSet::new());
        let fetch_until = self.clock.monotonic() + FETCH_TIME;
        while self.gates.guarded_scope(name).is_some() {
            let mut next = select(images);
            next.retain(|at| checked.insert(*at));
            let Some(oldest) = next.iter().max().copied() else { break };
            // Looking ahead bounds the number of selections behind a long run of refused images.
            let ahead = images.iter().filter(|image| image.is_refused).count() / 4;
            next.extend((oldest..images.len()).filter(|at| checked.insert(*at)).take(ahead));
            let may_fetch = self.background_pace(name).await.is_some();
            for at in next {
                let source = if may_fetch && self.clock.monotonic() < fetch_until {
                    EvidenceSource::Remote
                } else {
                    EvidenceSource::Local
                };
                let image = &mut images[at];
                let kind = match self.refusal(name, image.digest, &BTreeSet::new(), source).await {
                    Err(ArtifactError::TooMany { .. }) => Some(RefusalKind::Unchecked),
                    refusal => refusal?.map(|refusal| refusal.kind),
                };
                image.is_refused = kind.is_some();
                unknown.extend((kind == Some(RefusalKind::Unchecked)).then_some(image.digest));
            }
        }
        Ok(unknown)
    }
}
