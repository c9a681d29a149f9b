//! The warning for whoever ends the access of somebody who could set webhooks. It names the webhooks that stop, since
//! deployments may depend on them, and those that go on because their author is unknown.

use auth::PrincipalKind;
use auth::policy::{AccessTarget, Permission, Resource, Verb, rights};
use model::{ModelSnapshot, ProjectEntry, StoredItem as _};
use protocol::record::ScopeId;
use protocol::record::governed::Webhook;
use protocol::url::UrlParts;

use crate::Webhooks;
use crate::author::{SET_ADDRESS, is_stopped};

/// The most webhooks that one warning names, and the most characters of each.
const MAX_NAMED: usize = 10;
const MAX_CHARACTERS: usize = 200;

const LIST: Permission = Permission::new(Resource::NotificationPolicy, Verb::List);

/// Access that is about to end.
#[derive(Clone, Copy, Debug)]
pub enum EndedAccess {
    /// A member loses its role in a project.
    Role {
        /// The project.
        project: ScopeId,
        /// The role that ends.
        old: u32,
        /// The role that replaces it, if the member stays.
        new: Option<u32>,
    },
    /// A user or a robot is deleted.
    Account(PrincipalKind),
}

impl EndedAccess {
    /// Whether it ends a right to set a webhook's address. A disabled account counts, since it had that right before.
    fn concerns(self, snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
        let sets_address = |role: u32| SET_ADDRESS.iter().any(|it| rights::role_allows(snapshot, role, *it));
        match self {
            Self::Role { project: scope, old, new } => {
                scope == project.scope && sets_address(old) && !new.is_some_and(sets_address)
            }
            Self::Account(PrincipalKind::User(id)) => {
                let mut memberships = snapshot.memberships(&project.scope, id);
                snapshot.user_by_id(id).is_some_and(|user| user.is.administrator)
                    || memberships.any(|(key, member)| {
                        key.repositories.is_none() && member.roles.iter().copied().any(sets_address)
                    })
            }
            Self::Account(PrincipalKind::Robot(id)) => snapshot.robot_by_id(id).is_some_and(|robot| {
                let has_in = |namespace: &str| {
                    SET_ADDRESS
                        .iter()
                        .any(|it| robot.is.is.permissions.contains(&rights::robot_permission(namespace, *it)))
                };
                has_in(project.name.as_str()) || has_in(rights::EVERYWHERE)
            }),
            Self::Account(PrincipalKind::Anonymous | PrincipalKind::Operator) => false,
        }
    }
}

/// The webhooks that were sending before an end of access, by project and id.
#[derive(Debug)]
pub struct WebhooksAtRisk(Vec<(ScopeId, u32)>);

/// A sentence that names webhooks; `None` if there are none.
fn sentence(start: &str, names: &[String], advice: &str) -> Option<String> {
    let more = if names.len() > MAX_NAMED { ", and more" } else { "" };
    let shown = names[..names.len().min(MAX_NAMED)].join(", ");
    (!names.is_empty()).then(|| format!("{start}: {shown}{more}. {advice}"))
}

impl Webhooks {
    /// The webhooks that an end of access may concern, as far as `caller` may list them and `wants` their project. The
    /// call has to precede the change.
    pub fn at_risk(
        &self,
        ended: EndedAccess,
        caller: PrincipalKind,
        wants: impl Fn(Option<&ScopeId>) -> bool,
    ) -> WebhooksAtRisk {
        let mut found = Vec::new();
        self.model.read(|snapshot| {
            for project in snapshot.projects() {
                let is_listed = ended.concerns(snapshot, project)
                    && wants(Some(&project.scope))
                    && rights::allows(snapshot, caller, LIST, AccessTarget::Project(&project.name));
                if is_listed {
                    let hooks = Webhook::all(snapshot, Some(project.scope));
                    let sending =
                        hooks.iter().filter(|hook| !hook.disabled && !is_stopped(snapshot, project.scope, hook));
                    found.extend(sending.map(|hook| (project.scope, hook.id)));
                }
            }
        });
        WebhooksAtRisk(found)
    }

    /// The warning after the change. It has only the host of each webhook, because a path is often a credential.
    #[must_use]
    pub fn left_behind(&self, at_risk: &WebhooksAtRisk) -> Option<String> {
        let mut stopped: Vec<String> = Vec::new();
        let mut unknown: Vec<String> = Vec::new();
        self.model.read(|snapshot| {
            for &(scope, id) in &at_risk.0 {
                let Some((hook, project)) = Webhook::get(snapshot, Some(scope), id).zip(snapshot.project_of(&scope))
                else {
                    continue;
                };
                let host = UrlParts::of(&hook.url).origin().unwrap_or_default();
                let text = format!("{} in {} ({host})", hook.name, project.name);
                let name: String = text.chars().take(MAX_CHARACTERS).collect();
                if hook.author.is_empty() {
                    unknown.push(name);
                } else if is_stopped(snapshot, scope, &hook) {
                    stopped.push(name);
                }
            }
        });
        let sentences = [
            sentence(
                "these webhooks have stopped, because whoever lost access had set their addresses",
                &stopped,
                "Save those again that you trust, and delete the others",
            ),
            sentence(
                "these webhooks go on sending events, because it is not known who set their addresses",
                &unknown,
                "Delete those that you do not recognise",
            ),
        ];
        sentences.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
    }
}
