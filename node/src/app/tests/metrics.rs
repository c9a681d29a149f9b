//! Generates `docs/reference/metrics.md` from a scrape of a whole node.

use api_types::overview::ProblemKind;
use base::config::reference::assert_written;
use base::telemetry::{Audience, MetricDescription};

use super::*;

const PREFACE: &str = "# Metrics

<!-- Made from the code: PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib -->

All metrics of [`/metrics`](api.md#health-livez-readyz-metrics-label-telemetry). For alerts and a dashboard, see [monitoring](../how-to/monitoring.md).
*Operators* are administrators, and all clients of `http.telemetry_listen`. Timestamps are Unix time.
";

/// Headings, with the prefixes of their metrics and a note. A metric is in the first section that takes it.
const SECTIONS: [(&str, &[&str], &str); 10] = [
    (
        "Problems",
        &["portolan_problems"],
        "A site [reports its own warnings and errors](../how-to/monitoring.md#problems-at-remote-sites) \
         to others as `ailment`.\n\n",
    ),
    (
        "Mesh",
        &["portolan_mesh", "portolan_transfer", "portolan_uplink"],
        "`portolan_mesh_site_last_contact_timestamp_seconds` can be too early for a site that is known only from reports.\n\
         The error is up to ten minutes for each site that passed the report on.\n\
         Metered sites are not polled, so their versions and missing images may be unknown or old.\n\
         `peer` is `(others)` beyond 256. `link` is `lan` (same site label `uplink`), `region`, `remote`, `relay` or `upstream`.\n\n",
    ),
    (
        "Cluster",
        &["portolan_cluster"],
        "Only at a site of [several nodes](../how-to/several-nodes.md). Scrape each node, not the balancer. A follower has the\n\
         role `follower` in `portolan_node_info`, and leaves the mesh and its problems to the leader.\n\n",
    ),
    ("Bucket", &["portolan_bucket"], "Only with [object storage](../how-to/object-storage.md).\n\n"),
    ("History", &["portolan_history"], "See [history](../concepts/history.md).\n\n"),
    ("Replication", &["portolan_replication"], ""),
    ("Certificates", &["portolan_https"], "`source` is `mesh`, `acme` or `files`.\n\n"),
    ("Proxy caches", &["portolan_proxy"], ""),
    ("Node", &["portolan_"], ""),
    (
        "Harbor's names",
        &["harbor_"],
        "Served with `http.harbor_metrics = true`; they name private projects. Use one scrape job, because `?comp=` is ignored.\n\
         The labels `artifact_type` and `pool` are missing, and `type` is a kind of [job](../how-to/jobs.md).\n\
         For Harbor's request\n\
         counts and durations, use `portolan_http_*`. There are no `registry_*` or `harbor_jobservice_*` metrics.\n\n",
    ),
];

fn row(metric: &MetricDescription, is_public: bool) -> String {
    let MetricDescription { name, kind, labels, audience, help } = metric;
    let suffix = if kind == "counter" { "_total" } else { "" };
    let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
    let readers = match audience {
        Audience::Anybody if is_public => "anybody",
        Audience::UpstreamReaders => "accounts that may list upstreams",
        Audience::Anybody | Audience::Operators => "operators",
    };
    format!("| `{name}{suffix}{labels}` | {kind} | {readers} | {help} |\n")
}

#[tokio::test]
async fn the_reference_lists_every_metric_once() {
    let dir = Scratch::new();
    let mut config = config(&dir);
    config.http.harbor_metrics = true;
    let node = Node::open(&config, &Environment::real(), &mut None).await.unwrap();
    let public = node.handles.metrics.scrape(Audience::Anybody).await;
    let mut all = node.handles.metrics.scrape(Audience::Operators).await.described().to_vec();
    all.sort();
    assert_eq!(all.windows(2).find(|pair| pair[0].name == pair[1].name), None);
    let mut page = PREFACE.to_owned();
    for (title, prefixes, note) in SECTIONS {
        page += &format!("\n## {title}\n\n{note}| metric | type | readers | meaning |\n|---|---|---|---|\n");
        let taken = all.extract_if(.., |metric| prefixes.iter().any(|prefix| metric.name.starts_with(prefix)));
        page.extend(taken.map(|metric| row(&metric, public.described().contains(&metric))));
        if title == "Problems" {
            page += "\n| `kind` | problem | seen |\n|---|---|---|\n";
            for kind in ProblemKind::ALL {
                let seen = if kind.is_local() { "only at its site" } else { "at other sites too" };
                page += &format!("| `{}` | {} | {seen} |\n", kind.name(), kind.title());
            }
        }
    }
    assert_eq!(all, [], "each name needs a prefix");
    assert_written("docs/reference/metrics.md", &page);
}
