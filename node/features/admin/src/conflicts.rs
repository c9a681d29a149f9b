//! Describes a conflict: its subject, and the fields in which its versions differ. Pure.
//!
//! Only fields listed here are shown, so a new field of a record can't leak a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::history::{DifferingField, HistoryEntry, OpenConflict};
use artifacts::{MOST, history_entry};
use auth::policy::AdminPermit;
use auth::policy::roles::role_name;
use model::ModelSnapshot;
use protocol::record::governed::{AccountDetailsKey, Entity, MemberKey};
use protocol::record::value::{ProjectLife, TagMode, Value};
use protocol::record::{GrantAction, RecordId, RecordKind, StoredRecord};
use protocol::trust::{MeshTrust, RightExtent};
use serde::Serialize;
use site::MeshError;
use storage::error::InternalError;
use storage::meta::{Conflict, Topic, called};

use crate::Admin;
use crate::configuration::configuration_items;

/// Most fields of one version, and most characters of a name or value.
const MAX_FIELDS: usize = 20;
const MAX_CHARS: usize = 200;

/// The texts about an account that are shown.
const TEXTS: [&str; 5] = ["comment", "description", "dn", "email", "real_name"];

/// The value of a field.
#[derive(PartialEq, Eq)]
enum Held {
    Text(String),
    /// A flag that is set, or an element of a set. Otherwise the field is absent.
    Yes,
    /// Compared, and never shown.
    Hidden(Vec<u8>),
}

#[derive(Default)]
struct Fields(BTreeMap<String, Held>);

impl Fields {
    fn text(&mut self, name: &str, text: Option<impl ToString>) -> &mut Self {
        let text = text.map(|text| text.to_string()).filter(|text| !text.is_empty());
        self.0.extend(text.map(|text| (name.replace('_', " "), Held::Text(text))));
        self
    }

    fn flag(&mut self, name: &str, is_set: bool) -> &mut Self {
        self.0.extend(is_set.then(|| (name.to_owned(), Held::Yes)));
        self
    }

    fn each(&mut self, noun: &str, elements: impl IntoIterator<Item = impl std::fmt::Display>) -> &mut Self {
        self.0.extend(elements.into_iter().map(|element| (format!("{noun} {element}"), Held::Yes)));
        self
    }

    /// Adds the fields of a value that have these names, which are separated by spaces.
    fn named(&mut self, value: &impl Serialize, names: &str) -> &mut Self {
        let value = serde_json::to_value(value).unwrap_or_default();
        for name in names.split(' ') {
            let (shown, field) = (name.replace('_', " "), &value[name]);
            match field {
                serde_json::Value::Null => continue,
                serde_json::Value::Bool(is_set) => self.flag(&shown, *is_set),
                serde_json::Value::String(text) => self.text(name, Some(text)),
                serde_json::Value::Array(all) => self.each(&shown, all.iter().filter_map(serde_json::Value::as_str)),
                serde_json::Value::Number(_) | serde_json::Value::Object(_) => self.text(name, Some(field)),
            };
        }
        self
    }

    fn hidden(&mut self, name: &str, bytes: &[u8]) -> &mut Self {
        self.0.insert(name.to_owned(), Held::Hidden(bytes.to_vec()));
        self
    }
}

fn user_name(snapshot: &ModelSnapshot, id: u32) -> String {
    snapshot.user_by_id(id).map_or_else(|| id.to_string(), |user| user.name.to_string())
}

/// Returns the fields of the kinds that users edit; none for other kinds.
fn fields(snapshot: &ModelSnapshot, topic: &Topic, value: &Value) -> Fields {
    let mut all = Fields::default();
    if let Value::Grant(it) = value {
        let project = |extent| match extent {
            RightExtent::Everything => Some("*".to_owned()),
            RightExtent::Projects(pattern) => Some(pattern),
            RightExtent::Scope(scope) => snapshot.project_of(&scope).map(|project| project.name.to_string()),
        };
        all.text("name", Some(&it.site)).each("project", it.carried().into_iter().filter_map(project));
        all.flag("may delete", it.rights.iter().any(|right| right.action == GrantAction::Delete));
        all.each("label", it.labels.iter().map(|(name, value)| format!("{name}={value}")));
    } else if let Value::PullGate(it) = value {
        all.named(it, "name description mode repositories signed severity fixable grace allow_unknown");
        all.named(it, "wait max_age scanned_at hold bind_pushers");
    } else if let Value::GateException(it) = value {
        all.named(it, "name rule cve package repository digest reason floor");
        all.text("until", Some(api_types::Time::at(Duration::from_millis(it.until.0))));
    } else if let Value::TrustEntry(it) = value {
        all.named(it, "name description kind identity issuer purposes revoked").hidden("keys", it.material.as_bytes());
    } else if let Value::Webhook(it) = value {
        all.named(it, "name description event_types insecure disabled site").hidden("address", it.url.as_bytes());
    } else if let Value::ScannerAdapter(it) = value {
        all.named(it, "name description disabled site").hidden("address", it.url.as_bytes());
    } else if let Value::LdapDirectory(it) = value {
        all.named(it, "name description disabled servers plain insecure bind_dn base_dn filter");
        all.named(it, "group_base_dn group_filter admin_groups");
    } else if let Value::OidcProvider(it) = value {
        all.named(it, "name description disabled issuer client_id insecure user_claim groups_claim group_filter");
        all.named(it, "admin_groups");
    } else if let Value::WorkloadTrust(it) = value {
        all.named(it, "name description disabled issuer audience claims robot").hidden("keys", it.keys.as_bytes());
    } else if let Value::Placement(it) = value {
        all.named(it, "name description disabled projects repositories tags sites allowed_regions");
    } else if let Value::Denial(it) = value {
        all.flag("blocked", it.denied).text("reason", Some(&it.reason));
    } else if let Value::Label(it) = value {
        all.text("name", Some(&it.name)).text("description", Some(&it.description)).text("colour", Some(&it.color));
    } else if let Value::User(it) = value {
        all.flag("administrator", it.administrator).flag("disabled", it.disabled);
        all.text("email", Some(&it.email)).text("real name", Some(&it.real_name)).text("comment", Some(&it.comment));
        all.hidden("password", &it.verifier.unwrap_or_default());
        if let Some(external) = &it.outside {
            all.text("source", Some(snapshot.source_label(external.source)))
                .text("id at the source", Some(&external.subject));
            all.flag("refused by the source", external.refused.is_some());
            all.each("group", snapshot.external_groups_of(it).map(|group| &group.name));
        }
    } else if let Value::Particulars(it) = value {
        for name in TEXTS {
            all.text(name, it.texts.get(name));
        }
    } else if let Value::Group(it) = value {
        all.each("member", it.members.iter().map(|id| user_name(snapshot, *id)));
        all.text("source", it.outside.map(|external| snapshot.source_label(external.source)));
    } else if let Value::Member(it) = value {
        let custom = |id| snapshot.role_by_id(id).map_or_else(|| id.to_string(), |role| role.name.to_string());
        let roles: Vec<_> = it.roles.iter().map(|id| role_name(*id).map_or_else(|| custom(*id), Into::into)).collect();
        all.text("role", Some(roles.join(", ")));
    } else if let Value::Robot(it) = value {
        all.flag("disabled", it.disabled).each("permission", &it.permissions).hidden("secret", &it.secret);
        all.text("expires", it.expires.map(|at| api_types::Time::at(Duration::from_millis(at.0))));
        all.text("description", Some(&it.description));
    } else if let Value::RobotRights(it) = value {
        all.each("permission", &it.permissions);
    } else if let Value::Role(it) = value {
        all.each("permission", &it.permissions).text("description", Some(&it.description));
    } else if let Value::Quota(it) = value {
        all.text("limit in bytes", it.bytes);
    } else if let Value::Upstream(it) = value {
        all.text("name", Some(&it.name)).text("type", Some(&it.kind)).text("address", Some(&it.url));
        all.text("description", Some(&it.description)).hidden("certificates", it.certificates.as_bytes());
        all.flag("insecure", it.insecure).flag("private", it.private).flag("open", it.open).each("realm", &it.realms);
        all.text("limit of connections", it.limits.connections).text("limit of requests", it.limits.requests);
        all.text("limit of bytes", it.limits.bytes).named(it, "publishes_all mirror_of");
    } else if let Value::Configured(it) = value {
        // The node also stores internal values under this kind.
        let is_setting = configuration_items().any(|name| name.as_bytes() == topic.key.as_bytes());
        all.text("value", is_setting.then_some(&it.value));
        if topic.key.as_bytes().starts_with(b"login_at/") {
            all.named(&serde_json::from_str::<serde_json::Value>(&it.value).unwrap_or_default(), "sites");
        }
    } else if let Value::Project(project) = value
        && let ProjectLife::Open(it) = &project.life
    {
        for (name, text) in &it.metadata {
            all.text(name, Some(text));
        }
        all.flag("public", it.public).flag("sparse", it.sparse).text("owner", Some(&it.owner));
        all.text("tag home", if let TagMode::Home(site) = &it.mode { Some(site) } else { None });
    }
    all
}

/// One version of a conflict.
#[derive(Debug)]
pub(super) enum Version {
    Exists(Box<Value>),
    Deleted,
    /// This site dropped the value, or can't read it.
    Unread,
}

impl Version {
    pub(super) fn of(kind: RecordKind, head: &StoredRecord) -> Self {
        match head.value.as_deref().map(|bytes| Value::decode(kind, bytes)) {
            Some(Ok((Value::Project(it), _))) if matches!(it.life, ProjectLife::Closed { .. }) => Self::Deleted,
            Some(Ok((value, _))) => Self::Exists(Box::new(value)),
            None if head.record.value().is_none() => Self::Deleted,
            Some(Err(_)) | None => Self::Unread,
        }
    }

    fn value(&self) -> Option<&Value> {
        if let Self::Exists(value) = self { Some(value) } else { None }
    }
}

/// Returns the name of a conflict's subject, and its project.
pub(super) fn subject(snapshot: &ModelSnapshot, topic: &Topic, versions: &[Version]) -> (String, Option<String>) {
    let own_name = versions.iter().filter_map(Version::value).find_map(|value| {
        if let Value::Project(it) = value {
            Some(it.name.to_string())
        } else if let Some(Held::Text(name)) = fields(snapshot, topic, value).0.remove("name") {
            Some(name)
        } else {
            None
        }
    });
    let member = |key: MemberKey| {
        let who = match key.entity {
            Entity::User(id) => user_name(snapshot, id),
            Entity::Group(id) => {
                snapshot.group_by_id(id).map_or_else(|| id.to_string(), |group| group.name.to_string())
            }
        };
        key.repositories.map_or_else(|| who.clone(), |pattern| format!("{who} ({pattern})"))
    };
    let by_key = match topic.kind {
        RecordKind::MEMBER => MemberKey::read(&topic.key).map(member),
        RecordKind::PARTICULARS => AccountDetailsKey::read(&topic.key).map(|key| format!("{} {}", key.of, key.name)),
        RecordKind::USER | RecordKind::GROUP | RecordKind::ROLE => {
            String::from_utf8(topic.key.as_bytes().to_vec()).ok()
        }
        _ => None,
    };
    let project = snapshot.project_of(&topic.scope).filter(|_| topic.kind != RecordKind::PROJECT);
    (own_name.or(by_key).unwrap_or_else(|| called(topic)), project.map(|project| project.name.to_string()))
}

/// Returns each version's values for the fields in which the versions differ.
pub(super) fn differences(snapshot: &ModelSnapshot, topic: &Topic, versions: &[Version]) -> Vec<Vec<DifferingField>> {
    let said: Vec<_> = versions.iter().map(|version| Some(fields(snapshot, topic, version.value()?).0)).collect();
    let known = || said.iter().flatten();
    let names: BTreeSet<&String> = known().flat_map(BTreeMap::keys).collect();
    let differs = |name: &&String| known().zip(known().skip(1)).any(|(a, b)| a.get(*name) != b.get(*name));
    let names: Vec<&String> = names.into_iter().filter(differs).take(MAX_FIELDS).collect();
    let field = |name: &str, value: &str| DifferingField { name: cut(name), value: cut(value) };
    let in_words = |own: &BTreeMap<String, Held>, name: &String| match own.get(name) {
        Some(Held::Text(text)) => field(name, text),
        Some(Held::Yes) => field(name, "yes"),
        Some(Held::Hidden(_)) => field(name, "differs, not shown"),
        None if known().any(|other| other.get(name) == Some(&Held::Yes)) => field(name, "no"),
        None => field(name, "not set"),
    };
    let one_is_deleted = versions.iter().any(|version| matches!(version, Version::Deleted));
    let of_version = |(version, own): (&Version, &Option<BTreeMap<String, Held>>)| {
        let deleted = if matches!(version, Version::Deleted) { "yes" } else { "no" };
        let others = own.iter().flat_map(|own| names.iter().map(move |name| in_words(own, name)));
        one_is_deleted.then(|| field("deleted", deleted)).into_iter().chain(others).collect()
    };
    versions.iter().zip(&said).map(of_version).collect()
}

fn cut(text: &str) -> String {
    text.chars().take(MAX_CHARS).chain(text.chars().nth(MAX_CHARS).map(|_| '…')).collect()
}

fn open_conflict(trust: &MeshTrust, snapshot: &ModelSnapshot, conflict: &Conflict) -> OpenConflict {
    let topic = &conflict.topic;
    let versions: Vec<_> = conflict.heads.iter().map(|head| Version::of(topic.kind, head)).collect();
    let (subject, project) = subject(snapshot, topic, &versions);
    let heads = conflict.heads.iter().zip(differences(snapshot, topic, &versions));
    OpenConflict {
        kind: conflict.topic.kind.to_string(),
        what: called(&conflict.topic),
        subject,
        project,
        sides: conflict.count,
        heads: heads.map(|(head, differences)| HistoryEntry { differences, ..history_entry(trust, head) }).collect(),
    }
}

impl Admin {
    /// Lists unresolved conflicts.
    pub fn conflicts(&self, _permit: &AdminPermit) -> Result<Vec<OpenConflict>, InternalError> {
        let (conflicts, trust) = (self.site.conflicts(MOST)?, self.store.meta().trust());
        Ok(conflicts
            .iter()
            .map(|conflict| self.model.read(|snapshot| open_conflict(&trust, snapshot, conflict)))
            .collect())
    }

    /// Resolves a merged conflict, or one about a site, by one of its versions. Returns `false` for any other record.
    pub async fn choose_version(
        &self,
        permit: &AdminPermit,
        record: RecordId,
        request: &Arc<str>,
    ) -> Result<bool, MeshError> {
        self.site.choose_version(record, self.audit.act(permit.actor(), request)).await
    }
}

#[cfg(test)]
mod tests {

    use protocol::identity::NodeKey;
    use protocol::record::governed::{Label, Robot, SettingValue};
    use protocol::record::{MeshId, RecordKey};

    use super::*;

    /// The subject, and a line for each version. `None` is a delete.
    fn told(kind: RecordKind, key: &str, values: Vec<Option<Value>>) -> (String, Vec<String>) {
        let snapshot = ModelSnapshot::new(MeshId::of(&NodeKey([1; 32])));
        let topic = Topic { scope: snapshot.mesh_wide(), kind, key: RecordKey::named(key) };
        let version = |value: Option<Value>| value.map_or(Version::Deleted, |it| Version::Exists(Box::new(it)));
        let versions: Vec<_> = values.into_iter().map(version).collect();
        let line = |fields: Vec<DifferingField>| {
            fields.iter().map(|it| format!("{}: {}", it.name, it.value)).collect::<Vec<_>>().join("; ")
        };
        (
            subject(&snapshot, &topic, &versions).0,
            differences(&snapshot, &topic, &versions).into_iter().map(line).collect(),
        )
    }

    #[test]
    fn a_label_is_called_by_its_name_and_only_what_differs_is_told() {
        let label =
            |color: &str| Some(Value::Label(Label { name: "qa".into(), color: color.into(), ..Label::default() }));
        let (subject, lines) = told(RecordKind::LABEL, "1", vec![None, label("red"), label("")]);
        assert_eq!(subject, "qa");
        assert_eq!(lines, ["deleted: yes", "deleted: no; colour: red", "deleted: no; colour: not set"]);
    }

    #[test]
    fn secrets_are_compared_and_never_shown() {
        let robot = |byte, disabled| Some(Value::Robot(Robot { secret: [byte; 32], disabled, ..Robot::default() }));
        let (_, lines) = told(RecordKind::ROBOT, "ci", vec![robot(1, true), robot(2, false)]);
        assert_eq!(lines, ["disabled: yes; secret: differs, not shown", "disabled: no; secret: differs, not shown"]);
        let set = |value: &str| Some(Value::Configured(SettingValue { value: value.into() }));
        let lines = |key| told(RecordKind::CONFIGURATION, key, vec![set("1"), set("2")]).1;
        assert_eq!(lines("token_expiration"), ["value: 1", "value: 2"]);
        assert_eq!(lines("taken-over"), ["", ""]);
    }
}
