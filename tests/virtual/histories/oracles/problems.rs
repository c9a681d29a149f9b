//! Problems end with their cause.

use std::time::Duration;

use serde_json::Value;
use tests::oracles::{items, problems};
use tests::replay;

use super::{LONGEST_WAIT, at, confirm_clocks, retry, stored};
use crate::names::{Origin, Project, Site};
use crate::world::World;
use crate::{known_faults, upstream};

pub(super) fn check(world: &World) -> Result<(), String> {
    let check_all = || world.sites().into_iter().try_for_each(|site| at(site, check_site(world, site)));
    if retry(Duration::from_secs(60), check_all).is_ok() {
        return Ok(());
    }
    confirm_clocks(world);
    retry(LONGEST_WAIT, check_all)
}

fn check_site(world: &World, site: Site) -> Result<(), String> {
    let admin = world.admin(site);
    let is_excused = |problem: &Value| {
        has_lasting_cause(world, site, problem) || known_faults::owner_of(&problem.to_string()).is_some()
    };
    problems::check_problems(&admin, is_excused).inspect_err(|alarms| pull_again(world, site, alarms))?;
    if site.is_authority() { problems::check_sites_report(&admin) } else { Ok(()) }
}

/// A stale tag and a failing upstream are reported until the next pull shows otherwise.
fn pull_again(world: &World, site: Site, alarms: &str) {
    if !alarms.contains("stale_tags@") && !alarms.contains("upstream_unhealthy@") {
        return;
    }
    let cached = Origin::ALL.map(|origin| (origin.cached(), upstream::TAG.name().to_owned()));
    for (repository, tag) in stored::listed_tags(world, site).into_iter().chain(cached) {
        drop(replay::pull(&world.admin(site), &repository, &tag, "amd64"));
    }
}

/// Whether the history has left a cause that only a person can end, or that the manual lets last.
fn has_lasting_cause(world: &World, site: Site, problem: &Value) -> bool {
    let past = &world.model.past;
    match problem["kind"].as_str().unwrap_or_default() {
        "root_key" | "conflicts" => true,
        // Each site is asked for its own problems.
        "ailment" => true,
        // News from and to a metered site travel slowly.
        "site_away" | "site_unknown" if site == Site::Kiosk => true,
        "site_lagging" => site == Site::Kiosk || problem["site"] == Site::Kiosk.name(),
        // A set may name a tag that was deleted, or that a gate refuses.
        "images_in_use" => !world.model.sets.is_empty(),
        // It lasts until the job runs again.
        "job_failed" => past.full_disks.contains(&site),
        // A policy may select a site without its project, and an override may name a deleted version.
        "unserved_tags" => !past.narrowed.is_empty() || has_overrides(world),
        // A revoked site takes the last copies of its images along.
        "copies" | "replication" | "stale_tags" => past.has_revoked,
        _ => false,
    }
}

fn has_overrides(world: &World) -> bool {
    let list = |project: &Project| world.get(Site::Hq, &format!("mesh/projects/{}/tag-overrides", project.name()));
    Project::ALL.iter().any(|project| !items(&list(project).json()).is_empty())
}
