//! Numbers of the mesh as this site sees it, set now and then. Labels are words of the program; a site's name is none.

use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::metrics::Word;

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

/// The mesh in numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MeshLevels {
    /// Sites by how they stand.
    pub standings: [(&'static str, u64); 4],
    /// Connections by what carries them.
    pub links: [(&'static str, u64); 2],
    /// Sites at or near a limit on their records, by state.
    pub limited: [(&'static str, u64); 3],
    /// Sites that were seen lately.
    pub fresh: u64,
    /// Records here.
    pub records: u64,
    /// Seconds since this site agreed with another on all records; none: not yet in this life.
    pub agreed: Option<u64>,
    /// The most that another site says of itself.
    pub worst_lag: u64,
    /// How often peers were cut off for doing wrong.
    pub blamed: u64,
    /// When this site's own grant ends, in seconds since 1970.
    pub grant_ends: u64,
    /// Whether this site takes no part, though it should.
    pub is_kept_out: bool,
}

/// The same as gauges.
#[derive(Default)]
pub(super) struct MeshGauges {
    standings: Family<StandingLabel, Level>,
    links: Family<PathLabel, Level>,
    limited: Family<StateLabel, Level>,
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
        r.register("mesh_sites_fresh", "Sites seen recently, including this site", self.fresh.clone());
        r.register("mesh_sites_limited", "Sites at or near a limit on their records", self.limited.clone());
        r.register("mesh_records", "Mesh records stored at this site", self.records.clone());
        r.register("mesh_lag_seconds", "Time since this site was last in sync with another site", self.lag.clone());
        r.register("mesh_worst_lag_seconds", "Highest lag reported by another site", self.worst_lag.clone());
        r.register("mesh_blamed_peers", "Times a peer was disconnected for a protocol violation", self.blamed.clone());
        r.register("mesh_grant_end_seconds", "When this site's grant expires, as Unix time", self.grant_ends.clone());
        r.register(
            "mesh_kept_out",
            "1 while this site should take part in the mesh but does not",
            self.kept_out.clone(),
        );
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
        self.fresh.set(now.fresh);
        self.records.set(now.records);
        self.lag.set(now.agreed.unwrap_or(0));
        self.worst_lag.set(now.worst_lag);
        self.blamed.set(now.blamed);
        self.grant_ends.set(now.grant_ends);
        self.kept_out.set(u64::from(now.is_kept_out));
    }
}
