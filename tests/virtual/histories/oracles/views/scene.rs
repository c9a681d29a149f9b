//! [`Scene`]: the sites and tags about which the views are asked.

use tests::oracles::convergence;
use tests::oracles::views::responses::text;
use tests::web::Web;

use crate::names::{Project, Site};
use crate::world::World;

/// What an action has arranged for a reading. Apart from that, all faults have ended and the sites agree.
pub(crate) struct Situation {
    /// The authority at which the views are read.
    pub(crate) viewer: Site,
    /// A site whose line is cut. It had reported everything before, and nobody has acted there since.
    pub(crate) away: Option<Site>,
    /// A site with another name than its usual one.
    pub(crate) renamed: Option<(Site, &'static str)>,
    /// A site whose machines run an image, with its project and digest.
    pub(crate) in_use: Option<(Site, Project, String)>,
}

impl Situation {
    /// The name of the set of images in [`Self::in_use`].
    pub(crate) const SET: &str = "viewed";

    pub(crate) fn at(viewer: Site) -> Self {
        Self { viewer, away: None, renamed: None, in_use: None }
    }
}

/// A tag, by the viewer's records.
pub(super) struct Tagged {
    pub(super) project: Project,
    pub(super) name: String,
    pub(super) digest: String,
}

impl Tagged {
    pub(super) fn tag(&self) -> String {
        format!("{}:{}", self.project.repository(), self.name)
    }

    pub(super) fn image(&self) -> String {
        format!("{}@{}", self.project.repository(), self.digest)
    }
}

pub(super) struct Scene<'a> {
    pub(super) world: &'a World,
    pub(super) situation: &'a Situation,
    /// The administrator at the viewer.
    pub(super) admin: Web,
    pub(super) tags: Vec<Tagged>,
}

impl<'a> Scene<'a> {
    pub(super) fn of(world: &'a World, situation: &'a Situation) -> Result<Self, String> {
        let viewer = (situation.viewer.name(), world.admin(situation.viewer));
        let mut tags = Vec::new();
        for project in Project::ALL {
            for (name, digest) in convergence::tags(&viewer, project.repository())? {
                tags.push(Tagged { project, name, digest: text(&digest).to_owned() });
            }
        }
        // Only an override is left of a tag without a digest.
        tags.retain(|tagged| !tagged.digest.is_empty());
        Ok(Self { world, situation, admin: viewer.1, tags })
    }

    /// The present name of a site.
    pub(super) fn name(&self, site: Site) -> &'static str {
        self.situation.renamed.filter(|(renamed, _)| *renamed == site).map_or(site.name(), |(_, name)| name)
    }

    pub(super) fn names(&self) -> Vec<&'static str> {
        self.world.sites().into_iter().map(|site| self.name(site)).collect()
    }

    pub(super) fn site_named(&self, name: &str) -> Option<Site> {
        self.world.sites().into_iter().find(|site| self.name(*site) == name)
    }

    pub(super) fn viewer(&self) -> &'static str {
        self.situation.viewer.name()
    }

    /// One tag of each tagged image.
    pub(super) fn images(&self) -> Vec<&Tagged> {
        let is_first = |(position, tagged): &(usize, &Tagged)| {
            self.tags[..*position].iter().all(|earlier| earlier.digest != tagged.digest)
        };
        self.tags.iter().enumerate().filter(is_first).map(|(_, tagged)| tagged).collect()
    }
}
