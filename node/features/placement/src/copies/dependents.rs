//! The settings and the work that depend on a departing site, apart from its images.

use api_types::webhooks::RegistryEventType;
use model::{ModelSnapshot, StoredItem};
use protocol::identity::NodeKey;
use protocol::placement::named_sites;
use protocol::record::governed::{PullGate, ReplicationRule, ScannerAdapter, TagOverride, Webhook};
use protocol::record::value::TagMode;
use protocol::roster::Roster as _;

use crate::Placement;

/// The most sentences of a report.
const MAX_LISTED: usize = 50;

fn assigned<T: StoredItem>(items: Vec<T>, (kind, of): (&str, &str), is_there: impl Fn(&T) -> bool) -> Vec<String> {
    let sentence = |item: &T| format!("the {kind} {}{of} names the site: give it another", item.name());
    items.iter().filter(|item| is_there(item)).map(sentence).collect()
}

/// The effect on a webhook that names no single sender, and so relies on the node that created it.
fn without_creator(hook: &Webhook, of: &str) -> Option<String> {
    let name = &hook.name;
    let has_problems = RegistryEventType::any_of_problems(&hook.event_types);
    match hook.site.as_str() {
        "" => Some(format!(
            "the webhook {name}{of} is sent by the site, which created it: give it another with --sent-by"
        )),
        "*" if has_problems => Some(format!(
            "the webhook {name}{of} gets the mesh's problems from the site, which created it: create it again at another"
        )),
        _ => None,
    }
}

impl Placement {
    /// One sentence for each, with its effect.
    pub(super) fn dependents_of(&self, node: NodeKey) -> Vec<String> {
        let (site, roster) = (self.site.name_of(&node), self.site.records().present());
        let unmetered = Vec::from_iter(
            roster.keys().iter().filter(|key| **key != node && roster.place(key).is_some_and(|it| !it.is_metered)),
        );
        let key = node.to_string();
        let list = |snapshot: &ModelSnapshot| {
            let mut found =
                assigned(ReplicationRule::all(snapshot, None), ("replication rule", ""), |it| it.site == site);
            found.extend(assigned(ScannerAdapter::all(snapshot, None), ("scanner", ""), |it| it.site == site));
            for project in snapshot.projects().map(Some).chain([None]) {
                let (scope, of) =
                    (project.map(|it| it.scope), project.map(|it| format!(" of {}", it.name)).unwrap_or_default());
                found.extend(assigned(PullGate::all(snapshot, scope), ("gate", &of), |it| {
                    it.scanned_at.contains(&site)
                }));
                found.extend(assigned(Webhook::all(snapshot, scope), ("webhook", &of), |it| it.site == site));
                let created = Webhook::all(snapshot, scope).into_iter().filter(|it| it.origin == key);
                found.extend(created.filter_map(|it| without_creator(&it, &of)));
                let Some(project) = project else { continue };
                if matches!(&project.settings.mode, TagMode::Home(home) if *home == site) {
                    found.push(format!("{site} is the tag_home{of}: without it, pushes of tags fail"));
                }
                let is_meant = |(name, bound): (&str, Option<NodeKey>)| bound.map_or(name == site, |it| it == node);
                let overrides =
                    TagOverride::all(snapshot, scope).into_iter().filter(|it| named_sites(it).any(is_meant));
                found.extend(overrides.map(|it| {
                    let kind = if it.hold { "hold" } else { "canary" };
                    let tag = format!("{}/{}:{}", project.name, it.repository, it.tag);
                    format!("the {kind} of {tag} ends for {site}: a new machine of that name does not get it")
                }));
                let copies = projects::push_copies(&project.settings);
                let left = unmetered.iter().filter(|key| roster.may_hold(key, &project.scope)).take(copies).count();
                if copies > 1 && left < copies && roster.may_hold(&node, &project.scope) {
                    found.push(format!(
                        "push_copies{of} is {copies}, and the unmetered sites left are {left}: pushes there fail"
                    ));
                }
                let pending = snapshot.security().held_tags(&project.scope).filter(|(_, held)| held.site == site);
                found.extend(pending.map(|((name, tag), _)| {
                    format!("the tag {name}:{tag} is pending at {site}: an authority takes it over")
                }));
            }
            found
        };
        let filled = self.cache.first_filled().into_iter().filter(|_| node == roster.me());
        let mut found = Vec::from_iter(filled.map(|(name, digest)| {
            format!(
                "cached images such as {name}@{digest} came from a file, and are not handed over: import it elsewhere"
            )
        }));
        found.extend(self.model.read(list));
        let more = found.split_off(found.len().min(MAX_LISTED)).len();
        found.extend((more > 0).then(|| format!("and {more} more")));
        found
    }
}
