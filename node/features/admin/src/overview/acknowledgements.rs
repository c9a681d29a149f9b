//! Acknowledged problems and closed sites. State: one mesh-wide setting for each, so they are durable, audited and shared,
//! and sites of earlier versions pass them on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_types::overview::acknowledgements::{AcknowledgeReq, Acknowledgement, CloseSitesReq, ClosedSite};
use api_types::overview::{MeshProblem, ProblemKind, ProblemSeverity};
use api_types::sites::MeshOverview;
use auth::policy::{AdminPermit, recheck_admin_permit};
use model::{ModelError, ModelSnapshot, ModelTransaction, TextRules};
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;
use site::SiteFilter;
use storage::error::InternalError;

use super::problem::parse_id;
use crate::Admin;

/// The start of these settings' names. A problem's ID follows, or a closed site's node key, which outlasts a rename.
pub(crate) const PREFIX: &str = "acknowledged/";

const DEFAULT_TIME: Duration = Duration::from_secs(7 * 24 * 3600);
const MAX_TIME: Duration = Duration::from_secs(366 * 24 * 3600);
const MAX_NOTE: usize = 200;

/// The most acknowledgements of a mesh, and the most names in a request.
const MAX_ENTRIES: usize = 4096;

/// The problems that follow from a site or its uplink being switched off. A closure covers no others.
const OF_CLOSURE: [ProblemKind; 9] = {
    use ProblemKind::*;
    [
        SiteAway,
        CutOff,
        SiteLagging,
        Replication,
        StaleTags,
        UpstreamUnhealthy,
        Directory,
        ScannerDatabase,
        WebhookBacklog,
    ]
};

/// A failure to acknowledge.
#[derive(Debug, thiserror::Error)]
pub enum AcknowledgeError {
    /// A name matches nothing.
    #[error("there is no {0}")]
    Unknown(String),
    /// The change was refused.
    #[error(transparent)]
    Model(#[from] ModelError),
    /// The problems can't be read.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

fn unknown(noun: &str, name: &str) -> AcknowledgeError {
    AcknowledgeError::Unknown(format!("{noun} {name:.100}"))
}

/// The value of one setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The ID or the site's name, for the audit log.
    subject: String,
    #[serde(flatten)]
    pub(super) shown: Acknowledgement,
    /// The severity that was acknowledged; `None` if the author does not see the problem.
    pub(super) severity: Option<ProblemSeverity>,
    /// The key of the authority that wrote the entry, and that removes it.
    pub(super) author: String,
}

/// All entries, by the end of their names. Some may have expired.
#[derive(Debug)]
pub(super) struct Acknowledgements(pub(super) BTreeMap<String, Entry>);

impl Acknowledgements {
    pub(super) fn read(snapshot: &ModelSnapshot) -> Self {
        let all = snapshot.configured_below(PREFIX);
        Self(all.filter_map(|(key, value)| Some((key.to_owned(), serde_json::from_str(value).ok()?))).collect())
    }

    fn in_force(&self, key: &str, now: Timestamp) -> Option<&Entry> {
        self.0.get(key).filter(|entry| now < entry.shown.until)
    }

    pub(super) fn closed_sites(&self, mesh: &MeshOverview, now: Timestamp) -> Vec<ClosedSite> {
        let sites = mesh.sites.iter().filter(|site| site.standing != "ended");
        let closed = sites.filter_map(|site| Some((site.site.clone(), self.in_force(&site.node, now)?.shown.clone())));
        closed.map(|(site, acknowledged)| ClosedSite { site, acknowledged }).collect()
    }

    pub(super) fn covering(
        &self,
        problem: &MeshProblem,
        closed: &[ClosedSite],
        now: Timestamp,
    ) -> Option<Acknowledgement> {
        let closure = closed.iter().find(|closed| problem.site.as_ref() == Some(&closed.site));
        let closure = closure.filter(|_| OF_CLOSURE.contains(&problem.kind));
        let own =
            self.in_force(&problem.id, now).filter(|it| it.severity.is_none_or(|worst| worst <= problem.severity));
        closure.map(|closed| &closed.acknowledged).or(own.map(|entry| &entry.shown)).cloned()
    }
}

/// Whether a name is this ID, or its kind.
fn selects(name: &str, id: &str) -> bool {
    parse_id(id).is_some_and(|(kind, _)| name == id || name == kind.name())
}

impl Admin {
    /// Acknowledges problems. Returns their IDs.
    pub async fn acknowledge(
        &self,
        permit: &AdminPermit,
        asked: AcknowledgeReq,
        request: &Arc<str>,
    ) -> Result<Vec<String>, AcknowledgeError> {
        self.check_names(&asked.problems)?;
        let entry = self.new_entry(permit, asked.until, asked.note)?;
        let (found, mut chosen) = (self.find_problems().await?, BTreeMap::new());
        let is_other_site = |name: &str| found.mesh.sites.iter().any(|site| site.site == name && !site.here);
        for name in &asked.problems {
            let mut present = found.problems.iter().filter(|problem| selects(name, &problem.id)).peekable();
            if present.peek().is_some() {
                chosen.extend(present.map(|problem| (problem.id.clone(), Some(problem.severity))));
            } else if parse_id(name).is_some_and(|(kind, site)| kind.is_local() && site.is_some_and(is_other_site)) {
                chosen.insert(name.clone(), None);
            } else {
                return Err(unknown("problem", name));
            }
        }
        let entries =
            chosen.into_iter().map(|(id, severity)| (id.clone(), Entry { subject: id, severity, ..entry.clone() }));
        self.put_entries(permit, entries.collect(), request).await
    }

    /// Withdraws acknowledgements. Returns the IDs of their problems.
    pub async fn unacknowledge(
        &self,
        permit: &AdminPermit,
        names: &[String],
        request: &Arc<str>,
    ) -> Result<Vec<String>, AcknowledgeError> {
        self.check_names(names)?;
        let (all, mut chosen) = (self.model.read(Acknowledgements::read).0, BTreeMap::new());
        for name in names {
            let mut ids = all.keys().filter(|id| selects(name, id)).peekable();
            ids.peek().ok_or_else(|| unknown("acknowledgement of", name))?;
            chosen.extend(ids.map(|id| (id.clone(), id.clone())));
        }
        self.remove_entries(permit, chosen, request).await
    }

    /// Marks sites as closed. Returns their names.
    pub async fn close_sites(
        &self,
        permit: &AdminPermit,
        asked: CloseSitesReq,
        request: &Arc<str>,
    ) -> Result<Vec<String>, AcknowledgeError> {
        let sites = self.names_by_node(&asked.sites).await?;
        let mut entry = self.new_entry(permit, Some(asked.until), asked.note)?;
        entry.shown.site_closed = true;
        let entries = sites.into_iter().map(|(node, subject)| (node, Entry { subject, ..entry.clone() }));
        self.put_entries(permit, entries.collect(), request).await
    }

    /// Ends the closure of sites. Returns the names of those that were closed.
    pub async fn reopen_sites(
        &self,
        permit: &AdminPermit,
        selectors: &[String],
        request: &Arc<str>,
    ) -> Result<Vec<String>, AcknowledgeError> {
        let sites = self.names_by_node(selectors).await?;
        self.remove_entries(permit, sites, request).await
    }

    fn check_names(&self, names: &[String]) -> Result<(), ModelError> {
        if !self.model.may_govern() {
            Err(ModelError::NotHere)
        } else if (1..=MAX_ENTRIES).contains(&names.len()) {
            Ok(())
        } else {
            Err(ModelError::Invalid(format!("give 1 to {MAX_ENTRIES} names")))
        }
    }

    fn new_entry(
        &self,
        permit: &AdminPermit,
        until: Option<Timestamp>,
        note: Option<String>,
    ) -> Result<Entry, ModelError> {
        let (at, note) = (self.clock.now(), note.unwrap_or_default());
        let until = until.unwrap_or(at.plus(DEFAULT_TIME));
        if until <= at || until > at.plus(MAX_TIME) {
            return Err(ModelError::Invalid("until must be in the future, and at most a year from now".into()));
        }
        TextRules::text("a note", MAX_NOTE).check(&note)?;
        let shown = Acknowledgement { by: permit.actor().name.to_string(), at, until, note, site_closed: false };
        Ok(Entry { shown, author: self.store.meta().author().to_string(), ..Entry::default() })
    }

    /// The selected sites. Each selector must match one.
    async fn names_by_node(&self, selectors: &[String]) -> Result<BTreeMap<String, String>, AcknowledgeError> {
        self.check_names(selectors)?;
        let (view, mut chosen) = (self.content.placement_view().await, BTreeMap::new());
        for selector in selectors.iter().flat_map(|text| text.split(',')) {
            let filter = SiteFilter::parse(selector).map_err(|error| ModelError::Invalid(error.to_string()))?;
            let mut sites = view.sites().iter().filter(|site| filter.selects(&site.name, &site.labels)).peekable();
            sites.peek().ok_or_else(|| unknown("site", selector))?;
            chosen.extend(sites.map(|site| (site.key.to_string(), site.name.clone())));
        }
        Ok(chosen)
    }

    async fn put_entries(
        &self,
        permit: &AdminPermit,
        entries: BTreeMap<String, Entry>,
        request: &Arc<str>,
    ) -> Result<Vec<String>, AcknowledgeError> {
        let settings =
            entries.iter().map(|(key, entry)| (format!("{PREFIX}{key}"), json!(entry).to_string())).collect();
        let put = |draft: &mut ModelTransaction<'_>| {
            recheck_admin_permit(draft.snapshot, permit)?;
            let others = draft.snapshot.configured_below(PREFIX).filter(|(key, _)| !entries.contains_key(*key));
            if others.count() + entries.len() > MAX_ENTRIES {
                return Err(ModelError::Refused(format!("a mesh can have at most {MAX_ENTRIES} acknowledgements")));
            }
            draft.configure(&settings)
        };
        self.model.change(&self.audit.act(permit.actor(), request), put).await?;
        Ok(entries.into_values().map(|entry| entry.subject).collect())
    }

    /// Takes names by their keys, and returns the names that had an entry.
    async fn remove_entries(
        &self,
        permit: &AdminPermit,
        names: BTreeMap<String, String>,
        request: &Arc<str>,
    ) -> Result<Vec<String>, AcknowledgeError> {
        let remove = |draft: &mut ModelTransaction<'_>| {
            recheck_admin_permit(draft.snapshot, permit)?;
            let removed = names.iter().filter(|(key, _)| draft.unconfigure(&format!("{PREFIX}{key}")));
            Ok(removed.map(|(_, name)| name.clone()).collect())
        };
        self.model.change(&self.audit.act(permit.actor(), request), remove).await
    }
}

#[cfg(test)]
mod tests {
    use api_types::overview::ProblemSeverity::{Error, Notice, Warning};

    use super::super::problem::Problem;
    use super::*;

    #[test]
    fn an_acknowledgement_covers_neither_a_worse_problem_nor_a_later_time() {
        let shown = Acknowledgement { until: Timestamp(10), ..Acknowledgement::default() };
        let all = Acknowledgements(
            [("disk@shop".into(), Entry { shown, severity: Some(Warning), ..Entry::default() })].into(),
        );
        for (severity, now, is_covered) in
            [(Warning, 9, true), (Notice, 9, true), (Error, 9, false), (Warning, 10, false)]
        {
            let problem = Problem::new(ProblemKind::Disk, severity, "", "").at("shop").identified(&[0; 32]);
            assert_eq!(all.covering(&problem, &[], Timestamp(now)).is_some(), is_covered, "{severity:?} at {now}");
        }
    }
}
