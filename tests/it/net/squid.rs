//! A site whose only way out is a real Squid with a login: its cache, and its link to another site.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::json;
use tempfile::TempDir;
use tests::mesh::accounts::until_let_in;
use tests::mesh::{SOON, invite, said};
use tests::net::{Host, Network, Shape};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::process::{self, Daemon, Signal};
use tests::tls::Authority;
use tests::{push, tools, wait};

use super::{PORT, Site};

const LOGIN: &str = "shop:s3cret%40";

/// Squid on ports 3128 and, with TLS, 3129. As by default, it tunnels only to the ports that are listed.
struct Squid {
    _daemon: Daemon,
    folder: TempDir,
}

impl Squid {
    fn start(host: &Host, authority: &Authority, tls_port: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let at = folder.path().display();
        let hash = process::output("openssl", &["passwd", "-apr1", "s3cret@"]);
        let read = |file: &Path| fs::read_to_string(file).unwrap();
        let config = format!(
            "http_port 3128\nhttps_port 3129 tls-cert={at}/tls.crt tls-key={at}/tls.key\n\
             auth_param basic program /usr/lib/squid/basic_ncsa_auth {at}/passwords\n\
             acl known proxy_auth REQUIRED\nacl SSL_ports port {tls_port} {PORT}\n\
             http_access deny CONNECT !SSL_ports\nhttp_access allow known\nhttp_access deny all\n\
             hosts_file {at}/hosts\ndns_nameservers 127.0.0.1\nvisible_hostname gateway\npinger_enable off\n\
             access_log stdio:{at}/access.log\ncache_log {at}/cache.log\npid_filename none\nshutdown_lifetime 0 seconds\n"
        );
        for (name, text) in [
            ("squid.conf", config),
            ("passwords", format!("shop:{}\n", hash.trim())),
            ("hosts", "127.0.0.1 registry.example\n".into()),
            ("tls.crt", read(&authority.certificate())),
            ("tls.key", read(&authority.key())),
        ] {
            fs::write(folder.path().join(name), text).unwrap();
        }
        // Squid does not run as root.
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o777)).unwrap();
        let line = format!(
            "--reuid proxy --regid proxy --clear-groups --pdeathsig TERM {} -N -d1 -n story{} -f {at}/squid.conf",
            tools::require("squid").display(),
            std::process::id()
        );
        let arguments: Vec<String> = line.split(' ').map(Into::into).collect();
        let (program, log) = (tools::require("setpriv"), folder.path().join("log"));
        let mut daemon = host.space().inside(|| Daemon::start("squid", &program, &arguments, &[], &log, Signal::Term));
        daemon.await_ready(SOON, || host.space().inside(|| TcpStream::connect("127.0.0.1:3129")).ok());
        Self { _daemon: daemon, folder }
    }

    /// Waits for the log line of a request by the shop. A tunnel is logged when it ends.
    fn passed(&self, request: &str) {
        wait::until(&format!("Squid to log {request}"), SOON, || {
            let log = fs::read_to_string(self.folder.path().join("access.log")).ok()?;
            let is_it = |line: &str| line.contains(request) && line.contains("/200 ") && line.contains(" shop ");
            log.lines().any(is_it).then_some(())
        });
    }
}

#[test]
#[ignore = "needs Squid: tests/long squid"]
fn a_site_behind_squid_caches_images_and_joins_a_mesh() {
    let network = Network::new(31);
    let [hub, gateway, inside] = [(); 3].map(|()| network.host(Shape::delayed(2)));
    network.keep_apart(&inside, &hub);
    let hub = Site::first(hub);

    // Both registries listen on the gateway's loopback, and only Squid knows their name.
    let authority = Authority::vouching_for(&["registry.example", "localhost"]);
    let external = Setup { space: Some(gateway.space().clone()), ..Setup::default() };
    let config = format!("[http.tls]\ncert = {:?}\nkey = {:?}\n", authority.certificate(), authority.key());
    let secure = TestNode::with(Setup { config, trust: Some(authority.root()), ..external.clone() });
    let plain = TestNode::with(external.clone());
    let url = |node: &TestNode| node.registry().address().replace("127.0.0.1", "registry.example");
    let squid = Squid::start(&gateway, &authority, url(&secure).rsplit(':').next().unwrap());

    let behind = |proxy: String| {
        let roots = authority.root().display().to_string();
        let variables = [("HTTPS_PROXY", proxy.clone()), ("HTTP_PROXY", proxy), ("SSL_CERT_FILE", roots)];
        variables.map(|(name, value)| (name.to_owned(), value)).to_vec()
    };
    let mut environment = behind(format!("http://{LOGIN}@{}:3128", gateway.address()));
    environment.push(("PORTOLAN__MESH__JOIN".into(), invite(&hub.node, "shop", &[])));
    let node = TestNode::with(Setup { environment, space: Some(inside.space().clone()), ..Setup::default() });
    let mut shop = Site { name: "shop".into(), node, host: inside };

    // Records and layers cross the link in both directions.
    wait::until("a link by TCP", SOON, || (shop.path_to(&hub) == "tcp").then_some(()));
    push::image(&hub.node.admin(), "library/down", "1", "down");
    shop.serves("library/down", "1");
    said(&hub.node, &["user", "login-at", ADMIN, "shop"]);
    until_let_in(&shop.node, ADMIN, PASSWORD);
    push::image(&shop.node.admin(), "library/up", "1", "up");
    hub.serves("library/up", "1");

    // A node of its own, so that no other site can fetch for it.
    let in_the_shop = Setup { space: Some(shop.host.space().clone()), ..Setup::default() };
    let through = |proxy: String, setup: &Setup| {
        let node = TestNode::with(Setup { environment: behind(proxy), ..setup.clone() });
        for (name, registry) in [("secure", &secure), ("plain", &plain)] {
            node.cli(&["upstream", "create", name, "--url", &url(registry), "--public"]).expect_success();
        }
        node
    };
    let node = through(format!("http://{LOGIN}@{}:3128", gateway.address()), &in_the_shop);
    let mut cache = Site { name: "cache".into(), node, host: network.host(Shape::default()) };
    for (name, registry) in [("secure", &secure), ("plain", &plain)] {
        let project = json!({ "project_name": name, "registries": [name], "metadata": { "public": "true" } });
        cache.node.admin().post_json("/api/v2.0/projects", &project).expect(201);
        // The second image has the same tag, and Squid must not answer with the first.
        for seed in ["old", "new"] {
            let image = push::image(&registry.admin(), "library/app", "1", &format!("{name} {seed}"));
            wait::until("the upstream's image", SOON, || {
                let answer = cache.node.web().get(&format!("/v2/{name}/library/app/manifests/1"));
                (answer.status == 200 && answer.header("Docker-Content-Digest") == image.digest).then_some(())
            });
            cache.serves(&format!("{name}/library/app"), "1");
        }
    }

    for (proxy, setup, printed) in [
        (format!("http://shop:wrong@{}:3128", gateway.address()), &in_the_shop, "refuses the login (407)"),
        (format!("{}:3128", gateway.address()), &in_the_shop, "wants a login (407)"),
        (format!("https://{LOGIN}@localhost:3129"), &external, "answers through the proxy https://localhost:3129"),
        (format!("https://{LOGIN}@{}:3129", gateway.address()), &in_the_shop, "failed the TLS handshake"),
    ] {
        let node = through(proxy, setup);
        for name in ["secure", "plain"] {
            let told = node.cli(&["upstream", "ping", name]).everything();
            assert!(told.contains(printed), "{name}: {told}");
        }
    }

    shop.node.stop();
    cache.node.stop();
    squid.passed(&format!("CONNECT {}:{PORT}", hub.host.address()));
    squid.passed(&format!("CONNECT {}", url(&secure).trim_start_matches("https://")));
    squid.passed(&format!("GET {}/v2/library/app/blobs/", url(&plain)));
    assert!(!shop.node.log().contains("s3cret") && !cache.node.log().contains("s3cret"));
}
