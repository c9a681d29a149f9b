//! Queries about a request's caller that need the whole model. The results reveal nothing private.

use std::net::IpAddr;

use auth::policy::why::{self, ExplanationAudience};
use auth::policy::{AccessDenial, AccessTarget, Explanation, Permission, ProjectKey, Resource, Verb, rights};
use auth::{Principal, PrincipalKind};
use base::workers::slots::{Tenant, client_network};
use model::ModelSnapshot;
use protocol::ProjectName;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, ScopeId};
use protocol::roster::Roster as _;
use protocol::trust::RightExtent;
use storage::error::InternalError;

use crate::Projects;

impl Projects {
    /// Whether a project still has its name. Rows are found by name, so call this after reading them.
    pub fn keeps_name(&self, project: ScopeId, name: &ProjectName) -> Result<bool, InternalError> {
        Ok(self.store.meta().scope(name)? == Some(project))
    }

    /// Returns the caller's tenant for costly work. An account is one tenant from any address; anonymous callers are
    /// grouped by address.
    pub fn tenant_of(&self, caller: PrincipalKind, address: Option<IpAddr>) -> Tenant {
        match caller {
            PrincipalKind::User(id) => Tenant::User(id),
            PrincipalKind::Robot(id) => self.tenant_of_robot(id),
            PrincipalKind::Operator => Tenant::Operator,
            PrincipalKind::Anonymous => address.map(client_network).map_or(Tenant::Operator, Tenant::Address),
        }
    }

    /// Returns a robot's tenant for costly work. Anyone can create a project with robots, so all robots of one owner
    /// are one tenant. The robots of an administrator's project form one tenant together.
    fn tenant_of_robot(&self, id: u32) -> Tenant {
        self.model.read(|snapshot| {
            let project = snapshot.robot_by_id(id).and_then(|robot| snapshot.project_of(robot.scope.as_ref()?));
            project.map_or(Tenant::Robot(id), |project| snapshot.tenant_of_project(project))
        })
    }

    /// Returns the tenant for a project's own work, such as its webhooks.
    pub fn tenant_of_scope(&self, scope: ScopeId) -> Tenant {
        self.model.read(|snapshot| {
            snapshot.project_of(&scope).map_or(Tenant::Project(scope), |it| snapshot.tenant_of_project(it))
        })
    }

    /// Whether a caller has any right of its own at a site: over the system, in one of its projects, or to log in.
    pub fn has_rights_at(&self, caller: PrincipalKind, site: &NodeKey) -> bool {
        let roster = self.site.records().present();
        self.model.read(|snapshot| {
            let mut projects = snapshot.projects().filter(|project| roster.may_hold(site, &project.scope));
            match caller {
                PrincipalKind::Anonymous => false,
                PrincipalKind::Operator => true,
                _ if roster.administers(site) || rights::views_fleet(snapshot, caller) => true,
                PrincipalKind::User(id) => {
                    let named = snapshot.user_by_id(id).and_then(|user| snapshot.login_at(user));
                    named.is_some_and(|sites| roster.is_one_of(site, sites))
                        || projects.any(|it| snapshot.memberships(&it.scope, id).any(|(_, of)| !of.roles.is_empty()))
                }
                PrincipalKind::Robot(id) => snapshot.robot_by_id(id).is_some_and(|robot| {
                    robot.scope.is_none() && robot.is.is.permissions.iter().any(|it| it.starts_with(rights::SYSTEM))
                        || projects.any(|project| rights::is_given_in(snapshot, robot, &project.name))
                }),
            }
        })
    }

    /// Whether a site's grant covers a project, or would once the project exists.
    pub fn site_covers_project(&self, site: &NodeKey, key: &ProjectKey) -> bool {
        let roster = self.site.records().present();
        match (self.model.read(|snapshot| key.find(snapshot).cloned()), key) {
            (Some(project), _) => roster.would_hold(site, Some(&project.scope), &project.name),
            (None, ProjectKey::Name(name)) => name.parse().is_ok_and(|name| roster.would_hold(site, None, &name)),
            (None, ProjectKey::Id(_)) => false,
        }
    }

    /// As [`Self::site_covers_project`], but a project that is hidden from the caller counts only if an absent one would.
    pub fn site_covers_project_for(&self, caller: &Principal, site: &NodeKey, key: &ProjectKey) -> bool {
        let is_known = caller.scope_allows_administration()
            && self
                .model
                .read(|snapshot| key.find(snapshot).is_some_and(|it| rights::knows_of(snapshot, caller.kind(), it)));
        let covers_name =
            |name: &str| name.parse().is_ok_and(|name| self.site.records().present().would_hold(site, None, &name));
        (is_known || matches!(key, ProjectKey::Name(name) if covers_name(name))) && self.site_covers_project(site, key)
    }

    /// The reason for a refused caller, if this site's grant does not name the project. It is the same for a private
    /// project that the site carries and the caller may not see.
    pub fn not_carried(&self, caller: PrincipalKind, name: &ProjectName) -> Option<String> {
        let (trust, own) = (self.site.records().trust(), self.store.meta().membership().grant);
        let is_known =
            |snapshot: &ModelSnapshot| snapshot.project(name).is_some_and(|it| rights::knows_of(snapshot, caller, it));
        if trust.allows(&own, GrantAction::Push, &ScopeId([0; 32]), Some(name)) || self.model.read(is_known) {
            return None;
        }
        let has_private = trust.grant(&own)?.rights.iter().any(|right| matches!(right.over, RightExtent::Scope(_)));
        let other = if has_private { ", or it is private: then log in with an account that has access" } else { "" };
        Some(format!("this site does not carry the project {name}{other}"))
    }

    /// Whether a robot belongs to a project that a site holds.
    pub fn site_covers_robot(&self, site: &NodeKey, id: u32) -> bool {
        let scope = self.model.read(|snapshot| snapshot.robot_by_id(id)?.scope);
        scope.is_some_and(|scope| self.site.records().present().may_hold(site, &scope))
    }

    /// A number that grows with each change of the model.
    pub fn directory_version(&self) -> u64 {
        self.model.read(ModelSnapshot::last)
    }

    /// Explains why the account `name` has or lacks a permission, in as much detail as the caller may see.
    ///
    /// # Errors
    /// `AccessDenial::Forbidden` when the caller asks about another account and may not add members to the project.
    pub fn explain_right(
        &self,
        caller: &Principal,
        name: &str,
        permission: Permission,
        on: AccessTarget<'_>,
    ) -> Result<Explanation, AccessDenial> {
        const ADD_MEMBERS: Permission = Permission::new(Resource::Member, Verb::Create);
        let project = on.project().filter(|_| caller.scope_allows_administration()).ok_or(AccessDenial::Forbidden)?;
        let is_own = *name == **caller.name();
        self.model.read(|snapshot| {
            let listener = if rights::is_administrator(snapshot, caller.kind()) {
                ExplanationAudience::OfSystem
            } else if rights::allows(snapshot, caller.kind(), ADD_MEMBERS, AccessTarget::Project(&project)) {
                ExplanationAudience::OfProject
            } else if is_own {
                ExplanationAudience::Oneself
            } else {
                return Err(AccessDenial::Forbidden);
            };
            let kind = match listener {
                _ if is_own => Some(caller.kind()),
                ExplanationAudience::OfSystem => why::account(snapshot, name),
                ExplanationAudience::OfProject | ExplanationAudience::Oneself => {
                    why::account_in(snapshot, name, &project)
                }
            };
            let found = why::explain(snapshot, self.clock.now(), (name, kind), (permission, on), listener);
            let logs_in_here = match kind {
                Some(PrincipalKind::User(id)) => is_own || self.site.takes_log_in(snapshot, id),
                Some(PrincipalKind::Anonymous | PrincipalKind::Robot(_) | PrincipalKind::Operator) | None => true,
            };
            Ok(if logs_in_here { Explanation { account: kind, ..found } } else { found.elsewhere(name) })
        })
    }
}
