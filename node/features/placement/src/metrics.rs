//! The metrics of replication policies, summed over all policies because their names may be private.

use api_types::fleet::ListedSite;
use api_types::sites::SiteState;
use base::telemetry::{Counter, Level, MetricSource, Scrape};

use crate::Placement;

#[derive(Debug, Default)]
pub(crate) struct PlacementMetrics {
    pub(crate) wanted: Level,
    pub(crate) held: Level,
    pub(crate) refused: Level,
    pub(crate) pending_bytes: Level,
    pub(crate) lag: Level,
    pub(crate) troubled: Level,
    pub(crate) budget_used: Level,
    pub(crate) fetched_bytes: Counter,
}

impl MetricSource for Placement {
    async fn collect(&self, out: &mut Scrape) {
        let PlacementMetrics { wanted, held, refused, pending_bytes, lag, troubled, budget_used, fetched_bytes } =
            &*self.metrics;
        for (name, help, level) in [
            ("portolan_replication_wanted_images", "Images that policies want here, once for each policy", wanted),
            ("portolan_replication_held_images", "Wanted images that are stored here", held),
            ("portolan_replication_refused_images", "Newest stored images that a gate or a block refuses", refused),
            ("portolan_replication_pending_bytes", "Bytes of wanted images still to be fetched", pending_bytes),
            ("portolan_replication_lag_seconds", "Time for which the oldest missing image has been missing", lag),
            ("portolan_replication_troubled_policies", "Policies that fail or lag here", troubled),
            ("portolan_replication_budget_used_percent", "The highest use of a policy's monthly budget", budget_used),
        ] {
            out.gauge(name, help, level.get());
        }
        out.counter("portolan_replication_fetched_bytes", "Bytes fetched for policies", fetched_bytes.get());
        let rows = self.copy_counts().into_iter().flat_map(|counts| {
            [
                (["none"], counts.no_copy),
                (["unknown"], counts.unknown),
                (["one"], counts.one_copy),
                (["several"], counts.several_copies),
                (["uncounted"], counts.uncounted),
            ]
        });
        out.gauges("portolan_mesh_images", "Images of the mesh by number of copies; at authorities", ["copies"], rows);
        let in_use = self.in_use_figures();
        out.gauge(
            "portolan_images_in_use",
            "Images in use here; absent if none are reported",
            in_use.map(|it| it.total),
        );
        let help = "Images in use that can be pulled without the uplink";
        out.gauge("portolan_images_in_use_pullable", help, in_use.map(|it| it.pullable));
        let help = "1 if the reports of a set of images in use have stopped";
        out.gauge("portolan_image_sets_stale", help, in_use.map(|it| u64::from(it.stale)));
        if out.is_for_operator() {
            // Only the leader of an authority collects the reports of other sites.
            let has_reports = self.site.administers() && !self.store.meta().is_follower();
            each_site(&if has_reports { self.site_list().await } else { Vec::new() }, out);
        }
    }
}

fn each_site(sites: &[ListedSite], out: &mut Scrape) {
    let each = || sites.iter().filter(|it| it.state != SiteState::Removed).map(|it| (it.overview.site.as_str(), it));
    let rows = each().map(|(name, it)| ([name, it.version.as_deref().unwrap_or("unknown")], 1));
    out.gauges("portolan_mesh_site_info", "The site's last known version; at authorities", ["site", "version"], rows);
    let rows = each().filter_map(|(name, it)| Some(([name], it.replication.missing_images?)));
    let help = "Images of its policies that the site lacks; at authorities, and absent if unknown";
    out.gauges("portolan_mesh_site_missing_images", help, ["site"], rows);
    let rows = each().filter_map(|(name, it)| Some(([name], it.replication.missing_bytes?)));
    out.gauges("portolan_mesh_site_missing_bytes", "Bytes of the site's missing images", ["site"], rows);
    let current = || each().filter_map(|(name, it)| Some(([name], it.in_use?.figures))).filter(|(_, it)| !it.stale);
    let help = "Images in use at the site; at authorities, and absent if unknown or stale";
    out.gauges("portolan_mesh_site_images_in_use", help, ["site"], current().map(|(site, it)| (site, it.total)));
    let help = "Images in use that can be pulled at the site without its uplink";
    let rows = current().map(|(site, it)| (site, it.pullable));
    out.gauges("portolan_mesh_site_images_in_use_pullable", help, ["site"], rows);
}
