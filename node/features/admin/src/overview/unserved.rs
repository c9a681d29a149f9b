//! The problems of sites that do not serve what they are meant to. Pure.

use std::collections::BTreeMap;

use api_types::overview::ProblemKind::UnservedTags;
use api_types::overview::ProblemSeverity::Warning;
use api_types::sites::MeshOverview;
use content::ArtifactError;
use placement::Unserved;
use protocol::identity::NodeKey;
use site::some;

use super::problem::{Problem, counted};

/// The most tags in the cause of one problem.
const MAX_NAMED: usize = 5;

pub(super) fn problems(mesh: &MeshOverview, found: Result<BTreeMap<NodeKey, Unserved>, ArtifactError>) -> Vec<Problem> {
    let found = match found {
        Ok(found) => found,
        Err(error) => {
            let summary = "It is not known whether the sites serve their tags.";
            let problem = Problem::new(UnservedTags, Warning, summary, "Check this site's storage.");
            return vec![problem.because([error.to_string()])];
        }
    };
    let names = BTreeMap::from_iter(mesh.sites.iter().filter(|_| !found.is_empty()).map(|it| (&it.node, &it.site)));
    // A node that is in no mesh is not among the sites.
    found.iter().map(|(node, it)| problem(names.get(&node.to_string()).copied().unwrap_or(&mesh.site), it)).collect()
}

fn problem(site: &str, Unserved { tags, policies }: &Unserved) -> Problem {
    let place = if site.is_empty() { "This site" } else { site };
    let withdrawn = tags.iter().filter(|it| it.standing.withdrawn.is_some()).count();
    let (summary, advice) = if withdrawn > 0 {
        let summary = format!("{place} serves a withdrawn version of {}.", counted(withdrawn, "tag", "tags"));
        (summary, "It changes over once it has the rollback and its version. Check that it runs and reaches the mesh.")
    } else if tags.is_empty() {
        let summary = format!("{place} does not carry a project that a policy sends there.");
        (summary, "Add the project to the site, or take the site out of the policy.")
    } else {
        let summary = format!("{place} can't serve {}.", counted(tags.len(), "tag", "tags"));
        (summary, "Remove the cause, move the tag to another version, or end its override.")
    };
    let left_out = (!policies.is_empty())
        .then(|| format!("It was not invited for a project of: {}", some(policies.iter().map(String::as_str))));
    let problem = Problem::new(UnservedTags, Warning, summary, advice)
        .at(site)
        .because(left_out)
        .because(tags.iter().take(MAX_NAMED).map(|fault| format!("The tag {fault}")));
    match tags.first() {
        // Names of repositories and tags have no character that a shell reads.
        Some(fault) => problem.command(&format!("portolan tag sites {}:{}", fault.name, fault.tag)),
        None => problem.command("portolan replication policy status"),
    }
}
