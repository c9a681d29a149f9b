//! Stores the reports of other sites at an authority.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_types::live::ChangeTopic;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use storage::local_table;
use storage::meta::MetaError;
use storage::meta::local_table::LocalRow;

use super::{
    Counters, Lacking, MAX_BYTES, MAX_IN_PROJECT, MAX_IN_USE, MAX_PARTS, NODES, NodeHealth, NodeReport, ReceivedReport,
    ReportedAmounts, Request, SECTIONS, Section, repeat_interval,
};
use crate::in_use::figures_row;
use crate::{ReportStore, SiteStates};

/// The parts of one site's report that are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Index {
    policies: BTreeSet<u64>,
    /// By key: the hash, and the number of digests.
    sections: BTreeMap<String, (u64, usize)>,
}

local_table!(INDEXES: Index = "report.index.", JSON, Discard);

/// The most amounts that wait for the next sample of the series.
const MAX_AMOUNTS: usize = 10_000;

/// The keys of sections, each with its new value, or `None` if it has gone.
type Changes = Vec<(String, Option<Section>)>;

fn rows_of(site: NodeKey, changes: &Changes) -> Vec<LocalRow> {
    let row = |(key, section): &(String, Option<Section>)| match section {
        Some(section) => SECTIONS.row(format!("{key}{site}"), section),
        None => SECTIONS.removal(format!("{key}{site}")),
    };
    changes.iter().map(row).collect()
}

impl Index {
    /// Enters the sections that a site may report, and returns the changes with the hashes that are still lacking. Other
    /// sections are removed only once none is lacking, since a lacking one may replace them.
    fn merge(
        &mut self,
        (hashes, sections): (&BTreeSet<u64>, Vec<(u64, Value)>),
        may_report: impl Fn(&Section) -> bool,
    ) -> (Changes, Lacking) {
        let mut changes = Vec::new();
        for (hash, value) in sections.into_iter().filter(|(hash, _)| hashes.contains(hash)) {
            let section = Section::deserialize(&value).ok();
            let (digests, is_bounded) = match &section {
                Some(Section::InUse(_, digests)) => (digests.len(), digests.len() <= MAX_IN_PROJECT),
                Some(Section::Tag(..)) | None => (0, value.to_string().len() <= MAX_BYTES),
            };
            // A section of a newer version counts as stored, so that it is not sent again.
            let key = section.as_ref().map_or_else(|| format!("unknown {hash} "), Section::key);
            let others = || self.sections.iter().filter(|(other, _)| **other != key).map(|(_, (_, digests))| digests);
            let has_room = others().count() < 2 * MAX_PARTS && others().sum::<usize>() + digests <= 2 * MAX_IN_USE;
            if has_room && section.as_ref().is_none_or(|it| is_bounded && may_report(it)) {
                changes.extend(section.map(|section| (key.clone(), Some(section))));
                self.sections.insert(key, (hash, digests));
            }
        }
        let lacking = hashes - &self.sections.values().map(|(hash, _)| *hash).collect();
        if lacking.is_empty() {
            let gone = self.sections.extract_if(.., |_, (hash, _)| !hashes.contains(hash));
            changes.extend(gone.map(|(key, _)| (key, None)));
        }
        (changes, lacking)
    }
}

/// The amounts since an earlier report, which arrived `ago`. Without one, `ago` is this node's uptime.
fn amounts(now: &Counters, before: Option<&Counters>, ago: Duration) -> Option<ReportedAmounts> {
    let continues = |it: &&Counters| it.uptime <= now.uptime && it.values.iter().zip(&now.values).all(|(a, b)| a <= b);
    let (values, time) = match before.filter(continues) {
        Some(before) => {
            let earlier = before.values.iter().chain(std::iter::repeat(&0));
            (now.values.iter().zip(earlier).map(|(value, earlier)| value - earlier).collect(), ago)
        }
        // The node's previous run may have counted a part of them.
        None if before.is_none() && now.uptime > ago => return None,
        None => (now.values.clone(), now.uptime),
    };
    values.iter().any(|value| *value > 0).then_some((values, time))
}

impl SiteStates {
    /// A refusal is a reply too, so that the site need not wait before it sends newer contents.
    pub(super) async fn receive_report(&self, site: NodeKey, request: Request) -> io::Result<Lacking> {
        let all = request.policy_hashes.iter().chain(request.section_hashes.iter().flatten());
        let refusal = all.copied().chain([0]).collect();
        if !self.site.administers() {
            return Ok(refusal);
        }
        let _turn = self.state.turns[usize::from(site.0[0]) % self.state.turns.len()].lock().await;
        Ok(self.store_report(site, request).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "the report of another site could not be stored");
            refusal
        }))
    }

    #[base::boxed]
    async fn store_report(&self, site: NodeKey, request: Request) -> Result<Lacking, MetaError> {
        let Request { node, counters, policy_hashes, section_hashes, policies, sections } = request;
        let (meta, roster, at) = (self.store.meta(), self.site.records().present(), self.clock.now());
        let stored = INDEXES.get(meta, &site.to_string())?.unwrap_or_default();
        let mut index = stored.clone();
        index.policies.extend(self.store_policy_reports(site, policies).await);
        index.policies.retain(|hash| policy_hashes.contains(hash));
        let may_report = |it: &Section| it.scope().is_none_or(|scope| roster.may_hold(&site, &scope));
        let merged = section_hashes.map(|hashes| index.merge((&hashes, sections), may_report));
        let is_complete = merged.as_ref().is_some_and(|(_, lacking)| lacking.is_empty());
        let figures = merged.is_some().then(|| figures_row(meta, site, node.sets, at)).flatten();
        let (changes, mut lacking) = merged.unwrap_or_default();
        let mut rows = rows_of(site, &changes);
        lacking.extend(&policy_hashes - &index.policies);
        rows.extend(figures.into_iter().chain((index != stored).then(|| INDEXES.row(site, &index))));

        let (before, now) = (self.with_received(|all| all.get(&site).cloned()), self.clock.monotonic());
        let last = before.as_ref().and_then(|it| it.arrived.as_ref());
        let ago = now.saturating_sub(last.map_or(self.state.started, |(at, _)| *at));
        let amounts = amounts(&counters, last.map(|(_, counters)| counters), ago);
        let hash = |node: &NodeReport| node.health.as_ref().map(NodeHealth::urgent_hash);
        let hashes = before.as_ref().and_then(|it| hash(&it.node)).zip(hash(&node));
        let earlier = before.as_ref().and_then(|it| it.health_changed);
        let health_changed = if hashes.is_some_and(|(old, new)| old != new) { Some(now) } else { earlier };
        let arrived = Some((now, counters));
        let report = ReceivedReport { node, at, is_complete, is_overdue: false, arrived, health_changed };
        let is_same = |it: Arc<ReceivedReport>| {
            it.node.hash() == report.node.hash() && it.is_complete == is_complete && !it.is_overdue
        };
        let is_news = !rows.is_empty() || !before.is_some_and(is_same);
        if is_news {
            rows.push(NODES.row(site, &report));
            meta.put_locals(rows).await?;
            self.index_tags(site, changes).await;
        }
        self.with_received(|all| all.insert(site, Arc::new(report)));
        let mut waiting = self.state.amounts.lock();
        if waiting.len() < MAX_AMOUNTS {
            waiting.extend(amounts);
        }
        if is_news {
            [ChangeTopic::Mesh, ChangeTopic::Replication].into_iter().for_each(|topic| self.audit.announce(topic));
        }
        Ok(lacking)
    }
}

impl ReportStore {
    /// Marks a site's report as overdue, until its next one.
    async fn expire_report(&self, site: NodeKey) -> Result<(), MetaError> {
        let row = self.with_received(|all| {
            let report = Arc::make_mut(all.get_mut(&site).filter(|it| !it.is_overdue)?);
            report.is_overdue = true;
            Some(NODES.row(site, report))
        });
        match row {
            Some(row) => self.store.meta().put_locals(vec![row]).await,
            None => Ok(()),
        }
    }

    /// Expires the reports whose repeats have stopped, and removes those of sites that have left the mesh.
    pub(super) async fn review_reports(&self) -> Result<(), MetaError> {
        let (meta, roster, now) = (self.store.meta(), self.site.records().present(), self.clock.monotonic());
        let all = if self.collects_reports() { self.with_received(|all| all.clone()) } else { BTreeMap::new() };
        for (site, report) in all {
            let age = now.saturating_sub(report.arrived.as_ref().map_or(self.state.started, |(at, _)| *at));
            if roster.place(&site).is_none() {
                let keys = INDEXES.get(meta, &site.to_string())?.unwrap_or_default().sections.into_keys();
                let changes = keys.map(|key| (key, None)).collect();
                let mut rows = rows_of(site, &changes);
                rows.extend([INDEXES.removal(site), NODES.removal(site)]);
                meta.put_locals(rows).await?;
                self.index_tags(site, changes).await;
                self.with_received(|all| all.remove(&site));
            } else if age
                > 3 * repeat_interval(roster.count(), self.site.is_metered_here() || self.site.is_metered(&site))
            {
                self.expire_report(site).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use protocol::Digest;
    use protocol::record::ScopeId;
    use serde_json::json;

    use super::*;

    #[test]
    fn sections_are_replaced_by_key_and_removed_only_when_none_is_lacking() {
        let in_use = |project: u8, digests: usize| {
            let digests = (0..digests).map(|number| Digest::sha256(&number.to_le_bytes())).collect();
            json!(Section::InUse(Some(ScopeId([project; 32])), digests))
        };
        let mut index = Index::default();
        // The hashes of the report, the sections sent, and then the lacking and the stored hashes.
        for (hashes, sections, lacking, stored) in [
            (vec![1, 2], vec![(1, in_use(1, 1))], vec![2], vec![1]),
            (vec![1, 2], vec![(2, in_use(2, 1)), (7, in_use(3, 1))], vec![], vec![1, 2]),
            (vec![3], vec![], vec![3], vec![1, 2]),
            (vec![3], vec![(3, in_use(9, 1))], vec![3], vec![1, 2]),
            (vec![3], vec![(3, in_use(1, MAX_IN_PROJECT + 1))], vec![3], vec![1, 2]),
            (vec![3], vec![(3, in_use(1, 2))], vec![], vec![3]),
            (vec![3, 4], vec![(4, json!({ "Newer": 1 }))], vec![], vec![3, 4]),
            (vec![], vec![], vec![], vec![]),
        ] {
            let may_report = |it: &Section| it.scope() != Some(ScopeId([9; 32]));
            let (_, found) = index.merge((&hashes.iter().copied().collect(), sections), may_report);
            let kept = BTreeSet::from_iter(index.sections.values().map(|(hash, _)| *hash));
            assert_eq!((Vec::from_iter(found), Vec::from_iter(kept)), (lacking, stored), "{hashes:?}");
        }
    }

    #[test]
    fn amounts_count_once_across_restarts_of_either_site() {
        let at = |(uptime, value)| Counters { uptime: Duration::from_secs(uptime), values: vec![value] };
        for (before, now, expected) in [
            (Some((100, 5)), (160, 7), Some((2, 60))),
            (Some((100, 5)), (160, 5), None),
            (Some((100, 5)), (20, 9), Some((9, 20))),
            (Some((10, 5)), (20, 3), Some((3, 20))),
            (None, (20, 3), Some((3, 20))),
            (None, (900, 3), None),
        ] {
            let found = amounts(&at(now), before.map(at).as_ref(), Duration::from_secs(60));
            assert_eq!(found.map(|(values, time)| (values[0], time.as_secs())), expected, "{before:?}, {now:?}");
        }
    }
}
