//! Faults that break a promise on purpose, to show that its oracle notices. All come from outside the product.

use serde::{Deserialize, Serialize};

use super::{Action, faults, rights, views};
use crate::images::LAYER_SIZE;
use crate::names::Site;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PlantedFault {
    /// All sites run with `storage.sync` off.
    NoSync,
    /// Somebody makes the project `team` public, and the model is not told.
    SecretPublication,
    /// Somebody describes the repository anew during each undo.
    MeddledRestore,
    /// Somebody restores the deleted tags, and the model is not told.
    SecretRestore,
    /// Somebody deletes a kept image while a remover runs.
    GreedyRemover,
    /// Somebody turns off the fallback of tags in `library`, so that its deployments do not wait.
    NoWaiting,
    /// The second authority's disk silently loses its layers.
    LostLayers,
    /// It loses them while it is away, so that the views keep its last report.
    LossWhileAway,
    /// The second authority's line is never mended.
    LineStaysCut,
    /// The second authority's disk is never emptied.
    DiskStaysFull,
}

pub(super) fn plant(world: &mut World, fault: PlantedFault) {
    const SITE: Site = Site::Standby;
    match fault {
        PlantedFault::NoSync => {
            for member in world.members.values_mut() {
                member.node.stop();
                member.node.setup_mut().set("PORTOLAN__STORAGE__SYNC", "off");
                member.node.restart();
            }
        }
        PlantedFault::SecretPublication => drop(rights::set_public(world, Site::Hq, true)),
        PlantedFault::MeddledRestore | PlantedFault::GreedyRemover => world.model.planted = Some(fault),
        PlantedFault::SecretRestore => {
            for (project, tag) in &world.model.deleted.tags {
                let request = serde_json::json!({ "repository": project.repository(), "tag": tag.name() });
                world.send(Site::Hq, "POST", "mesh/node/undelete", &request).expect_done();
            }
        }
        PlantedFault::NoWaiting => drop(world.command(Site::Hq, "project edit library --set tag_fallback=false")),
        PlantedFault::LostLayers => {
            let disk = world.member(SITE).machine.disk();
            for (path, length) in disk.files() {
                if path.iter().any(|name| name == "blobs") && length >= LAYER_SIZE as u64 {
                    disk.file_system().remove_file(&path).unwrap();
                }
            }
        }
        PlantedFault::LossWhileAway => {
            views::stay_away(world, SITE, &[Action::Plant { fault: PlantedFault::LostLayers }]);
        }
        PlantedFault::LineStaysCut => {
            faults::cut(world, SITE);
            world.member(SITE).faults.are_permanent = true;
        }
        PlantedFault::DiskStaysFull => {
            faults::mend(world, SITE);
            faults::fill_disk(world, SITE, 900);
            world.member(SITE).faults.are_permanent = true;
        }
    }
}
