//! [`Model`]: what the sites have promised so far, by the replies that users got.
//!
//! It does not know which records have reached which site. So it drops a promise as soon as an action may have ended it.
//! The rules are those of `docs/concepts/consistency.md` and `durability.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tests::oracles::pushes::Admission;

use crate::images::INDEX;
use crate::names::{Origin, Project, Right, Site, Tag};
use crate::reply::Effect;

/// An acknowledged push that nothing has deleted since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Push {
    pub(crate) project: Project,
    pub(crate) image: u8,
    /// The site that took it; `None` if that site has handed it over and gone.
    pub(crate) site: Option<Site>,
}

#[derive(Default)]
pub(crate) struct Model {
    pub(crate) pushes: BTreeSet<Push>,
    /// The site and the image of each tag's last push, unless something else may have changed the tag.
    pub(crate) tags: BTreeMap<(Project, Tag), (Site, u8)>,
    /// The last attempt to push to `team`. The oracle of privacy asks for it.
    pub(crate) private_image: Option<(Tag, u8)>,
    /// The tags of the upstream that were pulled, by site.
    pub(crate) cached: BTreeSet<(Site, Origin)>,
    pub(crate) deleted: crate::oracles::deleted::Deleted,
    /// The numbers of the images of each deployment that may have been pushed, by its digest.
    pub(crate) deployments: BTreeMap<(Project, String), Vec<u8>>,
    /// The sites that were given a set of images in use.
    pub(crate) sets: BTreeSet<Site>,
    /// A planted fault that strikes in the middle of later actions.
    pub(crate) planted: Option<crate::actions::PlantedFault>,
    pub(crate) rights: Rights,
    pub(crate) past: Past,
    /// Images whose delete got no clear reply, and may still happen.
    doubtful_images: BTreeSet<(Project, u8)>,
    /// Tags that may change by themselves.
    doubtful_tags: BTreeSet<(Project, Tag)>,
}

/// What has happened at any time, and weakens promises from then on.
#[derive(Default)]
pub(crate) struct Past {
    /// The projects that had a gate or a blocked image.
    pub(crate) guarded: BTreeSet<Project>,
    /// The projects that had a policy which prunes.
    pub(crate) pruned: BTreeSet<Project>,
    /// The sites from which projects were taken.
    pub(crate) narrowed: BTreeSet<Site>,
    pub(crate) full_disks: BTreeSet<Site>,
    pub(crate) wrong_clocks: BTreeSet<Site>,
    /// Whether a clock was so far ahead that other sites defer its records.
    pub(crate) has_future_records: bool,
    pub(crate) blocked: BTreeSet<(Project, u8)>,
    /// Whether a site was revoked, with whatever only it had.
    pub(crate) has_revoked: bool,
    pub(crate) skipped: Duration,
}

impl Model {
    pub(crate) fn note_push(&mut self, site: Site, project: Project, tag: Tag, image: u8, effect: Effect) {
        if project == Project::Team && (effect == Effect::Done || self.private_image.is_none()) {
            self.private_image = Some((tag, image));
        }
        self.note_tag_change(project, tag, effect);
        if effect != Effect::Done || self.doubtful_images.contains(&(project, image)) {
            return;
        }
        self.pushes.insert(Push { project, image, site: Some(site) });
        // Of two pushes that did not know of each other, the one with the later time in its record wins.
        if self.past.wrong_clocks.is_empty() && !self.doubtful_tags.contains(&(project, tag)) {
            self.tags.insert((project, tag), (site, image));
        }
    }

    /// Notes a move, a rollback, a delete or a restore of a tag.
    pub(crate) fn note_tag_change(&mut self, project: Project, tag: Tag, effect: Effect) {
        if effect != Effect::Refused {
            self.tags.remove(&(project, tag));
        }
    }

    /// Notes a restore. It brings back all tags of its delete, also over a push that its site has not heard of.
    pub(crate) fn note_restore(&mut self, site: Site, project: Project, effect: Effect) {
        if effect != Effect::Refused {
            self.tags.retain(|(other, _), (pushed_at, _)| *other != project || *pushed_at == site);
        }
    }

    /// Notes that a tag may change at any later time.
    pub(crate) fn doubt_tag(&mut self, project: Project, tag: Tag) {
        self.tags.remove(&(project, tag));
        self.doubtful_tags.insert((project, tag));
    }

    /// Notes the delete of an image. It removes only what its site had seen, so a later push is a new promise.
    pub(crate) fn note_delete(&mut self, project: Project, image: u8, effect: Effect) {
        if effect == Effect::Refused {
            return;
        }
        // An index takes its platforms along.
        let images = if image == INDEX { INDEX - 1..=INDEX } else { image..=image };
        self.pushes.retain(|push| push.project != project || !images.contains(&push.image));
        self.tags.retain(|(other, _), (_, image)| *other != project || !images.contains(image));
        if effect == Effect::Unknown {
            self.doubtful_images.extend(images.map(|image| (project, image)));
        }
    }

    /// Notes that a site has gone, after it has handed over what only it had.
    pub(crate) fn note_removal(&mut self, site: Site) {
        let handed_over = |push: Push| Push { site: push.site.filter(|other| *other != site), ..push };
        self.pushes = self.pushes.iter().copied().map(handed_over).collect();
        self.forget(site);
    }

    /// Notes that a site has gone with its pushes, and with the copies on which other sites relied.
    pub(crate) fn note_revocation(&mut self, site: Site) {
        let is_safe = |push: &Push| self.home_of(push).is_some_and(|home| home != site);
        self.pushes = self.pushes.iter().copied().filter(is_safe).collect();
        self.past.has_revoked = true;
        self.forget(site);
    }

    fn forget(&mut self, site: Site) {
        self.tags.retain(|_, (other, _)| *other != site);
        self.cached.retain(|(other, _)| *other != site);
    }

    /// The site that must serve a push by itself; `None` if it may have left that to other sites.
    pub(crate) fn home_of(&self, push: &Push) -> Option<Site> {
        let may_be_pruned = self.past.pruned.contains(&push.project);
        push.site.filter(|site| !may_be_pruned && self.surely_carries(*site, push.project))
    }

    pub(crate) fn surely_carries(&self, site: Site, project: Project) -> bool {
        project == Project::Library || !self.past.narrowed.contains(&site)
    }

    pub(crate) fn admission(&self, project: Project) -> Admission {
        if self.past.guarded.contains(&project) { Admission::Unknown } else { Admission::Passes }
    }
}

/// Who may read the project `team`.
#[derive(Default)]
pub(crate) struct Rights {
    /// A right that is missing here is ended at all sites.
    states: BTreeMap<Right, RightState>,
    /// The name and secret of the last robot that was created.
    pub(crate) robot: Option<[String; 2]>,
}

enum RightState {
    /// It may hold somewhere. These sites have granted it since all sites last agreed.
    Granted(BTreeSet<Site>),
    /// These sites have ended it after all grants. The others may not have heard of that.
    Ended(BTreeSet<Site>),
}

impl Rights {
    pub(crate) fn note_grant(&mut self, site: Site, right: Right) {
        match self.states.get_mut(&right) {
            Some(RightState::Granted(sites)) => drop(sites.insert(site)),
            _ => drop(self.states.insert(right, RightState::Granted([site].into()))),
        }
    }

    pub(crate) fn note_end(&mut self, site: Site, right: Right) {
        let Some(state) = self.states.get_mut(&right) else { return };
        match state {
            // A site can't end a grant of which it may not have heard.
            RightState::Granted(sites) if sites.iter().any(|other| *other != site) => {}
            RightState::Granted(_) => *state = RightState::Ended([site].into()),
            RightState::Ended(sites) => drop(sites.insert(site)),
        }
    }

    /// Notes that all sites have the same records.
    pub(crate) fn note_convergence(&mut self) {
        self.states.retain(|_, state| matches!(state, RightState::Granted(_)));
        self.states.values_mut().for_each(|state| *state = RightState::Granted(BTreeSet::new()));
    }

    /// Whether a site must know that the right does not hold.
    pub(crate) fn is_ended_at(&self, site: Site, right: Right) -> bool {
        match self.states.get(&right) {
            None => true,
            Some(RightState::Granted(_)) => false,
            Some(RightState::Ended(sites)) => sites.contains(&site),
        }
    }
}
