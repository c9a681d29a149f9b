//! The mesh rows: eight sites 20 ms apart, each a process in its own network; a new site's initial sync; and the
//! footprint of an idle node among fifty sites. Links and their counters come from [`tests::net`].
#![expect(clippy::expect_used, reason = "the kit fails by panics, and so does what is told with it")]

mod growth;
mod simulated;

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::net::{Host, Network, Shape, Way};
use tests::node::{Setup, TestNode};
use tests::{port, push, wait};

use crate::contest::Spread;
use crate::load::now;
use crate::plan::{Plan, Row};
use crate::process;
use crate::report::{Bar, Report};
use crate::server::Ground;

const SITES: usize = 8;
const REPOSITORY: &str = "library/app";
/// The timeout for steps that should take seconds.
const LIMIT: Duration = Duration::from_secs(300);
/// Tags set by one request, and concurrent clients.
const TAGS_A_REQUEST: usize = 100;
const TAGGERS: usize = 8;

/// Measures the rows the plan wants.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    type Part = fn(&Ground, &Plan, &mut Report);
    let parts: [(Row, Part); 4] =
        [(Row::Mesh, eight), (Row::Newcomer, newcomer), (Row::Rest, rest), (Row::Growth, growth::growth)];
    for (row, part) in parts.into_iter().filter(|(row, _)| plan.wants(*row)) {
        plan.announce(row);
        if matches!(row, Row::Mesh | Row::Newcomer) && !tests::net::is_possible() {
            report.note(format!("{}: not available: no network namespaces can be made here", row.name()));
        } else {
            part(ground, plan, report);
        }
    }
    Ok(())
}

struct Site {
    node: TestNode,
    host: Host,
}

impl Site {
    fn start(ground: &Ground, network: &Network, name: &str, by: Option<&Self>) -> Self {
        let data = ground.dir.join(format!("mesh-{name}"));
        std::fs::create_dir_all(&data).expect("the site's directory");
        let host = network.host(Shape::delayed(10));
        let token = by.map(|by| {
            let request = json!({ "site": name });
            let answer = by.node.admin().post_json("/api/v2.0/mesh/invitations", &request).expect(200).json();
            ("PORTOLAN__MESH__JOIN".to_owned(), answer["token"].as_str().unwrap_or_default().to_owned())
        });
        let node = TestNode::with(Setup {
            config: format!("[mesh]\nlisten = \"{}:7420\"\n", host.own_address()),
            environment: token.into_iter().collect(),
            program: Some(ground.portolan.clone()),
            data: Some(data),
            space: Some(host.space().clone()),
            ..Setup::default()
        });
        Self { node, host }
    }

    fn mesh(&self) -> Value {
        mesh(&self.node)
    }

    /// Whether `tag` is listed right after `previous`.
    fn has_tag(&self, tag: &str, previous: &str) -> bool {
        let list = format!("/v2/{REPOSITORY}/tags/list?n=1&last={previous}");
        self.node.web().get(&list).text().contains(tag)
    }

    fn bytes(&self) -> u64 {
        self.host.link().counts(Way::Up).bytes + self.host.link().counts(Way::Down).bytes
    }
}

/// The mesh as a node sees it.
fn mesh(node: &TestNode) -> Value {
    let said = node.cli(&["mesh", "status", "--output", "json"]).expect_success();
    serde_json::from_str(&said.stdout()).expect("the status is JSON")
}

/// Whether a node sees `count` sites as fresh, including itself.
pub(crate) fn sees(node: &TestNode, count: usize) -> bool {
    let mesh = mesh(node);
    let fresh = mesh["sites"].as_array().map(|sites| sites.iter().filter(|site| site["fresh"] == true).count());
    fresh == Some(count)
}

fn seconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64()
}

fn eight(ground: &Ground, plan: &Plan, report: &mut Report) {
    let network = Network::new(1);
    let first = Site::start(ground, &network, "0", None);
    let image = push::image(&first.node.admin(), REPOSITORY, "a", "app");
    let others: Vec<Site> =
        (1..SITES).map(|number| Site::start(ground, &network, &number.to_string(), Some(&first))).collect();
    for site in std::iter::once(&first).chain(&others) {
        wait::until("eight sites", LIMIT, || sees(&site.node, SITES).then_some(()));
    }

    let mut took = tags(&first, &others, &image.manifest, plan.announced);
    took.sort_by(f64::total_cmp);
    let p99 = took[(took.len() * 99).div_ceil(100) - 1];
    let middle = took[took.len() / 2];
    report.note(format!("a tag is seen at {SITES} sites after {middle:.0} ms in the middle of {} tags", took.len()));
    let p99 = Spread::of(std::iter::once(p99));
    report.bar("tag pushed, 8 sites, 20 ms between them", "seen at all, p99", Bar::AtMost(500.0), " ms", p99);

    // Traffic right after the last change does not count as idle traffic.
    std::thread::sleep(plan.quiet);
    let before: Vec<u64> = others.iter().map(Site::bytes).collect();
    let begin = now();
    std::thread::sleep(plan.quiet);
    let rate = |(site, before): (&Site, u64)| (site.bytes() - before) as f64 * 8.0 / 1000.0 / seconds(begin);
    let rates = Spread::of(others.iter().zip(before).map(rate));
    report.bar("idle site of 8", "its link, both ways", Bar::AtMost(4.0), " kbit/s", rates);

    let begin = now();
    let verdict = json!({ "site": "7", "how": "compromised" });
    let answer = first.node.admin().post_json("/api/v2.0/mesh/endings", &verdict);
    assert!(answer.status < 300, "{}", answer.text());
    for site in &others[..SITES - 2] {
        wait::until("the verdict", LIMIT, || {
            let mesh = site.mesh();
            let out = mesh["sites"].as_array()?.iter().any(|site| site["site"] == "7" && site["standing"] == "ended");
            out.then_some(())
        });
    }
    let took = Spread::of(std::iter::once(seconds(begin)));
    report.bar("revocation", "known at all reachable sites", Bar::AtMost(5.0), " s", took);
}

/// Sets `count` tags in sequence. Returns the milliseconds until each was visible at all other sites.
fn tags(first: &Site, others: &[Site], manifest: &[u8], count: usize) -> Vec<f64> {
    let admin = first.node.admin();
    let mut previous = "a".to_owned();
    let mut took = Vec::new();
    for number in 0..count {
        let tag = format!("t{number:05}");
        push::manifest(&admin, REPOSITORY, &tag, manifest).expect(201);
        let begin = now();
        for site in others {
            // Poll faster than the test kit does, since the interval adds to the measurement.
            while !site.has_tag(&tag, &previous) {
                assert!(begin.elapsed() < LIMIT, "the tag {tag} does not come");
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        took.push(seconds(begin) * 1000.0);
        previous = tag;
    }
    took
}

fn newcomer(ground: &Ground, plan: &Plan, report: &mut Report) {
    let network = Network::new(2);
    let first = Site::start(ground, &network, "old", None);
    let empty = process::anonymous(&[first.node.id()]);
    let image = push::image(&first.node.admin(), REPOSITORY, "a", "app");
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..TAGGERS {
            scope.spawn(|| {
                let admin = first.node.admin();
                loop {
                    let from = next.fetch_add(TAGS_A_REQUEST, Ordering::Relaxed);
                    if from >= plan.taken {
                        return;
                    }
                    let tags: Vec<String> = (from..from + TAGS_A_REQUEST).map(|n| format!("tag=tag-{n}")).collect();
                    let target = format!("{}?{}", digest_of(&image.manifest), tags.join("&"));
                    push::manifest(&admin, REPOSITORY, &target, &image.manifest).expect(201);
                }
            });
        }
    });
    let wanted = first.mesh()["records"].as_u64().unwrap_or_default();
    assert!(wanted >= plan.taken as u64, "{wanted} records are there");

    let begin = now();
    let second = Site::start(ground, &network, "new", Some(&first));
    let mut most = 0;
    wait::until("all records", LIMIT, || {
        most = most.max(process::anonymous(&[second.node.id()]));
        (second.mesh()["records"].as_u64() >= Some(wanted)).then_some(())
    });
    let took = Spread::of(std::iter::once(seconds(begin)));
    let what = format!("newcomer takes {wanted} records");
    report.bar(&what, "from its start", Bar::AtMost(20.0), " s", took);
    let more = most.saturating_sub(empty) as f64 / f64::from(1 << 20);
    report.bar(&what, "more anonymous memory, peak", Bar::AtMost(64.0), " MiB", Spread::of(std::iter::once(more)));
}

/// Images of each project, and tags of each image, in the mesh at rest: as in `cargo sim fleet idle`.
const IMAGES: usize = 20;
const TAGS: usize = 25;
/// The timeout until all sites of this process have all records. One machine verifies each signature once per site.
const GATHERED: Duration = Duration::from_secs(1800);
/// The number of memory samples of an idle node, one second apart.
const LOOKS: usize = 30;

/// A node on the loopback with a mesh of its own, or in that of an invitation.
fn at_home(ground: &Ground, name: &str, invitation: Option<String>) -> TestNode {
    let data = ground.dir.join(format!("mesh-{name}"));
    std::fs::create_dir_all(&data).expect("the site's directory");
    TestNode::with(Setup {
        config: format!("[mesh]\nlisten = \"127.0.0.1:{}\"\ndiscover = \"off\"\n", port::free()),
        environment: invitation.map(|token| ("PORTOLAN__MESH__JOIN".to_owned(), token)).into_iter().collect(),
        program: Some(ground.portolan.clone()),
        data: Some(data),
        ..Setup::default()
    })
}

/// Fills `projects` projects with images.
fn fill(node: &TestNode, projects: usize) -> Vec<push::PushedImage> {
    let admin = node.admin();
    let mut images = Vec::new();
    for project in (0..projects).map(|project| format!("project-{project}")) {
        push::project(&admin, &project, true);
        let repository = format!("{project}/app");
        for number in 0..IMAGES {
            let image = push::image(&admin, &repository, &format!("{number}-0"), &format!("{project} {number}"));
            let tags: Vec<String> = (1..TAGS).map(|tag| format!("tag={number}-{tag}")).collect();
            let target = format!("{}?{}", image.digest, tags.join("&"));
            push::manifest(&admin, &repository, &target, &image.manifest).expect(201);
            images.push(image);
        }
    }
    images
}

/// Creates invitations for `count` sites.
fn invite(node: &TestNode, count: usize) -> Vec<String> {
    let sites: Vec<Value> = (0..count).map(|number| json!({ "site": format!("site-{number}") })).collect();
    let answer = node.admin().post_json("/api/v2.0/mesh/invitations/batch", &json!({ "sites": sites })).expect(200);
    let invitations = answer.json()["invitations"].as_array().cloned().unwrap_or_default();
    invitations.iter().filter_map(|one| one["token"].as_str().map(str::to_owned)).collect()
}

/// Measures two idle nodes among many sites: one to which everything was pushed, and one that received it through the
/// mesh. The other sites run in this process.
fn rest(ground: &Ground, plan: &Plan, report: &mut Report) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let first = at_home(ground, "pushed", None);
    let images = simulated::Images::new(fill(&first, plan.projects));
    let mut invitations = invite(&first, plan.sites - 1).into_iter();
    let second = at_home(ground, "given", invitations.next());
    let others: Vec<simulated::Site> = (1..)
        .zip(invitations)
        .map(|(number, token)| runtime.block_on(simulated::Site::join(number, &token, &images)))
        .collect();
    eprintln!("  {} sites have joined", plan.sites);

    let nodes = [("pushed to it", &first), ("given by others", &second)];
    let mut records = 0;
    wait::until("the same records everywhere", GATHERED, || {
        let mesh = mesh(&first);
        records = mesh["records"].as_u64()?;
        let all = u64::from_str_radix(mesh["fingerprint"].as_str()?, 16).ok();
        let is_there = |site: &simulated::Site| runtime.block_on(site.fingerprint()) == all;
        (mesh["fingerprint"] == self::mesh(&second)["fingerprint"] && others.iter().all(is_there)).then_some(())
    });
    for (number, site) in others.iter().enumerate() {
        runtime.block_on(site.report_images(number));
    }
    for (_, node) in nodes {
        wait::until("all sites", GATHERED, || sees(node, plan.sites).then_some(()));
    }
    eprintln!("  {records} records are at all of them; a rest of {} s", plan.rest.as_secs());
    std::thread::sleep(plan.rest);

    for (what, node) in nodes {
        let what = format!("idle among {} sites, {} tags {what}", plan.sites, plan.projects * IMAGES * TAGS);
        let looks = (0..LOOKS).map(|_| {
            std::thread::sleep(Duration::from_secs(1));
            process::anonymous(&[node.id()]) as f64 / f64::from(1 << 20)
        });
        let most = looks.fold(0.0, f64::max);
        report.bar(&what, "anonymous memory, peak", Bar::AtMost(64.0), " MiB", Spread::of(std::iter::once(most)));
    }
    others.iter().for_each(|site| runtime.block_on(site.leave()));
}
