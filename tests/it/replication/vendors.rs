//! Amazon ECR and Docker Hub under their own names, with their own APIs. Node and imitations are in a network namespace
//! with only a loopback, which also has the address of the metadata service.

use std::fs;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tests::net::Space;
use tests::node::Setup;
use tests::process;
use tests::server::Request;
use tests::tls::Authority;

use super::imitation::{Content, Imitation, Reply};
use super::*;

const ECR: &str = "123456789012.dkr.ecr.eu-west-1.amazonaws.com";
const OTHER_ECR: &str = "210987654321.dkr.ecr.eu-west-1.amazonaws.com";
const ECR_API: &str = "api.ecr.eu-west-1.amazonaws.com";
const STS: &str = "sts.eu-west-1.amazonaws.com";
const HUB: &str = "registry-1.docker.io";
const HUB_API: &str = "hub.docker.com";
const KEY: (&str, &str) = ("AKIAIOSFODNN7EXAMPLE", "an-invented-secret");

fn basic(pair: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(pair))
}

fn is_action(request: &Request, action: &str) -> bool {
    request.header("x-amz-target") == format!("AmazonEC2ContainerRegistry_V20150921.{action}")
}

fn ecr_api(content: &mut Content, request: &Request) -> Reply {
    let is_by = |id: &str| request.header("authorization").starts_with(&format!("AWS4-HMAC-SHA256 Credential={id}/"));
    if !(is_by(KEY.0) || (is_by("ASIAROLE") && request.header("x-amz-security-token") == "session")) {
        return Reply::text(400, json!({"__type": "UnrecognizedClientException", "message": "unknown key"}));
    }
    if is_action(request, "BatchDeleteImage") {
        content.tags.remove(request.json()["imageIds"][0]["imageTag"].as_str().unwrap_or_default());
    }
    Reply::text(200, json!({"authorizationData": [{"authorizationToken": BASE64_STANDARD.encode("AWS:password")}]}))
}

fn hub_api(content: &mut Content, request: &Request) -> Reply {
    if request.path == "/v2/auth/token" && request.json() == json!({"identifier": "ci", "secret": "token"}) {
        return Reply::text(200, json!({"access_token": "jwt"}));
    }
    match request.path.strip_prefix("/v2/repositories/library/app/tags/") {
        Some(tag) if request.method == "DELETE" && request.header("authorization") == "Bearer jwt" => {
            content.tags.remove(tag.trim_end_matches('/'));
            Reply::text(204, "")
        }
        _ => Reply::text(401, ""),
    }
}

fn internet(content: &mut Content, request: &Request) -> Option<Reply> {
    let is_created =
        |(it, _): &(Request, u16)| is_action(it, "CreateRepository") && it.json()["repositoryName"] == "library/app";
    match request.header("host") {
        ECR_API => Some(ecr_api(content, request)),
        HUB_API => Some(hub_api(content, request)),
        STS => String::from_utf8_lossy(&request.body).contains("&WebIdentityToken=of-the-pod").then(|| {
            let keys = "<AccessKeyId>ASIAROLE</AccessKeyId><SecretAccessKey>s</SecretAccessKey>";
            Reply::text(200, format!("<Credentials>{keys}<SessionToken>session</SessionToken></Credentials>"))
        }),
        host if request.header("authorization") != basic(if host == HUB { "ci:token" } else { "AWS:password" }) => {
            Some(Reply(401, vec![("WWW-Authenticate", "Basic realm=\"r\"".into())], Vec::new()))
        }
        ECR if request.path != "/v2/" && !content.log.iter().any(is_created) => {
            Some(Reply::refusal(404, "no repository"))
        }
        _ => (request.method == "DELETE").then(|| Reply::refusal(405, "not by this API")),
    }
}

fn metadata(_: &mut Content, request: &Request) -> Option<Reply> {
    let keys = json!({"AccessKeyId": "ASIAROLE", "SecretAccessKey": "s", "Token": "session"});
    let has_session = request.header("x-aws-ec2-metadata-token") == "imds";
    Some(match (request.method.as_str(), request.path.as_str()) {
        ("PUT", "/latest/api/token") => Reply::text(200, "imds"),
        ("GET", "/latest/meta-data/iam/security-credentials/") if has_session => Reply::text(200, "edge"),
        ("GET", "/latest/meta-data/iam/security-credentials/edge") if has_session => Reply::text(200, keys),
        ("GET", "/pod") if request.header("authorization") == "of-the-pod" => Reply::text(200, keys),
        _ => Reply::text(401, ""),
    })
}

struct Cloud {
    node: TestNode,
    internet: Imitation,
    metadata: Imitation,
    authority: Authority,
    logins: tempfile::TempDir,
}

impl Cloud {
    fn start() -> Self {
        let space = Space::new().unwrap();
        space.inside(|| process::output("ip", &["address", "add", "169.254.169.254/32", "dev", "lo"]));
        let authority = Authority::vouching_for(&[ECR, OTHER_ECR, ECR_API, STS, HUB, HUB_API]);
        let internet = Imitation::at(Some(&space), "127.0.0.1:0", Some(&authority), internet);
        let metadata = Imitation::at(Some(&space), "169.254.169.254:80", None, metadata);
        let logins = tempfile::tempdir().unwrap();
        let config = format!("[proxy]\nthrough = {:?}\ncredentials = {:?}\n", internet.url(), logins.path());
        let environment = vec![("SSL_CERT_FILE".to_owned(), authority.root().display().to_string())];
        let node = TestNode::with(Setup { config, environment, space: Some(space), ..Setup::default() });
        Self { node, internet, metadata, authority, logins }
    }

    /// Has a rule push a tag, and then delete it.
    fn push_and_delete(&self, upstream: &str) {
        let (admin, has_tag) = (self.node.admin(), || self.internet.content().tags.contains_key("v1"));
        replication(
            &self.node,
            &format!("create out --to {upstream} --repository library/app --schedule event --deletes"),
        );
        push::image(&admin, "library/app", "v1", "seed");
        wait::until("the copy", SOON, || has_tag().then_some(()));
        admin.send("DELETE", "/v2/library/app/manifests/v1", &[], b"").expect(202);
        wait::until("the delete", SOON, || (!has_tag()).then_some(()));
        assert_eq!(self.internet.content().manifests.len(), 1, "no placeholder was pushed");
    }
}

#[test]
fn an_access_key_is_exchanged_at_ecr_and_creates_and_deletes_there() {
    let cloud = Cloud::start();
    let (node, url) = (&cloud.node, format!("https://{ECR}"));
    add_upstream(node, "ecr", ("aws-ecr", &url), KEY, &[]);
    cloud.push_and_delete("ecr");
    assert_eq!(cloud.internet.count(|request, _| is_action(request, "GetAuthorizationToken")), 1);
    let as_password = basic(&format!("{}:{}", KEY.0, KEY.1));
    assert_eq!(cloud.internet.count(|request, _| request.header("authorization") == as_password), 0);

    add_upstream(node, "wrong", ("aws-ecr", &url), ("AKIAWRONGWRONGWRONG0", KEY.1), &[]);
    assert!(node.cli(&["upstream", "ping", "wrong"]).expect_failure().contains("unknown key"));
    for url in [format!("https://{ECR_API}"), "https://registry.example".to_owned()] {
        let credential = json!({"access_key": KEY.0, "access_secret": KEY.1});
        let body = json!({"name": "no", "type": "aws-ecr", "url": url, "credential": credential});
        assert!(node.admin().post_json("/api/v2.0/registries", &body).expect(400).text().contains("ACCOUNT.dkr.ecr"));
    }
}

#[test]
fn the_machines_role_serves_only_the_registry_that_the_operator_names() {
    let mut cloud = Cloud::start();
    let (url, root) = (format!("https://{ECR}"), cloud.authority.root().display().to_string());
    let other = format!("https://{OTHER_ECR}");
    for name in ["ecr", "moved", "insecure", "own-ca"] {
        fs::write(cloud.logins.path().join(format!("{name}.aws-role")), format!("{url}\n")).unwrap();
    }
    // Without a file the upstream is anonymous.
    for (name, flags, refusal) in [
        ("no-file", vec!["--url", &url], None),
        ("moved", vec!["--url", &other], Some("must hold the URL")),
        ("insecure", vec!["--url", &url, "--insecure"], Some("system's certificates")),
        ("own-ca", vec!["--url", &url, "--certificates", &root], Some("system's certificates")),
    ] {
        said(&cloud.node, &[&["upstream", "create", name, "--type", "aws-ecr"], &flags[..]].concat());
        let ping = cloud.node.cli(&["upstream", "ping", name]);
        assert!(refusal.map_or(ping.succeeded(), |it| ping.everything().contains(it)), "{name}: {}", ping.everything());
    }
    assert_eq!(cloud.metadata.count(|_, _| true), 0);

    said(&cloud.node, &["upstream", "create", "ecr", "--type", "aws-ecr", "--url", &url]);
    cloud.push_and_delete("ecr");
    let token = cloud.logins.path().join("token").display().to_string();
    fs::write(&token, "of-the-pod\n").unwrap();
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://169.254.169.254/pod"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.as_str()),
    ];
    let web_identity = [("AWS_ROLE_ARN", "arn:aws:iam::1:role/edge"), ("AWS_WEB_IDENTITY_TOKEN_FILE", token.as_str())];
    for variables in [container, web_identity] {
        cloud.node.setup_mut().environment.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        cloud.node.stop();
        cloud.node.restart();
        cloud.node.cli(&["upstream", "ping", "ecr"]).expect_success();
    }
    assert!(cloud.metadata.count(|request, _| request.path == "/pod") > 0);
    assert!(cloud.internet.count(|request, _| request.header("host") == STS) > 0);
    let is_elsewhere = |request: &Request| request.header("host") != ECR_API;
    assert_eq!(cloud.internet.count(|it, _| is_elsewhere(it) && !it.header("x-amz-security-token").is_empty()), 0);
}

#[test]
fn a_tag_at_docker_hub_is_deleted_by_its_own_api() {
    let cloud = Cloud::start();
    add_upstream(&cloud.node, "hub", ("docker-hub", "https://hub.docker.com"), ("ci", "token"), &[]);
    cloud.push_and_delete("hub");
}
