//! Records the problems that end, and the times at which sites are not online. Only authorities do.
//!
//! State: a local value for each open problem, for each ended one, and for each site. A quiet mesh causes no write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::overview::history::{AvailabilityGap, EndedProblem, ProblemHistory, SiteAvailability};
use api_types::overview::{MeshProblem, ProblemKind, ProblemSeverity};
use api_types::sites::SiteState;
use auth::policy::FleetPermit;
use base::workers::report;
use protocol::Timestamp;
use site::{SiteFilter, before};
use storage::error::InternalError;
use storage::local_table;
use storage::meta::local_table::LocalRow;

use super::FoundProblems;
use super::watch::{OPEN_AFTER, RESOLVED_AFTER, Watch};
use crate::{Admin, SeriesRange};

// By ID; by the time of the end, and the ID; by node.
local_table!(OPEN: MeshProblem = "history.open.", JSON, Discard);
local_table!(ENDED: EndedProblem = "history.ended.", JSON, Discard);
local_table!(SITES: SiteAvailability = "history.site.", JSON, Discard);
local_table!(SINCE: Timestamp = "history.since", JSON, Discard);

/// The interval between samples. It is also many times as long as a sample took.
const PERIOD: Duration = Duration::from_secs(10);

/// The time in which a lost site is noticed. Within it, an outage is dated from the last contact.
const DETECTION: Duration = Duration::from_secs(120);

const KEPT: Duration = Duration::from_secs(30 * 86_400);
const CLEAN_UP: Duration = Duration::from_secs(3600);

/// The most ended problems, the most gaps of one site, and the most sites in a response.
const MAX_ENDED: usize = 10_000;
const MAX_GAPS: usize = 256;
const MAX_SITES: usize = 200;

/// A site's state in a sample: `None` while it is online, and otherwise whether it is known to be offline.
type Absence = Option<bool>;

/// Enters a change of a site's state. Gaps that no longer fit move the start of its history.
fn enter(site: &mut SiteAvailability, absence: Absence, at: Timestamp) {
    site.gaps.iter_mut().for_each(|gap| gap.until = gap.until.or(Some(at)));
    site.gaps.extend(absence.map(|offline| AvailabilityGap { offline, from: at, until: None }));
    site.gaps.retain(|gap| gap.until.is_none_or(|until| at.since(until) < KEPT));
    if site.gaps.len() > MAX_GAPS {
        site.since = site.gaps.remove(0).until.unwrap_or(at);
    }
}

#[derive(Debug, Default)]
struct Recorder {
    watch: Watch,
    /// The problems that are stored as open.
    open: BTreeMap<String, MeshProblem>,
    /// By node: the stored state, and the one of the last sample with its time, if that differs.
    sites: BTreeMap<String, (Absence, Option<(Absence, Timestamp)>)>,
}

impl Recorder {
    /// Takes a sample, and returns the rows that change. `stored` reads a site's row.
    fn sample(
        &mut self,
        mut found: FoundProblems,
        (now, at): (Duration, Timestamp),
        stored: impl Fn(&str) -> Option<SiteAvailability>,
    ) -> Vec<LocalRow> {
        found.problems.retain(|problem| problem.severity != ProblemSeverity::Notice);
        found.problems.iter_mut().for_each(|problem| problem.acknowledged = None);
        let members = found.mesh.sites.iter().filter(|site| site.is_member());
        let nodes = BTreeMap::from_iter(members.map(|site| (&site.site, &site.node)));
        let node_of = |problem: &MeshProblem| nodes.get(problem.site.as_ref()?).copied();
        // A problem ends with its machine, also if the next one of that name has the same.
        for (id, problem) in &self.open {
            if problem.node.as_ref().zip(node_of(problem)).is_some_and(|(old, new)| old != new) {
                self.watch.forget(id);
            }
        }
        self.watch.observe(&found, &[], now);
        self.watch.events(&found.problems, now);
        let mut rows = Vec::new();
        for (id, problem) in self.open.extract_if(.., |id, _| !self.watch.announced.contains_key(id)) {
            let ended = before(at, RESOLVED_AFTER);
            rows.push(ENDED.row(format!("{:015} {id}", ended.0), &EndedProblem { problem, ended }));
            rows.push(OPEN.removal(id));
        }
        for (id, problem) in &self.watch.announced {
            if !self.open.contains_key(id) {
                let since = problem.since.or(Some(before(at, OPEN_AFTER)));
                let problem = MeshProblem { since, node: node_of(problem).cloned(), ..problem.clone() };
                rows.push(OPEN.row(id, &problem));
                self.open.insert(id.clone(), problem);
            }
        }
        let is_cut_off = found.problems.iter().any(|problem| problem.kind == ProblemKind::CutOff);
        for site in &found.mesh.sites {
            let absence = match site.state() {
                SiteState::Online => None,
                SiteState::Offline | SiteState::Expired => Some(!is_cut_off),
                SiteState::Unknown => Some(false),
                SiteState::Removed => {
                    rows.extend(self.sites.remove(&site.node).map(|_| SITES.removal(&site.node)));
                    continue;
                }
            };
            let (state, pending) = self.sites.entry(site.node.clone()).or_insert_with(|| {
                rows.push(SITES.row(&site.node, &SiteAvailability { since: at, ..SiteAvailability::default() }));
                (None, None)
            });
            // A state counts from its second sample, so that a join or a restart leaves no gap.
            match pending.take() {
                _ if *state == absence => {}
                Some((before, since)) if before == absence => {
                    let mut row = stored(&site.node).unwrap_or(SiteAvailability { since, ..Default::default() });
                    let lost = site
                        .last_contact
                        .filter(|it| state.is_none() && absence == Some(true) && since.since(*it) < DETECTION);
                    enter(&mut row, absence, lost.map_or(since, |lost| lost.min(since)));
                    rows.push(SITES.row(&site.node, &row));
                    *state = absence;
                }
                Some(_) | None => *pending = Some((absence, at)),
            }
        }
        rows
    }
}

impl Admin {
    /// Records the history for as long as it is polled.
    pub(crate) async fn record_history(&self) {
        let (mut recorder, mut pause, mut cleaned) = (None, PERIOD, Duration::ZERO);
        loop {
            self.clock.sleep(pause).await;
            let began = self.clock.monotonic();
            if self.site.administers() {
                // After a failure the next round starts from what is stored.
                let outcome = self.sample_history(recorder.take()).await.map(|next| recorder = Some(next));
                report("the history of problems can't be written", outcome);
                if began >= cleaned + CLEAN_UP {
                    cleaned = began;
                    report("old problems can't be removed from the history", self.remove_old_problems().await);
                }
            }
            pause = (self.clock.monotonic().saturating_sub(began) * 50).clamp(PERIOD, 6 * PERIOD);
        }
    }

    async fn sample_history(&self, recorder: Option<Recorder>) -> Result<Recorder, InternalError> {
        let (meta, mut rows) = (self.store.meta(), Vec::new());
        let mut recorder = match recorder {
            Some(recorder) => recorder,
            None => {
                let open = BTreeMap::from_iter(OPEN.list(meta, "")?);
                let state = |it: SiteAvailability| it.gaps.last().filter(|it| it.until.is_none()).map(|it| it.offline);
                let sites = SITES.list(meta, "")?.into_iter().map(|(node, it)| (node, (state(it), None))).collect();
                rows.extend(SINCE.get(meta, "")?.is_none().then(|| SINCE.row("", &self.clock.now())));
                Recorder { watch: Watch::resumed(open.clone()), open, sites }
            }
        };
        let (found, times) = (self.find_problems().await?, (self.clock.monotonic(), self.clock.now()));
        rows.extend(recorder.sample(found, times, |node| SITES.get(meta, node).ok().flatten()));
        if !rows.is_empty() {
            meta.put_locals(rows).await?;
        }
        Ok(recorder)
    }

    async fn remove_old_problems(&self) -> Result<(), InternalError> {
        let (meta, oldest) = (self.store.meta(), format!("{:015}", before(self.clock.now(), KEPT).0));
        let keys = Vec::from_iter(BTreeSet::from_iter(ENDED.keys(meta, "")?));
        let surplus = keys.len().saturating_sub(MAX_ENDED);
        let old = if self.site.knows_ages() { keys.partition_point(|key| *key < oldest) } else { 0 };
        let mut rows = Vec::from_iter(keys.iter().take(surplus.max(old)).map(|key| ENDED.removal(key)));
        let start = keys.get(surplus).filter(|_| surplus > old).and_then(|key| key.split(' ').next()?.parse().ok());
        rows.extend(start.map(|start| SINCE.row("", &Timestamp(start))));
        if !rows.is_empty() {
            meta.put_locals(rows).await?;
        }
        Ok(())
    }

    /// All names that these nodes have had, each with the start of its node's history. The problems that 0.6.0 has
    /// recorded have only a name.
    fn names_in_history(&self, nodes: &BTreeSet<&String>) -> Result<BTreeMap<String, Timestamp>, InternalError> {
        let trust = self.site.records().trust();
        let mut names = BTreeMap::new();
        for node in nodes {
            let Some((key, row)) = node.parse().ok().zip(SITES.get(self.store.meta(), node)?) else { continue };
            let grants = trust.grants_of(&key).filter_map(|id| trust.grant(&id));
            names.extend(grants.map(|grant| (grant.site.clone(), row.since)));
        }
        Ok(names)
    }

    /// The newest `limit` ended problems. With a filter, only those of its sites, and their availability.
    #[base::boxed]
    pub async fn problem_history(
        &self,
        permit: &FleetPermit,
        filter: Option<SiteFilter>,
        limit: usize,
    ) -> Result<ProblemHistory, InternalError> {
        let (meta, oldest) = (self.store.meta(), before(self.clock.now(), KEPT));
        let Some(since) = SINCE.get(meta, "")?.filter(|_| self.site.administers()) else {
            return Ok(ProblemHistory {
                since: self.site.administers().then(|| self.clock.now()),
                ..ProblemHistory::default()
            });
        };
        let mut selected = if filter.is_some() { self.site.shown().await.sites } else { Vec::new() };
        selected
            .retain(|it| it.is_member() && filter.as_ref().is_some_and(|filter| filter.selects(&it.site, &it.labels)));
        let nodes = BTreeSet::from_iter(selected.iter().map(|it| &it.node));
        let names = self.names_in_history(&nodes)?;
        let is_selected = |it: &EndedProblem| match (&it.problem.node, &it.problem.site) {
            _ if filter.is_none() => true,
            (Some(node), _) => nodes.contains(node),
            (None, Some(name)) => names.get(name).is_some_and(|since| *since <= it.ended),
            (None, None) => false,
        };
        let mut problems = Vec::from_iter(ENDED.list(meta, "")?.into_iter().map(|(_, it)| it));
        problems.retain(|it| it.ended >= oldest && is_selected(it));
        problems.sort_by_key(|it| std::cmp::Reverse(it.ended));
        let more = problems.len().saturating_sub(limit) as u64;
        problems.truncate(limit);

        // The series has no points for the times at which this node was down.
        let series = self.series(permit, SeriesRange::Month, false);
        let (mut down, mut from) = (Vec::new(), Timestamp(series.start));
        for run in series.series.sites_away.chunk_by(|one, next| one.is_some() == next.is_some()) {
            let until = from.plus(Duration::from_secs(series.step_seconds * run.len() as u64));
            down.extend(run[0].is_none().then_some(AvailabilityGap { offline: false, from, until: Some(until) }));
            from = until;
        }
        let mut sites = Vec::new();
        for site in selected.iter().take(MAX_SITES) {
            let row = SITES.get(meta, &site.node)?;
            let SiteAvailability { since, mut gaps, .. } =
                row.unwrap_or(SiteAvailability { since: self.clock.now(), ..SiteAvailability::default() });
            gaps.extend(&down);
            gaps.retain(|gap| gap.until.is_none_or(|until| until > since.max(oldest)));
            gaps.sort_by_key(|gap| gap.from);
            sites.push(SiteAvailability { site: site.site.clone(), since: since.max(oldest), gaps });
        }
        Ok(ProblemHistory { since: Some(since.max(oldest)), problems, more, sites })
    }
}

#[cfg(test)]
mod tests {
    use api_types::sites::{SiteAbsence, SiteOverview};

    use super::super::problem::Problem;
    use super::*;

    /// Plays ten seconds for each letter: the shop is online (`.`), `o`ffline or `u`nknown, or this site is `c`ut off.
    /// Returns the shop's gaps and the ended problems, with their ticks.
    fn play(script: &str) -> String {
        let (mut recorder, mut rows) = (Recorder::default(), BTreeMap::<String, Vec<u8>>::new());
        for (letter, tick) in script.chars().zip(0..) {
            let absence = Some(SiteAbsence { unreported: letter == 'u', ..SiteAbsence::default() });
            let (site, node, standing) = ("shop".into(), "key".into(), "in".into());
            let mut found = FoundProblems::default();
            found.mesh.sites.push(SiteOverview {
                site,
                node,
                standing,
                absence,
                fresh: letter == '.',
                ..Default::default()
            });
            let problem = |kind| Problem::new(kind, ProblemSeverity::Warning, "", "");
            found.problems.extend(match letter {
                'o' => Some(problem(ProblemKind::SiteAway).at("shop").identified(&[0; 32])),
                'c' => Some(problem(ProblemKind::CutOff).identified(&[0; 32])),
                _ => None,
            });
            let stored = |node: &str| serde_json::from_slice(rows.get(&SITES.name(node))?).ok();
            for (name, value) in
                recorder.sample(found, (Duration::from_secs(tick * 10), Timestamp(tick * 10_000)), stored)
            {
                drop(if let Some(value) = value { rows.insert(name, value) } else { rows.remove(&name) });
            }
        }
        let span = |from: Timestamp, until: Option<Timestamp>| {
            format!("{}-{}", from.0 / 10_000, until.map(|it| (it.0 / 10_000).to_string()).unwrap_or_default())
        };
        let site: SiteAvailability = serde_json::from_slice(&rows[&SITES.name("key")]).unwrap();
        let gaps = site
            .gaps
            .iter()
            .map(|it| format!("{} {}", if it.offline { "offline" } else { "unknown" }, span(it.from, it.until)));
        let ended = rows.values().filter_map(|row| serde_json::from_slice::<EndedProblem>(row).ok());
        let ended = ended.map(|it| format!("{} {}", it.problem.id, span(it.problem.since.unwrap(), Some(it.ended))));
        Vec::from_iter(gaps.chain(ended)).join(", ")
    }

    #[test]
    fn outages_and_ended_problems_are_recorded_with_their_times() {
        for (script, expected) in [
            ("..o...", ""),
            ("o...", ""),
            ("..oooo...", "offline 2-6, site_away@shop 2-6"),
            ("..oooo", "offline 2-"),
            ("uu..oo", "unknown 0-2, offline 4-"),
            ("..cccc...", "unknown 2-6, cut_off 2-6"),
        ] {
            assert_eq!(play(script), expected, "{script}");
        }
    }

    #[test]
    fn dropped_gaps_become_unknown_time() {
        let mut site = SiteAvailability::default();
        for tick in 0..2 * (MAX_GAPS as u64 + 1) {
            enter(&mut site, (tick % 2 == 0).then_some(true), Timestamp(tick));
        }
        assert_eq!((site.gaps.len(), site.since, site.gaps[0].from), (MAX_GAPS, Timestamp(1), Timestamp(2)));
    }
}
