//! Project settings under the names that Harbor's clients use, and their valid values.
//!
//! `public` and `sparse` are part of a project's settings; the rest are texts in its metadata. None of them refers to
//! an object by id, since a retention policy's id could belong to another project (CVE-2022-31670).

use std::sync::Arc;

use auth::policy::{AccessTarget, Permission, ProjectPermit, Resource, Verb, check_may_delete, recheck_permit, rights};
use model::{ACCEPTED, ModelError, ModelSnapshot, ModelTransaction, ProjectChange, ProxySettings};
use protocol::record::governed::Metadata;
use protocol::record::value::{ProjectSettings, TagMode};

use crate::Projects;

/// Whether anyone may pull.
pub const PUBLIC: &str = "public";
/// Whether a manifest may name content that is not here.
pub const SPARSE: &str = "sparse";
/// The site that alone commits tags; unset: every site does.
pub const TAG_HOME: &str = "tag_home";
/// The schedule of retention.
pub const RETENTION_SCHEDULE: &str = "retention_schedule";
/// The sites that do not block retention when they are unreachable.
pub const RETENTION_WITHOUT_SITES: &str = "retention_without_sites";
/// Whether a site serves a tag's last whole version while the newest can't be fetched. On unless `false`.
pub const TAG_FALLBACK: &str = "tag_fallback";
/// Whether a site fetches the layers that a client's pull left out. On unless `false`.
pub const COMPLETE_PULLS: &str = "complete_pulls";
/// The number of sites that must store an image before its push is acknowledged.
pub const PUSH_COPIES: &str = "push_copies";
/// The number of regions in which an image must be stored before its push is acknowledged.
pub const PUSH_REGIONS: &str = "push_regions";
/// Whether a mirror's request whose name begins with this proxy project names the project. Unset: only for Docker Hub.
pub const IN_PATH: &str = "proxy_cache_in_path";
/// The key of the ignored vulnerabilities, stored as JSON. It has its own route and is not a metadata name.
pub const ALLOWLIST: &str = "cve_allowlist";
/// The key of the id of the project's scanner. It is not a metadata name either.
pub const SCANNER: &str = "scanner_id";

/// The key that is set if no system administrator chose [`PUSH_COPIES`]. The copies then obey windows and budgets.
pub const PACED_COPIES: &str = "push_copies_paced";

/// The highest value of [`PUSH_COPIES`].
const MAX_COPIES: i32 = 8;

/// The valid values of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holds {
    Flag,
    Severity,
    Number,
    /// A count, or -1 for no limit.
    Count,
    /// A number of copies.
    Copies,
    /// A setting that only proxy projects have.
    OfProxy,
    /// The name of a site.
    Site,
    /// Names or labels of sites.
    Sites,
    /// A schedule.
    Schedule,
}

const NAMES: [(&str, Holds); 30] = [
    (PUSH_COPIES, Holds::Copies),
    (PUSH_REGIONS, Holds::Copies),
    (TAG_FALLBACK, Holds::Flag),
    (COMPLETE_PULLS, Holds::Flag),
    (IN_PATH, Holds::Flag),
    (RETENTION_SCHEDULE, Holds::Schedule),
    (RETENTION_WITHOUT_SITES, Holds::Sites),
    (PUBLIC, Holds::Flag),
    (SPARSE, Holds::Flag),
    (TAG_HOME, Holds::Site),
    ("enable_content_trust", Holds::Flag),
    ("enable_content_trust_cosign", Holds::Flag),
    ("auto_sbom_generation", Holds::Flag),
    ("prevent_vul", Holds::Flag),
    ("auto_scan", Holds::Flag),
    ("publish_verdicts", Holds::Flag),
    ("reuse_sys_cve_allowlist", Holds::Flag),
    ("proxy_cache_local_on_not_found", Holds::Flag),
    ("proxy_referrer_api", Holds::Flag),
    ("severity", Holds::Severity),
    ("proxy_speed_kb", Holds::Number),
    ("max_upstream_conn", Holds::Count),
    ("proxy_cache_filter_pattern", Holds::OfProxy),
    ("proxy_cache_filter_kind", Holds::OfProxy),
    ("proxy_cache_deny_pattern", Holds::OfProxy),
    ("proxy_cache_freshness", Holds::OfProxy),
    ("proxy_cache_immutable_tags", Holds::OfProxy),
    ("proxy_cache_platforms", Holds::OfProxy),
    ("proxy_cache_pins", Holds::OfProxy),
    ("proxy_cache_bytes", Holds::OfProxy),
];

/// The name of each setting, and whether it is true or false.
pub fn names() -> impl Iterator<Item = (&'static str, bool)> {
    NAMES.into_iter().map(|(name, holds)| (name, holds == Holds::Flag))
}

/// The number of sites that must store a pushed image: [`PUSH_COPIES`], and at least one for each of [`PUSH_REGIONS`].
#[must_use]
pub fn push_copies(settings: &ProjectSettings) -> usize {
    count(settings, PUSH_COPIES).max(push_regions(settings))
}

/// The value of [`PUSH_REGIONS`]; 1 if it is unset.
#[must_use]
pub fn push_regions(settings: &ProjectSettings) -> usize {
    count(settings, PUSH_REGIONS)
}

fn count(settings: &ProjectSettings, name: &str) -> usize {
    settings.metadata.get(name).and_then(|text| text.parse::<usize>().ok()).unwrap_or(1).max(1)
}

fn flag(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Validates `value` for `name` and returns it in its stored spelling.
///
/// # Errors
/// `ModelError::Invalid` for an unknown name or an invalid value.
pub fn normal(name: &str, value: &str) -> Result<String, ModelError> {
    let Some((_, holds)) = NAMES.iter().find(|(known, ..)| *known == name) else {
        return Err(ModelError::Invalid(format!("{name} is not a project setting")));
    };
    let number = || value.parse::<i32>().ok();
    let kept = match holds {
        Holds::Flag => flag(value).map(|flag| flag.to_string()),
        Holds::Severity => {
            let severity = value.to_ascii_lowercase();
            matches!(severity.as_str(), "none" | "low" | "medium" | "high" | "critical").then_some(severity)
        }
        Holds::Number => number().map(|number| number.to_string()),
        Holds::Count => number().filter(|number| *number > 0 || *number == -1).map(|number| number.to_string()),
        Holds::Copies => {
            let copies = number().filter(|copies| (1..=MAX_COPIES).contains(copies)).map(|copies| copies.to_string());
            return copies
                .ok_or_else(|| ModelError::Invalid(format!("{name} must be a number from 1 to {MAX_COPIES}")));
        }
        Holds::OfProxy => return ProxySettings::normal(name, value),
        Holds::Schedule => return crate::retention_schedule::normal_schedule(value),
        Holds::Sites => {
            let good = |c: char| c.is_ascii_alphanumeric() || "-_.:/=, ".contains(c);
            (value.len() <= 1024 && value.chars().all(good)).then(|| value.to_owned())
        }
        Holds::Site => {
            let good = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
            ((1..=63).contains(&value.len()) && value.chars().all(good)).then(|| value.to_owned())
        }
    };
    kept.ok_or_else(|| ModelError::Invalid(format!("{name} can't be {}", value.escape_default())))
}

/// Returns all settings that are set, by name.
#[must_use]
pub fn all(settings: &ProjectSettings) -> Metadata {
    let known = |(name, _): &(&String, &String)| NAMES.iter().any(|(known, ..)| known == name);
    let mut all: Metadata =
        settings.metadata.iter().filter(known).map(|(name, value)| (name.clone(), value.clone())).collect();
    all.insert(PUBLIC.to_owned(), settings.public.to_string());
    if settings.sparse {
        all.insert(SPARSE.to_owned(), settings.sparse.to_string());
    }
    if let TagMode::Home(site) = &settings.mode {
        all.insert(TAG_HOME.to_owned(), site.clone());
    }
    all
}

/// Two settings decide when retention deletes images, so changing them takes the rights to change retention and to delete.
fn check_retention_right(
    snapshot: &ModelSnapshot,
    permit: &ProjectPermit,
    change: &ProjectChange,
) -> Result<(), ModelError> {
    const NEEDED: Permission = Permission::new(Resource::TagRetention, Verb::Update);
    let project = snapshot.project(permit.name()).ok_or(ModelError::Absent("project"))?;
    let changed = change.metadata.iter().find(|(name, value)| {
        let old = project.settings.metadata.get(name).map_or("", String::as_str);
        [RETENTION_SCHEDULE, RETENTION_WITHOUT_SITES].contains(&name.as_str()) && value.as_deref().unwrap_or("") != old
    });
    match changed {
        Some((name, _)) if !rights::allows(snapshot, permit.holder(), NEEDED, AccessTarget::Project(permit.name())) => {
            Err(ModelError::Refused(format!("changing {name} also needs the permission {NEEDED}")))
        }
        Some(_) => check_may_delete(snapshot, permit),
        None => Ok(()),
    }
}

/// Adds [`PACED_COPIES`] to a change of the copies that a push needs. Forms send all settings, so an equal value changes
/// nothing.
fn with_pace(snapshot: &ModelSnapshot, permit: &ProjectPermit, change: &ProjectChange) -> ProjectChange {
    let mut change = change.clone();
    let [copies, regions] = [PUSH_COPIES, PUSH_REGIONS].map(|setting| {
        let old = snapshot.project(permit.name()).map_or(1, |it| count(&it.settings, setting));
        let new = change.metadata.iter().rfind(|(name, _)| name == setting);
        (old, new.map_or(old, |(_, value)| value.as_ref().and_then(|it| it.parse().ok()).unwrap_or(1)))
    });
    let new = copies.1.max(regions.1);
    if copies.0 != copies.1 || regions.0 != regions.1 {
        let is_paced = new > 1 && !rights::is_administrator(snapshot, permit.holder());
        change.metadata.push((PACED_COPIES.into(), is_paced.then(|| "true".into())));
    }
    change
}

/// Adds [`ACCEPTED`] to a system administrator's change of an ordinary account's project. The change shows that the
/// administrator knows of the project.
fn with_acceptance(snapshot: &ModelSnapshot, permit: &ProjectPermit, mut change: ProjectChange) -> ProjectChange {
    let project = snapshot.project(permit.name()).filter(|_| rights::is_administrator(snapshot, permit.holder()));
    if project.is_some_and(|project| snapshot.unaccepted_owner(project).is_some()) {
        change.metadata.push((ACCEPTED.into(), Some("true".into())));
    }
    change
}

impl Projects {
    /// Adds a setting that is not set yet.
    pub async fn add_metadata(
        &self,
        permit: &ProjectPermit,
        name: &str,
        value: &str,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let mut change = ProjectChange::default();
        add_change(&mut change, name, Some(value))?;
        self.check_home(&change)?;
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            let project = draft.snapshot.project(permit.name()).ok_or(ModelError::Absent("project"))?;
            if all(&project.settings).contains_key(name) {
                return Err(ModelError::Exists(name.to_owned()));
            }
            check_retention_right(draft.snapshot, permit, &change)?;
            let change = with_acceptance(draft.snapshot, permit, with_pace(draft.snapshot, permit, &change));
            draft.change_project(permit.name(), &change)
        };
        self.model.change(&act, decide).await
    }

    /// Changes a project's settings.
    pub async fn change_project(
        &self,
        permit: &ProjectPermit,
        change: ProjectChange,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        self.check_home(&change)?;
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            check_retention_right(draft.snapshot, permit, &change)?;
            let change = with_acceptance(draft.snapshot, permit, with_pace(draft.snapshot, permit, &change));
            draft.change_project(permit.name(), &change)
        };
        self.model.change(&act, decide).await
    }

    /// Rejects a home that is not a site, which would block all pushes.
    fn check_home(&self, change: &ProjectChange) -> Result<(), ModelError> {
        match &change.mode {
            Some(TagMode::Home(site)) if *site != self.site.name() && self.site.node_let_in(site).is_none() => {
                Err(ModelError::Invalid(format!("tag_home: no site is called {site}")))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Adds a change that sets `name`, or unsets it with `None`.
///
/// # Errors
/// As [`normal`].
pub fn add_change(change: &mut ProjectChange, name: &str, value: Option<&str>) -> Result<(), ModelError> {
    let kept = value.map(|value| normal(name, value)).transpose()?;
    match name {
        PUBLIC => change.public = Some(kept.is_some_and(|kept| kept == "true")),
        TAG_HOME => change.mode = Some(kept.map_or(TagMode::Converge, TagMode::Home)),
        SPARSE => change.sparse = Some(kept.is_some_and(|kept| kept == "true")),
        _ if NAMES.iter().any(|(known, ..)| *known == name) => change.metadata.push((name.to_owned(), kept)),
        // Unsets nothing: keys that are not metadata names can't be changed this way.
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_are_kept_in_one_spelling() {
        for (name, value, kept) in [
            ("public", "T", "true"),
            ("prevent_vul", "1", "true"),
            ("auto_scan", "False", "false"),
            ("severity", "High", "high"),
            ("proxy_speed_kb", "-1", "-1"),
            ("max_upstream_conn", "0010", "10"),
        ] {
            assert_eq!(normal(name, value).unwrap(), kept, "{name}");
        }
    }

    #[test]
    fn what_is_no_setting_is_refused() {
        for (name, value) in [
            ("public", "perhaps"),
            ("severity", "dreadful"),
            ("severity", "unknown"),
            ("max_upstream_conn", "0"),
            ("proxy_speed_kb", "2147483648"),
            ("proxy_cache_filter_pattern", "[a-z"),
            ("proxy_upstreams", "1"),
            ("push_copies", "0"),
            ("push_copies", "9"),
            ("bananas", "5"),
            ("owner", "eve"),
        ] {
            assert!(matches!(normal(name, value), Err(ModelError::Invalid(_))), "{name}={value}");
        }
    }

    /// A non-default value for each setting of proxy projects.
    const SET: [(&str, &str); 12] = [
        ("proxy_cache_local_on_not_found", "true"),
        ("proxy_referrer_api", "false"),
        ("proxy_speed_kb", "80"),
        ("max_upstream_conn", "3"),
        ("proxy_cache_filter_pattern", "b"),
        ("proxy_cache_filter_kind", "regex"),
        ("proxy_cache_deny_pattern", "b"),
        ("proxy_cache_freshness", "pinned"),
        ("proxy_cache_immutable_tags", "v*"),
        ("proxy_cache_platforms", "linux/amd64"),
        ("proxy_cache_pins", "b:v1"),
        ("proxy_cache_bytes", "1GiB"),
    ];

    /// Read by pushes, pulls, retention, gates and scanning, whose tests switch them.
    const TESTED_ELSEWHERE: [&str; 15] = [
        PUSH_COPIES,
        PUSH_REGIONS,
        IN_PATH,
        TAG_FALLBACK,
        COMPLETE_PULLS,
        RETENTION_SCHEDULE,
        RETENTION_WITHOUT_SITES,
        "enable_content_trust",
        "enable_content_trust_cosign",
        "prevent_vul",
        "severity",
        "reuse_sys_cve_allowlist",
        "auto_scan",
        "auto_sbom_generation",
        "publish_verdicts",
    ];

    #[test]
    fn each_name_has_a_reader() {
        for (name, _) in NAMES.into_iter().filter(|(name, _)| !TESTED_ELSEWHERE.contains(name)) {
            let mut settings = ProjectSettings::new(protocol::Timestamp(1), false, false);
            if [PUBLIC, SPARSE, TAG_HOME].contains(&name) {
                let mut change = ProjectChange::default();
                add_change(&mut change, name, Some("true")).unwrap();
                assert!(change.metadata.is_empty(), "{name} is part of the settings themselves");
                continue;
            }
            let (_, value) = SET.iter().find(|(known, _)| *known == name).expect("a value, and who reads it");
            settings.metadata.insert(model::UPSTREAMS.into(), "1".into());
            settings.metadata.insert("proxy_cache_filter_pattern".into(), "a".into());
            let before = ProxySettings::of(&settings);
            settings.metadata.insert(name.into(), normal(name, value).unwrap());
            assert_ne!(ProxySettings::of(&settings), before, "{name} changes nothing");
        }
    }

    #[test]
    fn cve_2022_31670_the_id_of_a_retention_policy_is_not_a_clients_to_set() {
        assert!(normal("retention_id", "7").is_err());
        assert!(add_change(&mut ProjectChange::default(), "retention_id", Some("7")).is_err());
    }

    #[test]
    fn every_name_of_proxies_can_be_set() {
        for name in model::OF_PROXIES {
            assert!(NAMES.contains(&(name, Holds::OfProxy)), "{name}");
        }
    }

    #[test]
    fn what_is_kept_beside_the_names_is_neither_shown_nor_changed_by_them() {
        let mut settings = ProjectSettings::new(protocol::Timestamp(1), false, false);
        settings.metadata.insert(ALLOWLIST.to_owned(), "{}".to_owned());
        assert_eq!(all(&settings), Metadata::from([("public".to_owned(), "false".to_owned())]));
        let mut change = ProjectChange::default();
        add_change(&mut change, ALLOWLIST, None).unwrap();
        assert!(change.metadata.is_empty() && add_change(&mut change, ALLOWLIST, Some("{}")).is_err());
    }

    proptest! {
        #[test]
        fn what_is_kept_is_kept_as_it_is(name in 0..NAMES.len(), value in ".{0,12}") {
            let name = NAMES[name].0;
            if let Ok(kept) = normal(name, &value) {
                prop_assert_eq!(normal(name, &kept).unwrap(), kept);
            }
        }
    }
}
