//! Governed kinds: things that administrators list, create, change and delete.
//!
//! A kind is one file in the crate that owns it, which implements [`GovernedResource`], and a line in the list of the crate
//! `features`. Its routes, commands, section of `apply` and reference pages follow from that: see
//! `docs/internals/extending.md`. [`Resources`] checks the permit, unique names and limits, and stores secrets.

pub mod access_keys;
mod operations;
mod spec;
pub mod tag_selection;
mod typed_time;

use std::collections::BTreeMap;
use std::future::{Future, ready};
use std::sync::Arc;

use api_types::JsonSchema;
use api_types::fingerprint::Fingerprint;
use audit::AuditTrail;
use auth::policy::ProjectPermit;
use model::{Model, ModelError, ModelSnapshot, ModelTransaction, StoredItem, TextRules, check_pattern};
use protocol::Timestamp;
use protocol::io::{Clock, Entropy};
use protocol::pattern::{NAME_ALPHABET, TAG_ALPHABET};
use protocol::record::ScopeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use site::Site;
use storage::Store;
use storage::secrets::SecretSlot;

pub use base::typed_period::spell_period;
pub use base::typed_size::{read_rate, read_size, show_size};
pub use operations::{GovernedError, GovernedPermit, secret_of};
pub use spec::{
    FieldDefault, FieldInput, FieldSpec, ItemPreset, KindAccess, KindCommands, KindRoutes, KindSpec, OperationSpec,
};
pub use tag_selection::{
    DISABLED, EXCEPT_REPOSITORIES, EXCEPT_TAGS, REPOSITORIES, TAGS, VERSIONS, assign_set, check, check_below_project,
    check_total,
};
pub use typed_time::{read_date, read_period, read_retention_period, show_date, show_period, show_retention_period};

/// The operations on items of any governed kind.
#[derive(Debug)]
pub struct Resources {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    audit: Arc<AuditTrail>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
}

impl Resources {
    /// Creates the service.
    #[must_use]
    pub fn new(
        store: Arc<Store>,
        model: Arc<Model>,
        site: Arc<Site>,
        audit: Arc<AuditTrail>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Arc<Self> {
        Arc::new(Self { store, model, site, audit, clock, entropy })
    }
}

/// A governed kind. Everything that is unsafe to forget has no default.
pub trait GovernedResource: Sized + 'static {
    /// Its names, permission, limit, routes and commands.
    const SPEC: &'static KindSpec;
    /// Its secret, if it has one. The secret is no part of [`GovernedResource::Item`], so it reaches no record or audit
    /// line.
    const SECRET: Option<SecretRules<Self>>;
    /// Whether an item can name any project and act on its images. A robot then needs rights in all projects too.
    const REACHES_ALL_PROJECTS: bool;
    /// Whether an update that changes nothing is written and audited all the same. An update of the secret alone never
    /// writes a record.
    const WRITES_UNCHANGED: bool = true;
    /// Whether the response to a delete contains the item.
    const ANSWERS_DELETE: bool = false;
    /// The reason that only system administrators may change a project's items, if that is so.
    const ADMINISTRATORS_ONLY: Option<&'static str> = None;
    /// Whether a project's items decide which of its images are deleted. Changing one then needs the right to delete.
    const DELETES_IMAGES: bool = false;

    /// The service that owns the kind, which its hooks get.
    type Service: Sync;
    /// The stored item. Other sites and the audit log see all of it.
    type Item: StoredItem;
    /// The body that creates an item.
    type Create: DeserializeOwned + JsonSchema + Into<Self::Change> + Send;
    /// The body that updates an item.
    type Update: DeserializeOwned + JsonSchema + Into<Self::Change> + Send;
    /// The change that either body requests. Usually the three are one type.
    type Change: Send + Sync;
    /// An item as the API shows it.
    type Answer: Serialize + JsonSchema + Send;

    /// Applies a request to an item and checks the result. A new item starts as its default, with id 0.
    ///
    /// # Errors
    /// `ModelError::Invalid` with the rule that is broken.
    fn apply(change: &Self::Change, item: &mut Self::Item) -> Result<(), ModelError>;

    /// Notes in a project's item who saves it, after [`GovernedResource::apply`] and in the same transaction.
    fn attribute(_snapshot: &ModelSnapshot, _permit: &ProjectPermit, _old: Option<&Self::Item>, _new: &mut Self::Item) {
    }

    /// Validates an item against other items, the caller and the time, in the transaction that saves it.
    ///
    /// # Errors
    /// [`ModelError`] with the rule that is broken.
    fn check(_context: &ItemContext<'_>, _old: Option<&Self::Item>, _new: &Self::Item) -> Result<(), ModelError> {
        Ok(())
    }

    /// The refusal for anybody but a system administrator who deletes this item, if it is reserved to them.
    fn reserved(_item: &Self::Item) -> Option<&'static str> {
        None
    }

    /// Returns the reason an item can't be deleted now; `None` if it can.
    fn in_use(snapshot: &ModelSnapshot, item: &Self::Item) -> Option<String>;

    /// Builds the API response for an item. `project` is the id of the project it is listed in.
    fn show(
        service: &Self::Service,
        item: &Self::Item,
        project: Option<u32>,
    ) -> impl Future<Output = Result<Self::Answer, ModelError>> + Send;

    /// The value of a key of `q` and `sort`, besides `id` and `name`. Unknown keys are ignored.
    fn property<'a>(item: &'a Self::Item, key: &str) -> Option<ItemProperty<'a>>;

    /// Whether two names count as the same. Names are unique within a project, or within the system.
    fn same_name(one: &str, other: &str) -> bool {
        one == other
    }

    /// The name of the built-in item with this id. Built-in items can't be changed or deleted.
    fn built_in(_id: u32) -> Option<&'static str> {
        None
    }

    /// `scope` and `project_id` of a request, for [`KindAccess::SystemOrProject`].
    fn requested_scope(_change: &Self::Change) -> (Option<&str>, Option<i64>) {
        (None, None)
    }

    /// Narrows a list by the [`KindRoutes::filters`] of a request.
    fn select(
        _service: &Self::Service,
        items: &mut Vec<Self::Item>,
        filters: &ListFilters<'_>,
    ) -> impl Future<Output = Result<(), ModelError>> + Send {
        if let Some(part) = filters.get("name").map(|part| part.to_lowercase()) {
            items.retain(|item| item.name().to_lowercase().contains(&part));
        }
        ready(Ok(()))
    }

    /// Runs before an item is created or updated, outside the transaction. Also in a dry run: see [`model::is_dry_run`].
    fn before_save(
        _service: &Self::Service,
        _old: Option<&Self::Item>,
        _change: &mut Self::Change,
    ) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// The fingerprint of the preview that a change confirms.
    fn confirmed(_change: &Self::Change) -> Option<&Fingerprint> {
        None
    }

    /// The fingerprint that a preview of saving this item would have now. It is asked only if a change confirms one.
    fn fingerprint(
        _service: &Self::Service,
        _scope: Option<ScopeId>,
        _item: Self::Item,
    ) -> impl Future<Output = Result<Option<Fingerprint>, ModelError>> + Send {
        ready(Ok(None))
    }

    /// Writes dependent changes when the item's record is written, in the same transaction.
    fn with_record(
        _draft: &mut ModelTransaction<'_>,
        _old: Option<&Self::Item>,
        _new: &Self::Item,
    ) -> Result<(), ModelError> {
        Ok(())
    }

    /// Writes a request's changes besides the item, in the same transaction. Returns whether it wrote a record.
    fn with_save(
        _draft: &mut ModelTransaction<'_>,
        _change: &Self::Change,
        _item: &Self::Item,
    ) -> Result<bool, ModelError> {
        Ok(false)
    }

    /// Runs before an item is deleted, outside the transaction.
    fn before_delete(
        _service: &Self::Service,
        _permit: &GovernedPermit,
        _item: &Self::Item,
        _request: &Arc<str>,
    ) -> impl Future<Output = Result<(), ModelError>> + Send {
        ready(Ok(()))
    }

    /// Deletes an item's dependent data, in the same transaction.
    fn with_delete(_draft: &mut ModelTransaction<'_>, _item: &Self::Item) {}

    /// Runs after this node has created, updated or deleted an item.
    fn after_change(_service: &Self::Service, _id: u32) {}

    /// Returns the reason a saved item will have no effect, for the response's `Warning`. `project` is the scope of its
    /// project.
    fn warning(
        _service: &Self::Service,
        _project: Option<ScopeId>,
        _id: u32,
    ) -> impl Future<Output = Option<String>> + Send {
        ready(None)
    }
}

/// The context available to [`GovernedResource::check`].
#[derive(Debug)]
pub struct ItemContext<'a> {
    /// The state in the transaction.
    pub snapshot: &'a ModelSnapshot,
    /// The item's project; `None` for the system.
    pub scope: Option<ScopeId>,
    /// Whether the caller is a system administrator.
    pub is_administrator: bool,
    /// Whether the caller may pull from all projects and push to them.
    pub reaches_all: bool,
    /// This site.
    pub site: &'a Site,
    /// Whether this site may change governed state.
    pub may_govern: bool,
    /// The time of the transaction.
    pub now: Timestamp,
}

/// The parameters of a list request that are set, by name.
pub type ListFilters<'a> = BTreeMap<&'static str, &'a str>;

/// A value by which lists are filtered and sorted.
#[derive(Clone, Copy, Debug)]
pub enum ItemProperty<'a> {
    /// Text.
    Text(&'a str),
    /// A number.
    Number(i64),
    /// True or false.
    Flag(bool),
    /// A time.
    Time(Timestamp),
}

/// The rules for a kind's secret. It is sealed, stays on this node, and is written and deleted in one transaction with
/// its item.
#[derive(Debug)]
pub struct SecretRules<K: GovernedResource> {
    /// The purpose among the secrets of the site, such as `upstream-login`.
    pub purpose: &'static str,
    /// Returns the item's creation time. With the id it names the secret, so that no later item inherits it.
    pub created: fn(&K::Item) -> Timestamp,
    /// The address the secret is sent to. When the address changes, the secret is dropped.
    pub bound_to: fn(&K::Item) -> String,
    /// Computes a request's effect on the secret. It is also called with a default item, to learn whether a request
    /// concerns the secret at all.
    pub change: fn(SecretContext<'_, K>) -> Result<SecretChange, ModelError>,
}

impl<K: GovernedResource> SecretRules<K> {
    /// The place of an item's secret.
    pub fn slot(&self, item: &K::Item) -> SecretSlot {
        let name = format!("{}.{}", (self.created)(item).0, item.id());
        SecretSlot::new(self.purpose, &name).bound_to((self.bound_to)(item))
    }

    /// Whether the request itself sets or removes the secret, or tries to. The rule is evaluated on an unchanged item,
    /// so a secret that is only dropped with its address does not count.
    fn is_touched_by(&self, change: &K::Change, is_update: bool) -> bool {
        let item = K::Item::default();
        match (self.change)(SecretContext { change, old: is_update.then_some(&item), new: &item, stored: None }) {
            Ok(SecretChange::Keep) => false,
            Ok(SecretChange::Remove) => is_update,
            Ok(SecretChange::Set(_)) | Err(_) => true,
        }
    }
}

/// The input of [`SecretRules::change`].
pub struct SecretContext<'a, K: GovernedResource> {
    /// The request.
    pub change: &'a K::Change,
    /// The item before it.
    pub old: Option<&'a K::Item>,
    /// The item after it.
    pub new: &'a K::Item,
    /// The stored secret, unless the address has changed.
    pub stored: Option<&'a [u8]>,
}

/// A change to an item's secret.
pub enum SecretChange {
    /// It stays, unless the address has changed.
    Keep,
    /// It is removed.
    Remove,
    /// It is replaced.
    Set(Vec<u8>),
}

/// The refusal for [`GovernedResource::REACHES_ALL_PROJECTS`].
pub const NEEDS_ALL_PROJECTS: &str = "replication rules reach all projects, so this account also needs \
    repository:pull in all projects (*), and to change a rule repository:push";

/// Shown in place of a secret. A client that sends it back leaves the secret unchanged.
pub const SECRET_MASK: &str = "*****";

/// Rejects a short field that Harbor's form of the same value would override. Responses have both forms and clients
/// send them back, so a value that is unchanged, or agrees with Harbor's form, is accepted.
pub fn check_overridden<T: PartialEq>(
    [field, by]: [&str; 2],
    sent: Option<T>,
    [before, after]: [T; 2],
) -> Result<(), ModelError> {
    if sent.is_none_or(|sent| sent == before || sent == after) {
        return Ok(());
    }
    Err(invalid(format!("{field} has no effect beside {by}: change it there, or leave {by} out")))
}

/// Sets a field if the request has a value for it.
pub fn assign<T: Clone>(field: &mut T, requested: &Option<T>) {
    if let Some(value) = requested {
        field.clone_from(value);
    }
}

/// The error for a request that breaks this rule.
pub fn invalid(rule: impl Into<String>) -> ModelError {
    ModelError::Invalid(rule.into())
}

/// Validates a name that appears in commands and in rejection messages.
pub fn check_short_name(what: &'static str, name: &str) -> Result<(), ModelError> {
    let good = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    TextRules { good, has: "letters, digits and - _ .", ..TextRules::name(what, 64) }.check(name)
}

/// The patterns of a request as a gate or a policy stores them. `field` is its key in the request.
///
/// # Errors
/// `ModelError::Invalid`.
pub fn expand_patterns(field: &str, patterns: &[String]) -> Result<Vec<String>, ModelError> {
    let alphabet = match field {
        "projects" | "repositories" => NAME_ALPHABET,
        "tags" | "except_tags" => TAG_ALPHABET,
        _ => return Ok(patterns.to_vec()),
    };
    protocol::pattern::expand(patterns, alphabet).map_err(|why| invalid(format!("{field}: {why}")))
}

/// Checks a pattern of repositories below a project.
pub fn check_repositories(context: &ItemContext<'_>, pattern: &str) -> Result<(), ModelError> {
    check_pattern(pattern)?;
    check_can_match(context.scope.and_then(|scope| context.snapshot.project_of(&scope)).map(|it| &it.name), pattern)
}

/// Refuses a pattern of repositories, without braces, that would silently match nothing below a project.
pub fn check_can_match(project: Option<&protocol::ProjectName>, pattern: &str) -> Result<(), ModelError> {
    if let Some(below) = project.and_then(|project| pattern.strip_prefix(project.as_str())?.strip_prefix('/')) {
        return Err(invalid(format!("repositories must be named without the project: {below}, not {pattern}")));
    }
    let has_empty_part = pattern.contains('/') && pattern.split('/').any(str::is_empty);
    if has_empty_part || pattern.contains(|c: char| c.is_ascii_uppercase()) {
        return Err(invalid(format!(
            "the pattern {pattern:?} can't match: names of repositories are in lower case, with text on both sides of each /"
        )));
    }
    Ok(())
}

/// Refuses patterns of repositories that together would slow pulls, which compare them all.
pub fn check_wildcards<'a>(
    what: &str,
    most: usize,
    patterns: impl Iterator<Item = &'a String>,
) -> Result<(), ModelError> {
    if patterns.map(|pattern| protocol::pattern::wildcard_length(pattern)).sum::<usize>() > most {
        return Err(invalid(format!(
            "the patterns of all {what} here may total {most} characters, counted from the first * to the last: use \
             fewer or simpler patterns"
        )));
    }
    Ok(())
}

/// Reads a variant of an enum from its word, in any letter case.
pub fn from_word<T: DeserializeOwned>(field: &str, word: &str, choices: &str) -> Result<T, ModelError> {
    let variant = serde_json::from_value(word.trim().to_ascii_lowercase().into());
    variant.map_err(|_| invalid(format!("{field} must be one of {choices}, not {word:?}")))
}

/// The reverse of [`from_word`].
pub fn word_of(variant: &impl Serialize) -> String {
    serde_json::json!(variant).as_str().unwrap_or_default().to_owned()
}
