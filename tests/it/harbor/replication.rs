//! The requests of Harbor's replication with its adapter `harbor`, in their order: one node is read as a source, another is
//! written as a target. Like Harbor, this sends no blob after asking for a mount.

use serde_json::{Value, json};
use tests::{
    node::TestNode,
    push,
    web::{Answer, Web},
};

use super::kit::{api, attach, create, each, named, read, robot};
use super::{PROJECT, REPOSITORY, pushed};

const READS: &str = "project:read repository:list repository:pull artifact:list artifact:read";

/// Blobs that are larger go in parts of this size.
const CHUNK: usize = 400;

/// A node as Harbor uses it: the API with a robot's secret, `/v2/` with tokens.
struct Endpoint {
    robot: Web,
    anonymous: Web,
}

impl Endpoint {
    fn open(node: &TestNode, rights: &[(&str, &str)]) -> Self {
        let (robot, anonymous) = (robot(&node.admin(), "harbor", rights), node.web());
        assert_eq!(robot.get("/api/version").expect(200).json(), json!({"version": "v2.0"}));
        assert!(anonymous.get("/v2/").expect(401).header("www-authenticate").starts_with("Bearer "));
        read(&robot, "/labels?scope=g");
        Self { robot, anonymous }
    }

    /// All pages of a list, by their links.
    fn all(&self, path: &str) -> Vec<Value> {
        let (mut items, mut next) = (Vec::new(), Some(format!("/api/v2.0{path}")));
        while let Some(target) = next {
            let page = self.robot.get(&target).expect(200);
            items.extend(page.json().as_array().unwrap().clone());
            let links = page.headers.get("link").map_or("", |links| links.to_str().unwrap());
            let link = links.split(',').find(|link| link.contains("rel=\"next\""));
            next = link.map(|link| link.split(['<', '>']).nth(1).unwrap().to_owned());
        }
        items
    }

    fn v2(&self, repository: &str, method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        let actions = match method {
            "GET" | "HEAD" => "pull",
            "DELETE" => "delete",
            _ => "pull,push",
        };
        let source =
            target.split_once("&from=").map_or_else(String::new, |(_, from)| format!("&scope=repository:{from}:pull"));
        let token =
            self.robot.get(&format!("/service/token?service=portolan&scope=repository:{repository}:{actions}{source}"));
        let bearer = format!("Bearer {}", token.expect(200).json()["token"].as_str().unwrap());
        self.anonymous.send(method, target, &[headers, &[("Authorization", &bearer)]].concat(), body)
    }

    /// A request without a body, below a repository.
    fn ask(&self, repository: &str, method: &str, below: &str) -> Answer {
        self.v2(repository, method, &format!("/v2/{repository}/{below}"), &[], b"")
    }

    /// Returns the replicated references of a repository: tags, or digests where there are none.
    fn references(&self, repository: &str) -> Vec<String> {
        let list = artifacts(repository);
        let one = |digest: &String| read(&self.robot, &format!("{list}/{digest}?with_accessory=true&with_tag=true"));
        let mut waiting = self.all(&format!("{list}?page_size=100&with_label=true&with_accessory=true"));
        let mut references = Vec::new();
        while let Some(artifact) = waiting.pop() {
            let tags = each(&artifact["tags"], "name");
            references.extend(if tags.is_empty() {
                vec![artifact["digest"].as_str().unwrap().to_owned()]
            } else {
                tags
            });
            for subject in each(&artifact["references"], "child_digest").iter().map(one).chain([artifact.clone()]) {
                waiting.extend(each(&subject["accessories"], "digest").iter().map(one));
            }
        }
        references
    }
}

fn artifacts(repository: &str) -> String {
    let (project, path) = repository.split_once('/').unwrap();
    format!("/projects/{project}/repositories/{}/artifacts", path.replace('/', "%252F"))
}

#[derive(Debug, Default, PartialEq)]
struct Counts {
    manifests: usize,
    mounted: usize,
    whole: usize,
    chunked: usize,
}

struct Replication {
    source: Endpoint,
    target: Endpoint,
}

impl Replication {
    fn run(&self) -> Counts {
        let project = &self.source.all(&format!("/projects?name={PROJECT}"))[0];
        if self.target.all(&format!("/projects?q=name%3D%7B%27{PROJECT}%27%7D&with_detail=false")).is_empty() {
            let new = json!({"project_name": PROJECT, "metadata": {"public": project["metadata"]["public"]}});
            create(&self.target.robot, "/projects", &new);
        }
        let mut counts = Counts::default();
        for repository in each(&self.source.all(&format!("/projects/{PROJECT}/repositories")).into(), "name") {
            for reference in self.source.references(&repository) {
                self.manifest(&repository, &reference, &mut counts);
            }
        }
        counts
    }

    fn manifest(&self, repository: &str, reference: &str, counts: &mut Counts) {
        let below = format!("manifests/{reference}");
        let pulled = self.source.ask(repository, "GET", &below).expect(200);
        let there = self.target.ask(repository, "HEAD", &below);
        if there.status != 404
            && there.expect(200).header("docker-content-digest") == pulled.header("docker-content-digest")
        {
            return;
        }
        let manifest = pulled.json();
        for child in each(&manifest["manifests"], "digest") {
            self.manifest(repository, &child, counts);
        }
        for blob in manifest.get("config").into_iter().chain(manifest["layers"].as_array().into_iter().flatten()) {
            let size = usize::try_from(blob["size"].as_u64().unwrap()).unwrap();
            self.blob(repository, blob["digest"].as_str().unwrap(), size, counts);
        }
        let kind = [("Content-Type", pulled.header("content-type"))];
        self.target.v2(repository, "PUT", &format!("/v2/{repository}/{below}"), &kind, &pulled.body).expect(201);
        counts.manifests += 1;
    }

    fn blob(&self, repository: &str, digest: &str, size: usize, counts: &mut Counts) {
        let (Self { source, target }, below) = (self, format!("blobs/{digest}"));
        if target.ask(repository, "HEAD", &below).status == 200 {
            return;
        }
        let holders = read(&target.robot, &format!("/repositories?q=blob_digest={digest}&page_size=1&page_number=1"));
        if let Some(holder) = each(&holders, "name").first() {
            target.ask(repository, "POST", &format!("blobs/uploads/?mount={digest}&from={holder}")).expect(201);
            counts.mounted += 1;
            return;
        }
        let mut location = target.ask(repository, "POST", "blobs/uploads/").expect(202).header("location").to_owned();
        let closing = |location: &str| push::with_query(location, &format!("digest={digest}"));
        if size <= CHUNK {
            let bytes = source.ask(repository, "GET", &below).expect(200).body;
            target.v2(repository, "PUT", &closing(&location), &[], &bytes).expect(201);
            counts.whole += 1;
            return;
        }
        for start in (0..size).step_by(CHUNK) {
            let end = size.min(start + CHUNK);
            let range = format!("{start}-{}", end - 1);
            let part = source.v2(
                repository,
                "GET",
                &format!("/v2/{repository}/{below}"),
                &[("Range", &format!("bytes={range}"))],
                b"",
            );
            let (method, to, status) =
                if end == size { ("PUT", closing(&location), 201) } else { ("PATCH", location, 202) };
            let sent = target.v2(repository, method, &to, &[("Content-Range", &range)], &part.expect(206).body);
            location = sent.expect(status).header("location").to_owned();
        }
        counts.chunked += 1;
    }
}

#[test]
fn harbors_replication_reads_one_node_and_writes_another() {
    let (from, to) = (TestNode::plain(), TestNode::plain());
    let (here, there, app) = (from.admin(), to.admin(), format!("{PROJECT}/{REPOSITORY}"));
    pushed(&from);
    attach(&here, &app, &named(&here, &app, "1.0").unwrap(), "sig");
    // More repositories than a page has, with the same blobs.
    let mut repositories: Vec<_> = (0..10).map(|n| format!("{PROJECT}/scale-{n}")).collect();
    for repository in &repositories {
        push::image(&here, repository, "1", "scale");
    }
    repositories.push(app.clone());
    push::image(&there, "library/unrelated", "1", "unrelated");
    let writes = format!("{READS} repository:push artifact:delete tag:delete");
    let replication = Replication {
        source: Endpoint::open(&from, &[(PROJECT, READS)]),
        target: Endpoint::open(&to, &[("*", &writes), ("/", "project:create")]),
    };

    let counts = replication.run();
    assert!(counts.mounted > 0 && counts.whole > 0 && counts.chunked > 0, "{counts:?}");
    for repository in &repositories {
        let content = |web: &Web| {
            let manifests = read(web, &format!("{}?q=base=*&sort=digest", artifacts(repository)));
            (each(&manifests, "digest"), web.get(&format!("/v2/{repository}/tags/list")).json())
        };
        assert_eq!(content(&there), content(&here), "{repository}");
    }
    to.web().get(&format!("/v2/{app}/tags/list")).expect(401);
    assert_eq!(replication.run(), Counts::default(), "a second run finds nothing to do");

    let target = &replication.target;
    api(&target.robot, "DELETE", &format!("{}/latest/tags/latest", artifacts(&app)), &Value::Null).expect(200);
    target.ask(&app, "DELETE", &format!("manifests/{}", named(&there, &app, "both").unwrap())).expect(202);
    assert_eq!(["latest", "both", "1.0"].map(|tag| named(&there, &app, tag).is_some()), [false, false, true]);
}
