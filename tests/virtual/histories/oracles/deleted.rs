//! What was deleted and not restored stays deleted.

use std::collections::BTreeSet;

use tests::oracles::convergence;

use crate::actions::Action;
use crate::images::{INDEX, Image};
use crate::names::{Project, Tag};
use crate::reply::{Effect, Reply};
use crate::world::World;

/// The deletes that had seen all versions of what they deleted, and that no later action was meant to undo.
#[derive(Default)]
pub(crate) struct Deleted {
    /// The tags that were deleted without their images. The restore of an image does not bring them back.
    pub(crate) tags: BTreeSet<(Project, Tag)>,
    pub(crate) images: BTreeSet<(Project, u8)>,
    /// Whether a change got no clear reply, and may still happen.
    is_doubtful: bool,
}

/// Whether an action is a delete that will have seen everything. Any other loses to a concurrent push.
pub(crate) fn is_final(world: &World, action: &Action) -> bool {
    let past = &world.model.past;
    let (Action::DeleteTag { project, .. } | Action::DeleteImage { project, .. }) = action else { return false };
    // A pending tag is set at a time of its own.
    !past.guarded.contains(project)
        && !past.has_future_records
        && !world.model.deleted.is_doubtful
        && convergence::check_records(&world.admins(world.sites())).is_ok()
}

impl Deleted {
    #[expect(clippy::wildcard_enum_match_arm, reason = "most actions name no content")]
    pub(crate) fn note(&mut self, action: &Action, is_final: bool, reply: &Reply) {
        if reply.effect == Effect::Refused {
            return;
        }
        let is_promised = is_final && reply.is_done();
        match *action {
            Action::DeleteTag { project, tag, .. } if is_promised => drop(self.tags.insert((project, tag))),
            Action::DeleteImage { project, image, .. } if is_promised => drop(self.images.insert((project, image))),
            Action::Push { project, tag, image, .. } | Action::PowerCutInPush { project, tag, image, .. } => {
                self.tags.remove(&(project, tag));
                self.revive(project, image);
            }
            Action::RestoreImage { project, image, .. } | Action::RestoreListed { project, image, .. } => {
                self.revive(project, image);
            }
            // A site that has not heard of a delete can still tag the image, which brings it back.
            Action::MoveTag { project, tag, .. }
            | Action::Rollback { project, tag, .. }
            | Action::RestoreTag { project, tag, .. } => {
                self.tags.remove(&(project, tag));
                self.images.retain(|(other, _)| *other != project);
                self.is_doubtful |= reply.effect == Effect::Unknown;
            }
            // The site may be the only one that has the delete.
            Action::Remove { .. } | Action::Revoke { .. } | Action::TakeProjects { .. } => {
                self.tags.clear();
                self.images.clear();
            }
            _ => {}
        }
    }

    fn revive(&mut self, project: Project, image: u8) {
        self.images.remove(&(project, image));
        if image == INDEX {
            self.images.remove(&(project, INDEX - 1));
        }
    }
}

pub(super) fn check(world: &World) -> Result<(), String> {
    let deleted = &world.model.deleted;
    for site in world.sites() {
        for (project, tag) in &deleted.tags {
            let tags = convergence::tag_names(&world.admin(site), project.repository())?;
            if tags.iter().any(|name| name == tag.name()) {
                return super::at(
                    site,
                    Err(format!("the deleted tag {}:{} is back", project.repository(), tag.name())),
                );
            }
        }
        for (project, image) in &deleted.images {
            let digest = Image::new(project.repository(), *image).digest;
            if world.get(site, &format!("projects/{}/repositories/app/artifacts/{digest}", project.name())).is_done() {
                return super::at(site, Err(format!("the deleted image {image} of {} is back", project.repository())));
            }
        }
    }
    Ok(())
}
