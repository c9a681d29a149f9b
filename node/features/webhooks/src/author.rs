//! The author of a webhook, who chose its address. A webhook sends only while its author could still create it, so
//! every way of ending access also ends the events, at each site that knows of the change.

use auth::PrincipalKind;
use auth::policy::{AccessTarget, Permission, Resource, Verb, rights};
use model::ModelSnapshot;
use protocol::record::ScopeId;
use protocol::record::governed::Webhook;

/// Each of these permissions lets its holder choose where events go.
pub(crate) const SET_ADDRESS: [Permission; 2] = [
    Permission::new(Resource::NotificationPolicy, Verb::Create),
    Permission::new(Resource::NotificationPolicy, Verb::Update),
];

/// The state of a stopped webhook, in words for users.
pub(crate) const STOPPED: &str = "the webhook is stopped, because the account that set its address has lost that right. \
    If you trust the address, save the webhook again or run `portolan webhook enable`";

const OPERATOR: &str = "operator";

/// An account as a record names it. Ids are never used again.
fn encode(account: PrincipalKind) -> String {
    match account {
        PrincipalKind::User(id) => format!("u{id}"),
        PrincipalKind::Robot(id) => format!("r{id}"),
        PrincipalKind::Operator => OPERATOR.to_owned(),
        PrincipalKind::Anonymous => "anonymous".to_owned(),
    }
}

fn decode(author: &str) -> Option<PrincipalKind> {
    match author.split_at_checked(1)? {
        ("u", id) => id.parse().ok().map(PrincipalKind::User),
        ("r", id) => id.parse().ok().map(PrincipalKind::Robot),
        _ => (author == OPERATOR).then_some(PrincipalKind::Operator),
    }
}

/// Whether the author has lost the right to this webhook. A webhook from before 0.7.0 has no author, and never stops.
pub(crate) fn is_stopped(snapshot: &ModelSnapshot, scope: ScopeId, hook: &Webhook) -> bool {
    if hook.author.is_empty() {
        return false;
    }
    let Some((author, project)) = decode(&hook.author).zip(snapshot.project_of(&scope)) else { return true };
    if crate::problems::is_subscribed(hook) {
        return !rights::is_administrator(snapshot, author);
    }
    !SET_ADDRESS.iter().any(|it| rights::allows(snapshot, author, *it, AccessTarget::Project(&project.name)))
}

/// Makes the account that saves a webhook its author, if it sets the address or ends a stop. Any other edit leaves the
/// author, because a colleague who corrects a description has not vouched for the address.
pub(crate) fn assign(
    snapshot: &ModelSnapshot,
    scope: ScopeId,
    account: PrincipalKind,
    old: Option<&Webhook>,
    new: &mut Webhook,
) {
    if old.is_none_or(|old| old.url != new.url) || is_stopped(snapshot, scope, new) {
        new.author = encode(account);
    }
}
