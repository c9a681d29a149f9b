//! Every outbound client uses the proxy that the environment names, and none shows its login.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::json;
use tests::mesh::SOON;
use tests::net::Space;
use tests::node::{Setup, TestNode, binary};
use tests::{port, process, wait};

/// `site:s3cret@1`, as a header has it.
const LOGIN: &str = "c2l0ZTpzM2NyZXRAMQ==";

/// A proxy that refuses tunnels, and answers plain requests like an empty registry.
struct StubProxy(TcpListener);

impl StubProxy {
    /// Answers a waiting request, and returns its head.
    fn answer(&self) -> Option<String> {
        let (mut stream, _) = self.0.accept().ok()?;
        let lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let head = lines.collect::<Vec<_>>().join("\n");
        let status = if head.starts_with("CONNECT") { "403 Forbidden" } else { "200 OK" };
        write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{{}}").ok()?;
        Some(head)
    }

    /// Serves while `act` runs. Returns what that printed, and the heads of the requests.
    fn during(&self, act: impl FnOnce() -> String + Send) -> (String, Vec<String>) {
        std::thread::scope(|scope| {
            let (acting, mut heads) = (scope.spawn(act), Vec::new());
            wait::until("the client's end", SOON, || {
                heads.extend(self.answer());
                acting.is_finished().then_some(())
            });
            (acting.join().unwrap(), heads)
        })
    }
}

#[test]
fn every_client_goes_through_the_proxy_of_the_environment() {
    let space = Space::new().unwrap();
    let proxy = StubProxy(space.inside(|| TcpListener::bind("127.0.0.1:0")).unwrap());
    proxy.0.set_nonblocking(true).unwrap();
    let at = proxy.0.local_addr().unwrap();
    let (url, named) = (format!("http://site:s3cret%401@{at}"), format!("the proxy http://{at}"));
    let variables = [
        ("HTTPS_PROXY", url.as_str()),
        ("http_proxy", &url),
        ("no_proxy", ".near.invalid"),
        ("PORTOLAN__LOG__FILTER", "debug"),
    ];
    let environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    let setup = Setup { environment: environment.clone(), space: Some(space.clone()), ..Setup::default() };
    let node = TestNode::with(setup.clone());
    let run = |line: &str| {
        let arguments: Vec<String> = line.split(' ').map(Into::into).collect();
        let data = ("PORTOLAN__STORAGE__DATA".to_owned(), node.data().display().to_string());
        let environment = [&environment[..], &[data, ("PORTOLAN_PASSWORD".into(), "unused".into())]].concat();
        space.inside(|| process::run(&binary(), &arguments, &environment, None)).everything()
    };
    for line in [
        "upstream create far --url https://far.invalid",
        "upstream create plain --url http://plain.invalid:5000",
        "upstream create near --url https://registry.near.invalid",
        "webhook create public --project library --event push --url http://hook.invalid/in",
        "webhook create private --project library --event push --url http://10.0.0.9/in",
    ] {
        node.cli(&line.split(' ').collect::<Vec<_>>()).expect_success();
    }
    // A command or an API path; the request that the proxy gets, if any; a part of the output.
    for (client, request, printed) in [
        ("upstream ping far", Some("CONNECT far.invalid:443 "), named.as_str()),
        ("upstream ping plain", Some("GET http://plain.invalid:5000/v2/ "), &format!("answers through {named}")),
        ("upstream ping near", None, "proxy.through"),
        ("webhook test public --project library", Some("POST http://hook.invalid/in "), ""),
        ("webhook test private --project library", None, "webhook_allowed_networks"),
        ("/system/oidc/ping", Some("CONNECT service.invalid:443 "), &named),
        ("/scanners/ping", Some("CONNECT service.invalid:443 "), &named),
        ("status --server https://node.invalid", Some("CONNECT node.invalid:443 "), &named),
        ("status --allow-plain --server http://node.invalid", Some("GET http://node.invalid:80/"), ""),
        ("import registry https://source.invalid", Some("CONNECT source.invalid:443 "), &named),
        ("doctor", None, &format!("http://{at}; direct: .near.invalid")),
    ] {
        let body = match client {
            "/scanners/ping" => json!({ "name": "s", "url": "https://service.invalid" }),
            _ => json!({ "url": "https://service.invalid", "verify_cert": true }),
        };
        let (said, mut heads) = proxy.during(|| match client.starts_with('/') {
            true => node.admin().post_json(&format!("/api/v2.0{client}"), &body).text(),
            false => run(client),
        });
        assert!(said.contains(printed) && !said.contains("s3cret") && !said.contains(LOGIN), "{client}: {said}");
        let is_expected = |head: &String| request.is_some_and(|line| head.starts_with(line)) && head.contains(LOGIN);
        // The node repeats the failed test of an upstream in the background.
        heads.retain(|head| is_expected(head) || !["far.invalid", "plain.invalid"].iter().any(|it| head.contains(it)));
        assert!(heads.first().map_or(request.is_none(), is_expected), "{client}: {heads:?}, {said}");
    }

    let config = "[http.acme]\nnames = \"site.example\"\ndirectory = \"https://ca.invalid/directory\"\n".into();
    let ordering = TestNode::with(Setup { config, telemetry: Some(port::free()), ..setup });
    let head = wait::until("a request for the CA", SOON, || proxy.answer().filter(|head| head.contains("ca.invalid")));
    assert!(head.starts_with("CONNECT ca.invalid:443 ") && head.contains(LOGIN), "{head}");
    wait::until("the failure in the log", SOON, || {
        proxy.answer().is_none().then(|| ordering.log().find(&named)).flatten()
    });
    for log in [node.log(), ordering.log()] {
        assert!(!log.contains("s3cret") && !log.contains(LOGIN), "{log}");
    }
}
