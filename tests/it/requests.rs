//! The requests of every command, at a node of two sizes. A new command enters by itself, through its reference.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use tests::node::{PASSWORD, TestNode, binary};
use tests::process::{self, Finished};
use tests::push;
use tests::server::{Request, Server};

const REFERENCE: &str = include_str!("../../docs/cli.md");

/// The projects, and those among them that have an item of each kind. A list takes a second request from 100 items on,
/// and so do names that are too many for a URL, which is why these are short.
const SIZES: [(usize, usize); 2] = [(100, 2), (200, 6)];

/// The most requests of a command. Those of `support-bundle` are a fixed list of files.
const MAX_REQUESTS: usize = 20;

/// The further requests that a busy node may cause, because it ends a batch after some seconds. A loop over the items of
/// [`SIZES`] makes more.
const SPLIT_BATCHES: usize = 3;

/// The commands that are not run, by their reason.
#[rustfmt::skip]
const LEFT_OUT: &[(&str, &[&str])] = &[
    ("they act on this machine", &[
        "serve", "init", "join", "rebuild-index", "recover", "backup", "restore", "mirror", "keep", "login", "logout",
        "mesh join", "mesh rebuild", "mesh root export", "mesh root sign", "mesh root apply",
    ]),
    ("they move content, with requests for each image", &["bundle", "import"]),
    ("they ask no node", &["completions", "version", "config validate", "config schema", "upstream presets"]),
    ("it never ends", &["events"]),
];

/// The arguments that can't be guessed from a command's usage, and further forms that ask about all projects.
const LINES: &[(&str, &str)] = &[
    ("apply", "--dry-run --exit-code -f state.json"),
    ("apply", "--dry-run --strict --exit-code -f export.json"),
    ("artifact annotation", "--from images.txt --except-image one/** --image one/app:v1"),
    ("artifact copy", "one/app:v1 one/other"),
    ("config set", "log.level=info --at one"),
    ("config unset", "log.level --at one"),
    ("conflicts resolve", "one/app:v1 sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
    ("gate enable", "--dry-run"),
    ("identity link", "one --to one"),
    ("mesh approve", "one"),
    ("mesh edit", "one --add-project one"),
    ("mesh invite", "one"),
    ("mesh root request", "renew one"),
    ("problem close-site", "one --until 14d"),
    ("project edit", "one --quota 2GiB"),
    ("replication policy run", "--dry-run"),
    ("robot create", "one --project one"),
    ("role create", "one --permission repository:pull"),
    ("tag pending", "--project one"),
    ("upstream create", "one --url https://example.test"),
    ("user create", "one --generate"),
];

/// The value for a placeholder of a usage. The node has an item of most kinds that is called `one`.
fn value(command: &str, placeholder: &str) -> &'static str {
    match placeholder.trim_start_matches('<').split(['|', '>', '[']).next().unwrap() {
        "NAME" if command.starts_with("repository") || command == "artifact list" => "one/app",
        "NAME" if command.starts_with("artifact") => "one/app:v1",
        "REPOSITORY" => "one/app",
        "IMAGE" | "FROM" | "DIGEST" | "REPOSITORY:TAG" | "PROJECT/REPOSITORY:TAG" => "one/app:v1",
        "EXECUTION" | "ID" | "N" => "1",
        "SWITCH" => "on",
        "URL" => "https://example.test",
        "ROLE" => "guest",
        "FILE" => "images.txt",
        "NAME=VALUE" | "KEY=VALUE" => "one=1",
        _ => "one",
    }
}

/// A line for each command of the reference.
fn lines() -> Vec<String> {
    let mut lines = Vec::new();
    for section in REFERENCE.split("\n### `portolan ").skip(1) {
        let command = section.split('`').next().unwrap();
        let usage = section.lines().find_map(|line| line.strip_prefix("Usage: portolan ")).unwrap();
        let mut left_out = LEFT_OUT.iter().flat_map(|(_, commands)| *commands);
        if usage.contains("<COMMAND>") || left_out.any(|it| format!("{command} ").starts_with(&format!("{it} "))) {
            continue;
        }
        let given: Vec<_> = LINES.iter().filter(|(of, _)| *of == command).collect();
        lines.extend(given.iter().map(|(_, arguments)| format!("{command} {arguments}")));
        if given.is_empty() {
            let required = usage.split(' ').filter(|word| !word.starts_with('['));
            let words = required.map(|word| if word.starts_with('<') { value(command, word) } else { word });
            let change = if section.contains("--rename <NAME>") { " --rename two" } else { "" };
            lines.push(Vec::from_iter(words).join(" ") + change);
        }
    }
    lines
}

fn project(number: usize, has_items: bool) -> Value {
    let name = if number == 0 { "one".to_owned() } else { format!("p{number}") };
    if !has_items {
        return json!({ "name": name });
    }
    json!({
        "name": name,
        "quota": "1GiB",
        "members": [{ "user": "one", "role": "guest" }],
        "grants": [{ "user": "one", "repository": "one", "role": "developer" }],
        "robots": [{ "name": "one", "permissions": ["repository:pull"] }],
        "labels": [{ "name": "one" }],
        "policies": [{ "name": "one", "newest": 3 }],
        "retention": [{ "name": "one", "newest": 3 }],
        "gates": [{ "name": "one", "severity": "high", "mode": "off" }],
    })
}

/// Grows the node to a size, and writes the files that declare its state.
fn grow(node: &TestNode, folder: &Path, (projects, with_items): (usize, usize)) {
    let group = |number| json!({ "name": if number == 0 { "one".to_owned() } else { format!("group-{number}") } });
    let state = json!({
        "users": [{ "name": "one", "email": "one@example.test", "realname": "One" }],
        "groups": Vec::from_iter((0..with_items).map(group)),
        "projects": Vec::from_iter((0..projects).map(|number| project(number, number < with_items))),
    });
    let file = folder.join("state.json");
    std::fs::write(&file, state.to_string()).unwrap();
    node.cli(&["apply", "--yes", "-f", file.to_str().unwrap()]).expect_success();
    for number in 1..=with_items {
        push::image(&node.admin(), "one/app", &format!("v{number}"), &format!("app {number}"));
    }
    let export = node.cli(&["export", "-o", "json"]).expect_success().stdout();
    std::fs::write(folder.join("export.json"), export).unwrap();
}

/// A proxy that counts requests. It refuses changes, so that every command finds the same state.
struct CountingProxy {
    server: Server,
    requests: Arc<AtomicUsize>,
    folder: PathBuf,
}

impl CountingProxy {
    /// `refused` is a path that the proxy answers with 404, as a node without that route does.
    fn start(node: &TestNode, folder: &Path, refused: Option<&'static str>) -> Self {
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);
        let address = node.registry().host;
        let server = Server::start(move |mut client| {
            let request = Request::read(&client)?;
            counted.fetch_add(1, Ordering::SeqCst);
            if request.method != "GET" || Some(&*request.path) == refused {
                return request.respond(client, if request.method == "GET" { 404 } else { 403 }, "", b"");
            }
            let headers = ["authorization", "x-is-resource-name"].map(|it| format!("{it}: {}\r\n", request.header(it)));
            let head = format!("GET {} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n", request.target);
            let mut node = TcpStream::connect(&address)?;
            node.write_all(format!("{head}{}\r\n", headers.concat()).as_bytes())?;
            let mut response = Vec::new();
            node.read_to_end(&mut response)?;
            client.write_all(&response)
        });
        Self { server, requests, folder: folder.to_owned() }
    }

    /// Runs a command, and returns the number of its requests.
    fn run(&self, line: &str) -> (usize, Finished) {
        let line = format!("{line} --yes --server {}", self.server.url());
        let arguments = Vec::from_iter(line.split(' ').map(str::to_owned));
        let environment = [("PORTOLAN_PASSWORD".to_owned(), PASSWORD.to_owned())];
        let finished = process::run(&binary(), &arguments, &environment, Some(&self.folder));
        (self.requests.swap(0, Ordering::SeqCst), finished)
    }
}

#[test]
fn no_command_sends_more_requests_to_a_larger_node() {
    let node = TestNode::plain();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("images.txt"), "one/app:v1\n").unwrap();
    let proxy = CountingProxy::start(&node, folder.path(), None);
    let lines = lines();
    assert!(lines.len() > 200, "{lines:?}");
    let mut counts = BTreeMap::<&str, Vec<usize>>::new();
    let mut wrong = Vec::new();
    for size in SIZES {
        grow(&node, folder.path(), size);
        for line in &lines {
            let (requests, finished) = proxy.run(line);
            counts.entry(line).or_default().push(requests);
            let must_succeed = ["apply", "export", "replication policy list"].iter().any(|it| line.starts_with(it));
            if requests == 0 || (must_succeed && !finished.succeeded()) {
                wrong.push(format!("`{line}` needs other arguments in LINES: {}", finished.everything()));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
    let has_grown = |counts: &[usize]| counts[1] > counts[0] + SPLIT_BATCHES;
    counts.retain(|line, counts| has_grown(counts) || (counts[1] > MAX_REQUESTS && *line != "support-bundle"));
    assert!(counts.is_empty(), "the requests of these commands grow, or are too many: {counts:#?}");
}

#[test]
fn commands_show_the_same_at_a_node_without_batches() {
    let node = TestNode::plain();
    let folder = tempfile::tempdir().unwrap();
    grow(&node, folder.path(), (3, 2));
    let [new, old] = [None, Some("/api/v2.0/mesh/batch")].map(|it| CountingProxy::start(&node, folder.path(), it));
    for line in [
        "export",
        "apply --dry-run --strict -f export.json",
        "replication policy list",
        "gate enable --dry-run",
        "project show one",
    ] {
        let (few, batched) = new.run(line);
        let (many, single) = old.run(line);
        assert!(few < many, "{line}: {few} and {many} requests");
        assert_eq!(batched.expect_success().stdout(), single.expect_success().stdout(), "{line}");
    }
}

#[test]
fn more_images_in_a_file_take_no_more_requests() {
    let node = TestNode::plain();
    let folder = tempfile::tempdir().unwrap();
    node.cli(&["project", "create", "one"]).expect_success();
    for number in 0..16 {
        push::image(&node.admin(), "one/app", &format!("v{number}"), &format!("app {number}"));
    }
    for (file, images) in [("few.txt", 8), ("many.txt", 16)] {
        let lines: Vec<_> = (0..images).map(|number| format!("r.test/one/app:v{number}\n")).collect();
        std::fs::write(folder.path().join(file), lines.concat()).unwrap();
    }
    let [new, old] = [None, Some("/api/v2.0/mesh/batch")].map(|it| CountingProxy::start(&node, folder.path(), it));
    for (command, succeeds) in
        [("rollout", true), ("rollout --wait", true), ("rollout one/app:absent", false), ("artifact annotation", true)]
    {
        let (for_few, _) = new.run(&format!("{command} --host r.test --from few.txt"));
        let line = format!("{command} --host r.test --from many.txt");
        let (for_many, batched) = new.run(&line);
        let (_, single) = old.run(&line);
        assert!(for_many <= for_few + SPLIT_BATCHES, "{command}: {for_few} and {for_many} requests");
        assert_eq!(batched.succeeded(), succeeds, "{command}: {}", batched.everything());
        assert_eq!(batched.stdout(), single.stdout(), "{command}");
    }
}
