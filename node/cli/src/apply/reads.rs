//! The reads from which [`super::node::current`] makes the state, so that one batch can answer them all.

use std::collections::BTreeSet;

use super::plan::{Desired, Kind};
use super::{mesh, projects};
use crate::governed::Collection;
use crate::read_ahead::{ID, NAME, PROJECT_ID, Read};
use crate::transport::{API, project};
use crate::{group, member, quota, robot, settings};

/// The reads for the kinds and the projects that the file mentions.
pub(super) fn of(desired: &Desired) -> Vec<Read> {
    let sections = desired.covers.iter().map(|(kind, project)| (*kind, project.is_some()));
    let items = desired.things.keys().map(|key| (key.kind, key.project.is_some()));
    let mentioned: BTreeSet<(Kind, bool)> = sections.chain(items).collect();
    let mut reads = Vec::new();
    // The settings have the prefix of robots' names.
    if desired.is_whole || mentioned.iter().any(|(kind, _)| matches!(kind, Kind::Settings | Kind::Robot)) {
        reads.extend([format!("{API}{}", settings::PATH), mesh::allowlist_path()].map(Read::of));
    }
    for (kind, _) in mentioned.iter().filter(|(_, in_project)| !in_project) {
        match kind {
            // The sites are no part of the model, and have a request of their own.
            Kind::Settings | Kind::Site | Kind::Member | Kind::Grant => {}
            Kind::Schedule => reads.push(Read::of(mesh::schedules_path())),
            Kind::User => reads.push(Read::of(format!("{API}/users"))),
            Kind::Group => reads.push(Read::of(format!("{API}/usergroups")).for_each([group::members_path(ID)])),
            Kind::Robot => reads.push(Read::of(format!("{API}/robots"))),
            Kind::Project => {
                let names = desired.things.keys().filter(|key| key.kind == Kind::Project).map(|key| &key.name);
                reads.push(Read::projects().for_each(of_each_project(desired, &mentioned)).only(names));
                reads.extend(desired.wants_of_projects(projects::QUOTA).then(|| Read::of(quota::list_path())));
            }
            Kind::RightsItem(spec) | Kind::SystemItem(spec) | Kind::LateItem(spec) | Kind::ProjectItem(spec) => {
                reads.extend(Collection::reads(spec, None).into_iter().map(Read::of));
            }
        }
    }
    reads
}

fn of_each_project(desired: &Desired, mentioned: &BTreeSet<(Kind, bool)>) -> Vec<String> {
    let mut paths = Vec::new();
    if desired.wants_of_projects(projects::SCANNER) {
        paths.push(projects::scanner_path(NAME));
    }
    for (kind, _) in mentioned.iter().filter(|(_, in_project)| *in_project) {
        match kind {
            Kind::Settings | Kind::Site | Kind::Schedule | Kind::User | Kind::Group | Kind::Project => {}
            Kind::Member => paths.push(member::members_path(NAME)),
            Kind::Grant => paths.push(member::grants_path(NAME)),
            Kind::Robot => paths.extend([project(NAME), robot::path_of_project(PROJECT_ID)]),
            Kind::RightsItem(spec) | Kind::SystemItem(spec) | Kind::LateItem(spec) | Kind::ProjectItem(spec) => {
                paths.extend(Collection::reads(spec, Some((NAME, PROJECT_ID))));
            }
        }
    }
    paths
}
