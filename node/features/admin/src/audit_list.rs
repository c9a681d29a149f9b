//! One list of this site's audit log and the copies from other sites, merged by time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use api_types::audit::LackingSite;
use api_types::sites::{SiteOverview, SiteState};
use auth::policy::{ProjectPermit, SystemPermit, Visibility};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, RecordKey, RecordKind, ScopeId};
use protocol::roster::Roster as _;
use site::SiteFilter;
use site::rpc::FanOut;
use storage::audit::copies::AuditCopies;
use storage::audit::{AuditEntry, AuditError, AuditFilter, AuditOrder};
use storage::meta::Topic;

use crate::Admin;

const ROUND: FanOut = FanOut { concurrency: 64, round: Duration::from_secs(10) };

/// The most entries that one page examines.
const MAX_STEPS: usize = 20_000;

/// The time for which a removed site is named as lacking.
const REMEMBERED: Duration = Duration::from_secs(30 * 24 * 3600);

/// The right by which the log is read.
#[derive(Debug)]
pub enum AuditReader {
    /// All of it.
    System(SystemPermit),
    /// One project.
    Project(ProjectPermit),
    /// Deleted projects of one name, by the right to all of it.
    Deleted(SystemPermit, Vec<ScopeId>),
    /// The projects whose log the caller may read.
    Visible(Visibility),
}

/// A query of all sites' entries.
#[derive(Debug)]
pub struct FleetAuditQuery {
    /// The caller's right.
    pub reader: AuditReader,
    /// The conditions. Its projects follow from the reader.
    pub filter: AuditFilter,
    /// Only these sites.
    pub sites: Option<SiteFilter>,
}

impl FleetAuditQuery {
    fn selects(&self, site: &SiteOverview) -> bool {
        self.sites.as_ref().is_none_or(|sites| sites.selects(&site.site, &site.labels))
    }
}

/// The last position of this site's log, and the last key of the copies, that a list has passed.
pub type AuditCursor = (u64, String);

/// An entry of some site.
#[derive(Debug)]
pub struct SiteEntry {
    /// The site's present name.
    pub site: String,
    /// Whether it arrived after the site was stolen.
    pub is_suspect: bool,
    /// The entry.
    pub entry: AuditEntry,
}

impl Admin {
    /// The right to the log of the deleted projects of a name; `None` if there are none.
    pub fn reader_of_deleted(&self, permit: SystemPermit, name: &str) -> Result<Option<AuditReader>, AuditError> {
        let deleted = self.store.meta().closed_projects(0)?.into_iter();
        let scopes =
            Vec::from_iter(deleted.filter(|project| project.name.as_str() == name).map(|project| project.scope));
        Ok((!scopes.is_empty()).then_some(AuditReader::Deleted(permit, scopes)))
    }

    fn audited_projects(&self, reader: &AuditReader) -> Option<Vec<ScopeId>> {
        match reader {
            AuditReader::System(_) => None,
            AuditReader::Project(permit) => Some(vec![permit.project().scope]),
            AuditReader::Deleted(_, scopes) => Some(scopes.clone()),
            AuditReader::Visible(visibility) => Some(self.audit.readable_projects(visibility)),
        }
    }

    /// The time of a site's removal. Without a revocation of its own, the last time at which it may have been a member.
    fn removal_time(&self, node: NodeKey, site: &SiteOverview) -> Timestamp {
        let scope = ScopeId::trust(self.site.records().trust().mesh());
        let topic = Topic { scope, kind: RecordKind::REVOCATION, key: RecordKey::hash(&node.0) };
        let heads = self.store.meta().heads(&topic).unwrap_or_default();
        let revoked = heads.iter().map(|held| held.record.time().moment()).max();
        revoked.or(site.last_contact).unwrap_or(Timestamp(site.grant_ends))
    }

    /// Fetches the remaining changes of the query's sites, and returns those whose changes may still be missing.
    pub async fn complete_audit(&self, query: &FleetAuditQuery) -> Vec<LackingSite> {
        let (roster, projects) = (self.site.records().present(), self.audited_projects(&query.reader));
        let (trust, mut lacking, mut asked) = (self.site.records().trust(), Vec::new(), Vec::new());
        for site in self.site.shown().await.sites {
            let Ok(node) = site.node.parse::<NodeKey>() else { continue };
            // Grants that have ended count too: the site may have changed the project under them.
            let has_held = |scope: &ScopeId| {
                trust
                    .grants_of(&node)
                    .any(|grant| trust.allows(&grant, GrantAction::Hold, scope, roster.name_of(scope)))
            };
            let is_relevant = projects.as_ref().is_none_or(|all| all.iter().any(has_held));
            let is_forgotten = site.state() == SiteState::Removed && {
                let removed = self.removal_time(node, &site);
                self.clock.now().since(removed) > REMEMBERED
            };
            let reason = match site.state() {
                _ if site.here || !is_relevant || is_forgotten || !query.selects(&site) => continue,
                _ if !self.lifecycle.collects_audit(&roster.me()) => "only authorities have the changes of other sites",
                SiteState::Removed => "it was removed",
                SiteState::Expired => "its admission has expired",
                SiteState::Offline => "it is offline",
                SiteState::Online | SiteState::Unknown => {
                    asked.push(node);
                    continue;
                }
            };
            lacking.push(LackingSite { site: site.site, reason: reason.into() });
        }
        for (node, outcome) in ROUND.call_many(&*self.clock, asked, |node| Box::pin(self.fetch_audit_of(node))).await {
            let reason = match outcome {
                // The cause may name addresses.
                Err(_) if projects.is_some() => "it did not answer".into(),
                Err(error) => error.to_string(),
                Ok(Some(reason)) => reason.into(),
                Ok(None) => continue,
            };
            lacking.push(LackingSite { site: self.site.name_of(&node), reason });
        }
        lacking.sort_by(|a, b| a.site.cmp(&b.site));
        lacking
    }

    /// Returns a page, and the cursor of the next one.
    pub async fn fleet_audit(
        &self,
        query: &FleetAuditQuery,
        cursor: Option<AuditCursor>,
        limit: usize,
    ) -> Result<(Vec<SiteEntry>, Option<AuditCursor>), AuditError> {
        let filter = AuditFilter { projects: self.audited_projects(&query.reader), ..query.filter.clone() };
        if filter.projects.as_ref().is_some_and(Vec::is_empty) {
            return Ok((Vec::new(), None));
        }
        let (log, trust) = (self.audit.log(), self.site.records().trust());
        let (mut position, mut key) =
            cursor.unwrap_or_else(|| (u64::MAX, filter.until.map(AuditCopies::key_at).unwrap_or_default()));
        let sites =
            BTreeMap::from_iter(self.site.shown().await.sites.into_iter().map(|site| (site.node.clone(), site)));
        let is_selected = |node: &String| sites.get(node).map_or(query.sites.is_none(), |site| query.selects(site));
        let mut walk = storage::audit::index::AuditWalk::default();
        if is_selected(&self.store.meta().author().to_string()) {
            self.audit.announce_audit(log.flush().await).await;
            walk = log.walk(filter.clone(), AuditOrder::NewestFirst, position, limit).await?;
        }
        let (mut own, mut copies, mut found) = (VecDeque::from(walk.entries), VecDeque::new(), Vec::new());
        let mut has_copies = filter.clone().only_changes().operations.is_some_and(|all| !all.is_empty());
        for _ in 0..MAX_STEPS {
            if copies.is_empty() && has_copies {
                copies = log.copies.after(&key).await?.into();
                copies.retain(|(.., copy)| filter.since.is_none_or(|since| copy.time() >= since));
                has_copies = !copies.is_empty();
            }
            // No copy may overtake the part of this site's log that the walk has not reached.
            let own_time: Option<Timestamp> = own.front().map(|entry| entry.act.at).or(walk.stopped.map(|(_, at)| at));
            if found.len() >= limit {
                break;
            } else if copies.front().map(|(.., copy)| copy.time()) > own_time
                && let Some((passed, _, copy)) = copies.pop_front()
            {
                key = passed;
                if filter.matches(&copy.entry) && is_selected(&copy.node) {
                    let stolen = copy.node.parse().ok().and_then(|node| trust.compromised_since(&node));
                    let site = sites.get(&copy.node).map_or(&copy.node, |site| &site.site).clone();
                    found.push(SiteEntry {
                        site,
                        is_suspect: stolen.is_some_and(|at| copy.received >= at),
                        entry: copy.entry,
                    });
                }
            } else if let Some(entry) = own.pop_front() {
                position = entry.seq;
                found.push(SiteEntry { site: self.site.name(), is_suspect: false, entry });
            } else {
                return Ok((found, walk.stopped.map(|(position, _)| (position, key))));
            }
        }
        Ok((found, Some((position, key))))
    }
}
