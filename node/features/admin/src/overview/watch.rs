//! Follows problems over time, to send their events and to end acknowledgements. It looks only while this site has a
//! webhook for problems, or an acknowledgement of its own. State: the announced problems, in one local value.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::overview::{MeshProblem, ProblemKind};
use api_types::sites::SiteState;
use api_types::webhooks::RegistryEventType::{self, ProblemOpened, ProblemResolved};
use base::workers::report;
use model::{ModelError, ModelSnapshot, ModelTransaction, StoredItem as _};
use protocol::record::governed::Webhook;
use storage::local_table;

use super::FoundProblems;
use super::acknowledgements::{AcknowledgeError, Acknowledgements, PREFIX};
use super::problem::parse_id;
use crate::Admin;

local_table!(ANNOUNCED: BTreeMap<String, MeshProblem> = "announced-problems", JSON, Discard);

const PERIOD: Duration = Duration::from_secs(5);

/// The time for which a problem must last, or be gone. A site that restarts thus wakes nobody.
pub(super) const OPEN_AFTER: Duration = Duration::from_secs(20);
pub(super) const RESOLVED_AFTER: Duration = Duration::from_secs(10);

/// The same for a problem whose end was not witnessed. After a restart, most take a while to show again.
const UNWITNESSED: Duration = Duration::from_secs(300);

/// The most events of one round, which keeps within the audit log's queue.
const MAX_EVENTS: usize = 100;

/// The problems by their IDs. Times are monotonic.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// The present ones, with their first sighting.
    present: BTreeMap<String, Duration>,
    /// The ones that have gone, with the time from which they count as resolved.
    gone: BTreeMap<String, Duration>,
    /// The ones that were sent as opened, and not yet as resolved.
    pub(super) announced: BTreeMap<String, MeshProblem>,
}

impl Watch {
    pub(super) fn resumed(announced: BTreeMap<String, MeshProblem>) -> Self {
        Self { announced, ..Self::default() }
    }

    /// Takes a new list, and notes which of the announced and acknowledged problems have gone.
    pub(super) fn observe(&mut self, found: &FoundProblems, acknowledged: &[&String], now: Duration) {
        let since = |id: &String| (id.clone(), self.present.get(id).copied().unwrap_or(now));
        let present: BTreeMap<_, _> = found.problems.iter().map(|problem| since(&problem.id)).collect();
        // The problems of an unreachable site are unknown, not gone. Those of a renamed site return under new IDs.
        let mut is_known = BTreeMap::new();
        for site in &found.mesh.sites {
            *is_known.entry(site.site.as_str()).or_insert(true) &=
                site.here || site.is_online() || site.state() == SiteState::Removed;
        }
        self.announced.retain(|_, problem| problem.site.as_deref().is_none_or(|site| is_known.contains_key(site)));
        let absent = self.announced.keys().chain(acknowledged.iter().copied()).filter(|id| !present.contains_key(*id));
        let gone = absent.filter_map(|id| {
            let (kind, _) =
                parse_id(id).filter(|(_, site)| site.is_none_or(|site| is_known.get(site) == Some(&true)))?;
            if kind == ProblemKind::Copies && !found.has_counted_copies {
                return None;
            }
            let is_witnessed = self.present.contains_key(id) || kind == ProblemKind::SiteAway;
            let due = now + if is_witnessed { RESOLVED_AFTER } else { UNWITNESSED };
            Some((id.clone(), self.gone.get(id).copied().unwrap_or(due)))
        });
        self.gone = gone.collect();
        self.present = present;
    }

    /// Drops a problem without an event. If it is still present, it begins anew.
    pub(super) fn forget(&mut self, id: &str) {
        self.announced.remove(id);
        self.present.remove(id);
    }

    fn is_resolved(&self, id: &str, now: Duration) -> bool {
        self.gone.get(id).is_some_and(|due| *due <= now)
    }

    /// The events that are due. A problem is opened again when it gets worse, or outlasts its acknowledgement.
    pub(super) fn events(&mut self, problems: &[MeshProblem], now: Duration) -> Vec<(RegistryEventType, MeshProblem)> {
        let resolved: Vec<_> =
            self.announced.keys().filter(|id| self.is_resolved(id, now)).take(MAX_EVENTS).cloned().collect();
        let mut events: Vec<_> =
            resolved.iter().filter_map(|id| Some((ProblemResolved, self.announced.remove(id)?))).collect();
        for problem in problems {
            let has_lasted = self.present.get(&problem.id).is_some_and(|since| *since + OPEN_AFTER <= now);
            match self.announced.get_mut(&problem.id) {
                Some(sent) if problem.acknowledged.is_some() => sent.acknowledged.clone_from(&problem.acknowledged),
                Some(sent) if sent.acknowledged.is_none() && sent.severity <= problem.severity => {}
                Some(_) | None if has_lasted && problem.acknowledged.is_none() && events.len() < MAX_EVENTS => {
                    self.announced.insert(problem.id.clone(), problem.clone());
                    events.push((ProblemOpened, problem.clone()));
                }
                Some(_) | None => {}
            }
        }
        events
    }
}

impl Admin {
    /// Watches the problems for as long as it is polled.
    pub(crate) async fn watch_problems(&self) {
        let announced = ANNOUNCED.get(self.store.meta(), "").ok().flatten().unwrap_or_default();
        let mut watch = Watch::resumed(announced);
        let mut stored = watch.announced.clone();
        let mut updates = self.site.records().updates();
        loop {
            self.clock.sleep(PERIOD).await;
            updates.mark_unchanged();
            // Stored a round late, when the events are in the audit log: a crash repeats an event rather than lose it.
            if stored != watch.announced && ANNOUNCED.put(self.store.meta(), "", &watch.announced).await.is_ok() {
                stored.clone_from(&watch.announced);
            }
            report("problems could not be followed; this is tried again", self.look_at_problems(&mut watch).await);
            if stored.is_empty() && watch.announced.is_empty() && !self.may_have_to_watch() {
                let _ = updates.changed().await;
            }
        }
    }

    /// Whether any webhook or acknowledgement exists. Each begins with a commit.
    fn may_have_to_watch(&self) -> bool {
        let has_webhooks = |snapshot: &ModelSnapshot| {
            snapshot.projects().any(|project| !Webhook::all(snapshot, Some(project.scope)).is_empty())
        };
        self.model.read(|snapshot| !Acknowledgements::read(snapshot).0.is_empty() || has_webhooks(snapshot))
    }

    async fn look_at_problems(&self, watch: &mut Watch) -> Result<(), AcknowledgeError> {
        let (kinds, me) = (self.webhooks.reported_problems(), self.store.meta().author().to_string());
        let mut own = self.model.read(Acknowledgements::read).0;
        own.retain(|_, entry| entry.author == me);
        let acknowledged: Vec<_> = own.iter().filter(|(_, entry)| entry.severity.is_some()).map(|(id, _)| id).collect();
        watch.announced.retain(|_, problem| kinds.contains(&problem.kind));
        let is_idle = kinds.is_empty() && acknowledged.is_empty();
        let mut found = if is_idle { FoundProblems::default() } else { self.find_problems().await? };
        let (now, wall) = (self.clock.monotonic(), self.clock.now());
        watch.observe(&found, &acknowledged, now);
        found.problems.retain(|problem| kinds.contains(&problem.kind));
        for (kind, problem) in watch.events(&found.problems, now) {
            self.webhooks.log_problem(kind, &problem);
        }
        own.retain(|key, entry| entry.shown.until <= wall || watch.is_resolved(key, now));
        if own.is_empty() || !self.model.may_govern() {
            return Ok(());
        }
        let remove = |draft: &mut ModelTransaction<'_>| {
            let present = Acknowledgements::read(draft.snapshot).0;
            for key in own.keys().filter(|key| present.get(*key) == own.get(*key)) {
                draft.unconfigure(&format!("{PREFIX}{key}"));
            }
            Ok::<_, ModelError>(())
        };
        Ok(self.model.change(&self.model.own_context("acknowledgements"), remove).await?)
    }
}

#[cfg(test)]
mod tests {
    use api_types::overview::ProblemSeverity::{Error, Warning};
    use api_types::sites::SiteOverview;

    use super::super::problem::Problem;
    use super::*;

    /// Plays ten seconds for each letter: the shop's disk has a `w`arning or an `e`rror, is `a`cknowledged or fine (`.`), or
    /// the shop is offline (`?`) or re`n`amed, or this node `r`estarts. Marks `O`pened and `R`esolved.
    fn play(script: &str) -> String {
        let mut watch = Watch::default();
        let step = |(letter, tick): (char, u64)| {
            if letter == 'r' {
                watch = Watch::resumed(watch.announced.clone());
            }
            let severity = if letter == 'e' { Error } else { Warning };
            let mut problem = Problem::new(ProblemKind::Disk, severity, "", "").at("shop").identified(&[0; 32]);
            problem.acknowledged = (letter == 'a').then(Default::default);
            let (mut found, now) = (FoundProblems::default(), Duration::from_secs(tick * 10));
            found.problems.extend("wea".contains(letter).then_some(problem));
            let (site, standing) = (if letter == 'n' { "new" } else { "shop" }.into(), "in".into());
            found.mesh.sites.push(SiteOverview { site, standing, fresh: letter != '?', ..SiteOverview::default() });
            watch.observe(&found, &[], now);
            watch
                .events(&found.problems, now)
                .pop()
                .map_or('-', |(kind, _)| if kind == ProblemOpened { 'O' } else { 'R' })
        };
        script.chars().zip(0..).map(step).collect()
    }

    #[test]
    fn a_problem_is_opened_once_and_resolved_only_when_that_is_known() {
        for (script, events) in [
            ("wwww...", "--O--R-"),
            ("wwwnnnn", "--O----"),
            ("ww.ww..", "-------"),
            ("www.www", "--O----"),
            ("wwwewe.", "--OO---"),
            ("aaaa...", "-------"),
            ("aaaaww.", "----O--"),
            ("wwwaaww", "--O--O-"),
            ("wwwaa..", "--O---R"),
            ("wwwr..www", "--O------"),
        ] {
            assert_eq!(play(script), events, "{script}");
        }
        assert_eq!(play(&format!("www{}", "?".repeat(99))).find('R'), None);
        assert_eq!(play(&format!("wwwr{}", ".".repeat(99))).find('R'), Some(33));
    }
}
