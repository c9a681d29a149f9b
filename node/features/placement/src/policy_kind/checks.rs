//! The rules that a replication policy must meet to be saved.

use std::collections::BTreeSet;

use model::{ModelError, TextRules, cache_policy};
use protocol::placement::PlacementRule;
use protocol::record::governed::{PlacementMode, PlacementPolicy};
use resources::{ItemContext, check_short_name, invalid};

use crate::sync::cached::cached_tags;
use crate::sync::windows::Windows;

/// Most entries of one list, and of the list of sites.
const MAX_LISTED: usize = 128;
const MAX_SITES: usize = 256;

/// Most bytes of all lists together, so that the policy fits a record.
const MAX_TEXT: usize = 32 << 10;

/// Most bytes and most wildcards of one entry.
const MAX_ENTRY: usize = 255;
const MAX_WILDCARDS: usize = 8;

const MAX_PRIORITY: i32 = 1000;
const MAX_COPIES: u32 = 1000;

/// The lowest rate and the lowest budget. A lower number is a forgotten unit.
const MIN_BYTES: u64 = 1000;

/// A list of a policy, and the format of its entries.
struct ListRule<'a> {
    field: &'static str,
    entries: &'a BTreeSet<String>,
    is_good: fn(&str) -> bool,
    form: &'static str,
}

fn is_made_of(text: &str, others: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

fn is_lower_case(text: &str) -> bool {
    !text.contains(|c: char| c.is_ascii_uppercase())
}

fn is_platform(text: &str) -> bool {
    let parts: Vec<_> = text.split('/').collect();
    // Names from `uname`, which no index uses.
    let is_uname = |part: &str| ["x86_64", "aarch64", "armhf", "armv7l", "i386", "x64"].contains(&part);
    (2..=3).contains(&parts.len())
        && parts.iter().all(|part| !part.is_empty() && is_made_of(part, ".") && !is_uname(&part.to_ascii_lowercase()))
}

fn lists(policy: &PlacementPolicy) -> [ListRule<'_>; 10] {
    let rule = |field, entries, is_good, form| ListRule { field, entries, is_good, form };
    let tag_form = "a tag or a pattern of tags, such as release-*";
    [
        rule(
            "projects",
            &policy.projects,
            (|text| is_made_of(text, "._-*") && is_lower_case(text)) as fn(&str) -> bool,
            "a project or a pattern of projects in lower case, such as shop-*",
        ),
        rule(
            "repositories",
            &policy.repositories,
            |text| is_made_of(text, "._-/*") && is_lower_case(text) && !text.split('/').any(str::is_empty),
            "a repository or a pattern of them in lower case, without project and tag, such as web/**",
        ),
        rule("tags", &policy.tags, |text| is_made_of(text, "._-*"), tag_form),
        rule("except_tags", &policy.except_tags, |text| is_made_of(text, "._-*"), tag_form),
        rule("labels", &policy.labels, |_| true, "the name of a label"),
        rule(
            "media_types",
            &policy.media_types,
            |text| is_made_of(text, "._-+/*") && (text.contains('/') || text.contains("**")),
            "a media type or a pattern of one, such as application/vnd.cncf.helm.* or **helm**",
        ),
        rule(
            "platforms",
            &policy.platforms,
            is_platform,
            "OS/ARCHITECTURE[/VARIANT] as an index names it, such as linux/amd64, linux/arm64 or linux/arm/v7",
        ),
        rule(
            "sites",
            &policy.sites,
            |text| !text.contains(','),
            "one selector, such as hq or region=eu&tier=edge, where & means that both must apply",
        ),
        rule(
            "allowed_regions",
            &policy.allowed_regions,
            |text| !text.contains(['*', ',', '=']),
            "one value of the sites' label region, such as eu, without wildcards",
        ),
        rule("windows", &policy.windows, |_| true, "a window"),
    ]
}

fn check_list(ListRule { field, entries, is_good, form }: &ListRule<'_>) -> Result<(), ModelError> {
    let most = if *field == "sites" { MAX_SITES } else { MAX_LISTED };
    if entries.len() > most {
        return Err(invalid(format!("{field} may have at most {most} entries, not {}: use patterns", entries.len())));
    }
    for entry in *entries {
        TextRules::name(field, MAX_ENTRY).check(entry)?;
        if !is_good(entry) {
            let hint = if entry.contains(',') { ". Give several as a list, or repeat the flag" } else { "" };
            return Err(invalid(format!("{field}: {entry:?} must be {form}{hint}")));
        }
        if entry.matches('*').count() > MAX_WILDCARDS {
            return Err(invalid(format!("{field}: {entry:?} may have at most {MAX_WILDCARDS} wildcards")));
        }
    }
    Ok(())
}

/// The rule that the numbers and the mode of a policy break, if any.
fn broken_rule(policy: &PlacementPolicy) -> Option<String> {
    let is_scheduled = policy.mode == PlacementMode::Scheduled;
    let is_too_low = |bytes: u64| (1..MIN_BYTES).contains(&bytes);
    Some(if !(0..=MAX_PRIORITY).contains(&policy.priority) {
        format!("priority must be from 0 to {MAX_PRIORITY}, not {}", policy.priority)
    } else if policy.min_copies > MAX_COPIES {
        format!("min_copies may be {MAX_COPIES} at most; 0 places an image at all selected sites")
    } else if is_too_low(policy.rate) {
        format!("a rate of {} bytes a second is below 1kB/s: add a unit, such as 5MB/s", policy.rate)
    } else if is_too_low(policy.monthly_bytes) {
        format!("monthly_bytes of {} bytes is below 1kB: add a unit, such as 50GB", policy.monthly_bytes)
    } else if policy.min_copies > 0 && (policy.pulled_within > 0 || policy.mode == PlacementMode::OnPull) {
        "min_copies can't be combined with pulled_within or the mode on-pull, because no site knows what was pulled at \
         the others: use two policies"
            .to_owned()
    } else if is_scheduled && policy.schedule.is_empty() {
        "the mode scheduled needs a schedule, such as \"0 2 * * *\" for every night at two".to_owned()
    } else if !is_scheduled && !policy.schedule.is_empty() {
        "a schedule needs the mode scheduled. To limit the hours of another mode, use windows".to_owned()
    } else {
        return None;
    })
}

/// Checks a policy by itself.
pub fn check_policy(policy: &PlacementPolicy) -> Result<(), ModelError> {
    check_short_name("a policy's name", &policy.name)?;
    TextRules::text("a description", 1024).check(&policy.description)?;
    for (what, text) in
        [("versions", &policy.versions), ("schedule", &policy.schedule), ("time_zone", &policy.time_zone)]
    {
        TextRules { may_be_empty: true, ..TextRules::name(what, MAX_ENTRY) }.check(text)?;
    }
    let lists = lists(policy);
    lists.iter().try_for_each(check_list)?;
    if lists.iter().flat_map(|list| list.entries).map(String::len).sum::<usize>() > MAX_TEXT {
        return Err(invalid(format!("the lists of a policy may have {MAX_TEXT} bytes together: split the policy")));
    }
    PlacementRule::parse(policy).map_err(|error| invalid(error.to_string()))?;
    broken_rule(policy).map_or_else(|| Windows::parse(policy).map(drop), Err).map_err(invalid)
}

/// Checks a policy against the project that it is in, or the projects that it names.
pub(super) fn check_place(
    context: &ItemContext<'_>,
    old: Option<&PlacementPolicy>,
    new: &PlacementPolicy,
) -> Result<(), ModelError> {
    if let Some(project) = context.scope.and_then(|scope| context.snapshot.project_of(&scope)) {
        if project.proxied.is_some() {
            cache_policy::check(new).map_err(invalid)?;
            if cached_tags(project, new).len() < cache_policy::images(new).count() {
                return Err(invalid("a repository or a tag of the policy is not a valid name"));
            }
        }
        if !new.projects.is_empty() {
            return Err(invalid("projects is only for mesh-wide policies: this one applies to its own project"));
        }
    }
    let added = new.projects.iter().filter(|name| old.is_none_or(|old| !old.projects.contains(*name)));
    for project in added.filter_map(|name| context.snapshot.project(&name.parse().ok()?)) {
        let name = &project.name;
        if project.proxied.is_some() {
            return Err(invalid(format!(
                "{name} is a proxy cache, which no mesh-wide policy covers: create it in the project"
            )));
        }
        if !project.settings.public {
            return Err(invalid(format!(
                "{name} is private, and every site and account can read a mesh-wide policy. Create it in the project: \
                 `portolan replication policy create --project {name} …`"
            )));
        }
    }
    Ok(())
}
