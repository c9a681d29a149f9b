//! The statements of real requests, and of the machines themselves.
//!
//! Only what a view affirms is pulled, since a pull that fails waits for its timeouts.

use std::collections::{BTreeMap, BTreeSet};

use tests::oracles::views::{Claim, FLEET, Statements, Subject};
use tests::oracles::{Pulled, is_refused};
use tests::replay;

use super::UPSTREAM;
use super::scene::Scene;
use crate::images::{self, INDEX, Image};
use crate::names::Site;

pub(super) fn add(scene: &Scene<'_>, statements: &mut Statements) {
    add_machines(scene, statements);
    add_admissions(scene, statements);
    scene.world.with_lines_cut(|| {
        for site in scene.world.sites() {
            let pulled = add_pulls_of_tags(scene, site, statements);
            add_pulls_of_images(scene, site, &pulled, statements);
        }
    });
}

fn add_machines(scene: &Scene<'_>, statements: &mut Statements) {
    let world = scene.world;
    statements.source = "the machines".to_owned();
    statements.add(FLEET, Subject::Size, Claim::Value(world.members.len().to_string()));
    for statement in statements.all.clone() {
        // The overrides of a history each select one site by its name.
        let named = if let Subject::Overrides(words) = &statement.subject {
            words.rsplit(' ').next()
        } else {
            Some(statement.site.as_str()).filter(|_| statement.subject == Subject::IsMember)
        };
        if named.is_some_and(|name| scene.site_named(name).is_none()) {
            statements.add(&statement.site, statement.subject.clone(), false);
        }
    }
    // News of a metered site travel slowly.
    for site in world.sites().into_iter().filter(|site| *site != Site::Kiosk) {
        statements.add(scene.name(site), Subject::IsOnline, scene.situation.away != Some(site));
    }
    if let Some((site, _, digest)) = &scene.situation.in_use {
        statements.add(scene.name(*site), Subject::Uses(digest.clone()), true);
    }
    // A success proves nothing: a later request may have failed before it reached the upstream.
    if world.upstream.has_last_failed(world.members[&scene.situation.viewer].machine.address()) {
        statements.source = "the upstream's last response".to_owned();
        statements.add(scene.viewer(), Subject::Reaches(UPSTREAM.to_owned()), false);
    }
}

fn add_admissions(scene: &Scene<'_>, statements: &mut Statements) {
    statements.source = "a pull".to_owned();
    let probe = scene.world.probe(scene.situation.viewer);
    for tagged in scene.images() {
        let path = format!("/v2/{}/manifests/{}", tagged.project.repository(), tagged.digest);
        if let Some(status @ (200 | 403)) = probe.try_send("GET", &path, &[], &[]).map(|response| response.status) {
            statements.add(scene.viewer(), Subject::Admits(tagged.image()), status == 200);
        }
    }
}

/// Pulls the tags that a view counts at a site. Returns the images that the site has served.
fn add_pulls_of_tags(scene: &Scene<'_>, site: Site, statements: &mut Statements) -> BTreeSet<String> {
    let name = scene.name(site);
    let mut expected = BTreeMap::new();
    for statement in statements.all.iter().filter(|it| it.site == name) {
        if let (Subject::Expects(tag), Claim::Value(digest)) = (&statement.subject, &statement.claim) {
            expected.insert(tag.clone(), digest.clone());
        }
    }
    let mut served = BTreeSet::new();
    for tagged in &scene.tags {
        let Some(digest) = expected.get(&tagged.tag()) else { continue };
        let repository = tagged.project.repository();
        let is_up_to_date = Subject::IsUpToDate(tagged.project.name().to_owned());
        let is_due = *digest == tagged.digest
            && statements.affirm(name, &Subject::Wants(tagged.image()))
            && statements.affirm(name, &is_up_to_date);
        let is_counted = statements.affirm(name, &Subject::Serves(tagged.tag()));
        if !is_due && !is_counted {
            continue;
        }
        let pulled = replay::pull(&scene.world.probe(site), repository, &tagged.name, "amd64");
        // A policy brings the bytes of an image that a gate refuses, too.
        if is_refused(&pulled) && !is_counted {
            continue;
        }
        let is_served = pulled.as_ref() == Ok(digest);
        statements.source = describe(&tagged.tag(), &pulled);
        statements.add(name, Subject::Serves(tagged.tag()), is_served);
        if is_due && !is_served {
            statements.add(name, is_up_to_date, false);
        }
        served.extend(pulled.map(|digest| format!("{repository}@{digest}")));
    }
    served
}

/// Pulls each platform of the images that a view finds at a site, but not again that of the `served` ones.
fn add_pulls_of_images(scene: &Scene<'_>, site: Site, served: &BTreeSet<String>, statements: &mut Statements) {
    let name = scene.name(site);
    let affirmed = statements.all.iter().filter(|it| it.site == name && it.claim == Claim::Yes);
    let stored: BTreeSet<String> = affirmed
        .filter_map(|it| if let Subject::Stores(image) = &it.subject { Some(image.clone()) } else { None })
        .collect();
    for image in stored {
        let (repository, digest) = image.split_once('@').unwrap();
        let is_index = digest == Image::new(repository.trim_start_matches("cache/"), INDEX).digest;
        let architectures = images::architectures(if is_index { INDEX } else { 1 });
        for architecture in architectures.iter().skip(served.contains(&image).into()) {
            let pulled = replay::pull(&scene.world.probe(site), repository, digest, architecture);
            if !is_refused(&pulled) {
                statements.source = describe(architecture, &pulled);
                statements.add(name, Subject::Stores(image.clone()), pulled.is_ok());
            }
        }
    }
}

fn describe(what: &str, pulled: &Pulled) -> String {
    format!("a pull of {what} that gets {pulled:?}")
}
