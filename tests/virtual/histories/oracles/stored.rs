//! Whatever is counted as stored can be pulled without the uplink.
//!
//! Only what is counted is pulled. A pull of anything else waits for its timeouts, which costs processor time.

use std::time::Duration;

use tests::oracles::{convergence, items, pushes, read, stored};
use virtual_fleet::advance;

use crate::actions::rules;
use crate::names::{Project, Site};
use crate::upstream;
use crate::world::World;

/// The time in which a site reports a change to the authorities, also a metered one.
const REPORT_DELAY: Duration = Duration::from_secs(10);

/// The site serves each tag as its own `why pull` promises.
pub(super) fn check_explanations(world: &World, site: Site) -> Result<(), String> {
    let probe = world.probe(site);
    let check = |(repository, tag): &(String, String)| {
        let project = repository.split('/').next().unwrap();
        let route = format!("mesh/projects/{project}/why-pull?image={repository}:{tag}");
        // The site may not carry the project, or may still be catching up.
        let explanation = read(&probe, &route).unwrap_or_default();
        if stored::promised_offline(&explanation).is_none() {
            return Ok(());
        }
        // The promise is for the clients that have pulled at this site, and those take the first child, as Docker does.
        let pulled = tests::replay::pull(&probe, repository, tag, "amd64");
        // A disk that was full may evict the image between the two requests. The explanation must then have changed too.
        let is_withdrawn = || read(&probe, &route).is_ok_and(|later| stored::promised_offline(&later).is_none());
        if pulled.is_err() && world.model.past.full_disks.contains(&site) && is_withdrawn() {
            return Ok(());
        }
        stored::check_explanation(&explanation, &pulled)
    };
    super::at_once(&[listed_tags(world, site), cached_tags(world, site)].concat(), check).into_iter().collect()
}

/// Each site that the first authority's `rollout` counts has that version.
pub(super) fn check_rollouts(world: &World) -> Result<(), String> {
    let past = &world.model.past;
    let may_drop_copies = !past.pruned.is_empty() || !past.narrowed.is_empty() || !past.full_disks.is_empty();
    if may_drop_copies {
        advance(REPORT_DELAY);
    }
    let admin = world.admin(Site::Hq);
    for (repository, tag) in listed_tags(world, Site::Hq) {
        let project = repository.split('/').next().unwrap();
        let rollout = read(&admin, &format!("mesh/projects/{project}/rollout?image={repository}:{tag}"))?;
        for site in world.sites().into_iter().filter(|site| stored::is_counted(&rollout, site.name())) {
            let digest = stored::expected_digest(&rollout, site.name()).unwrap();
            let pulled = world.with_lines_cut(|| world.probe_pull(site, &repository, digest));
            super::at(site, stored::check_rollout(&rollout, site.name(), &pulled))?;
        }
    }
    Ok(())
}

/// Each site that the first authority shows as complete for a policy without a limit has every tagged image.
pub(super) fn check_policies(world: &World) -> Result<(), String> {
    let hq = (Site::Hq.name(), world.admin(Site::Hq));
    for project in Project::ALL {
        let Some(policy) = rules::find_policy(world, Site::Hq, project) else { continue };
        if policy["newest"].as_u64().is_some_and(|count| count > 0) {
            continue;
        }
        let status = read(&hq.1, &format!("mesh/replication-status?project={}", project.name()))?;
        let rows = items(&status["policies"]).iter().filter(|other| other["id"] == policy["id"]);
        let rows: Vec<_> = rows.flat_map(|policy| items(&policy["sites"])).collect();
        let is_complete = |site: &Site| {
            rows.iter().any(|row| row["site"] == site.name() && row["state"] == "complete" && row["current"] == true)
        };
        let tags = convergence::tags(&hq, project.repository())?;
        for site in world.sites().into_iter().filter(is_complete) {
            for digest in tags.values().filter_map(|digest| digest.as_str()) {
                let pulled = world.with_lines_cut(|| world.probe_pull(site, project.repository(), digest));
                let outcome = pushes::check_pull(digest, world.model.admission(project), &pulled);
                outcome.map_err(|violation| format!("{} is complete for a policy: {violation}", site.name()))?;
            }
        }
    }
    Ok(())
}

/// The repositories and tags that a site lists.
pub(super) fn listed_tags(world: &World, site: Site) -> Vec<(String, String)> {
    let admin = world.admin(site);
    let mut listed = Vec::new();
    for repository in Project::ALL.map(Project::repository) {
        let tags = convergence::tag_names(&admin, repository).unwrap_or_default();
        listed.extend(tags.into_iter().map(|tag| (repository.to_owned(), tag)));
    }
    listed
}

/// The repositories and tags that were pulled through a site's cache.
fn cached_tags(world: &World, site: Site) -> Vec<(String, String)> {
    let origins = world.model.cached.iter().filter(|(other, _)| *other == site);
    origins.map(|(_, origin)| (origin.cached(), upstream::TAG.name().to_owned())).collect()
}
