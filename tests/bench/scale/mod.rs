//! The rows `scale` and `scale-mesh`: three sites side by side, each with ten times the manifests of the one before.

mod costs;
mod fill;
mod jobs;
mod lists;
mod node;
mod pages;
mod pushes;

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tests::{port, tools};

use self::node::Node;
use crate::bucket;
use crate::contest::Spread;
use crate::load::now;
use crate::plan::{Plan, Row};
use crate::report::{Bar, Report};
use crate::server::{Ground, PASSWORD};

/// The repository with a tenth of all manifests.
const DEEP: &str = "deep/app";

const API: &str = "/api/v2.0";

/// The longest response body, in bytes.
const MAX_BODY: u64 = 256 << 20;

const WHOLE_PLAN: &str = "plan, all images";

/// A node and its size.
struct Site<'a> {
    node: Node<'a>,
    manifests: usize,
    /// Whether each piece of work gets a freshly started node.
    restarts: bool,
    /// A second site, or an outside registry.
    other: Option<Node<'a>>,
    /// The environment that gives the node a bucket.
    bucket: Vec<(String, String)>,
}

/// The administrator's `Authorization` header.
fn authorization() -> String {
    format!("Basic {}", STANDARD.encode(format!("admin:{PASSWORD}")))
}

impl<'a> Site<'a> {
    fn start(ground: &'a Ground, plan: &Plan, manifests: usize, settings: &[(&str, &str)]) -> io::Result<Self> {
        let node = Node::start(ground, &stage(manifests), settings, plan.seconds * 5)?;
        node.server.settle()?;
        node.wait_until_idle()?;
        Ok(Self { node, manifests, restarts: true, other: None, bucket: Vec::new() })
    }

    const fn tenths(&self, tenths: usize) -> usize {
        self.manifests / 10 * tenths
    }

    fn add_other(&mut self, name: &str, settings: &[(&str, &str)]) -> io::Result<&Node<'a>> {
        let stage = format!("{name}-{}", self.manifests);
        Ok(self.other.insert(Node::start(self.node.ground, &stage, settings, self.node.window)?))
    }

    fn other(&self) -> io::Result<&Node<'a>> {
        self.other.as_ref().ok_or_else(|| io::Error::other("it needs the case `records for a new site`"))
    }
}

fn stage(manifests: usize) -> String {
    format!("scale-{manifests}")
}

/// Writes the three data directories, and returns their sizes.
fn fill_all(ground: &Ground, plan: &Plan) -> io::Result<[usize; 3]> {
    let sizes = [plan.records / 100, plan.records / 10, plan.records];
    for manifests in sizes.into_iter().rev() {
        let (start, node) = (now(), Node::start(ground, &stage(manifests), &[], plan.seconds)?);
        for project in fill::projects() {
            node.command(&format!("project create {project} --public"))?;
            node.command(&format!("retention create last --project {project} --newest 10"))?;
        }
        let data = node.server.data.clone();
        drop(node);
        fill::write(&data, manifests)?;
        eprintln!("{manifests} manifests: filled after {:.1?}", start.elapsed());
    }
    Ok(sizes)
}

/// Measures the row `scale`. A part that fails does not keep the others from running.
pub(crate) fn alone(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    let sites = fill_all(ground, plan)?.into_iter().map(|manifests| Site::start(ground, plan, manifests, &[]));
    let mut sites = sites.collect::<io::Result<Vec<_>>>()?;
    let (lists, pushes) = (lists::measure(&sites, plan, report), pushes::measure(&sites, plan, report));
    if let Some(site) = sites.last().filter(|_| plan.wants_case(WHOLE_PLAN)) {
        let whole = site.node.plan(&["*"]).map_err(|error| report.failure(&format!("{WHOLE_PLAN}: {error}")));
        let images = Spread::of(whole.ok().and_then(|plan| plan["images"].as_f64()).into_iter());
        report.bar(WHOLE_PLAN, "images covered", Bar::AtLeast(site.manifests as f64), "", images);
    }
    lists.and(pushes).and(costs::measure(jobs::LOCAL, &mut sites, plan, report))
}

/// Measures the row `scale-mesh`, in the same way.
pub(crate) fn connected(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    bucket::with_store(ground, plan, Row::ScaleMesh, |_, store| {
        let (trivy, mut sites) = (tools::require("trivy").display().to_string(), Vec::new());
        for manifests in fill_all(ground, plan)? {
            let (address, prefix) = (format!("127.0.0.1:{}", port::free()), store.url(&manifests.to_string()));
            let site = Site::start(ground, plan, manifests, &[("MESH__LISTEN", &address), ("SCAN__TRIVY", &trivy)])?;
            // The small working copy makes the way back download the blobs.
            let settings = [("PORTOLAN__STORAGE__BUCKET", &*prefix), ("PORTOLAN__STORAGE__WORKING_COPY", "1MiB")];
            sites.push(Site { restarts: false, bucket: bucket::variant(store, &settings).environment, ..site });
        }
        let backups = costs::measure(jobs::BACKUPS, &mut sites, plan, report);
        let jobs = backups.and(costs::measure(jobs::CONNECTED, &mut sites, plan, report));
        let (lists, pages) = (lists::measure(&sites, plan, report), pages::measure(&sites, plan, report));
        jobs.and(lists).and(pages).and(costs::measure(jobs::MOVES, &mut sites, plan, report))
    })
}
