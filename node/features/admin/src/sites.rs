//! Mesh administration: sites, invitations and revocations. The site owns all state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::fingerprint::Fingerprint;
use api_types::fleet::{CarriedProjects, SiteProjectsReq};
use api_types::membership::{
    ApproveBatch, MachineApproval, PendingJoins, RemovalPreview, RemovedSite, SecretsToRotate,
};
use api_types::sites::{CongestionControl, MeshOverview, SitePing, SiteReachability};
use auth::full_name;
use auth::policy::{AdminPermit, FleetPermit};
use model::ModelSnapshot;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::governed::Entity;
use protocol::record::{GrantAction, ScopeId};
use serde_json::json;
use site::root::{SignedRootStatements, UnsignedRootStatements};
use site::{Labels, MeshError, NewEnrolmentKey, RootAct, SiteEdit, SiteEndReason, SiteToInvite, VerdictSigner};

use crate::Admin;
use crate::forwarded_changes::UndoProgress;

/// The most names in a list of secrets.
const MAX_NAMED: usize = 1000;

/// The most checks of a site that is to be removed and keeps writing records.
const MAX_CHECKS: usize = 5;

impl Admin {
    /// The mesh as this site sees it.
    pub async fn mesh(&self, _permit: &FleetPermit) -> MeshOverview {
        let control = CongestionControl { quic: mesh::link::QUIC_CONTROLLER.into(), tcp: mesh::tcp_controller() };
        MeshOverview { congestion_control: Some(control), ..self.site.shown().await }
    }

    /// Invites a site. Returns the token for its machine.
    pub async fn invite(
        &self,
        permit: &AdminPermit,
        invite: SiteToInvite,
        request: &Arc<str>,
    ) -> Result<String, MeshError> {
        let (site, terms) = audited(&invite);
        let token = self.site.invite(invite).await?;
        self.audit.log_site_change(permit, &site, terms, request);
        Ok(token.to_string())
    }

    /// Removes a lost site and invites a replacement machine. Returns its token; repeating the call issues a new one.
    pub async fn replace_site(
        &self,
        permit: &AdminPermit,
        asked: SiteToInvite,
        request: &Arc<str>,
    ) -> Result<String, MeshError> {
        let site = asked.site.clone();
        let (invite, lost) = self.site.replacement(asked).await?;
        if lost.is_some() {
            self.end_site(permit, &site, SiteEndReason::Retired, None, request).await?;
        }
        self.site.withdraw_invitation(&invite.site).await?;
        self.invite(permit, invite, request).await
    }

    /// Invites several sites, all or none. Returns each with its token.
    pub async fn invite_all(
        &self,
        permit: &AdminPermit,
        invites: Vec<SiteToInvite>,
        request: &Arc<str>,
    ) -> Result<Vec<(String, String)>, MeshError> {
        let entries: Vec<_> = invites.iter().map(audited).collect();
        let tokens = self.site.invite_all(invites).await?;
        for (site, terms) in entries {
            self.audit.log_site_change(permit, &site, terms, request);
        }
        Ok(tokens.into_iter().map(|(site, token)| (site, token.to_string())).collect())
    }

    /// Creates an enrolment key with which machines may request to join. Returns the token that they all use.
    pub async fn enrol(
        &self,
        permit: &AdminPermit,
        enrol: NewEnrolmentKey,
        request: &Arc<str>,
    ) -> Result<String, MeshError> {
        let terms = json!({ "projects": enrol.projects, "may_delete": enrol.may_delete, "labels": enrol.labels });
        let (name, terms) = (enrol.name.clone(), json!({ "enrolment_key": terms }));
        let token = self.site.enrol(enrol).await?;
        self.audit.log_site_change(permit, &name, terms, request);
        Ok(token.to_string())
    }

    /// Lists pending join requests, and the invitations and keys that admit other machines.
    pub fn pending(&self, _permit: &AdminPermit) -> Result<PendingJoins, MeshError> {
        self.site.pending()
    }

    /// Approves a machine's join request. Returns its site's name.
    pub async fn approve(
        &self,
        permit: &AdminPermit,
        machine: &str,
        site: Option<String>,
        labels: BTreeMap<String, String>,
        request: &Arc<str>,
    ) -> Result<String, MeshError> {
        let terms = json!({ "approved": machine, "labels": labels });
        let site = self.site.approve(machine, site, labels).await?;
        self.audit.log_site_change(permit, &site, terms, request);
        Ok(site)
    }

    /// Approves machines in advance, all or none.
    pub async fn approve_all(
        &self,
        permit: &AdminPermit,
        key: &str,
        machines: &[MachineApproval],
        good_for: Duration,
        request: &Arc<str>,
    ) -> Result<ApproveBatch, MeshError> {
        let batch = self.site.approve_all(key, machines, good_for).await?;
        let approved = BTreeSet::from_iter(&batch.approved);
        for it in machines.iter().filter(|it| approved.contains(&it.site)) {
            let terms = json!({ "approved": it.machine, "key": key, "labels": it.labels, "projects": it.projects });
            self.audit.log_site_change(permit, &it.site, terms, request);
        }
        Ok(batch)
    }

    /// Denies a machine's join request.
    pub async fn deny(&self, permit: &AdminPermit, machine: &str, request: &Arc<str>) -> Result<(), MeshError> {
        self.site.deny(machine).await?;
        self.audit.log_site_change(permit, machine, json!({ "denied": true }), request);
        Ok(())
    }

    /// Withdraws an invitation or an enrolment key.
    pub async fn withdraw(&self, permit: &AdminPermit, name: &str, request: &Arc<str>) -> Result<(), MeshError> {
        self.site.withdraw(name).await?;
        self.audit.log_site_change(permit, name, json!({ "withdrawn": true }), request);
        Ok(())
    }

    /// Revokes a site's rights, effective at once at every site that receives the revocation.
    #[base::boxed]
    pub async fn end_site(
        &self,
        permit: &AdminPermit,
        site: &str,
        ending: SiteEndReason,
        confirmed: Option<&Fingerprint>,
        request: &Arc<str>,
    ) -> Result<RemovedSite, MeshError> {
        if matches!(ending, SiteEndReason::Retired)
            && let Some(shown) = self.site.shown().await.sites.iter().find(|it| it.site == site && it.may_answer())
            && let Some(node) = shown.node.parse().ok().filter(|_| !shown.here)
        {
            // Its last changes can't be sent later. The list names it as lacking in any case.
            self.fetch_audit_of(node).await.ok();
        }
        let ended = self.site.end(site, ending, confirmed, self.audit.act(permit.actor(), request)).await?;
        self.artifacts.refresh_accounts();
        self.undo_forwarded(&mut UndoProgress::default()).await?;
        self.placement.update_overrides().await;
        let had = self.scopes_of(&ended.node);
        let trust = self.store.meta().trust();
        let was_authority = self.site.key_of(&ended.node).is_some_and(|node| trust.may_admit(&node));
        let rotate = match ending {
            SiteEndReason::Retired => SecretsToRotate::default(),
            SiteEndReason::Compromised { .. } => self.model.read(|snapshot| to_rotate(snapshot, &had, was_authority)),
        };
        Ok(RemovedSite { rotate, ..ended })
    }

    /// Previews the revocation of a compromised site. Changes nothing.
    pub async fn revocation_preview(
        &self,
        _permit: &AdminPermit,
        site: &str,
        since: Option<Timestamp>,
        signer: VerdictSigner,
    ) -> Result<RemovalPreview, MeshError> {
        let mut preview = self.site.revocation_preview(site, since, signer).await?;
        self.preview_forwarded(site, &mut preview).await?;
        Ok(preview)
    }

    /// Returns the projects that any grant of a site let it hold, even after its revocation.
    fn scopes_of(&self, site: &str) -> BTreeSet<ScopeId> {
        let Some(node) = self.site.key_of(site) else { return BTreeSet::new() };
        let trust = self.store.meta().trust();
        let grants: Vec<_> = trust.grants_of(&node).collect();
        self.model.read(|snapshot| {
            let held = snapshot.projects().filter(|project| {
                grants.iter().any(|grant| trust.allows(grant, GrantAction::Hold, &project.scope, Some(&project.name)))
            });
            held.map(|project| project.scope).collect()
        })
    }

    /// Changes a site's labels.
    pub async fn label_site(
        &self,
        permit: &AdminPermit,
        site: &str,
        labels: Labels,
        request: &Arc<str>,
    ) -> Result<Labels, MeshError> {
        self.site.edit(site, SiteEdit { name: None, labels }, self.audit.act(permit.actor(), request)).await
    }

    /// Changes the projects that a site carries.
    pub async fn change_site_projects(
        &self,
        permit: &AdminPermit,
        change: &SiteProjectsReq,
        request: &Arc<str>,
    ) -> Result<CarriedProjects, MeshError> {
        self.site.change_projects(change, self.audit.act(permit.actor(), request)).await
    }

    /// A warning about the names in such a change that no project has.
    #[must_use]
    pub fn unknown_projects(&self, _permit: &AdminPermit, change: &SiteProjectsReq) -> Option<String> {
        let named = [&change.projects, &change.add].into_iter().flatten().flatten();
        let is_unknown =
            |name: &&String| name.parse().is_ok_and(|name| self.projects.is_awaited(&name).unwrap_or(false));
        let unknown = Vec::from_iter(named.filter(is_unknown).map(String::as_str));
        (!unknown.is_empty()).then(|| format!("there is no project {} yet", unknown.join(", ")))
    }

    /// Suspends another authority until the root decides.
    pub async fn suspend_site(&self, permit: &AdminPermit, site: &str, request: &Arc<str>) -> Result<(), MeshError> {
        self.site.suspend(site, self.audit.act(permit.actor(), request)).await
    }

    /// Pings a site.
    pub async fn ping_site(&self, _permit: &AdminPermit, site: &str) -> Result<SitePing, MeshError> {
        self.site.ping(site).await
    }

    /// Has neighbours dial this site back.
    pub async fn reachability(&self, _permit: &AdminPermit) -> Result<SiteReachability, MeshError> {
        self.site.reachability().await
    }

    /// Builds a signing request for the machine that has the root key.
    pub async fn ask_root(
        &self,
        permit: &AdminPermit,
        what: RootAct,
        site: &str,
        request: &Arc<str>,
    ) -> Result<UnsignedRootStatements, MeshError> {
        self.site.request(what, site, self.audit.act(permit.actor(), request)).await
    }

    /// Ingests the root's signed statements. Returns their descriptions.
    pub async fn receive_root(
        &self,
        permit: &AdminPermit,
        signed: SignedRootStatements,
        request: &Arc<str>,
    ) -> Result<Vec<String>, MeshError> {
        let before = self.site.records().trust();
        // A failure with overrides must not keep out the root's revocation of a site.
        if let Err(error) = self.placement.prepare_renames(None).await {
            tracing::warn!(%error, "tag overrides can't be tied to their sites");
        }
        let said = self.site.receive_root(signed).await?;
        self.placement.update_overrides().await;
        self.site.log_root_edits(&before, self.audit.act(permit.actor(), request)).await?;
        self.audit.log_site_change(permit, "root", json!({ "said": said }), request);
        Ok(said)
    }

    /// Removes a site that was shut down. Without `force`, it must respond and hold no last copy.
    #[base::boxed]
    pub async fn retire_site(
        &self,
        permit: &AdminPermit,
        site: &str,
        force: bool,
        confirmed: Option<&Fingerprint>,
        request: &Arc<str>,
    ) -> Result<RemovedSite, MeshError> {
        let _turn = self.placement.lock_departures().await;
        let node = self.placement.departing_node(Some(site))?;
        let is_removed = self.store.meta().trust().lasting(&node).is_none();
        if force || is_removed {
            self.placement.allow_departure(node, force, confirmed).await?;
        } else {
            self.freeze_and_check(node, confirmed).await?;
        }
        let removed = self.end_site(permit, site, SiteEndReason::Retired, None, request).await?;
        if force {
            self.audit.log_site_change(permit, site, json!({ "forced": true }), request);
        }
        Ok(removed)
    }

    /// Refuses the removal of a site that has a last copy. After a success the site takes no pushes, and has written
    /// nothing since the check began.
    #[base::boxed]
    async fn freeze_and_check(&self, node: NodeKey, confirmed: Option<&Fingerprint>) -> Result<(), MeshError> {
        let key = node.to_string();
        // A site that is offline fails the check, and a request to it would only delay that.
        let may_answer = self.site.shown().await.sites.iter().any(|it| it.node == key && it.may_answer());
        let mut before = if may_answer { self.site.freeze(node).await } else { None };
        let mut refusal = MeshError::Unreached(
            "the site kept changing, or stopped answering, while it was checked: stop its pushes, imports and \
             replication rules, and try again"
                .into(),
        );
        for _ in 0..MAX_CHECKS {
            if let Err(error) = self.placement.allow_departure(node, false, confirmed).await {
                refusal = error;
                break;
            }
            // The check may have outlasted the freeze, and a site of 0.6.0 has none.
            let after = self.site.freeze(node).await;
            if after.is_some() && after == before {
                return Ok(());
            }
            before = after;
        }
        if before.is_some() {
            self.site.thaw(node).await;
        }
        Err(refusal)
    }
}

/// The site and the terms of an invitation, for the audit log.
fn audited(invite: &SiteToInvite) -> (String, serde_json::Value) {
    let SiteToInvite { site, authority, projects, may_delete, labels, .. } = invite;
    let terms = json!({ "authority": authority, "projects": projects, "may_delete": may_delete, "labels": labels });
    (site.clone(), json!({ "invited": terms }))
}

/// Lists the accounts whose secrets a site with these projects may know.
fn to_rotate(snapshot: &ModelSnapshot, had: &BTreeSet<ScopeId>, was_authority: bool) -> SecretsToRotate {
    let robots = snapshot.robots().filter(|robot| robot.scope.is_none_or(|scope| had.contains(&scope)));
    let members: BTreeSet<u32> = had
        .iter()
        .flat_map(|scope| snapshot.members(scope))
        .flat_map(|(key, _)| match key.entity {
            Entity::User(id) => vec![id],
            Entity::Group(id) => snapshot.members_of_groups(&[id].into()).into_iter().collect(),
        })
        .collect();
    // An authority holds every password verifier. Any site may hold those of users with a list of sites to log in at.
    let users = snapshot.users().filter(|user| {
        was_authority || user.is.administrator || members.contains(&user.is.id) || snapshot.login_at(user).is_some()
    });
    SecretsToRotate {
        robots: robots.take(MAX_NAMED).map(|robot| full_name(snapshot, robot)).collect(),
        people: users.take(MAX_NAMED).map(|user| user.name.to_string()).collect(),
    }
}
