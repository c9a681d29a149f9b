//! `node::proxy` against real registries: Debian's `docker-registry`, open and with a password, and another Portolan
//! with its token service.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::os::{RealClock, RealDisk, RealEntropy, RealNetwork};
use base::workers::TaskScope;
use client::{
    AddressBlock, Login, ManifestAnswer, RemoteName, UpstreamClient, UpstreamConfig, UpstreamCredentials, UpstreamIo,
    UpstreamSecret,
};
use protocol::{Digest, Reference, Tag};
use tempfile::TempDir;
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::process::{Daemon, Signal};
use tests::push::{self, PushedImage};
use tests::web::Web;
use tests::{port, tools};
use tokio::runtime::Runtime;

const PROGRAM: &str = "docker-registry";
/// `ann:secret` as an htpasswd entry.
const LOGINS: &str = "ann:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";

/// A `docker-registry` with a directory of its own; with `logins` it wants a password.
fn registry(home: &Path, logins: bool) -> (Daemon, String) {
    let addr = format!("127.0.0.1:{}", port::free());
    let (config, passwords) = (home.join("config.yml"), home.join("passwords"));
    let auth = format!("auth:\n  htpasswd:\n    realm: here\n    path: {}\n", passwords.display());
    fs::write(passwords, LOGINS).unwrap();
    let text = format!(
        "version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {addr}\n  secret: x\n{}",
        home.join("data").display(),
        if logins { auth.as_str() } else { "" }
    );
    fs::write(&config, text).unwrap();
    let arguments = ["serve".to_owned(), config.display().to_string()];
    let log = home.join("log");
    let mut daemon = Daemon::start(PROGRAM, &tools::require(PROGRAM), &arguments, &[], &log, Signal::Term);
    let base = format!("http://{addr}");
    let web = Web::new(&base, None);
    daemon.await_ready(Duration::from_secs(30), || web.try_send("GET", "/v2/", &[], &[]));
    (daemon, base)
}

fn upstream(base: &str, login: Option<(&str, &str)>) -> UpstreamClient {
    let mut terms = UpstreamConfig::new(base.parse().unwrap());
    terms.open = AddressBlock::PRIVATE.to_vec();
    if let Some((name, secret)) = login {
        terms.credentials =
            UpstreamCredentials::Fixed(Login::Password { name: name.into(), secret: UpstreamSecret::new(secret) });
    }
    let io = UpstreamIo {
        clock: Arc::new(RealClock::new()),
        entropy: Arc::new(RealEntropy),
        fs: Arc::new(RealDisk),
        network: Arc::new(RealNetwork),
        scope: TaskScope::new(),
    };
    UpstreamClient::new(terms, io).unwrap()
}

/// Pulls an image by its tag and a layer of it in two parts, and checks the lists.
async fn everything_comes(upstream: &UpstreamClient, name: &str, image: &PushedImage) {
    let name: RemoteName = name.parse().unwrap();
    let latest: Reference = "3".parse().unwrap();
    let digest: Digest = image.digest.parse().unwrap();
    let described = upstream.head(&name, &latest).await.unwrap().unwrap();
    assert_eq!((described.digest, described.size), (digest, image.manifest.len() as u64));
    let ManifestAnswer::Here(here) = upstream.manifest(&name, &latest, None).await.unwrap() else { panic!("no bytes") };
    assert_eq!((here.digest, &here.bytes[..]), (digest, &image.manifest[..]));
    let again = upstream.manifest(&name, &latest, Some(&here.validators)).await.unwrap();
    assert_eq!(again, ManifestAnswer::NotModified);
    let layer = &image.layers[0];
    let digest = Digest::sha256(layer);
    for from in [0, 10] {
        let mut incoming = upstream.blob(&name, &digest, None, from).await.unwrap().unwrap();
        assert_eq!((incoming.offset(), incoming.size()), (from, layer.len() as u64));
        let mut came = Vec::new();
        while let Some(bytes) = incoming.next().await.unwrap() {
            came.extend_from_slice(&bytes);
        }
        assert_eq!(came, layer[from as usize..]);
    }
    assert!(upstream.blob(&name, &Digest::sha256(b"none"), None, 0).await.unwrap().is_none());
    let last: Tag = "1".parse().unwrap();
    let page = upstream.tags(&name, Some(&last), 1).await.unwrap().unwrap();
    assert_eq!((page.tags, page.more), (vec!["2".parse().unwrap()], true));
    assert!(upstream.referrers(&name, &here.digest, None).await.unwrap().is_empty());
}

fn pushed(web: &Web, name: &str) -> PushedImage {
    push::image(web, name, "1", "one");
    push::image(web, name, "2", "two");
    push::image(web, name, "3", "three")
}

#[test]
fn docker_registry_gives_what_it_has_with_and_without_a_password() {
    tools::need(&[PROGRAM]);
    let ann = Some(("ann", "secret"));
    for login in [None, ann] {
        let home = TempDir::new().unwrap();
        let (_daemon, base) = registry(home.path(), login.is_some());
        let web = Web::new(&base, None);
        let web = if login.is_some() { web.signed_in("ann", "secret") } else { web };
        let image = pushed(&web, "app");
        Runtime::new().unwrap().block_on(async {
            everything_comes(&upstream(&base, login), "app", &image).await;
            if login.is_some() {
                let refused = upstream(&base, None).head(&"app".parse().unwrap(), &"1".parse().unwrap()).await;
                assert!(refused.is_err(), "{refused:?}");
            }
        });
    }
}

#[test]
fn another_portolan_gives_what_it_has_for_a_token() {
    let node = TestNode::plain();
    push::project(&node.admin(), "shop", false);
    let image = pushed(&node.admin(), "shop/app");
    let base = node.registry().address();
    Runtime::new().unwrap().block_on(async {
        everything_comes(&upstream(&base, Some((ADMIN, PASSWORD))), "shop/app", &image).await;
        let refused = upstream(&base, None).head(&"shop/app".parse().unwrap(), &"1".parse().unwrap()).await;
        assert!(refused.is_err(), "{refused:?}");
    });
}
