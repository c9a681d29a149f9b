//! The fields by which retention rules and immutability rules select tags, and their checks.

use std::collections::BTreeSet;

use model::{ModelError, ModelSnapshot};
use protocol::doublestar::Doublestar;
use protocol::record::ScopeId;
use protocol::record::governed::TagSelection;
use protocol::selection::TagSelector;

use crate::spec::FieldInput::{Set, Switch, Text};
use crate::spec::FieldSpec;
use crate::{check_can_match, invalid};

/// The most patterns of a rule, with those that braces give, and the most bytes of them all. Tag writes evaluate them.
const MAX_PATTERNS: usize = 256;
const MAX_BYTES: usize = 4096;
/// The most characters in the patterns of all rules of one kind in a project, with their braces expanded.
const MAX_EXPANDED: usize = 8192;

/// The repositories that a rule covers.
pub const REPOSITORIES: FieldSpec =
    FieldSpec::new("repositories", Set("PATTERN"), "Repositories, without the project: app, 'team/**'. Default: all")
        .flag("repository");
/// The repositories that it leaves out.
pub const EXCEPT_REPOSITORIES: FieldSpec =
    FieldSpec::new("except_repositories", Set("PATTERN"), "Repositories to leave out").flag("except-repository");
/// The tags that it covers.
pub const TAGS: FieldSpec =
    FieldSpec::new("tags", Set("PATTERN"), "Tags: 'v*', '{main,dev}-*'. Default: all").flag("tag");
/// The tags that it leaves out.
pub const EXCEPT_TAGS: FieldSpec =
    FieldSpec::new("except_tags", Set("PATTERN"), "Tags to leave out").flag("except-tag");
/// The range of versions that it covers.
pub const VERSIONS: FieldSpec = FieldSpec::new(
    "versions",
    Text("RANGE"),
    "Only tags that are versions in this range: '>=1.2 <2', or '*'; not 1.2.3-rc1 or 1.2.3-alpine",
);
/// The switch that suspends it.
pub const DISABLED: FieldSpec = FieldSpec::new("disabled", Switch, "Switch the rule off");

/// Sets a set if the request has one. An empty text stands for no member, so that a flag can empty the set.
pub fn assign_set(field: &mut BTreeSet<String>, requested: &Option<Vec<String>>) {
    if let Some(texts) = requested {
        *field = texts.iter().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty()).collect();
    }
}

fn patterns(selection: &TagSelection) -> impl Iterator<Item = &String> {
    let TagSelection { repositories, except_repositories, tags, except_tags, versions: _ } = selection;
    [repositories, except_repositories, tags, except_tags].into_iter().flatten()
}

/// Refuses a selection that can't be parsed, is too large, or can never match.
pub fn check(selection: &TagSelection) -> Result<(), ModelError> {
    let too_large =
        || invalid(format!("a rule may have {MAX_PATTERNS} patterns of {MAX_BYTES} bytes in all: split it"));
    if patterns(selection).chain([&selection.versions]).map(String::len).sum::<usize>() > MAX_BYTES {
        return Err(too_large());
    }
    if let Some(pattern) = selection.tags.iter().chain(&selection.except_tags).find(|it| it.contains('/')) {
        return Err(invalid(format!("the tag pattern {pattern:?} can't match, because no tag has a /")));
    }
    if TagSelector::parse(selection).map_err(invalid)?.patterns() > MAX_PATTERNS { Err(too_large()) } else { Ok(()) }
}

/// Refuses a selection that makes a project's rules of one kind too costly to evaluate. `others`: those of its other rules.
pub fn check_total(others: impl Iterator<Item = TagSelection>, new: &TagSelection) -> Result<(), ModelError> {
    let length = |selection: &TagSelection| TagSelector::parse(selection).map_or(0, |it| it.expanded_length());
    if others.map(|other| length(&other)).sum::<usize>() + length(new) > MAX_EXPANDED {
        return Err(invalid(format!(
            "a project's rules of one kind may have {MAX_EXPANDED} characters of patterns, with braces expanded: use \
             fewer or shorter ones"
        )));
    }
    Ok(())
}

/// Refuses a new pattern of repositories that would silently match nothing.
pub fn check_below_project(
    (snapshot, scope): (&ModelSnapshot, Option<ScopeId>),
    old: Option<&TagSelection>,
    new: &TagSelection,
) -> Result<(), ModelError> {
    let project = scope.and_then(|scope| snapshot.project_of(&scope)).map(|project| &project.name);
    let is_new = |pattern: &&String| old.is_none_or(|old| patterns(old).all(|known| known != *pattern));
    for pattern in new.repositories.iter().chain(&new.except_repositories).filter(is_new) {
        let pattern = Doublestar::parse(pattern).map_err(invalid)?;
        pattern.expanded().try_for_each(|choice| check_can_match(project, choice))?;
    }
    Ok(())
}
