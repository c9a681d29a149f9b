//! A site behind a balancer that it shares with other sites: which those may be, and whether clients should come here.

use protocol::identity::NodeKey;
use protocol::roster::Roster as _;

use crate::membership::Site;
use crate::membership::leaving::has_left;
use crate::roster::is_on;

/// The label by which an administrator asks balancers to send no clients to a site.
pub const DRAIN_LABEL: &str = "drain";

/// The reason why a balancer should prefer other sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// It has the label [`DRAIN_LABEL`], or is about to leave.
    Drained,
    /// It is no longer a member.
    Removed,
    /// It would miss what is pushed elsewhere.
    CutOff,
    /// Only the leader of the site's nodes knows its links.
    Follower,
}

impl Site {
    /// Whether this site and at least one other administer the mesh.
    #[must_use]
    pub fn is_one_of_several_authorities(&self) -> bool {
        let roster = self.records().present();
        roster.authorities().len() > 1 && roster.administers(&roster.me())
    }

    /// Whether this site and another are both authorities, and the other is in good standing.
    #[must_use]
    pub fn is_fellow_authority(&self, other: &NodeKey) -> bool {
        let roster = self.records().present();
        *other != roster.me()
            && roster.administers(&roster.me())
            && roster.administers(other)
            && !roster.is_expired(other)
            && !self.records().trust().is_suspended(other)
    }

    /// The fellow authorities that are online.
    pub async fn fellow_authorities(&self) -> Vec<NodeKey> {
        let Some(member) = self.member().filter(|_| self.is_one_of_several_authorities()) else { return Vec::new() };
        let sites = member.online().await.map(|picture| picture.sites).unwrap_or_default();
        let online = sites.iter().filter(|site| site.link.is_some() || site.fresh && !site.is_lost);
        online.map(|site| site.key).filter(|site| self.is_fellow_authority(site)).collect()
    }

    /// Whether this site knows that it was removed or revoked. One that has left by itself is a registry of its own.
    pub async fn knows_of_removal(&self) -> bool {
        let Some(member) = self.member().filter(|_| self.records().trust().nodes().nth(1).is_some()) else {
            return false;
        };
        let is_out = self.records().present().place(&self.records().present().me()).is_none()
            && self.records().trust().is_known(&self.records().present().me())
            || member.online().await.is_some_and(|picture| picture.alone.is_some() && !picture.refused_by.is_empty());
        is_out && !self.has_left()
    }

    fn has_left(&self) -> bool {
        has_left(self.meta()).unwrap_or(false)
    }

    /// The reason why a balancer should send no clients here, if there is one.
    pub async fn unfit_for_clients(&self) -> Option<Unfit> {
        let roster = self.records().present();
        if self.is_leaving() || roster.label(&roster.me(), DRAIN_LABEL).is_some_and(is_on) {
            return Some(Unfit::Drained);
        } else if self.has_left() || self.knows_of_removal().await {
            return Some(Unfit::Removed);
        } else if roster.keys().len() < 2 {
            return None;
        } else if self.is_follower() {
            return Some(Unfit::Follower);
        }
        let Some(member) = self.member() else { return Some(Unfit::CutOff) };
        let Some(picture) = member.picture().await else { return Some(Unfit::CutOff) };
        let mut others = picture.sites.iter().filter(|it| it.key != roster.me() && roster.administers(&it.key));
        let hears_authority = others.any(|site| site.link.is_some() || site.fresh && !site.is_lost);
        // One of two authorities can't tell its own outage from that of the other, unless it hears nobody at all.
        let needs_authority = !roster.administers(&roster.me()) || roster.authorities().len() > 2;
        (picture.alone.is_some() || needs_authority && !hears_authority).then_some(Unfit::CutOff)
    }
}
