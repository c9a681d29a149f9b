//! What the response of each view states, as a user would understand it.
//!
//! A function makes no statement where the manual leaves the meaning of a value open.

use serde_json::Value;

use super::{Claim, FLEET, Statements, Subject};
use crate::oracles::items;
use crate::oracles::pushes::Admission;

/// The states of a policy at a site that need a person, or another site.
const FAILURES: [&str; 5] = ["disk_full", "no_source", "failing", "no_platform", "unreadable"];

/// The text of a JSON string; empty for any other value.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn project_of(repository: &str) -> String {
    repository.split('/').next().unwrap_or_default().to_owned()
}

/// The image of an object that has a repository and a digest.
pub fn image_of(object: &Value) -> String {
    format!("{}@{}", text(&object["repository"]), text(&object["digest"]))
}

/// The tag of an object that has a repository and a tag.
pub fn tag_of(object: &Value) -> String {
    format!("{}:{}", text(&object["repository"]), text(&object["tag"]))
}

/// The claim of an object with the numbers `stored` and `total`.
pub fn count_of(object: &Value) -> Claim {
    Claim::Value(format!("{} of {}", object["stored"], object["total"]))
}

fn add_presence(statements: &mut Statements, site: &str, state: &Value) {
    statements.add(site, Subject::IsMember, true);
    if state == "online" || state == "offline" {
        statements.add(site, Subject::IsOnline, state == "online");
    }
}

/// The claim of a site's answer, or of its last report if it gave none.
fn holding(state: &Value, last_known: &Value) -> Claim {
    match text(state) {
        "away" => last_known["held"].as_bool().map_or(Claim::Unknown, Claim::from),
        state => Claim::from(state == "whole"),
    }
}

/// A rollout of a tag. A refused image counts nowhere, although its policy may be complete.
pub fn add_rollout(statements: &mut Statements, rollout: &Value, admission: Admission) {
    let repository = text(&rollout["repository"]);
    let is_targeted = rollout["targeted"] == true;
    if is_targeted {
        statements.add(FLEET, Subject::Count(tag_of(rollout)), count_of(rollout));
    }
    for row in items(&rollout["sites"]) {
        let site = text(&row["site"]);
        let digest = row["override_digest"].as_str().unwrap_or(text(&rollout["digest"]));
        add_presence(statements, site, &row["site_state"]);
        statements.add(site, Subject::Expects(tag_of(rollout)), Claim::Value(digest.to_owned()));
        if row["state"] == "stored" {
            // An override brings only the platforms that the site's machines pull.
            if row["override_digest"].is_null() {
                statements.add(site, Subject::Stores(format!("{repository}@{digest}")), true);
            }
            statements.add(site, Subject::Serves(tag_of(rollout)), true);
        } else if is_targeted && admission == Admission::Passes && row["override_digest"].is_null() {
            if row["state"] != "unknown" {
                statements.add(site, Subject::IsUpToDate(project_of(repository)), false);
            }
            if row["state"] == "failing" {
                statements.add(site, Subject::Fails, true);
            }
        }
    }
}

/// The versions of a tag at the sites.
pub fn add_tag_sites(statements: &mut Statements, response: &Value) {
    let tag = tag_of(response);
    for row in items(&response["sites"]) {
        let site = text(&row["site"]);
        add_presence(statements, site, &row["site_state"]);
        statements.add(site, Subject::Expects(tag.clone()), Claim::Value(text(&row["expected"]).to_owned()));
        if row["state"] != "offline" && row["state"] != "unknown" {
            statements.add(site, Subject::Serves(tag.clone()), row["state"] == "serving" && row["stored"] == true);
        } else if row["withdrawn"] == true {
            statements.add(site, Subject::Serves(tag.clone()), false);
        }
        if row["state"] == "failing" && row["overridden"] == true {
            statements.add(site, Subject::HasProblem, true);
        }
    }
    items(&response["overrides"]).iter().for_each(|it| add_override(statements, it));
}

/// A tag override.
pub fn add_override(statements: &mut Statements, item: &Value) {
    statements.add(FLEET, Subject::Overrides(format!("{} at {}", tag_of(item), text(&item["sites"]))), true);
}

/// The sites that hold an image.
pub fn add_holders(statements: &mut Statements, repository: &str, response: &Value) {
    let image = format!("{repository}@{}", text(&response["digest"]));
    for row in items(&response["sites"]) {
        let site = text(&row["site"]);
        statements.add(site, Subject::IsMember, true);
        statements.add(site, Subject::Stores(image.clone()), holding(&row["state"], &row["last_known"]));
    }
    for site in items(&response["complete"]) {
        statements.add(text(site), Subject::Stores(image.clone()), true);
    }
}

/// The explanation of `why stored`.
pub fn add_why_held(statements: &mut Statements, response: &Value) {
    for row in items(&response["sites"]) {
        let site = text(&row["site"]);
        statements.add(site, Subject::IsMember, true);
        statements.add(site, Subject::Stores(image_of(response)), holding(&row["held"], &row["last_known"]));
        statements.add(site, Subject::Wants(image_of(response)), row["wanted"] == true);
    }
}

/// The grid of images and sites.
pub fn add_matrix(statements: &mut Statements, matrix: &Value) {
    for image in items(&matrix["images"]) {
        for (column, cell) in items(&matrix["sites"]).iter().zip(items(&image["cells"])) {
            let site = text(&column["site"]);
            statements.add(site, Subject::IsMember, true);
            statements.add(site, Subject::Stores(image_of(image)), holding(&cell["held"], &cell["last_known"]));
            statements.add(site, Subject::Wants(image_of(image)), !items(&cell["wanted_by"]).is_empty());
        }
    }
}

/// The images that a site lacks. It has those of the tagged `images` that are not listed.
pub fn add_missing(statements: &mut Statements, response: &Value, images: &[String]) {
    let site = text(&response["site"]);
    for image in images {
        let row = items(&response["images"]).iter().find(|row| image_of(row) == *image);
        match row.map(|row| text(&row["state"])) {
            None => statements.add(site, Subject::Stores(image.clone()), true),
            Some("unknown") => statements.add(site, Subject::Stores(image.clone()), Claim::Unknown),
            Some("not_for_site") => statements.add(site, Subject::Carries(project_of(image)), false),
            Some(_) => statements.add(site, Subject::Stores(image.clone()), false),
        }
    }
}

/// The progress of policies that each belong to a project.
pub fn add_replication(statements: &mut Statements, response: &Value) {
    for policy in items(&response["policies"]) {
        let is_up_to_date = Subject::IsUpToDate(text(&policy["project"]).to_owned());
        for row in items(&policy["sites"]) {
            let site = text(&row["site"]);
            statements.add(site, Subject::IsMember, true);
            statements.add(site, Subject::HasPolicy, true);
            if row["state"] == "away" {
                statements.add(site, Subject::IsOnline, false);
            }
            if row["held"].as_u64() < row["wanted"].as_u64() {
                statements.add(site, Subject::LacksImages, true);
                statements.add(site, is_up_to_date.clone(), false);
            }
            if row["standing"] == "failing" || FAILURES.contains(&text(&row["state"])) {
                statements.add(site, Subject::Fails, true);
                statements.add(site, Subject::HasProblem, true);
            }
            match row["standing"].as_str() {
                Some("complete") => statements.add(site, is_up_to_date.clone(), true),
                Some("behind" | "failing") => statements.add(site, is_up_to_date.clone(), false),
                None if row["state"] == "complete" => statements.add(site, is_up_to_date.clone(), true),
                _ => {}
            }
        }
    }
}

/// The list of sites, in a mesh with these projects.
pub fn add_site_list(statements: &mut Statements, list: &Value, projects: &[&str]) {
    let members = Vec::from_iter(items(&list["sites"]).iter().filter(|row| row["state"] != "removed"));
    statements.add(FLEET, Subject::Size, Claim::Value(members.len().to_string()));
    for row in members {
        let site = text(&row["site"]);
        let replication = &row["replication"];
        add_presence(statements, site, &row["state"]);
        statements.add(site, Subject::Fails, replication["state"] == "failing");
        if let Some(missing) = replication["missing_images"].as_u64() {
            statements.add(site, Subject::LacksImages, missing > 0);
        }
        if replication["state"] == "none" {
            statements.add(site, Subject::HasPolicy, false);
        }
        for project in projects.iter().filter(|_| replication["state"] == "complete") {
            statements.add(site, Subject::IsUpToDate((*project).to_owned()), true);
        }
    }
}

/// The overview of the mesh, in which no site has a prefix among its projects.
pub fn add_mesh(statements: &mut Statements, mesh: &Value, projects: &[&str]) {
    for row in items(&mesh["sites"]).iter().filter(|row| row["standing"] != "ended") {
        let site = text(&row["site"]);
        statements.add(site, Subject::IsMember, true);
        if row["absence"]["unreported"] != true {
            statements.add(site, Subject::IsOnline, row["absence"].is_null());
        }
        for project in projects.iter().filter(|_| row["projects"].is_array()) {
            let carries = items(&row["projects"]).iter().any(|it| it == "*" || it == project);
            statements.add(site, Subject::Carries((*project).to_owned()), carries);
        }
    }
}

/// The problems that `viewer` lists, in a mesh of these sites.
pub fn add_problems(statements: &mut Statements, list: &Value, viewer: &str, sites: &[&str]) {
    let alarms = Vec::from_iter(items(&list["problems"]).iter().filter(|problem| problem["severity"] != "notice"));
    for site in sites {
        statements.add(site, Subject::HasProblem, alarms.iter().any(|problem| problem["site"] == *site));
    }
    for problem in alarms {
        let site = text(&problem["site"]);
        if problem["kind"] == "site_away" && !site.is_empty() {
            statements.add(site, Subject::IsMember, true);
            statements.add(site, Subject::IsOnline, false);
        } else if problem["kind"] == "upstream_unhealthy" && site == viewer {
            statements.add(site, Subject::Reaches(text(&problem["subject"]).to_owned()), false);
        }
    }
}

/// The plan of all policies.
pub fn add_plan(statements: &mut Statements, plan: &Value) {
    for row in items(&plan["sites"]).iter().filter(|row| row["images"] != 0) {
        let site = text(&row["site"]);
        statements.add(site, Subject::IsMember, true);
        statements.add(site, Subject::HasPolicy, true);
        if let Some(missing) = row["missing_images"].as_u64() {
            statements.add(site, Subject::LacksImages, missing > 0);
        }
    }
    for image in items(&plan["sample"]) {
        for site in items(&image["sites"]) {
            statements.add(text(site), Subject::Wants(image_of(image)), true);
        }
    }
}

/// The sites at which these digests are in use.
pub fn add_usage(statements: &mut Statements, usage: &Value, sites: &[&str], digests: &[&str]) {
    let has = |list: &Value, site: &str| items(list).iter().any(|it| it == site);
    for site in sites.iter().filter(|site| !has(&usage["unknown"], site)) {
        for digest in digests {
            statements.add(site, Subject::Uses((*digest).to_owned()), has(&usage["sites"][digest], site));
        }
    }
}

/// An upstream's `status`, or the flag `healthy` of its usage, at a site.
pub fn add_upstream(statements: &mut Statements, site: &str, upstream: &Value) {
    let is_healthy = upstream["healthy"].as_bool().or(upstream["status"].as_str().map(|status| status == "healthy"));
    let claim = is_healthy.map_or(Claim::Unknown, Claim::from);
    statements.add(site, Subject::Reaches(text(&upstream["name"]).to_owned()), claim);
}
