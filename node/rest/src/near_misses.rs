//! Recognizes a misspelt key that governs access. Without that key a request would succeed and leave something open.

use resources::access_keys;

/// The most edits between a key and its misspelling. Capitals, dashes and underscores do not count.
const MAX_EDITS: usize = 2;

/// The key of a project's body that has its settings.
const METADATA: &str = "metadata";

/// The keys of Harbor's bodies that govern access, besides [`access_keys`].
const OF_BODIES: [&str; 27] = [
    METADATA,
    "expires_at",
    "robot_token_duration",
    "token_expiration",
    // Directories and providers.
    "ldap_base_dn",
    "ldap_filter",
    "ldap_group_admin_dn",
    "ldap_group_attribute_name",
    "ldap_group_base_dn",
    "ldap_group_membership_attribute",
    "ldap_group_search_filter",
    "ldap_verify_cert",
    "oidc_admin_group",
    "oidc_auto_onboard",
    "oidc_group_filter",
    "oidc_groups_claim",
    "oidc_verify_cert",
    // Registries, scanners and webhooks.
    "credential",
    "access_key",
    "access_secret",
    "insecure",
    "private_address",
    "realms",
    "skip_cert_verify",
    // Immutability rules.
    "disabled",
    "scope_selectors",
    "tag_selectors",
];

fn project_keys() -> impl Iterator<Item = &'static str> {
    access_keys::OF_PROJECTS.into_iter().chain(access_keys::OF_PROXIES)
}

fn all_keys() -> impl Iterator<Item = &'static str> {
    project_keys().chain(access_keys::OF_THE_MESH).chain(OF_BODIES)
}

fn bare(key: &str) -> String {
    key.replace(['_', '-'], "").to_ascii_lowercase()
}

fn is_near(name: &str, key: &str) -> bool {
    let name = bare(name);
    let key = bare(key);
    // The lengths are compared first, because the distance costs their product.
    name.len().abs_diff(key.len()) <= MAX_EDITS && strsim::damerau_levenshtein(&name, &key) <= MAX_EDITS
}

/// Whether an unknown key probably means one that governs access. `known` has the keys of the same object.
pub(crate) fn is_near_miss(name: &str, known: &[&str]) -> bool {
    let is_known = |key: &str| known.iter().any(|known| bare(known) == bare(key));
    let is_misspelt = all_keys().any(|key| is_near(name, key) && is_known(key));
    let is_beside_metadata = known.contains(&METADATA) && project_keys().any(|key| is_near(name, key));
    is_misspelt || is_beside_metadata
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// All words that stand before a colon in the definitions of Harbor's specification, which include the keys of all its bodies.
    fn harbors_keys() -> BTreeSet<&'static str> {
        let specification = include_str!("../../../tests/harbor/harbor-api-part-1.yaml");
        let (_, definitions) = specification.split_once("\ndefinitions:\n").unwrap();
        definitions.lines().filter_map(|line| line.trim().strip_suffix(':')).collect()
    }

    #[test]
    fn each_key_is_one_of_harbor_or_of_portolan() {
        let mut known = harbors_keys();
        known.extend(projects::metadata::names().map(|(name, _)| name));
        known.extend(admin::accepted_settings());
        known.extend(["private_address", "realms"]);
        for key in all_keys() {
            assert!(known.contains(key), "{key}");
        }
    }

    #[test]
    fn no_other_key_of_harbor_passes_for_a_misspelt_setting() {
        let settings: Vec<_> = project_keys().chain(admin::accepted_settings()).collect();
        for key in harbors_keys() {
            // Words with capitals name types and operations.
            let is_other_key = !settings.contains(&key) && key == key.to_lowercase();
            assert!(!is_other_key || !is_near_miss(key, &settings), "{key}");
        }
    }

    #[test]
    fn only_a_key_of_access_in_the_same_object_counts() {
        for (name, known, expected) in [
            ("pubic", "public", true),
            ("is_public", "public", true),
            ("preventVuln", "prevent_vul", true),
            ("readonly", "read_only", true),
            ("skip_cert_verfy", "skip_certVerify", true),
            ("prevent_vul", "metadata", true),
            ("pubic", "name", false),
            ("publisher", "public", false),
            ("auto_scna", "auto_scan", false),
        ] {
            assert_eq!(is_near_miss(name, &[known]), expected, "{name} beside {known}");
        }
    }
}
