//! Changes of a site's projects, and the exchange by which a site reports that it has handed over those that it lost.
//! [`Grant::carrying`] decides.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_types::fleet::{CarriedProjects, SiteProjectsReq};
use protocol::identity::NodeKey;
use protocol::record::value::TagMode;
use protocol::record::{GrantAction, RecordId};
use protocol::trust::{Grant, MeshTrust, RightExtent};
use storage::meta::AuditContext;

use super::inviting::check;
use super::renewal::check_readable;
use super::{MeshError, Site};
use crate::rpc::{Callers, Message, PeerProtocol, Route};

/// The request is the id of the caller's grant, and the reply whether the next one was written.
pub(super) const HANDED_OVER: PeerProtocol<[u8; 32], bool> = PeerProtocol {
    head: "handed-over/1",
    callers: Callers::Members,
    request: Message::canonical(32),
    reply: Message::canonical(1),
    route: Route::Separate,
    timeout: Duration::from_secs(60),
};

const ALL: &str = "*";

/// The most rights of a grant, with those in deleted and leaving projects. Each hello carries them.
const MAX_RIGHTS: usize = 256;

/// Whether a pattern includes a name, or another pattern.
pub(super) fn includes(pattern: &str, other: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == other, |prefix| other.starts_with(prefix))
}

/// Sorts a site's projects, and drops those that a pattern among them includes.
pub fn simplified_projects(projects: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut all = Vec::from_iter(BTreeSet::from_iter(projects));
    // `*` sorts before every character of a name.
    all.dedup_by(|later, earlier| includes(earlier, later));
    all
}

/// The projects of a site after a change.
fn wanted(present: &[String], change: &SiteProjectsReq) -> Result<Vec<String>, MeshError> {
    let (site, removed) = (&change.site, change.remove.as_deref().unwrap_or_default());
    let mut all = change.projects.as_deref().unwrap_or(present).to_vec();
    for typed in [&change.projects, &change.add, &change.remove].into_iter().flatten() {
        check_patterns(typed)?;
    }
    all.retain(|it| !removed.iter().any(|pattern| includes(pattern, it)));
    let all = simplified_projects(all.into_iter().chain(change.add.iter().flatten().cloned()));
    for name in removed {
        if let Some(pattern) = all.iter().find(|pattern| includes(pattern, name)) {
            return Err(MeshError::Invalid(format!(
                "{site} carries {pattern:?}, which includes {name}: list the projects that stay (--set-projects)"
            )));
        }
    }
    if all.is_empty() {
        return Err(MeshError::Invalid(format!("{site} would carry no project: keep one, or remove the site")));
    }
    check_patterns(&all).map(|()| all)
}

fn check_patterns(patterns: &[String]) -> Result<(), MeshError> {
    check("site", &[].into(), &Vec::from_iter(patterns.iter().filter(|it| *it != ALL).cloned()), false).map(drop)
}

impl Site {
    /// `None` for a private project that is deleted, or unknown here.
    fn project_name(&self, extent: &RightExtent) -> Option<String> {
        match extent {
            RightExtent::Everything => Some(ALL.into()),
            RightExtent::Projects(pattern) => Some(pattern.clone()),
            RightExtent::Scope(scope) => self.records.model().read(|it| Some(it.project_of(scope)?.name.to_string())),
        }
    }

    pub(super) fn project_names(&self, extents: &BTreeSet<RightExtent>) -> Vec<String> {
        simplified_projects(extents.iter().filter_map(|extent| self.project_name(extent)))
    }

    /// Changes the projects that a site carries, also while it is offline.
    pub async fn change_projects(
        &self,
        change: &SiteProjectsReq,
        act: AuditContext,
    ) -> Result<CarriedProjects, MeshError> {
        let own = self.issues()?;
        let _turn = self.turn.lock().await;
        let (trust, roster) = (self.records.trust(), self.records.refreshed());
        let node = self.node_of(&trust, &change.site)?;
        let current = trust.current(&node).and_then(|id| Some((id, trust.grant(&id)?)));
        let (id, grant) = current.ok_or_else(|| MeshError::NoSite(change.site.clone()))?;
        let (mut carried, mut leaving) = (grant.carried(), grant.leaving());
        let present = self.project_names(&carried);
        let projects = wanted(&present, change)?;
        if projects != present {
            if trust.may_admit(&node) {
                return Err(MeshError::Invalid(format!("{} is an authority, which carries all projects", grant.site)));
            }
            check_readable(&trust, &id)?;
            let stays = |name: &str| projects.iter().any(|pattern| includes(pattern, name));
            let is_lost = |name: &str| present.iter().any(|pattern| includes(pattern, name)) && !stays(name);
            self.check_homes(&grant.site, is_lost)?;
            // A right that a new pattern includes stays, so that the change is only a gain.
            carried.extend(leaving.into_iter().filter(|it| self.project_name(it).is_some_and(|name| stays(&name))));
            carried.retain(|it| match it {
                RightExtent::Scope(scope) => roster.name_of(scope).is_none_or(|name| !is_lost(name.as_str())),
                RightExtent::Projects(pattern) => stays(pattern),
                RightExtent::Everything => stays(ALL),
            });
            for name in projects.iter().filter(|name| !present.contains(name)) {
                let extent = if name == ALL { RightExtent::Everything } else { RightExtent::Projects(name.clone()) };
                carried.extend(self.veiled(&[extent]).await?);
                // The site has to learn that an earlier project of this name was deleted.
                let had = |it: &_| {
                    trust.grants_of(&node).any(|id| trust.allows(&id, GrantAction::Hold, it, roster.name_of(it)))
                };
                let earlier = roster.scopes_called(name).filter(had).map(RightExtent::Scope);
                carried.extend(earlier.filter(|it| self.project_name(it).is_none()));
            }
            let next = self.next_grant(&trust, &own, grant, false)?.carrying(&carried);
            leaving = next.leaving();
            self.write_rights(&trust, grant, next, act).await?;
        }
        Ok(CarriedProjects { site: grant.site.clone(), projects, leaving_projects: self.project_names(&leaving) })
    }

    /// Without its home, a project would take no more tags.
    fn check_homes(&self, site: &str, is_lost: impl Fn(&str) -> bool) -> Result<(), MeshError> {
        let home = TagMode::Home(site.to_owned());
        self.records.model().read(|snapshot| {
            let lost = snapshot.projects().find(|it| it.settings.mode == home && is_lost(it.name.as_str()));
            lost.map_or(Ok(()), |it| {
                Err(MeshError::Invalid(format!("{site} is the home of the tags of {}: change tag_home first", it.name)))
            })
        })
    }

    /// Writes a grant with other rights, in a new epoch if it loses any.
    pub(super) async fn write_rights(
        &self,
        trust: &MeshTrust,
        old: &Grant,
        mut new: Grant,
        act: AuditContext,
    ) -> Result<(), MeshError> {
        let own = self.issues()?;
        if new.rights.len() > MAX_RIGHTS {
            return Err(MeshError::Invalid(format!(
                "{} has too many projects, with deleted and leaving ones",
                old.site
            )));
        }
        if !new.includes(old) {
            if !trust.outranks(&own, &old.node) {
                return Err(self.not_below(trust, &old.node));
            }
            (new.epoch, new.any_rank) = (trust.next_epoch(&old.node), trust.acts_at_any_rank(&own));
        }
        self.write_edit(old, &new, None, act).await
    }

    /// Waits until this site has projects to hand over. Returns the grant that says so.
    pub async fn await_leaving_projects(&self) -> RecordId {
        loop {
            let (trust, own) = (self.records.trust(), self.store.meta().membership().grant);
            if trust.grant(&own).is_some_and(|grant| grant.epoch > 0 && !grant.leaving().is_empty()) {
                return own;
            }
            self.rights_changed(&trust, own).await;
        }
    }

    /// Waits until this site writes under another grant.
    pub async fn await_grant_after(&self, grant: RecordId) {
        while self.store.meta().membership().grant == grant {
            self.rights_changed(&self.records.trust(), grant).await;
        }
    }

    /// Reports that the projects which leave under this grant are handed over. Returns whether an authority agreed.
    pub async fn report_handed_over(&self, grant: RecordId) -> bool {
        for authority in self.authorities_above().unwrap_or_default() {
            if self.call(&HANDED_OVER, authority, &grant.0).await.unwrap_or(false) {
                return true;
            }
        }
        false
    }

    /// Ends a site's right to hold its leaving projects, once all that it wrote is here.
    pub(super) async fn end_hand_over(self: Arc<Self>, peer: NodeKey, grant: [u8; 32]) -> io::Result<bool> {
        let reported = |trust: &MeshTrust| {
            let (current, theirs) = (trust.grant(&trust.current(&peer)?)?, trust.grant(&RecordId(grant))?);
            let is_same = (theirs.epoch, &theirs.rights) == (current.epoch, &current.rights);
            (is_same && !current.leaving().is_empty()).then(|| current.clone())
        };
        let end = async {
            let own = self.issues()?;
            if reported(&self.records.trust()).is_none() || !self.await_records_of(peer).await? {
                return Ok(false);
            }
            let _turn = self.turn.lock().await;
            let trust = self.records.trust();
            let Some(old) = reported(&trust) else { return Ok(false) };
            let next = self.next_grant(&trust, &own, &old, false)?.handed_over();
            self.write_rights(&trust, &old, next, self.own_context("hand-over")).await.map(|()| true)
        };
        Box::pin(end).await.map_err(io::Error::other)
    }
}
