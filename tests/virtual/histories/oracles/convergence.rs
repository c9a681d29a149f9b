//! All sites come to show the same, for the projects that they carry.

use serde_json::{Value, json};
use tests::oracles::{convergence, items, read};

use crate::names::{Project, Site};
use crate::world::World;

pub(super) fn check(world: &World) -> Result<(), String> {
    let sites = world.sites();
    let mut full_sites = Vec::new();
    for site in &sites {
        if !world.model.past.narrowed.contains(site) || carries_all(world, *site)? {
            full_sites.push(*site);
        }
    }
    let full_sites = world.admins(full_sites);
    // A site writes its records from the future again, and keeps the first versions, which others take only at their time.
    if !world.model.past.has_future_records {
        convergence::check_records(&full_sites)?;
    }
    world.with_lines_cut(|| {
        convergence::check_project(&world.admins(sites), Project::Library.repository())?;
        convergence::check_project(&full_sites, Project::Team.repository())
    })
}

/// Whether a site carries all projects. It must agree with the first site on that.
fn carries_all(world: &World, site: Site) -> Result<bool, String> {
    let projects_by = |asked: Site| -> Result<Value, String> {
        let mesh = read(&world.admin(asked), "mesh/sites")?;
        let is_it = |row: &&Value| row["site"] == site.name() && row["standing"] == "in";
        Ok(items(&mesh["sites"]).iter().find(is_it).map(|row| row["projects"].clone()).unwrap_or_default())
    };
    let ordered = projects_by(Site::Hq)?;
    let known = projects_by(site)?;
    if ordered != known {
        return Err(format!("{} carries {known}, but the first site says {ordered}", site.name()));
    }
    Ok(known == json!(["*"]))
}
