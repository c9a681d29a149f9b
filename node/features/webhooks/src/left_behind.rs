//! The webhooks that go on sending after somebody who could have set their address has lost that right.
//!
//! A webhook belongs to its project, and stopping it would break deployments. So the one who ends the access is told.

use auth::PrincipalKind;
use auth::policy::{AccessTarget, Permission, Resource, Verb, rights};
use model::{ModelSnapshot, ProjectEntry, StoredItem as _};
use protocol::record::ScopeId;
use protocol::record::governed::Webhook;
use protocol::url::UrlParts;

use crate::Webhooks;

/// The most webhooks that one warning names, and the most characters of each.
const MAX_NAMED: usize = 10;
const MAX_CHARACTERS: usize = 200;

const LIST: Permission = Permission::new(Resource::NotificationPolicy, Verb::List);

/// Each of these permissions lets its holder choose where events go.
const SET_ADDRESS: [Permission; 2] = [
    Permission::new(Resource::NotificationPolicy, Verb::Create),
    Permission::new(Resource::NotificationPolicy, Verb::Update),
];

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

impl Webhooks {
    /// The warning that names those webhooks, as far as `caller` may list them and `wants` their project. It has to be
    /// made before the access ends. It has only the host of each, because a path is often a credential.
    pub fn left_behind(
        &self,
        ended: EndedAccess,
        caller: PrincipalKind,
        wants: impl Fn(Option<&ScopeId>) -> bool,
    ) -> Option<String> {
        let mut named: Vec<String> = Vec::new();
        self.model.read(|snapshot| {
            for project in snapshot.projects() {
                let is_listed = ended.concerns(snapshot, project)
                    && wants(Some(&project.scope))
                    && rights::allows(snapshot, caller, LIST, AccessTarget::Project(&project.name));
                if !is_listed {
                    continue;
                }
                for hook in Webhook::all(snapshot, Some(project.scope)).iter().filter(|hook| !hook.disabled) {
                    let host = UrlParts::of(&hook.url).origin().unwrap_or_default();
                    let text = format!("{} in {} ({host})", hook.name, project.name);
                    named.push(text.chars().take(MAX_CHARACTERS).collect());
                }
                if named.len() > MAX_NAMED {
                    break;
                }
            }
        });
        if named.is_empty() {
            return None;
        }
        let more = if named.len() > MAX_NAMED { ", and more" } else { "" };
        named.truncate(MAX_NAMED);
        Some(format!(
            "these webhooks go on sending events, and whoever lost access may have set their addresses: {}{more}. \
             Delete those that you do not recognise",
            named.join(", ")
        ))
    }
}
