//! List, read, save and delete for any governed kind: the permit, unique names, the limit and the secret.

use std::sync::Arc;

use api_types::fingerprint::PreviewChanged;
use auth::Actor;
use auth::policy::{
    AdminPermit, Permission, ProjectPermit, Resource, SystemPermit, Verb, check_may_delete, recheck_admin_permit,
    recheck_permit, rights,
};
use model::{ModelError, ModelSnapshot, ModelTransaction, ProjectEntry, StoredItem, is_dry_run};
use protocol::record::ScopeId;
use storage::Store;
use storage::meta::MetaError;

use crate::spec::{KindAccess, KindSpec};
use crate::{GovernedResource, ItemContext, ListFilters, Resources, SecretChange, SecretContext, invalid};

/// A failure to change an item.
#[derive(Debug, thiserror::Error)]
pub enum GovernedError {
    /// The item is built in.
    #[error("{0} is built in and can't be changed or deleted")]
    BuiltIn(&'static str),
    /// Any other reason.
    #[error(transparent)]
    Directory(#[from] ModelError),
}

/// The right to one operation on the items of the system, or of one project.
#[derive(Debug)]
pub enum GovernedPermit {
    /// Any account. It only permits reading what every account may read.
    Account(Actor),
    /// A system administrator.
    Administrator(AdminPermit),
    /// A system permission.
    System(SystemPermit),
    /// A permission in a project.
    Project(ProjectPermit),
}

impl GovernedPermit {
    /// The project it is for.
    #[must_use]
    pub const fn project(&self) -> Option<&Arc<ProjectEntry>> {
        if let Self::Project(permit) = self { Some(permit.project()) } else { None }
    }

    /// The holder.
    pub const fn actor(&self) -> &Actor {
        match self {
            Self::Account(actor) => actor,
            Self::Administrator(permit) => permit.actor(),
            Self::System(permit) => permit.actor(),
            Self::Project(permit) => permit.actor(),
        }
    }

    /// The scope of the permit, if it is the one that this operation needs.
    fn scope_for(&self, spec: &KindSpec, verb: Verb) -> Result<Option<ScopeId>, ModelError> {
        let fits = match (self, spec.access) {
            (Self::Account(_), access) => access.is_open_to_accounts(verb),
            (Self::Administrator(_), KindAccess::Administrator) => true,
            (Self::System(permit), KindAccess::System(resource) | KindAccess::SystemOrProject(resource)) => {
                permit.permission() == KindAccess::permission(resource, verb)
            }
            (Self::Project(permit), KindAccess::Project(resource) | KindAccess::SystemOrProject(resource)) => {
                permit.permission() == KindAccess::permission(resource, verb)
            }
            (_, _) => false,
        };
        if !fits {
            return Err(ModelError::Refused(format!("this account may not {verb} a {}", spec.noun)));
        }
        Ok(self.project().map(|project| project.scope))
    }

    fn is_administrator(&self, snapshot: &ModelSnapshot) -> bool {
        match self {
            Self::Account(_) | Self::System(_) => false,
            Self::Administrator(permit) => permit.holds_in(snapshot),
            Self::Project(permit) => rights::is_administrator(snapshot, permit.holder()),
        }
    }

    /// Whether the holder may pull from all projects and push to them.
    fn reaches_all(&self, snapshot: &ModelSnapshot) -> bool {
        match self {
            Self::System(permit) => permit.covers_all_projects(snapshot, true),
            Self::Account(_) | Self::Administrator(_) | Self::Project(_) => self.is_administrator(snapshot),
        }
    }

    /// Refuses a change in a project that the kind keeps for system administrators, or for those who may delete.
    fn check_changes<K: GovernedResource>(&self, snapshot: &ModelSnapshot) -> Result<(), ModelError> {
        if let (true, Self::Project(permit)) = (K::DELETES_IMAGES, self) {
            check_may_delete(snapshot, permit)?;
        }
        match K::ADMINISTRATORS_ONLY {
            Some(why) if self.project().is_some() && !self.is_administrator(snapshot) => Err(ModelError::Refused(
                format!("only a system administrator may change a {}, because {why}", K::SPEC.noun),
            )),
            _ => Ok(()),
        }
    }

    /// Checks the permit again before a write: rights may have changed since it was issued.
    pub fn recheck(&self, snapshot: &ModelSnapshot) -> Result<(), ModelError> {
        match self {
            Self::Account(_) | Self::System(_) => Ok(()),
            Self::Administrator(permit) => recheck_admin_permit(snapshot, permit),
            Self::Project(permit) => recheck_permit(snapshot, permit),
        }
    }
}

impl KindAccess {
    /// The permission for an operation. No role lists a project's settings, so reading them is enough for that.
    #[must_use]
    pub const fn permission(resource: Resource, verb: Verb) -> Permission {
        let verb = match (resource, verb) {
            (Resource::Metadata, Verb::List) => Verb::Read,
            // Harbor has no permission to read one of these rules.
            (Resource::ImmutableTag, Verb::Read) => Verb::List,
            (_, _) => verb,
        };
        Permission::new(resource, verb)
    }

    /// Whether every account may do this with the items of the system.
    #[must_use]
    pub const fn is_open_to_accounts(self, verb: Verb) -> bool {
        matches!((self, verb), (Self::Administrator, Verb::List | Verb::Read) | (Self::SystemOrProject(_), Verb::List))
    }
}

/// The secret that this node keeps for an item at its present address.
pub fn secret_of<K: GovernedResource>(store: &Store, item: &K::Item) -> Result<Option<Vec<u8>>, MetaError> {
    let Some(slot) = K::SECRET.map(|rules| rules.slot(item)) else { return Ok(None) };
    store.secrets().get(&slot)
}

fn existing<K: GovernedResource>(
    snapshot: &ModelSnapshot,
    scope: Option<ScopeId>,
    id: u32,
) -> Result<K::Item, ModelError> {
    K::Item::get(snapshot, scope, id).ok_or(ModelError::Absent(K::SPEC.noun))
}

fn refuse_built_in<K: GovernedResource>(id: u32) -> Result<(), GovernedError> {
    K::built_in(id).map_or(Ok(()), |name| Err(GovernedError::BuiltIn(name)))
}

fn after_change<K: GovernedResource>(service: &K::Service, id: u32) {
    if !is_dry_run() {
        K::after_change(service, id);
    }
}

fn needs_two_requests(noun: &str) -> ModelError {
    ModelError::Refused(format!(
        "nothing was changed: an authority saves the {noun}, but each site keeps its own credentials. First save the \
         {noun} without credentials, then send only the credentials to this site"
    ))
}

/// Rejects a duplicate name, and an item beyond the limit.
fn check_among_others<K: GovernedResource>(
    snapshot: &ModelSnapshot,
    scope: Option<ScopeId>,
    old: Option<&K::Item>,
    new: &K::Item,
) -> Result<(), ModelError> {
    if old.is_some_and(|old| old.name() == new.name()) {
        return Ok(());
    }
    let KindSpec { noun, limit, .. } = *K::SPEC;
    let mut others = K::Item::all(snapshot, scope);
    others.retain(|other| other.id() != new.id() && K::built_in(other.id()).is_none());
    if others.iter().any(|other| K::same_name(other.name(), new.name())) {
        return Err(ModelError::Exists(format!("{noun} {}", new.name())));
    }
    if old.is_none() && others.len() >= limit {
        return Err(ModelError::Refused(format!("the limit of {limit} is reached: delete another {noun} first")));
    }
    Ok(())
}

impl Resources {
    /// The scope of the permit, if it is enough for this operation.
    fn scope_for<K: GovernedResource>(
        &self,
        permit: &GovernedPermit,
        verb: Verb,
    ) -> Result<Option<ScopeId>, ModelError> {
        let writes = !matches!(verb, Verb::List | Verb::Read);
        if let (true, GovernedPermit::System(permit)) = (K::REACHES_ALL_PROJECTS, permit)
            && !self.model.read(|snapshot| permit.covers_all_projects(snapshot, writes))
        {
            return Err(ModelError::Refused(crate::NEEDS_ALL_PROJECTS.into()));
        }
        permit.scope_for(K::SPEC, verb)
    }

    /// Returns the owner of the item with this id, which decides the permit it needs: a project, or the system
    /// (`Some(None)`).
    #[must_use]
    pub fn project_of_item(&self, spec: &KindSpec, id: u32) -> Option<Option<Arc<ProjectEntry>>> {
        self.model.read(|snapshot| {
            let project = |scope: Option<ScopeId>| {
                scope.map_or(Some(None), |scope| snapshot.project_of(&scope).cloned().map(Some))
            };
            snapshot.items().scopes_of(spec.record, id).find_map(project)
        })
    }

    /// The items in the scope of the permit.
    pub async fn items<K: GovernedResource>(
        &self,
        service: &K::Service,
        permit: &GovernedPermit,
        filters: &ListFilters<'_>,
    ) -> Result<Vec<K::Item>, ModelError> {
        const { assert!(K::SPEC.record.0 == K::Item::KIND.0, "a kind's spec names another record than its item") };
        let scope = self.scope_for::<K>(permit, Verb::List)?;
        let mut items = self.model.read(|snapshot| K::Item::all(snapshot, scope));
        K::select(service, &mut items, filters).await?;
        Ok(items)
    }

    /// One item.
    ///
    /// # Errors
    /// `ModelError::Absent`, also for an item outside the scope of the permit.
    pub fn item<K: GovernedResource>(&self, permit: &GovernedPermit, id: u32) -> Result<K::Item, ModelError> {
        let scope = self.scope_for::<K>(permit, Verb::Read)?;
        self.model.read(|snapshot| existing::<K>(snapshot, scope, id))
    }

    /// Updates the item with this id, or creates one. Returns its id. A request that sets or removes the secret is never
    /// forwarded to an authority, because each site keeps its own secret.
    pub async fn save_item<K: GovernedResource>(
        &self,
        service: &K::Service,
        permit: &GovernedPermit,
        id: Option<u32>,
        mut change: K::Change,
        request: &Arc<str>,
    ) -> Result<u32, GovernedError> {
        let scope = self.scope_for::<K>(permit, if id.is_some() { Verb::Update } else { Verb::Create })?;
        id.map_or(Ok(()), refuse_built_in::<K>)?;
        // An unknown id is refused only in the transaction: a site that forwards changes may not have the item yet.
        let seen = self.model.read(|snapshot| K::Item::get(snapshot, scope, id?));
        K::before_save(service, seen.as_ref(), &mut change).await;
        // Another site forwards the change to an authority, which compares it.
        if let Some(confirmed) = K::confirmed(&change).filter(|_| self.model.may_govern()) {
            self.model.read(|snapshot| permit.check_changes::<K>(snapshot))?;
            let old = self.model.read(|snapshot| id.map(|id| existing::<K>(snapshot, scope, id)).transpose())?;
            let mut new = old.unwrap_or_default();
            K::apply(&change, &mut new)?;
            let present = K::fingerprint(service, scope, new).await?;
            present.ok_or(PreviewChanged).and_then(|it| it.check(Some(confirmed))).map_err(ModelError::from)?;
        }
        let stored = match &seen {
            Some(seen) => secret_of::<K>(&self.store, seen).map_err(ModelError::from)?,
            None => None,
        };
        let touches_secret = K::SECRET.is_some_and(|rules| rules.is_touched_by(&change, id.is_some()));
        let is_local = touches_secret && !self.model.may_govern();
        let decide = |draft: &mut ModelTransaction<'_>| -> Result<u32, ModelError> {
            permit.recheck(draft.snapshot)?;
            permit.check_changes::<K>(draft.snapshot)?;
            let old = id.map(|id| existing::<K>(draft.snapshot, scope, id)).transpose()?;
            let old = old.as_ref();
            let mut new = old.cloned().unwrap_or_default();
            K::apply(&change, &mut new)?;
            if let GovernedPermit::Project(permit) = permit {
                K::attribute(draft.snapshot, permit, old, &mut new);
            }
            check_among_others::<K>(draft.snapshot, scope, old, &new)?;
            let (is_administrator, reaches_all) =
                (permit.is_administrator(draft.snapshot), permit.reaches_all(draft.snapshot));
            K::check(
                &ItemContext {
                    snapshot: draft.snapshot,
                    scope,
                    is_administrator,
                    reaches_all,
                    site: &self.site,
                    may_govern: self.model.may_govern(),
                    now: draft.now,
                },
                old,
                &new,
            )?;
            let writes_record = old != Some(&new) || (K::WRITES_UNCHANGED && !touches_secret);
            if writes_record && is_local {
                return Err(needs_two_requests(K::SPEC.noun));
            }
            if writes_record {
                new = draft.save_item(scope, old, new)?;
                K::with_record(draft, old, &new)?;
            }
            if K::with_save(draft, &change, &new)? && is_local {
                return Err(needs_two_requests(K::SPEC.noun));
            }
            let context = SecretContext::<K> { change: &change, old, new: &new, stored: stored.as_deref() };
            if let Some(outcome) = self.save_secret(draft, seen.as_ref(), context)?
                && !writes_record
            {
                draft.audit_secret(scope, &new, outcome);
            }
            Ok(new.id())
        };
        let act = self.audit.act(permit.actor(), request);
        let id =
            if is_local { self.model.settle(&act, decide).await? } else { self.model.change(&act, decide).await? };
        after_change::<K>(service, id);
        Ok(id)
    }

    /// Checks and writes an item that one of Harbor's forms describes, by the same rules as [`Resources::save_item`].
    pub fn save_in_draft<K: GovernedResource>(
        &self,
        draft: &mut ModelTransaction<'_>,
        scope: Option<ScopeId>,
        old: Option<&K::Item>,
        new: K::Item,
    ) -> Result<K::Item, ModelError> {
        let (snapshot, now) = (draft.snapshot, draft.now);
        check_among_others::<K>(snapshot, scope, old, &new)?;
        K::check(
            &ItemContext {
                snapshot,
                scope,
                is_administrator: false,
                reaches_all: false,
                site: &self.site,
                may_govern: self.model.may_govern(),
                now,
            },
            old,
            &new,
        )?;
        let new = draft.save_item(scope, old, new)?;
        K::with_record(draft, old, &new).map(|()| new)
    }

    /// The item that [`Resources::save_item`] would save, after the same checks. A new one has the id 0.
    pub fn try_item<K: GovernedResource>(
        &self,
        _permit: &AdminPermit,
        scope: Option<ScopeId>,
        id: Option<u32>,
        change: &K::Change,
    ) -> Result<K::Item, ModelError> {
        self.model.read(|snapshot| {
            let old = id.map(|id| existing::<K>(snapshot, scope, id)).transpose()?;
            let mut new = old.clone().unwrap_or_default();
            K::apply(change, &mut new)?;
            check_among_others::<K>(snapshot, scope, old.as_ref(), &new)?;
            let context = ItemContext {
                snapshot,
                scope,
                is_administrator: true,
                reaches_all: true,
                site: &self.site,
                may_govern: self.model.may_govern(),
                now: self.clock.now(),
            };
            K::check(&context, old.as_ref(), &new).map(|()| new)
        })
    }

    /// Adds the secret's change to a transaction. `seen` is the item for which the stored secret was opened. Returns
    /// the word for the audit log, if the secret at the item's address changes.
    fn save_secret<K: GovernedResource>(
        &self,
        draft: &mut ModelTransaction<'_>,
        seen: Option<&K::Item>,
        context: SecretContext<'_, K>,
    ) -> Result<Option<&'static str>, ModelError> {
        let Some(rules) = K::SECRET else { return Ok(None) };
        let (old_slot, slot) = (context.old.map(|old| rules.slot(old)), rules.slot(context.new));
        if seen.map(|seen| rules.slot(seen)) != old_slot {
            return Err(ModelError::Contended);
        }
        let same_address = old_slot.as_ref() == Some(&slot);
        let stored = context.stored.filter(|_| same_address);
        match (rules.change)(SecretContext { stored, ..context })? {
            SecretChange::Keep if same_address => Ok(None),
            SecretChange::Set(secret) if stored == Some(secret.as_slice()) => Ok(None),
            SecretChange::Keep | SecretChange::Remove => {
                draft.write_secret(slot.removal());
                Ok(stored.map(|_| "removed"))
            }
            SecretChange::Set(secret) => {
                let sealed = self.store.secrets().seal(&*self.entropy, &slot, &secret);
                draft.write_secret(sealed.map_err(|error| invalid(error.to_string()))?);
                Ok(Some("set"))
            }
        }
    }

    /// Deletes an item and its secret, and returns the item. The id is never used again.
    pub async fn delete_item<K: GovernedResource>(
        &self,
        service: &K::Service,
        permit: &GovernedPermit,
        id: u32,
        request: &Arc<str>,
    ) -> Result<K::Item, GovernedError> {
        let scope = self.scope_for::<K>(permit, Verb::Delete)?;
        refuse_built_in::<K>(id)?;
        if let Some(item) = self.model.read(|snapshot| K::Item::get(snapshot, scope, id)).filter(|_| !is_dry_run()) {
            K::before_delete(service, permit, &item, request).await?;
        }
        let decide = |draft: &mut ModelTransaction<'_>| {
            permit.recheck(draft.snapshot)?;
            permit.check_changes::<K>(draft.snapshot)?;
            let item = existing::<K>(draft.snapshot, scope, id)?;
            if let Some(why) = K::reserved(&item).filter(|_| !permit.is_administrator(draft.snapshot)) {
                return Err(ModelError::Refused(why.into()));
            } else if let Some(reason) = K::in_use(draft.snapshot, &item) {
                return Err(ModelError::InUse(reason));
            }
            if let Some(rules) = K::SECRET {
                draft.write_secret(rules.slot(&item).removal());
            }
            K::with_delete(draft, &item);
            draft.remove_item(scope, &item);
            Ok(item)
        };
        let item = self.model.change(&self.audit.act(permit.actor(), request), decide).await?;
        after_change::<K>(service, id);
        Ok(item)
    }
}
