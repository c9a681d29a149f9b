//! The merge of each kind of value that administrators change. Pure.
//!
//! It begins with the value that the view computes from the sides, and takes away what a side has ended.

use protocol::Timestamp;
use protocol::record::governed::{
    AccountDetails, GateException, Group, LdapDirectory, OidcProvider, PlacementPolicy, PullGate, Robot,
    ScannerAdapter, TrustEntry, Upstream, User, Webhook, WorkloadTrust,
};
use protocol::record::value::{ProjectLife, Value};
use protocol::record::{KindValue as _, OfKind, RecordKind};
use protocol::view::{Topic, effective};

use super::history::{History, Version};
use super::settings;
use super::sides::Sides;

/// The signer or site that a gate asks for if its sides accept none in common. No image passes until that is resolved.
const NONE_IN_COMMON: &str = "(none in common)";

/// The value to write if the one in force differs from the merge of the last changes, or from the version that a list of
/// conflicts would show first. The inner `None` is a delete.
pub(super) fn correction(topic: &Topic, history: &History) -> Option<Option<Value>> {
    let changes = history.last_changes();
    // The view itself keeps a deleted project closed, whatever else was written.
    let is_closed = |version: &&Version| matches!(&version.value, Some(Value::Project(project)) if matches!(project.life, ProjectLife::Closed { .. }));
    if changes.iter().any(is_closed) {
        return None;
    }
    let in_force = effective(topic.kind, history.heads().into_iter().map(Version::said).collect());
    // The view can combine the sides. Without a version that has the result, each choice would undo a side's change.
    let listed = Vec::from_iter(history.heads().into_iter().filter_map(|head| head.value.as_ref()));
    let hides_result = topic.kind.can_conflict() && listed.len() > 1 && listed.last().copied() != in_force.as_ref();
    Some(merged(topic, history, &changes)).filter(|merged| hides_result || *merged != in_force)
}

fn merged(topic: &Topic, history: &History, changes: &[&Version]) -> Option<Value> {
    let name = String::from_utf8_lossy(topic.key.as_bytes());
    let is_ended_by_delete = matches!(topic.kind, RecordKind::GROUP | RecordKind::UPSTREAM)
        || topic.kind == RecordKind::CONFIGURATION && settings::gives_a_role(&name);
    if is_ended_by_delete && changes.iter().any(|version| version.value.is_none()) {
        return None;
    }
    let changes = without_replaced_accounts(history, changes);
    let mut merged = effective(topic.kind, changes.iter().map(|version| version.said()).collect())?;
    let sides = history.sides(&changes, |version| Some(version.value.clone()));
    keep_ended(&name, &mut merged, &sides);
    Some(merged)
}

/// Drops the edits of an account that another side has deleted and created again under its name.
fn without_replaced_accounts<'a>(history: &'a History, changes: &[&'a Version]) -> Vec<&'a Version> {
    let accounts = history.sides(changes, |version| Some(created(version)));
    let is_replaced = |account: Timestamp| accounts.have_ended(|other| *other == Some(account));
    let kept = Vec::from_iter(changes.iter().copied().filter(|version| !created(version).is_some_and(is_replaced)));
    if kept.is_empty() { changes.to_vec() } else { kept }
}

/// The creation time of the account that a version is about, if its key is the account's name.
#[expect(clippy::wildcard_enum_match_arm, reason = "the keys of the other kinds are ids, which are never used again")]
fn created(version: &Version) -> Option<Timestamp> {
    match version.value.as_ref()? {
        Value::User(it) => Some(it.created),
        Value::Group(it) => Some(it.created),
        Value::Robot(it) => Some(it.created),
        Value::RobotRights(it) => Some(it.created),
        Value::Role(it) => Some(it.created),
        Value::Particulars(it) => Some(it.created),
        _ => None,
    }
}

/// The sides as values of one kind, without deletes.
fn typed<T: OfKind>(sides: &Sides<Option<Value>>) -> Sides<T> {
    sides.part(|value| T::from_value(value.clone()?))
}

/// Takes from a merged value what a side has ended. A new kind has to choose its arm.
fn keep_ended(name: &str, merged: &mut Value, sides: &Sides<Option<Value>>) {
    match merged {
        Value::User(it) => user(it, &typed(sides)),
        Value::Group(it) => group(it, &typed(sides)),
        Value::Particulars(it) => account_details(it, &typed(sides)),
        Value::Robot(it) => typed::<Robot>(sides).keep_replaced(&mut it.secret, |it| &it.secret),
        Value::Project(it) => settings::project(it, &typed(sides)),
        Value::Configured(it) => settings::setting(name, it, sides),
        Value::Upstream(it) => upstream(it, &typed(sides)),
        Value::TrustEntry(it) => signer(it, &typed(sides)),
        Value::PullGate(it) => gate(it, &typed(sides)),
        Value::GateException(it) => exception(it, &typed(sides)),
        Value::Webhook(it) => webhook(it, &typed(sides)),
        Value::ScannerAdapter(it) => scanner(it, &typed(sides)),
        Value::LdapDirectory(it) => directory(it, &typed(sides)),
        Value::OidcProvider(it) => provider(it, &typed(sides)),
        Value::WorkloadTrust(it) => {
            let sides = typed::<WorkloadTrust>(sides);
            sides.keep_replaced(&mut it.certificates, |it| &it.certificates);
        }
        Value::Placement(it) => {
            // If no region is left, the later side counts: the images have to be somewhere.
            let sides = typed::<PlacementPolicy>(sides);
            sides.keep_excluded(&mut it.allowed_regions, |it| &it.allowed_regions);
        }
        // The view allows only what all sides allow.
        Value::Member(_)
        | Value::Role(_)
        | Value::RobotRights(_)
        | Value::AccessKey(_)
        | Value::Denial(_)
        | Value::ReplicationRule(_)
        | Value::RetentionRule(_)
        | Value::ImmutableRule(_) => {}
        // These give no access.
        Value::Quota(_) | Value::Label(_) | Value::TagOverride(_) | Value::Policy(_) | Value::Opaque(_) => {}
        // These are statements of sites, which nobody edits. Grants have a merge of their own.
        Value::Grant(_)
        | Value::Revocation(_)
        | Value::Endorsement(_)
        | Value::Suspension(_)
        | Value::Farewell(_)
        | Value::Cut(_)
        | Value::Level(_)
        | Value::Receipt(_)
        | Value::Renewal(_)
        | Value::Rules(_)
        | Value::SealedCa(_)
        | Value::Pushed(_)
        | Value::Tagged(_)
        | Value::Verdict(_)
        | Value::Observed(_)
        | Value::Labelled(_)
        | Value::HeldTag(_)
        | Value::ScanEpoch(_)
        | Value::Confirmation(_)
        | Value::IssuerKeys(_) => {}
    }
}

fn user(merged: &mut User, sides: &Sides<User>) {
    let person = |user: &User| user.outside.as_ref().map(|it| (it.source, it.subject.clone()));
    if let Some(linked) = sides.successor(merged, person) {
        merged.outside.clone_from(&linked.outside);
        merged.verifier = linked.verifier;
    }
    // The view drops the stored password of an external user if a side has dropped it.
    if merged.outside.is_none() || merged.verifier.is_some() {
        let same_person = sides.part(|user| (person(user) == person(merged)).then_some(user.verifier));
        same_person.keep_replaced(&mut merged.verifier, |verifier| verifier);
    }
}

fn group(merged: &mut Group, sides: &Sides<Group>) {
    sides.keep_removed(&mut merged.members, |it| &it.members);
    sides.keep_replaced(&mut merged.outside, |it| &it.outside);
    sides.keep_replaced(&mut merged.origin, |it| &it.origin);
    sides.keep_replaced(&mut merged.dn, |it| &it.dn);
}

/// Of these texts, only a group's name at its source selects people.
fn account_details(merged: &mut AccountDetails, sides: &Sides<AccountDetails>) {
    settings::keep_entry_replaced(&mut merged.texts, &sides.part(|it| Some(it.texts.clone())), &["dn"]);
}

fn upstream(merged: &mut Upstream, sides: &Sides<Upstream>) {
    merged.open = sides.values().all(|it| it.open);
    merged.publishes_all = sides.values().all(|it| it.publishes_all);
    merged.insecure = sides.values().all(|it| it.insecure);
    merged.private = sides.values().all(|it| it.private);
    sides.keep_removed(&mut merged.realms, |it| &it.realms);
    sides.keep_replaced(&mut merged.url, |it| &it.url);
    sides.keep_replaced(&mut merged.certificates, |it| &it.certificates);
}

/// The material can have several keys. If each side has changed it, each may accept a key that the other has removed.
fn signer(merged: &mut TrustEntry, sides: &Sides<TrustEntry>) {
    let signer = |it: &TrustEntry| (it.kind, it.material.clone(), it.identity.clone(), it.issuer.clone());
    if let Some(successor) = sides.successor(merged, signer) {
        (merged.kind, merged.material, merged.identity, merged.issuer) = signer(successor);
    }
    merged.revoked |= sides.disagree_on(signer);
}

fn gate(merged: &mut PullGate, sides: &Sides<PullGate>) {
    if !sides.keep_excluded(&mut merged.signed, |it| &it.signed) {
        merged.signed = [NONE_IN_COMMON.to_owned()].into();
    }
    if !sides.keep_excluded(&mut merged.scanned_at, |it| &it.scanned_at) {
        merged.scanned_at = [NONE_IN_COMMON.to_owned()].into();
    }
}

fn exception(merged: &mut GateException, sides: &Sides<GateException>) {
    let reach = |it: &GateException| (it.rule, it.cve.clone(), it.package.clone(), it.repository.clone(), it.digest);
    if let Some(successor) = sides.successor(merged, reach) {
        (merged.rule, merged.cve, merged.package, merged.repository, merged.digest) = reach(successor);
    }
    if sides.disagree_on(reach) {
        *merged = merged.clone().strictest();
    }
}

fn webhook(merged: &mut Webhook, sides: &Sides<Webhook>) {
    merged.insecure = sides.values().all(|it| it.insecure);
    sides.keep_replaced(&mut merged.url, |it| &it.url);
    // The author answers for the address, so both come from one side.
    if let Some(side) = sides.values().rfind(|it| it.url == merged.url) {
        merged.author.clone_from(&side.author);
    }
    sides.keep_removed(&mut merged.event_types, |it| &it.event_types);
}

fn scanner(merged: &mut ScannerAdapter, sides: &Sides<ScannerAdapter>) {
    sides.keep_replaced(&mut merged.url, |it| &it.url);
    sides.keep_replaced(&mut merged.auth, |it| &it.auth);
}

fn directory(merged: &mut LdapDirectory, sides: &Sides<LdapDirectory>) {
    merged.plain = sides.values().all(|it| it.plain);
    merged.insecure = sides.values().all(|it| it.insecure);
    merged.direct_groups_only = sides.values().any(|it| it.direct_groups_only);
    // If no server is left, the later side counts: a directory needs one.
    sides.keep_excluded(&mut merged.servers, |it| &it.servers);
    sides.keep_removed(&mut merged.referral_servers, |it| &it.referral_servers);
    sides.keep_replaced(&mut merged.certificates, |it| &it.certificates);
    sides.keep_replaced(&mut merged.bind_dn, |it| &it.bind_dn);
    sides.keep_replaced(&mut merged.base_dn, |it| &it.base_dn);
    sides.keep_replaced(&mut merged.scope, |it| &it.scope);
    sides.keep_replaced(&mut merged.filter, |it| &it.filter);
    sides.keep_replaced(&mut merged.name_attribute, |it| &it.name_attribute);
    sides.keep_replaced(&mut merged.id_attribute, |it| &it.id_attribute);
    sides.keep_replaced(&mut merged.group_base_dn, |it| &it.group_base_dn);
    sides.keep_replaced(&mut merged.group_scope, |it| &it.group_scope);
    sides.keep_replaced(&mut merged.group_filter, |it| &it.group_filter);
    sides.keep_replaced(&mut merged.membership_attribute, |it| &it.membership_attribute);
}

fn provider(merged: &mut OidcProvider, sides: &Sides<OidcProvider>) {
    sides.keep_replaced(&mut merged.issuer, |it| &it.issuer);
    sides.keep_replaced(&mut merged.client_id, |it| &it.client_id);
    sides.keep_replaced(&mut merged.public_client, |it| &it.public_client);
    sides.keep_replaced(&mut merged.certificates, |it| &it.certificates);
    sides.keep_replaced(&mut merged.user_claim, |it| &it.user_claim);
    sides.keep_replaced(&mut merged.groups_claim, |it| &it.groups_claim);
    sides.keep_replaced(&mut merged.group_filter, |it| &it.group_filter);
    sides.keep_replaced(&mut merged.parameters, |it| &it.parameters);
}
