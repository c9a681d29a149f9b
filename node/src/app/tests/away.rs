//! The status that sites report when one is away, cut off or removed.

use site::SiteEndReason;

use super::grants::{Calendar, Running, act, eventually};
use crate::app::mesh_runtime::is_to_take_part;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_that_stopped_is_missed_and_one_that_was_taken_out_says_so() {
    let calendar = Calendar::new();
    let first = Running::start(&calendar, None).await;
    let shop = Running::start(&calendar, Some(first.invite("shop", false).await)).await;
    let van = Running::start(&calendar, Some(first.invite("van", false).await)).await;
    for site in ["shop", "van"] {
        first.sees(site).await;
    }
    // Only a site that joined uses the default port, and only the first site accepts all log-ins.
    for (site, joined) in [(&first, false), (&shop, true)] {
        assert_eq!(is_to_take_part(&site.node.handles.store).unwrap(), joined);
        assert_eq!(site.node.handles.site.takes_all_log_ins(), !joined);
    }
    let online = async || first.node.handles.site.shown().await.sites.iter().filter(|site| site.is_online()).count();
    eventually("both have said how they do", async || online().await == 3).await;
    assert_eq!(first.node.handles.site.shown().await.notes, [""; 0]);
    van.stop().await;
    eventually("the van is missed", async || {
        first.node.handles.site.shown().await.notes.iter().any(|note| note.starts_with("van is offline"))
    })
    .await;
    assert_eq!(online().await, 2);
    first.node.handles.site.end("shop", SiteEndReason::Retired, None, act(&first.env)).await.unwrap();
    eventually("the shop says that it is out", async || {
        site::taken_out(&shop.node.handles.site.shown().await).is_some()
    })
    .await;
    for site in [first, shop] {
        site.stop().await;
    }
}
