//! The metrics of the mesh as this site sees it.

use api_types::sites::{MeshOverview, SiteOverview, SiteState};
use api_types::uplink::UplinkUsage;
use base::telemetry::{MetricSource, Scrape};
use protocol::Timestamp;

use crate::Site;

impl MetricSource for Site {
    async fn collect(&self, out: &mut Scrape) {
        let mesh = self.shown().await;
        // A follower has no links, and would report all other sites as offline.
        let role = if self.is_follower() {
            "follower"
        } else {
            totals(&mesh, out);
            each_site(&mesh, out);
            let picture = if let Some(member) = self.member() { member.online().await } else { None };
            let (leaves, refused) = picture.map_or((0, 0), |it| (it.leaves as u64, it.refused_leaves as u64));
            out.gauge("portolan_mesh_leaves", "Sites that have this site as their hub", leaves);
            out.gauge("portolan_mesh_leaves_refused", "Sites refused lately because this hub is full", refused);
            if self.administers() { "authority" } else { "member" }
        };
        uplink(&self.uplink_usage().unwrap_or_default(), out);
        let is_out = u64::from(self.kept_out().is_some());
        out.gauge("portolan_mesh_kept_out", "1 while this site should take part in the mesh but does not", is_out);
        let values = [mesh.site.as_str(), mesh.root.get(..8).unwrap_or_default(), role, env!("CARGO_PKG_VERSION")];
        let labels = ["site", "mesh", "role", "version"];
        out.gauges("portolan_node_info", "Always 1; the labels describe the scraped node", labels, [(values, 1)]);
    }
}

fn uplink(usage: &UplinkUsage, out: &mut Scrape) {
    let total = metering::on_uplink(&metering::counts());
    out.counter("portolan_uplink_bytes", "IP bytes over the uplink, both directions together", total);
    let rows = usage.classes.iter().map(|it| ([it.class.as_str()], it.bytes));
    out.gauges("portolan_uplink_month_bytes", "IP bytes in this month; the class lan costs nothing", ["class"], rows);
    let rows = usage.classes.iter().filter_map(|it| Some(([it.class.as_str()], it.projected?)));
    out.gauges("portolan_uplink_month_projected_bytes", "IP bytes expected by the end of this month", ["class"], rows);
    out.gauge("portolan_uplink_allowance_bytes", "This month's allowance, if the site has one", usage.allowance);
}

/// Whether a site may have missed changes for any length of time. The highest lag can't include such a site.
fn is_lag_unknown(site: &SiteOverview) -> bool {
    let is_reported_in_sync = site.hearsay.is_some_and(|hearsay| !hearsay.lagging);
    !site.here && site.is_member() && site.lag.is_none() && !is_reported_in_sync
}

fn totals(mesh: &MeshOverview, out: &mut Scrape) {
    let count = |is: &dyn Fn(&SiteOverview) -> bool| mesh.sites.iter().filter(|site| is(site)).count() as u64;
    let rows = ["in", "suspended", "lapsed", "ended"].map(|word| ([word], count(&|site| site.standing == word)));
    out.gauges("portolan_mesh_sites", "Sites ever admitted, by membership state", ["standing"], rows);
    let rows = ["quic", "tcp", "relay"].map(|word| ([word], count(&|site| site.path.as_deref() == Some(word))));
    out.gauges("portolan_mesh_links", "Connections to other sites, by transport", ["path"], rows);
    let rows = ["near", "slowed", "full"]
        .map(|word| ([word], count(&|site| site.record_limit.as_ref().is_some_and(|limit| limit.state == word))));
    out.gauges("portolan_mesh_sites_limited", "Sites at or near a limit on their records", ["state"], rows);
    out.gauge("portolan_mesh_sites_fresh", "Sites that are online, this one included", count(&SiteOverview::is_online));
    out.gauge("portolan_mesh_sites_offline", "Sites that are offline", count(&SiteOverview::is_offline));
    out.gauge("portolan_mesh_records", "Mesh records stored at this site", mesh.records);
    let lag = mesh.agreed.or(mesh.alone.filter(|_| mesh.has_other_sites())).unwrap_or(0);
    out.gauge("portolan_mesh_lag_seconds", "Time since this site was last in sync with another site", lag);
    let worst = mesh.sites.iter().filter(|site| !site.here).filter_map(|site| site.lag).max().unwrap_or(0);
    out.gauge(
        "portolan_mesh_worst_lag_seconds",
        "Highest lag among the other sites whose lag is known, offline ones included",
        worst,
    );
    out.gauge("portolan_mesh_sites_lag_unknown", "Other sites whose lag is not known", count(&is_lag_unknown));
    let blamed: u64 = mesh.sites.iter().filter_map(|site| Some(u64::from(site.blamed.as_ref()?.0))).sum();
    out.gauge("portolan_mesh_blamed_peers", "Times a peer was disconnected for a protocol violation", blamed);
    out.gauge(
        "portolan_mesh_grant_end_seconds",
        "Expiry of this site's admission, as Unix time",
        mesh.grant_ends / 1000,
    );
}

fn each_site(mesh: &MeshOverview, out: &mut Scrape) {
    let mut gauge = |name, help, value: fn(&SiteOverview) -> u64| {
        let sites = mesh.sites.iter().filter(|site| site.state() != SiteState::Removed);
        // Two nodes can share a name for a while, and their values must not add up.
        let rows: std::collections::BTreeMap<_, _> = sites.map(|site| ([site.site.as_str()], value(site))).collect();
        out.gauges(name, help, ["site"], rows);
    };
    gauge("portolan_mesh_site_up", "1 while the site is known to be online", |site| site.is_online().into());
    gauge("portolan_mesh_site_offline", "1 while the site is known to be offline", |site| site.is_offline().into());
    gauge(
        "portolan_mesh_site_last_contact_timestamp_seconds",
        "The site's last sign of life; 0 if there was none",
        |site| site.last_contact.map_or(0, Timestamp::as_secs),
    );
}

#[cfg(test)]
mod tests {
    use api_types::sites::{SiteAbsence, SiteHearsay};

    use super::*;

    #[test]
    fn a_site_without_a_known_lag_is_counted() {
        let member = || SiteOverview { standing: "in".into(), ..SiteOverview::default() };
        let reported = |lagging| Some(SiteHearsay { lagging, ..SiteHearsay::default() });
        let unreported = Some(SiteAbsence { unreported: true, ..SiteAbsence::default() });
        for (site, expected) in [
            (SiteOverview { absence: unreported, ..member() }, true),
            (member(), true),
            (SiteOverview { hearsay: reported(true), ..member() }, true),
            (SiteOverview { hearsay: reported(false), ..member() }, false),
            (SiteOverview { lag: Some(7200), ..member() }, false),
            (SiteOverview { here: true, ..member() }, false),
            (SiteOverview { standing: "ended".into(), ..member() }, false),
        ] {
            assert_eq!(is_lag_unknown(&site), expected, "{site:?}");
        }
    }
}
