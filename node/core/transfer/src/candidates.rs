//! Selection and ordering of the sites to ask for content, with the reason for each.

use std::collections::BTreeSet;
use std::time::Duration;

use mesh::member::{CandidateGround, MeshMember};
use protocol::identity::NodeKey;
use protocol::overlay::Role;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;

use crate::background::is_authority;
use crate::traffic::TrafficLink;
use crate::{DownloadPace, SourceGround, SourceReply, TransferTrail, Transfers, WantedContent};

/// Most sites asked for one blob.
pub(super) const ASKED: usize = 16;

/// Sites that are asked for a blob by their hints, before the site that pushed it.
const HINTED: usize = 4;

/// Most sites that are asked because they pushed an image or are authorities.
const KEEPERS: usize = 6;

/// The period after start during which a node does not yet know which sites are online.
const STARTING: Duration = Duration::from_secs(5);

/// Moves `keepers` directly behind the first `hinted` candidates. A short list has all sites that are present, so only a
/// long one is added to.
fn put_forward(candidates: &mut Vec<NodeKey>, hinted: usize, keepers: Vec<NodeKey>) {
    for keeper in &keepers {
        if candidates.len() >= ASKED && !candidates.contains(keeper) {
            candidates.push(*keeper);
        }
    }
    if let Some(rest) = candidates.get_mut(hinted..) {
        rest.sort_by_key(|peer| !keepers.contains(peer));
    }
}

/// The sites to ask for content.
pub(super) struct Candidates {
    /// The best first, and metered sites and suspects last.
    pub(super) ranked: Vec<NodeKey>,
    /// Those that are worth a poll once a source is found. A poll may cost a new link.
    pub(super) further: BTreeSet<NodeKey>,
}

impl Transfers {
    /// `trail` gets the reason for each, and the sites that are passed over.
    pub(super) async fn sites_to_ask(
        &self,
        member: &MeshMember,
        wanted: &WantedContent,
        scope: ScopeId,
        pace: Option<&dyn DownloadPace>,
        trail: &TransferTrail,
    ) -> Candidates {
        let known = member.candidates(scope, wanted.image.into_iter().chain([wanted.digest]).collect()).await;
        let pushers = match &wanted.image {
            Some(image) => self.said(scope, &wanted.repository, image).unwrap_or_default().authors,
            None => Vec::new(),
        };
        let keepers = self.keepers(pushers.clone(), scope);
        let basis = |peer: &NodeKey| match known.iter().find(|(key, _)| key == peer).map(|(_, basis)| *basis) {
            Some(CandidateGround::Hint) => SourceGround::Hint,
            _ if pushers.contains(peer) => SourceGround::Pushed,
            _ if keepers.contains(peer) => SourceGround::Authority,
            Some(CandidateGround::Connected) => SourceGround::Connected,
            Some(CandidateGround::Present) => SourceGround::Present,
            Some(CandidateGround::Lost) | None => SourceGround::Lost,
        };
        let consider = |peer: &NodeKey, reply| trail.consider(&self.0.parts.site.name_of(peer), basis(peer), reply);
        let mut candidates: Vec<NodeKey> = known.iter().map(|(peer, _)| *peer).collect();
        let mut unknown: BTreeSet<NodeKey> = keepers.iter().copied().filter(|it| !candidates.contains(it)).collect();
        if !unknown.is_empty() && self.0.parts.clock.monotonic() >= self.0.started + STARTING {
            let distant = self.unseen(&scope).await.distant;
            unknown.retain(|keeper| distant.contains(keeper));
        }
        candidates.extend(keepers.iter().filter(|keeper| unknown.remove(*keeper)));
        // Hints name a few thousand images of each site at most, and none of which a site has only the manifest.
        let hinted = if wanted.image == Some(wanted.digest) { 1 } else { HINTED };
        put_forward(&mut candidates, hinted, keepers.clone());
        if let Some(pace) = pace {
            self.put_region_first(&mut candidates, pace.preferred());
        }
        let neighbours = member.neighbours().await;
        let is_leaf = neighbours.values().any(|(_, role)| *role == Role::Hub);
        let hints = known.iter().filter(|(_, ground)| *ground == CandidateGround::Hint).map(|(peer, _)| peer);
        let likely: BTreeSet<&NodeKey> = hints.chain(&keepers).collect();
        let role = |peer: &NodeKey| neighbours.get(peer).map(|(_, role)| *role);
        // Another shop that has not announced the image seldom has it. A policy's download prefers its region all the same.
        let is_unlikely = |peer: &NodeKey| {
            let is_near = role(peer) == Some(Role::Hub) || self.link_to(peer) == TrafficLink::Lan;
            is_leaf && pace.is_none() && !is_near && !likely.contains(peer)
        };
        candidates.sort_by_cached_key(|peer| {
            // A leaf uses the links that it has. A hub has too many leaves to ask them without a reason.
            let is_costly = !likely.contains(peer) && (role(peer) == Some(Role::Leaf) || self.is_metered(peer));
            (is_costly, is_leaf && role(peer).is_none(), is_unlikely(peer))
        });
        for peer in keepers.iter().filter(|peer| pushers.contains(peer) && !candidates.contains(peer)) {
            consider(peer, SourceReply::Away);
        }
        let now = self.0.parts.clock.monotonic();
        let is_suspect = |peer: &NodeKey| self.0.suspects.has(*peer, wanted.digest, now);
        // The sites that pushed it keep their places in a long list.
        while candidates.len() > ASKED
            && let Some(last) = candidates.iter().rposition(|peer| !pushers.contains(peer))
        {
            candidates.remove(last);
        }
        candidates.truncate(ASKED);
        candidates.sort_by_cached_key(|peer| (is_suspect(peer), self.is_metered(peer) && !pushers.contains(peer)));
        for peer in &candidates {
            consider(peer, if is_suspect(peer) { SourceReply::Suspected } else { SourceReply::NotAsked });
        }
        let is_further = |peer: &&NodeKey| role(peer).map_or(!is_leaf, |role| role != Role::Leaf) && !is_unlikely(peer);
        Candidates { further: candidates.iter().filter(is_further).copied().collect(), ranked: candidates }
    }

    /// For a download that can wait: the preferred site, then some of this region, then the others in their order.
    fn put_region_first(&self, candidates: &mut Vec<NodeKey>, preferred: Option<NodeKey>) {
        let roster = self.0.parts.site.records().present();
        let region = |site: &NodeKey| roster.place(site).map(|place| place.region);
        let own = region(&self.0.parts.store.meta().author());
        let near: Vec<NodeKey> = candidates.iter().copied().filter(|peer| region(peer) == own).take(HINTED).collect();
        candidates.retain(|peer| Some(*peer) != preferred);
        candidates.sort_by_key(|peer| !near.contains(peer));
        candidates.splice(..0, preferred);
    }

    /// The sites that pushed an image, and the authorities.
    fn keepers(&self, mut keepers: Vec<NodeKey>, scope: ScopeId) -> Vec<NodeKey> {
        let (meta, roster) = (self.0.parts.store.meta(), self.0.parts.site.records().present());
        let trust = meta.trust();
        keepers.extend(trust.revokers().filter(|node| is_authority(&trust, node)));
        keepers.retain(|node| *node != meta.author() && roster.may_hold(node, &scope));
        keepers.truncate(KEEPERS);
        keepers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_site_that_pushed_is_among_those_asked_in_a_mesh_of_any_size() {
        for (present, keeper, position) in [(40, 39, Some(4)), (64, 200, Some(4)), (40, 2, Some(2)), (3, 9, None)] {
            let mut candidates = (0..present).map(|n| NodeKey([n; 32])).collect();
            put_forward(&mut candidates, HINTED, vec![NodeKey([keeper; 32])]);
            assert_eq!(candidates.iter().position(|peer| peer.0[0] == keeper), position);
        }
    }
}
