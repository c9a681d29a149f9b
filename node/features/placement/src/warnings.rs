//! Warnings about likely mistakes in a plan. They are collected for one request.

use std::collections::{BTreeMap, BTreeSet};

use api_types::placement::{PlannedSite, PolicyPlan};
use content::PlacementView;
use model::{ModelSnapshot, ProjectEntry, StoredItem};
use protocol::RepositoryName;
use protocol::pattern::matches;
use protocol::placement::{PlacedImage, PlacedSite, PlacementRule, Residency};
use protocol::record::ScopeId;
use protocol::record::governed::{Label, PlacementPolicy};
use resources::show_size;
use site::{SiteFilter, some};
use storage::error::InternalError;

use crate::Placement;

/// Most warnings of one plan.
const MAX_WARNINGS: usize = 100;

#[derive(Clone, Debug, Default)]
pub(super) struct PlanWarnings {
    sentences: Vec<String>,
    /// For each policy that places an image, the projects of those images.
    selected: BTreeMap<u32, BTreeMap<ScopeId, ProjectEntry>>,
    /// For each site outside the allowed regions, the repositories to which it pushed.
    pushed_outside: BTreeMap<String, BTreeSet<String>>,
    /// For each such site, the confined bytes that it stores; `None` if it has not told.
    stored_outside: BTreeMap<String, Option<u64>>,
    /// The repositories whose policies allow no region in common.
    nowhere: BTreeSet<String>,
    /// The images that lack a platform, by policy and warning.
    unmatched: BTreeMap<(String, String), Vec<String>>,
}

fn names<'a>(sites: impl Iterator<Item = &'a PlacedSite>) -> String {
    some(sites.map(|site| site.name.as_str()))
}

/// The warning about sites that a rule selects and that do not carry a project.
pub(super) fn uninvited_sites(view: &PlacementView, rule: &PlacementRule, project: &ProjectEntry) -> Option<String> {
    let (invited, name) = (BTreeSet::from_iter(view.sites_for(project).map(|site| site.key)), &project.name);
    let others = names(view.sites().iter().filter(|site| rule.selects_site(site) && !invited.contains(&site.key)));
    (!rule.policy().sites.is_empty() && !others.is_empty()).then(|| {
        format!(
            "sites that were not invited for {name} get nothing of it: {others}. Add it with portolan mesh edit SITE \
             --add-project {name}"
        )
    })
}

/// Returns warnings about names in a policy that do not exist or should not be used.
fn unknown_names(snapshot: &ModelSnapshot, project: Option<&ProjectEntry>, policy: &PlacementPolicy) -> Vec<String> {
    let mut found = Vec::new();
    for pattern in &policy.projects {
        let mut matching =
            snapshot.projects().filter(|one| one.proxied.is_none() && matches(pattern, one.name.as_str()));
        match matching.next() {
            None => found.push(format!("no project matches {pattern:?}; proxy caches do not count")),
            Some(one) if one.name.as_str() == pattern && !one.settings.public => found.push(format!(
                "it names the private project {pattern}, and every site and account can read it: move it into the project"
            )),
            Some(_) => {}
        }
    }
    if !policy.labels.is_empty() {
        let projects = snapshot.projects().filter(|one| project.is_none_or(|own| own.scope == one.scope));
        let scopes = projects.map(|one| Some(one.scope)).chain([None]);
        let known: BTreeSet<_> = scopes.flat_map(|scope| Label::all(snapshot, scope)).map(|label| label.name).collect();
        found.extend(policy.labels.difference(&known).map(|label| format!("there is no label {label:?}")));
    }
    found
}

/// Returns a warning if selectors of a policy match no site.
pub(super) fn unmatched_selectors(sites: &[PlacedSite], policy: &PlacementPolicy) -> Option<String> {
    let matches = |filter: SiteFilter| sites.iter().any(|site| filter.selects(&site.name, &site.labels));
    let unmatched = policy.sites.iter().filter(|selector| !SiteFilter::parse(selector).is_ok_and(matches));
    let unmatched: Vec<_> = unmatched.map(|selector| format!("{selector:?}")).collect();
    (!unmatched.is_empty()).then(|| format!("no site matches {}", some(unmatched.iter().map(String::as_str))))
}

/// Returns warnings about the sites and regions of a rule.
fn about_sites(sites: &[PlacedSite], rule: &PlacementRule) -> Vec<String> {
    let (policy, mut found) = (rule.policy(), Vec::new());
    found.extend(unmatched_selectors(sites, policy));
    let allowed = &policy.allowed_regions;
    for region in allowed.iter().filter(|region| !sites.iter().any(|site| site.region() == *region)) {
        found.push(format!("no site has the label region={region}"));
    }
    let is_allowed = |site: &&PlacedSite| allowed.is_empty() || allowed.contains(site.region());
    let unlabelled = names(sites.iter().filter(|site| site.region().is_empty() && !is_allowed(site)));
    if !unlabelled.is_empty() {
        found.push(format!("sites without the label region can't fetch its repositories: {unlabelled}"));
    }
    let excluded = names(sites.iter().filter(|site| rule.selects_site(site) && !is_allowed(site)));
    if !policy.sites.is_empty() && !excluded.is_empty() {
        found.push(format!("selected sites outside its allowed regions get nothing: {excluded}"));
    }
    let mut regions = BTreeMap::<&str, u32>::new();
    for site in sites.iter().filter(is_allowed).filter(|site| rule.selects_site(site)) {
        *regions.entry(site.region()).or_default() += 1;
    }
    for (region, count) in regions.into_iter().filter(|(_, count)| *count < policy.min_copies) {
        let place = if region.is_empty() { "without a region".to_owned() } else { format!("in the region {region}") };
        found.push(format!("min_copies is {}, but the number of its sites {place} is {count}", policy.min_copies));
    }
    found
}

impl PlanWarnings {
    pub(super) fn add(&mut self, sentence: String) {
        self.sentences.push(sentence);
    }

    /// Records that a rule places an image of a project.
    pub(super) fn record_selected(&mut self, rule: &PlacementRule, project: &ProjectEntry) {
        self.selected.entry(rule.policy().id).or_default().entry(project.scope).or_insert_with(|| project.clone());
    }

    /// Adds to the bytes that a site stores outside their regions.
    pub(super) fn record_outside(&mut self, site: &str, bytes: Option<u64>) {
        let sum = self.stored_outside.entry(site.to_owned()).or_insert(Some(0));
        *sum = sum.zip(bytes).map(|(sum, more)| sum.saturating_add(more));
    }

    pub(super) fn is_unknown_outside(&self, site: &str) -> bool {
        self.stored_outside.get(site) == Some(&None)
    }

    /// Records an image whose index lacks a platform of the rule.
    pub(super) fn record_missing_platform(
        &mut self,
        rule: &PlacementRule,
        name: &RepositoryName,
        image: &PlacedImage,
        warning: &str,
    ) {
        let image =
            image.tags.first().map_or_else(|| format!("{name}@{}", image.digest), |tag| format!("{name}:{tag}"));
        self.unmatched.entry((rule.policy().name.clone(), warning.to_owned())).or_default().push(image);
    }

    /// Finds images of a repository that were pushed outside its allowed regions.
    pub(super) async fn check_pushes(
        &mut self,
        placement: &Placement,
        view: &PlacementView,
        (scope, name): (ScopeId, &RepositoryName),
        residency: &Residency<'_>,
        images: &[PlacedImage],
    ) -> Result<(), InternalError> {
        let Some(regions) = residency.regions() else { return Ok(()) };
        if regions.is_empty() {
            self.nowhere.insert(name.to_string());
        }
        let mut authors = BTreeSet::new();
        for image in images {
            authors.extend(placement.pushed_by((scope, name), &image.digest)?);
            tokio::task::coop::consume_budget().await;
        }
        for site in authors.iter().filter_map(|key| view.site(key)).filter(|site| !regions.contains(site.region())) {
            self.pushed_outside.entry(site.name.clone()).or_default().insert(name.to_string());
        }
        Ok(())
    }

    /// Checks a rule after the search. `project` is the one that it is stored in.
    pub(super) fn check_rule(
        &mut self,
        placement: &Placement,
        view: &PlacementView,
        project: Option<&ProjectEntry>,
        rule: &PlacementRule,
        is_truncated: bool,
    ) {
        let policy = rule.policy();
        let mut found = placement.model.read(|snapshot| unknown_names(snapshot, project, policy));
        found.extend(about_sites(view.sites(), rule));
        let projects = self.selected.remove(&policy.id).unwrap_or_default();
        if policy.unreadable {
            found.push("this version of Portolan can't read it, so this site fetches nothing for it".to_owned());
        } else if policy.disabled {
            found.push("it is disabled, and left out of this plan".to_owned());
        } else if project.is_some_and(|project| project.proxied.is_some()) {
            found.push("the upstream was not asked, so only manifests that are cached here are counted".to_owned());
        } else if projects.is_empty() && !is_truncated {
            found.push("no image matches this policy".to_owned());
        }
        let covered = projects.values().chain(project.filter(|_| projects.is_empty()));
        found.extend(covered.filter_map(|project| uninvited_sites(view, rule, project)));
        self.sentences.extend(found.into_iter().map(|sentence| format!("{}: {sentence}", policy.name)));
    }

    /// Compares what the sites have to fetch for a policy with its budget.
    pub(super) fn check_budget(&mut self, policy: &PlacementPolicy, sites: &[PlannedSite]) {
        let is_over = |site: &&PlannedSite| site.missing_bytes.is_some_and(|bytes| bytes > policy.monthly_bytes);
        let over = some(sites.iter().filter(is_over).map(|site| site.site.as_str()));
        if policy.monthly_bytes > 0 && !over.is_empty() {
            let (name, budget) = (&policy.name, show_size(policy.monthly_bytes));
            self.add(format!("{name}: more than its budget of {budget} a month has to move to {over}"));
        }
    }

    /// All warnings, those about the whole plan first. `estimated` is the number of images of unknown platforms.
    pub(super) fn finish(self, plan: &PolicyPlan, estimated: usize, offline: bool) -> Vec<String> {
        let silent = some(plan.sites.iter().filter(|site| site.missing_bytes.is_none()).map(|site| site.site.as_str()));
        let nowhere = some(self.nowhere.iter().map(String::as_str));
        let general = [
            plan.truncated
                .then(|| "there are too many images for one request: the figures cover only a part".to_owned()),
            (!nowhere.is_empty())
                .then(|| format!("the policies of {nowhere} allow no region in common, so no site can fetch them")),
            (!silent.is_empty() && !offline).then(|| format!("it is not known what these sites store: {silent}")),
            (estimated > 0).then(|| {
                format!("images counted with all their platforms, because this site lacks their index: {estimated}")
            }),
        ];
        let external = self.pushed_outside.iter().map(|(site, repositories)| {
            let repositories = some(repositories.iter().map(String::as_str));
            format!("{site} is outside the allowed regions, and images of {repositories} were pushed there")
        });
        let unmatched = self.unmatched.iter().map(|((policy, warning), images)| {
            format!("{policy}: {warning} in {}", some(images.iter().map(String::as_str)))
        });
        let stored = self.stored_outside.iter().filter_map(|(site, bytes)| {
            let size = base::typed_size::rounded_size(bytes.filter(|bytes| *bytes > 0)?);
            let remedy = format!("portolan job run relocate --wait --site {site}");
            Some(format!(
                "{site} is outside the allowed regions, and stores {size} of these images. To move them: {remedy}"
            ))
        });
        let untold = some(self.stored_outside.iter().filter(|(_, it)| it.is_none()).map(|(site, _)| site.as_str()));
        let untold = (!untold.is_empty())
            .then(|| format!("it is not known what these sites outside the allowed regions store: {untold}"));
        let mut all: Vec<_> =
            general.into_iter().flatten().chain(stored).chain(untold).chain(external).chain(unmatched).collect();
        all.extend(self.sentences);
        let more = all.len().saturating_sub(MAX_WARNINGS);
        all.truncate(MAX_WARNINGS);
        all.extend((more > 0).then(|| format!("{more} more warnings are left out: plan one policy at a time")));
        all
    }
}
