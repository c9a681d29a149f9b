//! Storage quotas. Every project has exactly one, under the project's id. The store enforces it when a manifest is pushed.

use std::collections::BTreeMap;

use api_types::system::QuotaUpdateReq;
use auth::policy::Resource;
use model::{ModelError, ModelSnapshot, ProjectEntry, StoredItem};
use protocol::record::governed::Quota;
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::{ProjectName, Timestamp};
use resources::{GovernedResource, ItemProperty, KindAccess, KindRoutes, KindSpec, ListFilters, SecretRules, invalid};
use serde_json::json;

use crate::Projects;

/// The only resource that is counted, in bytes.
const STORAGE: &str = "storage";

/// Storage quotas.
#[derive(Debug)]
pub struct QuotaKind;

/// The quota of a project, with what the API shows of the project.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProjectQuota {
    id: u32,
    project: Option<(ProjectName, ScopeId)>,
    /// The id is 0 when the account no longer exists.
    owner: (u32, String),
    created: Timestamp,
    /// The quota set for this project.
    set: Option<Quota>,
    /// The limit that was set, or else the default for all projects.
    limit: Option<u64>,
    /// Filled in only when a list is sorted by it.
    used: u64,
}

impl GovernedResource for QuotaKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::QUOTA,
        noun: "quota",
        access: KindAccess::System(Resource::Quota),
        limit: 1,
        routes: KindRoutes {
            path: "/quotas/{id}",
            tag: "quota",
            filters: &["reference", "reference_id", "sort"],
            list: ("listQuotas", "List the storage limit and usage of each project."),
            create: None,
            get: ("getQuota", "Show the storage limit and usage of a project."),
            update: ("updateQuota", "Change the storage limit of a project."),
            delete: None,
        },
        // On the command line and in `apply`, the quota is a setting of its project.
        commands: None,
        example: r#"{"hard": {"storage": 1073741824}}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Projects;
    type Item = ProjectQuota;
    type Create = QuotaUpdateReq;
    type Update = QuotaUpdateReq;
    type Change = QuotaUpdateReq;
    type Answer = api_types::system::Quota;

    fn apply(change: &QuotaUpdateReq, quota: &mut ProjectQuota) -> Result<(), ModelError> {
        let bytes = change.hard.as_ref().filter(|hard| hard.len() == 1).and_then(|hard| hard.get(STORAGE));
        let bytes = bytes.ok_or_else(|| invalid("hard must have the key storage and no other"))?;
        quota.set.get_or_insert_default().bytes = Self::read_limit(*bytes)?;
        Ok(())
    }

    fn in_use(_: &ModelSnapshot, _: &ProjectQuota) -> Option<String> {
        Some("a quota is deleted with its project".into())
    }

    async fn show(projects: &Projects, quota: &ProjectQuota, _: Option<u32>) -> Result<Self::Answer, ModelError> {
        let storage = |bytes: i64| BTreeMap::from([(STORAGE.to_owned(), bytes)]);
        let reference = [
            ("id", json!(quota.id)),
            ("name", json!(quota.name())),
            ("owner_id", json!(quota.owner.0)),
            ("owner_name", json!(quota.owner.1)),
        ];
        Ok(api_types::system::Quota {
            id: quota.id.into(),
            reference: reference.map(|(key, value)| (key.to_owned(), value)).into(),
            hard: storage(Self::shown_limit(quota.limit)),
            used: storage(api_types::number(quota.usage(projects)?)),
            creation_time: api_types::time(quota.created),
            update_time: api_types::time(quota.updated()),
        })
    }

    fn property<'a>(quota: &'a ProjectQuota, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "hard.storage" => ItemProperty::Number(Self::shown_limit(quota.limit)),
            "used.storage" => ItemProperty::Number(api_types::number(quota.used)),
            "creation_time" => ItemProperty::Time(quota.created),
            "update_time" => ItemProperty::Time(quota.updated()),
            _ => return None,
        })
    }

    async fn select(
        projects: &Projects,
        quotas: &mut Vec<ProjectQuota>,
        filters: &ListFilters<'_>,
    ) -> Result<(), ModelError> {
        let accepts = |key: &str, value: &str| filters.get(key).is_none_or(|wanted| *wanted == value);
        quotas.retain(|quota| accepts("reference", "project") && accepts("reference_id", &quota.id.to_string()));
        if filters.get("sort").is_some_and(|keys| keys.contains("used.storage")) {
            for quota in quotas {
                quota.used = quota.usage(projects)?;
            }
        }
        Ok(())
    }
}

impl QuotaKind {
    /// Reads a storage limit of the API, where -1 means no limit.
    ///
    /// # Errors
    /// `ModelError::Invalid` for 0 and other negative numbers.
    pub fn read_limit(bytes: i64) -> Result<Option<u64>, ModelError> {
        match bytes {
            -1 => Ok(None),
            1.. => Ok(Some(bytes.unsigned_abs())),
            _ => Err(invalid("a storage limit must be a number of bytes above 0, or -1 for no limit")),
        }
    }

    /// A storage limit as the API shows it.
    #[must_use]
    pub fn shown_limit(bytes: Option<u64>) -> i64 {
        bytes.map_or(-1, api_types::number)
    }
}

/// A project without a stored quota has the default. A change of the default first stores the quotas of such projects.
fn limit_of(snapshot: &ModelSnapshot, set: Option<Quota>) -> Option<u64> {
    set.map_or_else(|| snapshot.default_quota(), |quota| quota.bytes)
}

impl Projects {
    /// The storage limit that is enforced for a project, in bytes.
    #[must_use]
    pub fn quota_of(&self, name: &ProjectName) -> Option<u64> {
        self.model.read(|snapshot| {
            let limit = limit_of(snapshot, snapshot.project(name).and_then(|project| snapshot.quota(&project.scope)));
            limit.filter(|_| snapshot.configured_flag("quota_per_project_enable") != Some(false))
        })
    }
}

impl ProjectQuota {
    fn of(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Self {
        let set = snapshot.quota(&project.scope);
        Self {
            id: project.settings.id,
            project: Some((project.name.clone(), project.scope)),
            owner: (snapshot.owner_of(project).map_or(0, |owner| owner.is.id), project.settings.owner.clone()),
            created: project.settings.created,
            set,
            limit: limit_of(snapshot, set),
            used: 0,
        }
    }

    /// Adds a project's new quota to a change.
    pub(crate) fn save(
        draft: &mut model::ModelTransaction<'_>,
        project: &ProjectEntry,
        set: Option<Quota>,
    ) -> Result<(), ModelError> {
        let old = Self::of(draft.snapshot, project);
        draft.save_item(None, Some(&old), Self { set, ..Self::of(draft.snapshot, project) }).map(drop)
    }

    fn updated(&self) -> Timestamp {
        self.set.map_or(self.created, |set| set.updated)
    }

    fn usage(&self, projects: &Projects) -> Result<u64, ModelError> {
        let Some((name, _)) = &self.project else { return Ok(0) };
        Ok(projects.store.meta().project_totals(name)?.bytes)
    }
}

impl StoredItem for ProjectQuota {
    const KIND: RecordKind = RecordKind::QUOTA;

    fn id(&self) -> u32 {
        self.id
    }

    fn name(&self) -> &str {
        self.project.as_ref().map_or("", |(name, _)| name.as_str())
    }

    fn all(snapshot: &ModelSnapshot, _: Option<ScopeId>) -> Vec<Self> {
        let mut all: Vec<_> = snapshot.projects().map(|project| Self::of(snapshot, project)).collect();
        all.sort_unstable_by_key(|quota| quota.id);
        all
    }

    fn get(snapshot: &ModelSnapshot, _: Option<ScopeId>, id: u32) -> Option<Self> {
        snapshot.project_by_id(id).map(|project| Self::of(snapshot, project))
    }

    fn stamp(&mut self, _: Option<u32>, now: Timestamp) {
        self.set.get_or_insert_default().updated = now;
    }

    fn record(&self) -> (RecordKey, Value) {
        (RecordKey::single(), Value::Quota(self.set.unwrap_or_default()))
    }

    fn record_scope(&self, _: &ModelSnapshot) -> Option<ScopeId> {
        self.project.as_ref().map(|(_, scope)| *scope)
    }

    fn audited(&self) -> serde_json::Value {
        json!(self.set.unwrap_or_default())
    }
}
