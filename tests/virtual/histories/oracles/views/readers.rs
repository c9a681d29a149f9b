//! The requests to each view that can be read at any quiet moment.
//!
//! A reader adds the statements of its route's responses. It returns a violation that needs no other view.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use tests::oracles::views::responses::{self, image_of, text};
use tests::oracles::views::{Claim, FLEET, Statements, Subject};
use tests::oracles::{items, read as read_route, stored};

use super::View;
use super::scene::{Scene, Situation};
use crate::images::{INDEX, Image};
use crate::names::{Key, Project, Site};
use crate::upstream;
use crate::world::{PASSWORD, PERSON, STRANGER, World};

type Outcome = Result<(), String>;
type Reader = fn(&Scene<'_>, View, &mut Statements) -> Outcome;

/// The readers by the operations of their routes.
pub(super) const READERS: &[(&str, Reader)] = &[
    ("getMesh", mesh),
    ("listSites", site_list),
    ("listSiteProjects", site_projects),
    ("listLinks", links),
    ("pingSite", pings),
    ("getNodeStatus", node_status),
    ("getSeries", series),
    ("listProblems", problems),
    ("getProblemHistory", problem_history),
    ("getReplicationStatus", replication_status),
    ("runPolicy", policy_runs),
    ("planPolicies", plan),
    ("getPlacementMatrix", matrix),
    ("whyHeld", why_held),
    ("getHolders", holders),
    ("listMissing", missing),
    ("findLastCopies", last_copies),
    ("getRollout", rollouts),
    ("listRollouts", recent_rollouts),
    ("listRepositoryTags", tag_list),
    ("getTagSites", tag_sites),
    ("listTagOverrides", override_list),
    ("getTagOverride", overrides),
    ("getImageUsage", usage),
    ("getProjectImageUsage", project_usage),
    ("listCriticalImagesInUse", critical_images),
    ("listImageSets", image_sets),
    ("getImageSet", image_set),
    ("listUpstreamUsage", upstream_list),
    ("listRegistries", upstream_list),
    ("getRegistry", upstream),
    ("why", why_denied),
    ("whyPull", why_pull),
    ("getAdmission", admissions),
    ("dryRunGates", gate_dry_runs),
    ("getProjectDeletable", deletable),
    ("listUsers", accounts),
];

const PROJECTS: [&str; 2] = ["library", "team"];

/// Runs the readers of these views, and returns their violations.
pub(super) fn read(scene: &Scene<'_>, views: impl Iterator<Item = View>, statements: &mut Statements) -> Vec<String> {
    let mut violations = Vec::new();
    for view in views {
        let Some((operation, reader)) = READERS.iter().find(|(operation, _)| *operation == view.0.operation) else {
            continue;
        };
        statements.source = (*operation).to_owned();
        violations.extend(reader(scene, view, statements).err().map(|words| format!("{operation}: {words}")));
    }
    violations
}

fn mesh(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    responses::add_mesh(statements, &view.read(&scene.admin, &[], "")?, &PROJECTS);
    Ok(())
}

fn site_list(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let list = view.read(&scene.admin, &[], "")?;
    responses::add_site_list(statements, &list, &PROJECTS);
    let failing = view.read(&scene.admin, &[], "replication=failing")?;
    statements.source = "the filter of listSites".to_owned();
    for site in scene.names() {
        statements.add(site, Subject::Fails, items(&failing["sites"]).iter().any(|row| row["site"] == site));
    }
    Ok(())
}

fn site_projects(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for site in scene.names() {
        let carried = view.read(&scene.admin, &[], &format!("site={site}"))?;
        for project in PROJECTS {
            let carries = carried["all"] == true || items(&carried["projects"]).iter().any(|it| it == project);
            statements.add(site, Subject::Carries(project.to_owned()), carries);
        }
    }
    Ok(())
}

fn links(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for link in items(&view.read(&scene.admin, &[], "")?["links"]) {
        for site in [text(&link["from"]), text(&link["to"])] {
            statements.add(site, Subject::IsMember, true);
            statements.add(site, Subject::IsOnline, true);
        }
    }
    Ok(())
}

fn pings(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    // A ping to a site that is away only waits for its timeout.
    let is_asked = |site: &Site| *site != scene.situation.viewer && scene.situation.away != Some(*site);
    for site in scene.world.sites().into_iter().filter(is_asked).map(|site| scene.name(site)) {
        if view.send(&scene.admin, &[], &format!("site={site}"), &Value::Null).is_done() {
            statements.add(site, Subject::IsOnline, true);
        }
    }
    Ok(())
}

fn node_status(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let status = view.read(&scene.admin, &[], "")?;
    let notes = Vec::from_iter(items(&status["other_sites"]).iter().map(text)).join(" ");
    let words = Vec::from_iter(notes.split(|it: char| !it.is_alphanumeric() && it != '-'));
    // The notes name each site that is away, and others that lag.
    for site in scene.names().into_iter().filter(|site| !words.contains(site)) {
        statements.add(site, Subject::IsOnline, if notes.is_empty() { Claim::Yes } else { Claim::Unknown });
    }
    Ok(())
}

fn series(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let series = view.read(&scene.admin, &[], "fleet=true&only_totals=true")?;
    if let Some(count) = series["all_sites"].as_u64() {
        statements.add(FLEET, Subject::Size, Claim::Value(count.to_string()));
    }
    Ok(())
}

/// Checks what holds right after a site has gone, and so gets no second try.
pub(super) fn check_departures(world: &World, viewer: Site) -> Outcome {
    let admin = world.admin(viewer);
    let mut violations = Vec::new();
    let added = read_route(&admin, "mesh/node/series?fleet=true&only_totals=true")?["sites"].take();
    if added.as_u64() > Some(world.members.len() as u64) {
        violations.push(format!("getSeries: it adds up {added} of {} sites", world.members.len()));
    }
    let list = read_route(&admin, "mesh/site-list")?;
    let gone = Vec::from_iter(items(&list["sites"]).iter().filter(|row| row["state"] == "removed"));
    let has_revoked = world.model.past.has_revoked;
    if gone.iter().any(|row| row["removal"]["revoked"] == true) != has_revoked {
        let deed = if has_revoked { "a site was revoked, but none" } else { "no site was revoked, but one" };
        violations.push(format!("listSites: {deed} is shown so"));
    }
    for row in gone {
        if row["last_contact"].is_null() && !row["report"].is_null() {
            violations.push(format!("listSites: {} has sent a report, but never had contact", row["site"]));
        }
    }
    super::join(&violations)
}

fn problems(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    responses::add_problems(statements, &view.read(&scene.admin, &[], "")?, scene.viewer(), &scene.names());
    Ok(())
}

/// Whether a time of the viewer lies before a site's machine was started. Another machine may have had its name then.
fn precedes(scene: &Scene<'_>, time: &Value, site: Site) -> bool {
    let joined = scene.world.members[&site].joined.duration_since(UNIX_EPOCH).unwrap().as_millis();
    scene.world.model.past.wrong_clocks.is_empty() && time.as_u64().is_some_and(|time| u128::from(time) < joined)
}

fn problem_history(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for site in scene.world.sites() {
        let name = scene.name(site);
        let history = view.read(&scene.admin, &[], &format!("site={name}"))?;
        let mut gaps = items(&history["sites"]).iter().flat_map(|row| items(&row["gaps"]));
        if gaps.any(|gap| gap["offline"] == true && gap["until"].is_null()) {
            statements.add(name, Subject::IsOnline, false);
        }
        let mut ended = items(&history["problems"]).iter().map(|it| &it["problem"]);
        if let Some(problem) = ended.find(|it| it["kind"] == "site_away" && precedes(scene, &it["since"], site)) {
            return Err(format!("{name} has a problem from before its machine joined: {}", problem["summary"]));
        }
    }
    Ok(())
}

fn replication_status(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    responses::add_replication(statements, &view.read(&scene.admin, &[], "")?);
    Ok(())
}

fn policy_runs(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for project in PROJECTS {
        // Each policy has the name of its project. Without one, the response has no rows.
        let run = view.send(&scene.admin, &[], &format!("policy={project}&project={project}"), &Value::Null);
        responses::add_replication(statements, &run.json());
    }
    Ok(())
}

fn plan(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    responses::add_plan(statements, &view.post(&scene.admin, &[], "", &json!({}))?);
    Ok(())
}

fn matrix(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    responses::add_matrix(statements, &view.read(&scene.admin, &[], "")?);
    Ok(())
}

fn why_held(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for tagged in scene.images() {
        let response = view.read(&scene.admin, &[], &format!("image={}", tagged.image()))?;
        // The response for a platform's manifest is about its index.
        responses::add_why_held(statements, &response);
    }
    Ok(())
}

fn holders(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for tagged in scene.images() {
        let response = view.read(&scene.admin, &[tagged.project.name(), "app", &tagged.digest], "")?;
        responses::add_holders(statements, tagged.project.repository(), &response);
    }
    Ok(())
}

fn missing(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let images = Vec::from_iter(scene.images().iter().map(|tagged| tagged.image()));
    for site in scene.names() {
        responses::add_missing(statements, &view.read(&scene.admin, &[], &format!("site={site}"))?, &images);
    }
    Ok(())
}

/// No site that has answered stores an image that would be lost with the shop.
fn last_copies(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let shop = scene.name(Site::Shop);
    if !scene.world.members.contains_key(&Site::Shop) {
        return Ok(());
    }
    let response = view.post(&scene.admin, &[], "", &json!({ "site": shop }))?;
    let has_answered = |site: &&str| *site != shop && items(&response["offline"]).iter().all(|it| it != site);
    for copy in items(&response["images"]).iter().filter(|copy| copy["problem"].is_null()) {
        let repository = text(&copy["image"]).split([':', '@']).next().unwrap();
        for site in scene.names().into_iter().filter(has_answered) {
            statements.add(site, Subject::Stores(format!("{repository}@{}", text(&copy["digest"]))), false);
        }
    }
    Ok(())
}

fn rollouts(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for tagged in &scene.tags {
        let rollout = view.read(&scene.admin, &[tagged.project.name()], &format!("image={}", tagged.tag()))?;
        responses::add_rollout(statements, &rollout, scene.world.model.admission(tagged.project));
    }
    Ok(())
}

fn recent_rollouts(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let recent = view.read(&scene.admin, &[], "limit=50")?;
    for rollout in items(&recent["rollouts"]).iter().filter(|rollout| rollout["tag"].is_string()) {
        let project = Project::ALL.into_iter().find(|project| rollout["repository"] == project.repository()).unwrap();
        responses::add_rollout(statements, rollout, scene.world.model.admission(project));
    }
    for item in items(&recent["overrides"]) {
        let words = format!("app:{} at {}", text(&item["rollout"]["tag"]), text(&item["at"]));
        statements.add(FLEET, Subject::Overrides(words.clone()), true);
        if scene.site_named(text(&item["at"])).is_some_and(|site| precedes(scene, &item["rollout"]["pushed"], site)) {
            return Err(format!("the override {words} is from before that machine joined"));
        }
    }
    Ok(())
}

fn tag_list(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for project in Project::ALL.into_iter().filter(|it| scene.tags.iter().any(|tagged| tagged.project == *it)) {
        for row in items(&view.read(&scene.admin, &[project.name(), "app"], "with_status=true")?) {
            if !row["status"]["reach"].is_null() {
                let tag = format!("{}:{}", project.repository(), text(&row["name"]));
                statements.add(FLEET, Subject::Count(tag), responses::count_of(&row["status"]["reach"]));
            }
        }
    }
    Ok(())
}

fn tag_sites(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for tagged in &scene.tags {
        let response = view.read(&scene.admin, &[tagged.project.name(), "app", &tagged.name], "")?;
        responses::add_tag_sites(statements, &response);
    }
    Ok(())
}

fn override_list(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for project in PROJECTS {
        items(&view.read(&scene.admin, &[project], "")?).iter().for_each(|it| responses::add_override(statements, it));
    }
    Ok(())
}

fn overrides(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for project in PROJECTS {
        for item in items(&read_route(&scene.admin, &format!("mesh/projects/{project}/tag-overrides"))?) {
            responses::add_override(statements, &view.read(&scene.admin, &[project, &item["id"].to_string()], "")?);
        }
    }
    Ok(())
}

fn usage(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let digests = Vec::from_iter(scene.tags.iter().map(|tagged| tagged.digest.as_str()));
    responses::add_usage(statements, &view.read(&scene.admin, &[], "")?, &scene.names(), &digests);
    Ok(())
}

fn project_usage(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for project in Project::ALL {
        let tags = scene.tags.iter().filter(|tagged| tagged.project == project);
        let digests = Vec::from_iter(tags.map(|tagged| tagged.digest.as_str()));
        responses::add_usage(statements, &view.read(&scene.admin, &[project.name()], "")?, &scene.names(), &digests);
    }
    Ok(())
}

/// No site scans, so only the number of sites can be compared.
fn critical_images(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let response = view.read(&scene.admin, &[], "")?;
    let count: u64 = ["known_sites", "unknown_sites"].iter().filter_map(|field| response[field].as_u64()).sum();
    statements.add(FLEET, Subject::Size, Claim::Value(count.to_string()));
    Ok(())
}

fn image_sets(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let Some((site, ..)) = scene.situation.in_use else { return Ok(()) };
    let response = view.read(&scene.world.admin(site), &[], "")?;
    let set = items(&response["sets"]).iter().find(|set| set["name"] == Situation::SET);
    add_image_set(scene, set.ok_or("the reported set is not listed")?, statements);
    Ok(())
}

fn image_set(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let Some((site, ..)) = scene.situation.in_use else { return Ok(()) };
    add_image_set(scene, &view.read(&scene.world.admin(site), &[Situation::SET], "")?, statements);
    Ok(())
}

fn add_image_set(scene: &Scene<'_>, set: &Value, statements: &mut Statements) {
    let Some((site, project, digest)) = &scene.situation.in_use else { return };
    let is_pullable = set["figures"]["pullable"] == 1;
    // A refused image can't be pulled, although it is stored.
    if is_pullable || !scene.world.model.past.guarded.contains(project) {
        statements.add(scene.name(*site), Subject::Stores(format!("{}@{digest}", project.repository())), is_pullable);
    }
}

fn upstream_list(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for upstream in items(&view.read(&scene.admin, &[], "")?) {
        responses::add_upstream(statements, scene.viewer(), upstream);
    }
    Ok(())
}

fn upstream(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let id = read_route(&scene.admin, "registries")?[0]["id"].to_string();
    responses::add_upstream(statements, scene.viewer(), &view.read(&scene.admin, &[&id], "")?);
    Ok(())
}

fn why_denied(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let probe = scene.world.probe(scene.situation.viewer);
    for tagged in scene.images() {
        let why = view.read(&probe, &[], &format!("action=pull&image={}", tagged.image()))?;
        statements.add(scene.viewer(), Subject::Admits(tagged.image()), why["allowed"] == true);
    }
    Ok(())
}

/// The oracle of stored images pulls what `why pull` promises for one platform. This one is about the others.
fn why_pull(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    let probe = scene.world.probe(scene.situation.viewer);
    for tagged in &scene.tags {
        let explanation = view.read(&probe, &[tagged.project.name()], &format!("image={}", tagged.tag()))?;
        add_promised_platforms(scene.viewer(), tagged.project.repository(), &explanation, statements);
    }
    for (site, origin) in &scene.world.model.cached {
        let repository = origin.cached();
        let query = format!("image={repository}:{}", upstream::TAG.name());
        // The site may not carry the project any more.
        let explanation = view.send(&scene.world.probe(*site), &["cache"], &query, &Value::Null).json();
        add_promised_platforms(scene.name(*site), &repository, &explanation, statements);
    }
    Ok(())
}

fn add_promised_platforms(site: &str, repository: &str, explanation: &Value, statements: &mut Statements) {
    let Some(digest) = stored::promised_offline(explanation) else { return };
    let platforms = items(&explanation["platforms"]);
    let lists_all = !platforms.is_empty() && platforms.iter().all(|it| it["offline"]["digest"] == digest);
    if lists_all || text(&explanation["then"]).contains("other clients can pull it without the uplink") {
        statements.add(site, Subject::Stores(format!("{repository}@{digest}")), true);
    }
}

fn admissions(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for tagged in scene.images() {
        let project = tagged.project.name();
        let admission = view.read(&scene.admin, &[project, "app", &tagged.digest], "")?;
        let passes = admission["outcome"] != "refused";
        statements.add(scene.viewer(), Subject::Admits(tagged.image()), passes);
        // Every gate of a history refuses an image without a signature, so only an exception lets one pass.
        let is_excepted =
            passes && !items(&admission["gates"]).is_empty() && items(&admission["signatures"]).is_empty();
        if is_excepted && items(&admission["excepted"]).is_empty() {
            return Err(format!("{} passes by an exception, of which there is no word in {admission}", tagged.tag()));
        }
        let images = (1..=INDEX).map(|number| Image::new(tagged.project.repository(), number));
        let by_ci = Vec::from_iter(images.map(|image| image.signature_by(Key::Ci).digest));
        for signature in items(&admission["signatures"]).iter().filter(|it| !it["trust_entry"].is_null()) {
            if !by_ci.iter().any(|digest| signature["manifest"] == *digest) {
                return Err(format!("a signature that ci has not made is shown with a signer: {signature}"));
            }
        }
    }
    Ok(())
}

fn gate_dry_runs(scene: &Scene<'_>, view: View, statements: &mut Statements) -> Outcome {
    for project in Project::ALL.into_iter().filter(|it| scene.tags.iter().any(|tagged| tagged.project == *it)) {
        let run = view.read(&scene.admin, &[project.name()], "")?;
        if items(&run["gates"]).is_empty() {
            continue;
        }
        for image in items(&run["images"]).iter().filter(|image| image["outcome"] == "refused") {
            statements.add(scene.viewer(), Subject::Admits(image_of(image)), false);
        }
        let route = format!("projects/{}/repositories/app/artifacts?page_size=100", project.name());
        let listed = items(&read_route(&scene.admin, &route)?).len();
        if run["checked"].as_u64() > Some(listed as u64) {
            return Err(format!("it counts {} images, but the repository lists {listed}", run["checked"]));
        }
    }
    Ok(())
}

/// Whoever is shown as active can log in.
fn accounts(scene: &Scene<'_>, view: View, _: &mut Statements) -> Outcome {
    let is_active = |user: &&Value| user["disabled"] != true && text(&user["identity"]["refused"]).is_empty();
    for user in items(&view.read(&scene.admin, &[], "")?).iter().filter(is_active) {
        let name = text(&user["username"]);
        let client = scene.world.visitor(scene.situation.viewer).signed_in(name, PASSWORD);
        if [STRANGER, PERSON].contains(&name) && client.get("/api/v2.0/users/current").status != 200 {
            return Err(format!("{name} can't log in, but is shown as active: {user}"));
        }
    }
    Ok(())
}

/// Only a refusal is tried, since the history needs its projects.
fn deletable(scene: &Scene<'_>, view: View, _: &mut Statements) -> Outcome {
    let Some(project) = scene.tags.first().map(|tagged| tagged.project.name()) else { return Ok(()) };
    if view.read(&scene.admin, &[project], "")?["deletable"] == true {
        return Err(format!("it calls {project} deletable, which has images"));
    }
    let reply = scene.world.send(scene.situation.viewer, "DELETE", &format!("projects/{project}"), &Value::Null);
    if reply.is_done() { Err(format!("{project} was deleted, although it was not deletable")) } else { Ok(()) }
}
