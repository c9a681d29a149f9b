//! A node behind a proxy that terminates TLS: its responses, and how it identifies clients.

use std::net::IpAddr;

use base::config::Config;
use storage::audit::{AuditFilter, AuditOrder};

use super::{Edge, PASSWORD, basic};

const HTTPS: [&str; 2] = ["X-Forwarded-Proto: https\r\n", "Forwarded: for=192.0.2.7;proto=\"https\"\r\n"];

#[tokio::test]
async fn every_url_is_https_for_who_came_so() {
    let edge = Edge::start().await;
    for (method, target, headers) in [
        ("GET", "/v2/", ""),
        ("GET", "/v2/secret/app/tags/list", ""),
        ("POST", "/v2/secret/app/blobs/uploads/", ""),
        ("GET", "/v2/library/x/manifests/1?ns=nosuch.example", ""),
        ("GET", "/v2/", "Authorization: Basic eDp5\r\n"),
        ("GET", "/api/v2.0/systeminfo", "admin"),
    ] {
        let headers = if headers == "admin" { basic() } else { headers.to_owned() };
        for said in HTTPS {
            let answer = edge.send(method, target, &format!("{headers}{said}"), b"").await;
            let text = format!("{}{}", answer.head, String::from_utf8_lossy(&answer.body));
            assert!(!text.contains("http://reg.example"), "{method} {target}: {text}");
        }
        let plain = edge.send(method, target, &format!("{headers}X-Forwarded-Proto: http\r\n"), b"").await;
        let text = format!("{}{}", plain.head, String::from_utf8_lossy(&plain.body));
        assert!(!text.contains("https://reg.example"), "{method} {target}: {text}");
    }
    let realm = edge.send("GET", "/v2/", HTTPS[0], b"").await;
    assert!(realm.header("www-authenticate").unwrap().contains("realm=\"https://reg.example/service/token\""));
    assert_eq!(edge.app.silent_proxy(), None);
    edge.send("GET", "/v2/", "X-Forwarded-For: 192.0.2.7\r\n", b"").await;
    assert_eq!(edge.app.silent_proxy(), Some(IpAddr::from([127, 0, 0, 1])));
}

#[tokio::test]
async fn the_cookie_of_who_came_by_https_is_secure() {
    let edge = Edge::start().await;
    let form = format!("principal=admin&password={}", PASSWORD.replace(' ', "+"));
    for said in HTTPS {
        let headers = format!("Content-Type: application/x-www-form-urlencoded\r\n{said}");
        let answer = edge.send("POST", "/c/login", &headers, form.as_bytes()).await;
        assert!(answer.header("set-cookie").unwrap().contains("; Secure"), "{answer:?}");
    }
}

#[tokio::test]
async fn the_log_tells_the_client_a_trusted_proxy_names_and_no_other() {
    for (trusted, want) in [(None, [127, 0, 0, 1]), (Some("127.0.0.0/8"), [192, 0, 2, 7])] {
        let mut config = Config::default();
        config.http.trusted_proxies = trusted.map(str::to_owned);
        let edge = Edge::with(config).await;
        let client = "X-Forwarded-For: 198.51.100.1, 192.0.2.7\r\n";
        edge.send("GET", "/service/token", &format!("Authorization: Basic eDp5\r\n{client}"), b"").await;
        edge.admin("GET", "/service/token", client, b"").await;
        edge.drain().await;
        let audit = edge.services.audit.log().clone();
        let found = audit.page(AuditFilter::default(), AuditOrder::default(), 0, 100).await.unwrap();
        let addresses: Vec<_> = found.entries.iter().filter_map(|entry| entry.act.via.address).collect();
        assert_eq!(addresses, [IpAddr::from(want); 2]);
    }
}

#[tokio::test]
async fn who_only_looks_finds_somebody() {
    let edge = Edge::start().await;
    for (target, status, text) in
        [("/", 200, "a Portolan registry\n"), ("/v2", 308, ""), ("/api/version", 200, "{\"version\":\"v2.0\"}\n")]
    {
        let answer = edge.send("GET", target, "", b"").await;
        assert_eq!((answer.status, String::from_utf8_lossy(&answer.body).as_ref()), (status, text), "{target}");
        let head = edge.send("HEAD", target, "", b"").await;
        assert_eq!((head.status, head.body.len()), (status, 0), "{target}");
    }
    assert!(
        edge.send("GET", "/livez", "", b"").await.head.contains("\r\nContent-Type: "),
        "names as people write them"
    );
}

#[tokio::test]
async fn a_caching_proxy_may_give_no_answer_to_the_next_caller() {
    let edge = Edge::start().await;
    let blob = edge.push_blob("open/app", b"x").await;
    edge.push_image("open/app", Some("v1"), "app").await;
    let below = ["manifests/v1", "manifests/none", "tags/list", &format!("blobs/{blob}"), &format!("referrers/{blob}")];
    let others = ["/v2/", "/v2/_catalog", "/service/token", "/api/v2.0/projects", "/absent"].map(str::to_owned);
    for target in below.map(|path| format!("/v2/open/app/{path}")).iter().chain(&others) {
        for method in ["GET", "HEAD"] {
            let answer = edge.admin(method, target, "", b"").await;
            let first = answer.header("cache-control").and_then(|words| words.split(',').next());
            assert!(matches!(first, Some("no-store" | "no-cache" | "private")), "{method} {target}: {first:?}");
        }
    }
}

#[tokio::test]
async fn an_alias_means_the_nodes_own_projects() {
    let mut config = Config::default();
    config.http.aliases = Some("Images.example, 10.0.2.5:5000".into());
    let edge = Edge::with(config).await;
    edge.push_image("open/app", Some("v1"), "app").await;
    for (ns, status) in [("images.example", 200), ("10.0.2.5%3A5000", 200), ("10.0.2.5", 404), ("docker.io", 404)] {
        let answer = edge.admin("GET", &format!("/v2/open/app/manifests/v1?ns={ns}"), "", b"").await;
        assert_eq!(answer.status, status, "{ns}");
    }
    let private = edge.send("GET", "/v2/vault/app/manifests/v1?ns=images.example", "", b"").await;
    assert!(private.header("www-authenticate").unwrap().contains("repository:vault/app:pull"), "{private:?}");
}
