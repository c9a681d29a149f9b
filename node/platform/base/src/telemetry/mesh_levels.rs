//! Metrics of the mesh as this site sees it, updated periodically. The label `site` is for protected scrapes only.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::metrics::Word;
use crate::cost::Mutex;

type Level = Gauge<u64, AtomicU64>;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StandingLabel {
    standing: Word,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PathLabel {
    path: Word,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: Word,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelSet)]
struct SiteLabel {
    site: String,
}

/// The metrics of one site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteLevels {
    /// Its name.
    pub site: String,
    /// Whether it is known to run.
    pub is_online: bool,
    /// Whether it is known to be unreachable.
    pub is_offline: bool,
    /// Its last sign of life, in seconds since 1970; 0 if there was none.
    pub last_contact: u64,
}

/// The metrics of the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshLevels {
    /// Sites by standing.
    pub standings: [(&'static str, u64); 4],
    /// Connections by transport.
    pub links: [(&'static str, u64); 3],
    /// Sites at or near a limit on their records, by state.
    pub limited: [(&'static str, u64); 3],
    /// The sites that were not removed.
    pub sites: Vec<SiteLevels>,
    /// Sites that are online.
    pub fresh: u64,
    /// Records here.
    pub records: u64,
    /// Seconds for which this site may have missed changes.
    pub lag: u64,
    /// The highest lag of another site, offline ones included.
    pub worst_lag: u64,
    /// The number of disconnections for protocol violations.
    pub blamed: u64,
    /// The expiry of this site's own grant, in seconds since 1970.
    pub grant_ends: u64,
    /// Whether this site is not participating although it should.
    pub is_kept_out: bool,
}

/// The gauges for the mesh's metrics.
#[derive(Default)]
pub(super) struct MeshGauges {
    standings: Family<StandingLabel, Level>,
    links: Family<PathLabel, Level>,
    limited: Family<StateLabel, Level>,
    up: Family<SiteLabel, Level>,
    offline: Family<SiteLabel, Level>,
    last_contact: Family<SiteLabel, Level>,
    /// The labels of those three.
    named: Mutex<BTreeSet<SiteLabel>>,
    sites_offline: Level,
    fresh: Level,
    records: Level,
    lag: Level,
    worst_lag: Level,
    blamed: Level,
    grant_ends: Level,
    kept_out: Level,
}

impl MeshGauges {
    pub(super) fn register(&self, r: &mut Registry) {
        r.register("mesh_sites", "Sites ever admitted, by membership state", self.standings.clone());
        r.register("mesh_links", "Connections to other sites, by transport", self.links.clone());
        r.register("mesh_sites_fresh", "Sites that are online, including this site", self.fresh.clone());
        r.register("mesh_sites_offline", "Sites that are offline", self.sites_offline.clone());
        r.register("mesh_site_up", "1 while the site is known to be online", self.up.clone());
        r.register("mesh_site_offline", "1 while the site is known to be offline", self.offline.clone());
        r.register(
            "mesh_site_last_contact_timestamp_seconds",
            "The site's last sign of life, as Unix time; 0 if there was none",
            self.last_contact.clone(),
        );
        r.register("mesh_sites_limited", "Sites at or near a limit on their records", self.limited.clone());
        r.register("mesh_records", "Mesh records stored at this site", self.records.clone());
        r.register("mesh_lag_seconds", "Time since this site was last in sync with another site", self.lag.clone());
        r.register("mesh_worst_lag_seconds", "Highest lag of another site, online or not", self.worst_lag.clone());
        r.register("mesh_blamed_peers", "Times a peer was disconnected for a protocol violation", self.blamed.clone());
        r.register("mesh_grant_end_seconds", "When this site's grant expires, as Unix time", self.grant_ends.clone());
        r.register(
            "mesh_kept_out",
            "1 while this site should take part in the mesh but does not",
            self.kept_out.clone(),
        );
    }

    fn set_sites(&self, sites: &[SiteLevels]) {
        let mut named = self.named.lock();
        let before = std::mem::take(&mut *named);
        for site in sites {
            let label = SiteLabel { site: site.site.clone() };
            self.up.get_or_create(&label).set(u64::from(site.is_online));
            self.offline.get_or_create(&label).set(u64::from(site.is_offline));
            self.last_contact.get_or_create(&label).set(site.last_contact);
            named.insert(label);
        }
        for removed in before.difference(&named) {
            for family in [&self.up, &self.offline, &self.last_contact] {
                family.remove(removed);
            }
        }
        self.sites_offline.set(sites.iter().filter(|site| site.is_offline).count() as u64);
    }

    pub(super) fn set(&self, now: &MeshLevels) {
        for (standing, count) in now.standings {
            self.standings.get_or_create(&StandingLabel { standing: Word(standing) }).set(count);
        }
        for (path, count) in now.links {
            self.links.get_or_create(&PathLabel { path: Word(path) }).set(count);
        }
        for (state, count) in now.limited {
            self.limited.get_or_create(&StateLabel { state: Word(state) }).set(count);
        }
        self.set_sites(&now.sites);
        self.fresh.set(now.fresh);
        self.records.set(now.records);
        self.lag.set(now.lag);
        self.worst_lag.set(now.worst_lag);
        self.blamed.set(now.blamed);
        self.grant_ends.set(now.grant_ends);
        self.kept_out.set(u64::from(now.is_kept_out));
    }
}
