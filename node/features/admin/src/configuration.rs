//! Mesh-wide settings: the items, their valid values and their effects. The model stores them; an unset item has
//! its default.
//!
//! Harbor's items that this node does not use (UAA, the authentication proxy) are shown with fixed values and can't be
//! changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use accounts::harbor_login_setting;
use api_types::settings::FIXED_IN_0_2;
use auth::policy::SystemPermit;
use base::typed_period::spell_period;
use gates::{KeptAllowlist, SYSTEM_ALLOWLIST};
use model::settings::{READ_ONLY, REPLICATION_GRACE, tagged_artifact};
use model::{ModelError, ModelSnapshot, OFFLINE_SECONDS, OFFLINE_SETTING};
use projects::{RETENTION_SCHEDULE, RETENTION_WITHOUT_SITES};
use protocol::record::RecordKind;
use serde_json::{Value, json};
use storage::audit::EventType;
use webhooks::{ALLOWED_NETWORKS, SyslogEndpoint, networks};

use crate::{Admin, site_configuration};

/// An item's value while it is unset.
#[derive(Clone, Copy, Debug)]
enum Default {
    Flag(bool),
    Number(i64),
    Text(&'static str),
}

/// The valid values of an item.
#[derive(Clone, Copy, Debug)]
enum Range {
    /// A fixed value that can't be set here.
    Fixed,
    /// A setting of the directory or provider that Harbor's settings map to, which validates and stores it.
    OfSource,
    /// A boolean.
    Flag,
    /// One of these words.
    Word(&'static [&'static str]),
    /// A length of time of at most `days`, as a number of `unit` seconds.
    Period { unit: u64, days: u64 },
    /// A number of bytes, or -1 for no limit.
    Bytes,
    /// Text of at most this many characters.
    Text(usize),
    /// The prefix of robot names.
    Prefix,
    /// Comma-separated audit entry types.
    EventTypes,
    /// `REPOSITORY:TAG` in this registry, or empty.
    Artifact,
    /// The address of a syslog server, or empty.
    Syslog,
    /// Comma-separated addresses and networks.
    Networks,
    /// A text that a function accepts, or empty.
    Checked(fn(&str) -> Result<(), ModelError>),
    /// Entries `SELECTOR KEY=VALUE`.
    SiteConfiguration,
}

struct Item {
    name: &'static str,
    default: Default,
    range: Range,
}

const fn item(name: &'static str, default: Default, range: Range) -> Item {
    Item { name, default, range }
}

const fn no(name: &'static str) -> Item {
    item(name, Default::Flag(false), Range::Fixed)
}

const fn none(name: &'static str) -> Item {
    item(name, Default::Text(""), Range::Fixed)
}

/// The setting that lists the entry types which the audit log omits.
const EVENTS_OFF: &str = "disabled_audit_log_event_types";
/// The maximum lifetime of a token in minutes. Each node's `auth.token_ttl` also limits it, and is shown while this is
/// unset.
const TOKEN_MINUTES: &str = "token_expiration";

/// Items that clients send and that are never shown. They belong to absent features or other routes, so they may only be empty.
const UNSHOWN: [&str; 2] = [SCAN_ALL, "uaa_client_secret"];
const SCAN_ALL: &str = "scan_all_policy";

/// The switch for all webhooks. While unset, it shows whether there is a webhook.
const WEBHOOKS_ON: &str = "notification_enable";

const NO_FEATURE: &str = "it can't be changed here: Portolan does not have the feature it belongs to";

/// Seconds of a day.
const DAY: u64 = 86_400;
const SECONDS: Range = Range::Period { unit: 1, days: 365 };
const MINUTES: Range = Range::Period { unit: 60, days: 365 };
const DAYS: Range = Range::Period { unit: DAY, days: 36_500 };

/// All items, sorted by name.
const ITEMS: [Item; 63] = [
    item("audit_log_forward_endpoint", Default::Text(""), Range::Syslog),
    item("auth_mode", Default::Text("db_auth"), Range::Word(&["db_auth", "ldap_auth", "oidc_auth"])),
    item("banner_message", Default::Text(""), Range::Text(4096)),
    item(EVENTS_OFF, Default::Text(""), Range::EventTypes),
    none("http_authproxy_admin_groups"),
    none("http_authproxy_admin_usernames"),
    none("http_authproxy_endpoint"),
    none("http_authproxy_server_certificate"),
    no("http_authproxy_skip_search"),
    none("http_authproxy_tokenreview_endpoint"),
    no("http_authproxy_verify_cert"),
    item("ldap_base_dn", Default::Text(""), Range::OfSource),
    item("ldap_filter", Default::Text(""), Range::OfSource),
    item("ldap_group_admin_dn", Default::Text(""), Range::OfSource),
    item("ldap_group_attach_parallel", Default::Flag(false), Range::Flag),
    item("ldap_group_attribute_name", Default::Text(""), Range::OfSource),
    item("ldap_group_base_dn", Default::Text(""), Range::OfSource),
    item("ldap_group_membership_attribute", Default::Text(""), Range::OfSource),
    item("ldap_group_search_filter", Default::Text(""), Range::OfSource),
    item("ldap_group_search_scope", Default::Number(0), Range::OfSource),
    item("ldap_scope", Default::Number(0), Range::OfSource),
    item("ldap_search_dn", Default::Text(""), Range::OfSource),
    item("ldap_timeout", Default::Number(0), Range::OfSource),
    item("ldap_uid", Default::Text(""), Range::OfSource),
    item("ldap_url", Default::Text(""), Range::OfSource),
    item("ldap_verify_cert", Default::Flag(false), Range::OfSource),
    item(OFFLINE_SETTING, Default::Number(OFFLINE_SECONDS), SECONDS),
    item(WEBHOOKS_ON, Default::Flag(true), Range::Flag),
    item("oidc_admin_group", Default::Text(""), Range::OfSource),
    item("oidc_auto_onboard", Default::Flag(false), Range::Flag),
    item("oidc_client_id", Default::Text(""), Range::OfSource),
    item("oidc_endpoint", Default::Text(""), Range::OfSource),
    item("oidc_extra_redirect_parms", Default::Text(""), Range::OfSource),
    item("oidc_group_filter", Default::Text(""), Range::OfSource),
    item("oidc_groups_claim", Default::Text(""), Range::OfSource),
    item("oidc_logout", Default::Flag(false), Range::OfSource),
    item("oidc_name", Default::Text(""), Range::OfSource),
    item("oidc_scope", Default::Text(""), Range::OfSource),
    item("oidc_user_claim", Default::Text(""), Range::OfSource),
    item("oidc_verify_cert", Default::Flag(false), Range::OfSource),
    item("primary_auth_mode", Default::Flag(false), Range::Flag),
    item("project_creation_restriction", Default::Text("everyone"), Range::Word(&["everyone", "adminonly"])),
    item(projects::defaults::SETTING, Default::Text(""), Range::Checked(|it| projects::defaults::parse(it).map(drop))),
    item("quota_per_project_enable", Default::Flag(true), Range::Flag),
    item(READ_ONLY, Default::Flag(false), Range::Flag),
    item("replication_grace_seconds", Default::Number(REPLICATION_GRACE), SECONDS),
    item(
        RETENTION_SCHEDULE,
        Default::Text(""),
        Range::Checked(|it| projects::normal(RETENTION_SCHEDULE, it).map(drop)),
    ),
    item(
        RETENTION_WITHOUT_SITES,
        Default::Text(""),
        Range::Checked(|it| projects::normal(RETENTION_WITHOUT_SITES, it).map(drop)),
    ),
    item("robot_name_prefix", Default::Text(model::ROBOT_PREFIX), Range::Prefix),
    item("robot_token_duration", Default::Number(30), DAYS),
    item("scanner_database", Default::Text(""), Range::Artifact),
    item("scanner_java_database", Default::Text(""), Range::Artifact),
    item("scanner_skip_update_pulltime", Default::Flag(false), Range::Flag),
    item("self_registration", Default::Flag(false), Range::Flag),
    item("session_timeout", Default::Number(60), MINUTES),
    item(site_configuration::SETTING, Default::Text(""), Range::SiteConfiguration),
    no("skip_audit_log_database"),
    item("storage_per_project", Default::Number(-1), Range::Bytes),
    item(TOKEN_MINUTES, Default::Number(5), MINUTES),
    none("uaa_client_id"),
    none("uaa_endpoint"),
    no("uaa_verify_cert"),
    item(ALLOWED_NETWORKS, Default::Text(""), Range::Networks),
];

/// The names that a change may have: the items, and those that are never shown.
pub fn accepted_settings() -> impl Iterator<Item = &'static str> {
    configuration_items().chain(UNSHOWN).chain([accounts::SEARCH_PASSWORD, accounts::CLIENT_SECRET])
}

/// The names of all items, in their order.
pub fn configuration_items() -> impl Iterator<Item = &'static str> {
    ITEMS.iter().map(|item| item.name)
}

/// The names and defaults of the items that a file for `apply` can have. Identity sources have their own sections there.
pub fn setting_defaults() -> impl Iterator<Item = (&'static str, Value)> {
    // Files of earlier versions may name one fixed item.
    let is_listed =
        |item: &&Item| !matches!(item.range, Range::Fixed | Range::OfSource) || item.name == "skip_audit_log_database";
    ITEMS.iter().filter(is_listed).map(|item| (item.name, item.default.value()))
}

/// An item with its current value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configured {
    /// Its name.
    pub name: &'static str,
    /// Its value.
    pub value: Value,
    /// Whether it can be set here.
    pub editable: bool,
}

/// A failure to change the settings.
#[derive(Debug, thiserror::Error)]
pub enum ConfigurationError {
    /// There is no such item.
    #[error("there is no setting {0}")]
    Unknown(String),
    /// The value is invalid.
    #[error("{name}: {why}")]
    Invalid {
        /// The item.
        name: &'static str,
        /// The reason.
        why: String,
    },
    /// A model error.
    #[error(transparent)]
    Directory(#[from] ModelError),
}

impl Default {
    fn value(self) -> Value {
        match self {
            Self::Flag(flag) => json!(flag),
            Self::Number(number) => json!(number),
            Self::Text(text) => json!(text),
        }
    }
}

impl Item {
    fn value(&self, snapshot: &ModelSnapshot, token_minutes: i64) -> Value {
        let unset = || if self.name == TOKEN_MINUTES { json!(token_minutes) } else { self.default.value() };
        match self.range {
            Range::Fixed => unset(),
            // Shown also with the keys of later versions, since its other entries apply.
            Range::SiteConfiguration => json!(snapshot.configured_text(self.name).unwrap_or_default()),
            Range::OfSource => harbor_login_setting(snapshot, self.name).unwrap_or_else(unset),
            Range::Flag
            | Range::Word(_)
            | Range::Period { .. }
            | Range::Bytes
            | Range::Text(_)
            | Range::Prefix
            | Range::Artifact
            | Range::Syslog
            | Range::Networks
            | Range::Checked(_)
            | Range::EventTypes => {
                let set = snapshot.configured(self.name).and_then(|text| serde_json::from_str(text).ok());
                // A value that another version wrote and this one does not support is ignored.
                set.filter(|value| self.range.refuse(value).is_none()).unwrap_or_else(unset)
            }
        }
    }
}

impl Range {
    /// Returns the reason a value is invalid; `None` if it is valid.
    fn refuse(self, value: &Value) -> Option<String> {
        let unless = |good: bool, why: &str| (!good).then(|| why.to_owned());
        match self {
            Self::Fixed => Some(NO_FEATURE.into()),
            Self::OfSource => None,
            Self::SiteConfiguration => {
                Self::Text(16_000).refuse(value).or_else(|| site_configuration::check(value.as_str()?).err())
            }
            Self::Flag => unless(value.is_boolean(), "it must be true or false"),
            Self::Word(words) => {
                let known = value.as_str().is_some_and(|text| words.contains(&text));
                (!known).then(|| format!("it must be one of {}", words.join(", ")))
            }
            Self::Period { unit, days } => match value.as_i64().map(u64::try_from) {
                Some(Ok(number)) if (1..=days * DAY / unit).contains(&number) => None,
                Some(_) => Some(format!("it must be from {} to {}", spell_period(unit), spell_period(days * DAY))),
                None => Some(format!("it must be a whole number, in units of {}", spell_period(unit))),
            },
            Self::Bytes => {
                let good = value.as_i64().is_some_and(|number| number == -1 || number > 0);
                unless(good, "it must be a number of bytes, or -1 for no limit")
            }
            Self::Text(most) => {
                let good = value.as_str().is_some_and(|text| text.chars().count() <= most);
                (!good).then(|| format!("it must be text of at most {most} characters"))
            }
            Self::Prefix => {
                let plain = |c: char| c.is_ascii_alphanumeric() || "$._-@!#".contains(c);
                let good = value.as_str().is_some_and(|t| !t.is_empty() && t.len() <= 64 && t.chars().all(plain));
                unless(good, "it must be 1 to 64 letters, digits and $ . _ - @ ! #")
            }
            Self::Artifact => {
                let good = value.as_str().is_some_and(|text| text.is_empty() || tagged_artifact(text).is_some());
                unless(good, "it must be PROJECT/REPOSITORY:TAG in this registry, such as ghcr/aquasecurity/trivy-db:2")
            }
            Self::Syslog => {
                let good = value.as_str().is_some_and(|text| text.is_empty() || SyslogEndpoint::parse(text).is_some());
                unless(good, "it must be HOST:PORT, tcp://HOST:PORT, tls://HOST:PORT or udp://HOST:PORT")
            }
            Self::Networks => {
                let good = value.as_str().is_some_and(|text| text.len() <= 4096 && networks(text).is_some());
                unless(good, "it must be addresses or networks with commas between them, such as 10.1.0.0/16,fd00::7")
            }
            Self::Checked(check) => match value.as_str() {
                Some(text) => check(text).err().map(|why| why.to_string()),
                None => Some("it must be text".into()),
            },
            Self::EventTypes => match value.as_str() {
                Some(text) => unknown_type(text).map(|name| format!("there is no type {name}")),
                None => Some("it must be text".into()),
            },
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty())
}

fn unknown_type(text: &str) -> Option<&str> {
    words(text).find(|name| EventType::parse(name).is_none())
}

/// Whether a value is empty: no text, or a policy without a schedule type.
fn is_empty(value: &Value) -> bool {
    let is_blank = |value: &Value| value.is_null() || value.as_str() == Some("");
    let is_none = |kind: &Value| is_blank(kind) || kind.as_str().is_some_and(|kind| kind.eq_ignore_ascii_case("none"));
    is_blank(value) || (value.is_object() && is_none(&value["type"]))
}

/// Validates the requested settings and returns only those that change.
fn decide(
    snapshot: &ModelSnapshot,
    token_minutes: i64,
    wanted: &BTreeMap<String, Value>,
) -> Result<BTreeMap<String, String>, ConfigurationError> {
    let mut settings = BTreeMap::new();
    // Generated clients send `null` for each item that they leave alone.
    for (name, value) in wanted.iter().filter(|(_, value)| !value.is_null()) {
        if name == accounts::SEARCH_PASSWORD || name == accounts::CLIENT_SECRET {
            continue;
        }
        if let Some(name) = UNSHOWN.into_iter().find(|unshown| unshown == name) {
            if is_empty(value) {
                continue;
            }
            let why = if name == SCAN_ALL { "set the schedule at /system/scanAll/schedule" } else { NO_FEATURE };
            return Err(ConfigurationError::Invalid { name, why: why.into() });
        }
        let item = ITEMS.iter().find(|item| item.name == name);
        let item = item.ok_or_else(|| ConfigurationError::Unknown(name.clone()))?;
        if matches!(item.range, Range::OfSource) {
            continue;
        }
        // A value shown from this node's own configuration does not bind the other sites yet.
        let is_own =
            item.name == TOKEN_MINUTES && snapshot.configured(name).is_none() && *value != item.default.value();
        let is_undecided = item.name == WEBHOOKS_ON && snapshot.configured(name).is_none();
        if item.value(snapshot, token_minutes) == *value && !is_own && !is_undecided {
            continue;
        }
        if let Some(why) = item.range.refuse(value) {
            return Err(ConfigurationError::Invalid { name: item.name, why });
        }
        settings.insert(name.clone(), value.to_string());
    }
    Ok(settings)
}

impl Admin {
    /// Returns every item. `token_minutes`: the lifetime of this node's tokens.
    #[must_use]
    pub fn configuration(&self, _permit: &SystemPermit, token_minutes: i64) -> Vec<Configured> {
        self.model.read(|snapshot| {
            let shown = |item: &Item| {
                let is_set =
                    snapshot.configured(item.name).is_some() || harbor_login_setting(snapshot, item.name).is_some();
                let editable = (is_set || !FIXED_IN_0_2.contains(&item.name)) && !matches!(item.range, Range::Fixed);
                let value = if item.name == WEBHOOKS_ON && !is_set {
                    json!(snapshot.items().projects_with(RecordKind::WEBHOOK).next().is_some())
                } else {
                    item.value(snapshot, token_minutes)
                };
                Configured { name: item.name, value, editable }
            };
            ITEMS.iter().map(shown).collect()
        })
    }

    /// Sets the named items, or none of them if one can't be set. Sending an item's current value is allowed, even for
    /// a fixed item.
    pub async fn configure(
        &self,
        permit: &SystemPermit,
        token_minutes: i64,
        wanted: &BTreeMap<String, Value>,
        request: &Arc<str>,
    ) -> Result<(), ConfigurationError> {
        let act = self.audit.act(permit.actor(), request);
        self.model
            .change(&act, |draft| {
                let settings = decide(draft.snapshot, token_minutes, wanted)?;
                self.accounts.configure_directory(draft, wanted)?;
                self.accounts.configure_provider(draft, wanted)?;
                Ok::<_, ConfigurationError>(draft.configure(&settings)?)
            })
            .await?;
        self.apply_settings();
        Ok(())
    }

    /// The system's list of ignored vulnerabilities.
    #[must_use]
    pub fn system_allowlist(&self) -> KeptAllowlist {
        self.model
            .read(|snapshot| serde_json::from_str(snapshot.configured(SYSTEM_ALLOWLIST)?).ok())
            .unwrap_or_default()
    }

    /// Replaces that list by one in JSON.
    pub async fn set_system_allowlist(
        &self,
        permit: &SystemPermit,
        list: String,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let setting = BTreeMap::from([(SYSTEM_ALLOWLIST.to_owned(), list)]);
        self.model.change(&self.audit.act(permit.actor(), request), |draft| draft.configure(&setting)).await
    }

    /// Returns one public item, for the node's description of itself.
    #[must_use]
    pub fn configured(&self, name: &str) -> Option<Value> {
        let item = ITEMS.iter().find(|item| item.name == name)?;
        Some(self.model.read(|snapshot| item.value(snapshot, 0)))
    }

    /// Applies the settings to in-memory state: the configuration, and the audit log's entry types. Call it at startup and after
    /// every model change, which includes changes by other sites.
    pub fn apply_settings(&self) {
        self.apply_site_configuration();
        let off = self.model.read(|snapshot| snapshot.configured_text(EVENTS_OFF)).unwrap_or_default();
        let off: BTreeSet<EventType> = words(&off).filter_map(EventType::parse).collect();
        if off != self.audit.sink().switched_off() && !model::is_dry_run() {
            self.audit.sink().switch_off(off);
        }
    }
}

#[cfg(test)]
mod tests {

    use model::ModelSnapshot;
    use proptest::prelude::*;

    use super::*;

    fn snapshot() -> ModelSnapshot {
        let author = storage::meta::tests_author();
        ModelSnapshot::new(protocol::record::MeshId::of(&author.key()))
    }

    fn set(name: &str, value: Value) -> Result<BTreeMap<String, String>, String> {
        decide(&snapshot(), 30, &BTreeMap::from([(name.to_owned(), value)])).map_err(|error| error.to_string())
    }

    #[test]
    fn every_item_is_there_once_by_name() {
        assert!(ITEMS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for item in &ITEMS {
            let default = item.default.value();
            assert!(matches!(item.range, Range::Fixed) || item.range.refuse(&default).is_none(), "{}", item.name);
        }
    }

    /// The reader of each settable item. Those of system.rs and a robot's days are for clients to read.
    const READERS: [(&str, &str); 27] = [
        ("audit_log_forward_endpoint", include_str!("../../webhooks/src/syslog.rs")),
        ("auth_mode", include_str!("../../accounts/src/identity/harbor_settings.rs")),
        ("banner_message", include_str!("../../../rest/src/system.rs")),
        (EVENTS_OFF, "obey_configuration"),
        ("ldap_group_attach_parallel", include_str!("../../../api-types/src/settings.rs")),
        (OFFLINE_SETTING, include_str!("../../../core/model/src/external.rs")),
        ("notification_enable", include_str!("../../webhooks/src/collect.rs")),
        ("oidc_auto_onboard", include_str!("../../../api-types/src/settings.rs")),
        ("primary_auth_mode", include_str!("../../../rest/src/system.rs")),
        ("project_creation_restriction", include_str!("../../../core/auth/src/policy/authorizer.rs")),
        ("project_defaults", include_str!("../../../core/projects/src/defaults.rs")),
        ("quota_per_project_enable", include_str!("../../../core/projects/src/quota_kind.rs")),
        (READ_ONLY, "is_read_only"),
        ("replication_grace_seconds", include_str!("../../../core/content/src/placement_view.rs")),
        (RETENTION_SCHEDULE, "retention_setting"),
        (RETENTION_WITHOUT_SITES, "retention_setting"),
        ("robot_name_prefix", include_str!("../../../core/model/src/id_shares.rs")),
        ("robot_token_duration", include_str!("../../../api-types/src/settings.rs")),
        ("scanner_database", include_str!("../../scanning/src/built_in.rs")),
        ("scanner_java_database", include_str!("../../scanning/src/built_in.rs")),
        ("scanner_skip_update_pulltime", include_str!("../../../core/auth/src/policy/authorizer.rs")),
        ("self_registration", include_str!("../../../core/auth/src/policy/accounts.rs")),
        ("session_timeout", include_str!("../../../core/auth/src/authenticator.rs")),
        (site_configuration::SETTING, include_str!("site_configuration.rs")),
        ("storage_per_project", include_str!("../../../core/model/src/settings.rs")),
        (TOKEN_MINUTES, include_str!("../../../core/auth/src/authenticator.rs")),
        (ALLOWED_NETWORKS, include_str!("../../webhooks/src/lib.rs")),
    ];

    #[test]
    fn each_item_that_can_be_set_has_a_reader() {
        let editable =
            ITEMS.iter().filter(|item| !matches!(item.range, Range::Fixed | Range::OfSource)).map(|item| item.name);
        assert_eq!(editable.collect::<Vec<_>>(), READERS.map(|(name, _)| name));
        for (name, reader) in READERS.iter().filter(|(_, reader)| reader.contains('\n')) {
            assert!(reader.contains(name), "{name}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_refused_and_named() {
        for (name, bad) in [
            ("project_creation_restriction", json!("nobody")),
            ("read_only", json!("perhaps")),
            ("robot_token_duration", json!(0)),
            ("session_timeout", json!(-5)),
            ("storage_per_project", json!(-2)),
            ("storage_per_project", json!(0)),
            ("robot_name_prefix", json!("a:b")),
            ("robot_name_prefix", json!("")),
            ("banner_message", json!("x".repeat(4097))),
            ("disabled_audit_log_event_types", json!("pull_artifact,fly_artifact")),
            ("disabled_audit_log_event_types", json!("purge_audit")),
            ("auth_mode", json!("uaa_auth")),
            ("token_expiration", json!(-5)),
            ("uaa_endpoint", json!("https://x")),
            ("no_such_thing", json!(1)),
        ] {
            let error = set(name, bad).unwrap_err();
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn what_is_so_already_may_be_said_again() {
        for (name, value) in [("auth_mode", json!("db_auth")), ("session_timeout", json!(60)), ("ldap_url", json!(""))]
        {
            assert_eq!(set(name, value), Ok(BTreeMap::new()), "{name}");
        }
        assert_eq!(set(TOKEN_MINUTES, json!(30)).unwrap()[TOKEN_MINUTES], "30", "it was this node's alone");
        assert_eq!(set("read_only", json!(true)).unwrap()["read_only"], "true");
        assert_eq!(set("robot_name_prefix", json!("bot_")).unwrap()["robot_name_prefix"], "\"bot_\"");
    }

    proptest! {
        #[test]
        fn any_text_is_evaluated(text in ".{0,80}", item in 0..ITEMS.len()) {
            let _ = set(ITEMS[item].name, json!(text));
        }
    }
}
