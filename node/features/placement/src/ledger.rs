//! A deduplicated table of image parts and the sites that hold them. It lives for one request.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use api_types::placement::HeldState;
use content::{ArtifactError, ImagePart, SMALL_BLOB};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use site_state::{ImageState, Known};
use storage::error::InternalError;

use crate::Placement;

/// Most peers queried for one request, and most digests in all queries together.
pub(super) const MAX_SITES_ASKED: usize = 256;
pub(super) const MAX_DIGESTS_ASKED: usize = 1_000_000;

/// The number of a part in a ledger.
pub(super) type PartId = u32;

/// The parts that a site holds, among those that it was asked about.
pub(super) type HeldParts = BTreeSet<PartId>;

/// The table of parts. A part that two projects share has two ids, because sites answer for one project at a time.
#[derive(Clone, Debug, Default)]
pub(super) struct PartLedger {
    parts: Vec<(ScopeId, ImagePart)>,
    ids: HashMap<(ScopeId, Digest), PartId>,
    /// The images of which all platforms were counted, because their index is not here.
    pub(super) estimated: BTreeSet<Digest>,
    /// The warnings about indexes that lack a requested platform, by the parts of such an image.
    unmatched: HashMap<Vec<PartId>, String>,
}

impl PartLedger {
    /// Adds an image, and returns its parts.
    pub(super) async fn add(
        &mut self,
        placement: &Placement,
        (scope, name): (ScopeId, &RepositoryName),
        digest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<Vec<PartId>, ArtifactError> {
        let mut image = placement.content.image_parts(name, digest, platforms).await?;
        if !platforms.is_empty() && !image.is_known() {
            let all = placement.content.image_parts(name, digest, &BTreeSet::new()).await?;
            let is_unread = image.parts.first().is_some_and(|manifest| !manifest.is_here);
            if is_unread && all.parts.len() > image.parts.len() {
                self.estimated.insert(digest);
                image = all;
            }
        }
        let warning = image.platform_warning();
        let mut ids: Vec<_> = image.parts.into_iter().map(|part| self.number(scope, part)).collect();
        if let Some(warning) = warning {
            // The index is repeated, so that this list differs from that of the platforms which exist.
            ids.extend(ids.first().copied());
            self.unmatched.insert(ids.clone(), warning);
        }
        Ok(ids)
    }

    /// Returns the id of a part, adding the part if it is new.
    pub(super) fn number(&mut self, scope: ScopeId, part: ImagePart) -> PartId {
        *self.ids.entry((scope, part.digest)).or_insert_with(|| {
            self.parts.push((scope, part));
            PartId::try_from(self.parts.len() - 1).unwrap_or(PartId::MAX)
        })
    }

    /// Whether a site's answer includes a part.
    pub(super) fn includes(&self, held: &HeldParts, scope: ScopeId, digest: &Digest) -> bool {
        self.ids.get(&(scope, *digest)).is_some_and(|id| held.contains(id))
    }

    /// The warning about an image that was added for a platform which its index lacks.
    pub(super) fn platform_warning(&self, image: &[PartId]) -> Option<&str> {
        self.unmatched.get(image).map(String::as_str)
    }

    /// The number of parts.
    pub(super) fn len(&self) -> usize {
        self.parts.len()
    }

    /// The digests of all parts, in the order of their ids.
    pub(super) fn digests(&self) -> impl Iterator<Item = &Digest> {
        self.parts.iter().map(|(_, part)| &part.digest)
    }

    fn part(&self, id: PartId) -> Option<&ImagePart> {
        self.parts.get(id as usize).map(|(_, part)| part)
    }

    /// Whether a part is a blob that neither comes with its manifest nor stays with it after a prune.
    pub(super) fn is_large_blob(&self, id: PartId) -> bool {
        self.part(id).is_some_and(|part| !part.is_manifest && part.size > SMALL_BLOB)
    }

    /// The total size of these parts in bytes.
    pub(super) fn bytes(&self, ids: impl IntoIterator<Item = PartId>) -> u64 {
        ids.into_iter().filter_map(|id| self.part(id)).fold(0, |sum, part| sum.saturating_add(part.size))
    }

    /// The size of an image; `None` if parts may be unlisted, because a manifest is neither stored nor recorded here.
    pub(super) fn size(&self, image: &[PartId]) -> Option<u64> {
        let is_known = |id: &PartId| self.part(*id).is_some_and(|part| !part.is_manifest || part.size > 0);
        (!image.is_empty() && image.iter().all(is_known)).then(|| self.bytes(image.iter().copied()))
    }

    /// The parts of several images, each once.
    pub(super) fn union<'a>(&self, images: impl IntoIterator<Item = &'a Vec<PartId>>) -> Vec<PartId> {
        let mut is_in = vec![false; self.parts.len()];
        let mut is_new = |id: PartId| is_in.get_mut(id as usize).is_some_and(|is_in| !std::mem::replace(is_in, true));
        images.into_iter().flatten().copied().filter(|id| is_new(*id)).collect()
    }

    /// The digests of these parts.
    pub(super) fn digests_of(&self, ids: &[PartId]) -> Vec<Digest> {
        ids.iter().filter_map(|id| self.part(*id)).map(|part| part.digest).collect()
    }

    /// Returns how much of an image a site holds now. It was surveyed for these parts, in this order.
    pub(super) fn state(&self, image: &[PartId], known: &Known<ImageState>) -> HeldState {
        let Some(had) = known.present_parts(image.len()) else { return HeldState::Away };
        let is_own_blob = |id: PartId| self.part(id).is_some_and(|part| !part.is_accessory) && self.is_large_blob(id);
        if !had.contains(&false) && self.platform_warning(image).is_none() {
            HeldState::Whole
        } else if image.iter().zip(had).any(|(id, has)| has && is_own_blob(*id)) {
            HeldState::Partly
        } else {
            HeldState::Lacks
        }
    }

    /// Asks sites for the parts they hold, where no report may stand in. `question` gives the parts for a site, which must be of
    /// projects that it may hold. A site is missing from the result if it is unreachable, times out, or exceeds the
    /// limits.
    pub(super) async fn ask(
        &self,
        placement: &Placement,
        sites: Vec<NodeKey>,
        question: impl Fn(&NodeKey) -> Vec<PartId> + Sync,
    ) -> Result<BTreeMap<NodeKey, HeldParts>, InternalError> {
        let (me, mut room, mut asked) = (placement.store.meta().author(), MAX_DIGESTS_ASKED, BTreeMap::new());
        let mut query = |site: &NodeKey| {
            let (mut ids, mut query) = (question(site), BTreeMap::<_, Vec<_>>::new());
            if *site != me {
                let others = asked.len() - usize::from(asked.contains_key(&me));
                room = room.checked_sub(ids.len()).filter(|_| others < MAX_SITES_ASKED)?;
            }
            // In this order a site reads each page of its tables once.
            ids.sort_unstable_by_key(|id| self.parts.get(*id as usize).map(|(scope, part)| (*scope, part.digest)));
            for (scope, part) in ids.iter().filter_map(|id| self.parts.get(*id as usize)) {
                query.entry(*scope).or_default().push(part.digest);
            }
            asked.insert(*site, ids);
            Some(query.into())
        };
        let responses = placement.reports.live_parts(sites, &mut query).await?;
        let held = |(site, flags): (NodeKey, Vec<bool>)| {
            let ids = asked.remove(&site).unwrap_or_default().into_iter().zip(flags);
            (site, ids.filter_map(|(id, is_held)| is_held.then_some(id)).collect())
        };
        Ok(responses.into_iter().map(held).collect())
    }
}
