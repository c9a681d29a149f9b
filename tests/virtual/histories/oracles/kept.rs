//! No remover takes what the rule of another keeps.

use tests::oracles::{items, read};

use crate::actions::removers::{HOST, SET};
use crate::clients;
use crate::names::{Project, Site};
use crate::world::World;

/// What the rules keep before a remover runs.
pub(crate) struct Kept {
    project: Project,
    /// The digests that must stay in the repository, each with its reason.
    pub(crate) images: Vec<(String, String)>,
    /// The images in use that a site can serve by itself.
    in_use: Vec<(Site, String)>,
}

impl Kept {
    /// Asks retention's dry run and the sets of images in use. The sites must agree.
    pub(crate) fn read(world: &World, project: Project) -> Self {
        let preview = world.get(Site::Hq, &format!("projects/{}/retention-preview", project.name())).json();
        let kept = items(&preview["verdicts"]).iter().filter(|it| it["kept"] == true && it["repository"] == "app");
        // Each remover has its own period for a young image without a tag.
        let kept = kept.filter(|verdict| !verdict["reason"].to_string().contains("an index may follow"));
        let images =
            kept.map(|verdict| (verdict["digest"].as_str().unwrap().to_owned(), verdict["reason"].to_string()));
        let in_use =
            world.sites().into_iter().flat_map(|site| pullable(world, site).into_iter().map(move |name| (site, name)));
        Self { project, images: images.collect(), in_use: in_use.collect() }
    }

    /// Checks that all of it is still there. The site is the one at which the remover has run.
    pub(crate) fn check(&self, world: &World, at: Site) {
        let repository = self.project.repository();
        let mut violations = Vec::new();
        for (digest, reason) in &self.images {
            let route = format!("projects/{}/repositories/app/artifacts/{digest}", self.project.name());
            if world.get(at, &route).status == Some(404) {
                violations.push(format!("kept: {repository}@{digest} is gone, although it is kept: {reason}"));
            }
        }
        for (site, name) in &self.in_use {
            if let Err(request) = world.with_lines_cut(|| pull(world, *site, name)) {
                violations
                    .push(format!("kept: {} no longer has {name}, which is in use there: {request}", site.name()));
            }
        }
        super::report(violations);
    }
}

/// Each image that the site's set calls pullable can be pulled by every client.
pub(super) fn check_sets(world: &World, site: Site) -> Result<(), String> {
    pullable(world, site).iter().try_for_each(|name| {
        pull(world, site, name).map_err(|request| format!("the set calls {name} pullable, but a pull gets {request}"))
    })
}

fn pullable(world: &World, site: Site) -> Vec<String> {
    if !world.model.sets.contains(&site) {
        return Vec::new();
    }
    let set = read(&world.admin(site), &format!("mesh/node/image-sets/{SET}")).unwrap_or_default();
    // A warning names the clients that can't pull it.
    let images =
        items(&set["images"]).iter().filter(|image| image["state"] == "pullable" && image["warning"].is_null());
    images.map(|image| image["image"].as_str().unwrap().to_owned()).collect()
}

fn pull(world: &World, site: Site, name: &str) -> Result<(), String> {
    let (repository, tag) = name.strip_prefix(&format!("{HOST}/")).unwrap().split_once(':').unwrap();
    clients::pull_in_all_ways(&world.probe(site), repository, tag, "amd64").map(drop)
}
