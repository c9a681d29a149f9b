//! Support bundles of running, remote, cut-off and stopped nodes, searched for every secret that those were given.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use tests::mesh::{SOON, invite, said, setup, site};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode, binary};
use tests::{port, process, push, wait};

/// Panics if the text has a secret: plain, in hexadecimal, percent-encoded, or at any offset inside Base64.
pub(crate) fn assert_lacks(name: &str, text: &str, secrets: &[impl AsRef<[u8]>]) {
    for secret in secrets.iter().map(AsRef::as_ref) {
        let percent = |it: &u8| if it.is_ascii_alphanumeric() { char::from(*it).into() } else { format!("%{it:02X}") };
        let mut forms = vec![
            String::from_utf8_lossy(secret).into_owned(),
            secret.iter().map(|byte| format!("{byte:02x}")).collect(),
            secret.iter().map(percent).collect::<String>(),
        ];
        for part in [secret, &secret[1..], &secret[2..]] {
            forms.extend(
                [BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD].map(|it| it.encode(&part[..part.len() / 3 * 3])),
            );
        }
        for form in forms {
            assert!(!text.contains(&form), "{name} has {form}: {:?}", text.lines().find(|line| line.contains(&form)));
        }
    }
}

fn files_below(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let names = process::output("find", &[folder.to_str().unwrap(), "-type", "f", "-printf", "%P\\n"]);
    names.lines().map(|name| (name.to_owned(), fs::read(folder.join(name)).unwrap())).collect()
}

struct Bundle {
    files: BTreeMap<String, String>,
    missing: Vec<String>,
}

impl Bundle {
    /// Runs the command with the node's variables, and with a `journalctl` that prints the node's output.
    fn of(node: &mut TestNode, more: &[&str], secrets: &[impl AsRef<[u8]>]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name).display().to_string();
        fs::write(at("output"), node.log()).unwrap();
        fs::write(at("script"), "#!/bin/sh\nexec /bin/cat output\n").unwrap();
        process::output("install", &[&at("script"), &at("journalctl")]);
        let environment = [node.setup_mut().environment.clone(), vec![("PATH".into(), at(""))]].concat();
        let data = node.data().display().to_string();
        let arguments = [&["support-bundle", "--data", &data, "--output", "json"], more].concat();
        let arguments: Vec<_> = arguments.into_iter().map(String::from).collect();
        let done = process::run(&binary(), &arguments, &environment, Some(folder.path())).expect_success();
        let report: Value = serde_json::from_str(&done.stdout()).unwrap();
        let file = at(report["file"].as_str().unwrap());
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        process::output("tar", &["-xzf", &file, "-C", &at("")]);
        let files = files_below(Path::new(file.trim_end_matches(".tar.gz")));
        let files: BTreeMap<_, _> =
            files.into_iter().map(|(name, it)| (name, String::from_utf8(it).unwrap())).collect();
        files.iter().for_each(|(name, text)| assert_lacks(name, text, secrets));
        let missing = report["missing"].as_array().unwrap().iter().map(|gap| gap["part"].as_str().unwrap().into());
        Self { files, missing: missing.collect() }
    }

    #[track_caller]
    fn has(&self, file: &str, words: &str) -> &Self {
        let text = self.files.get(file).unwrap_or_else(|| panic!("no {file}:\n{}", self.files["README.txt"]));
        assert!(text.contains(words), "{file} lacks {words}:\n{text}");
        self
    }

    #[track_caller]
    fn misses(&self, parts: &[&str]) -> &Self {
        assert_eq!(self.missing, parts, "{}", self.files["README.txt"]);
        self
    }
}

/// Every secret that the tests choose has this in it, followed by its purpose.
const SECRET: &str = "Qx7s3cretZ";

/// Enters a secret of each kind, and makes the node fail with them at `dead`. Returns the secrets that the node made.
fn enter_secrets(node: &TestNode, dead: &str) -> Vec<String> {
    let (admin, secret) = (node.admin(), |purpose: &str| format!("{SECRET}+{purpose}/1"));
    let login = json!({ "access_key": "deck", "access_secret": secret("upstream") });
    #[rustfmt::skip]
    let items = [
        ("users", json!({ "username": "ann", "email": "ann@example.org", "realname": "Ann", "password": secret("user") })),
        ("registries", json!({ "name": "outside", "type": "harbor", "url": format!("http://{dead}"), "private_address": true, "credential": login })),
        ("projects", json!({ "project_name": "cache", "registries": ["outside"] })),
        ("scanners", json!({ "name": "adapter", "url": format!("http://{dead}/{SECRET}"), "disabled": true, "auth": "Bearer", "access_credential": secret("scanner") })),
        ("projects/library/webhook/policies", json!({ "name": "chat", "url": format!("http://{dead}/{SECRET}?key={SECRET}"), "event_types": ["PUSH_ARTIFACT"], "auth_header": secret("webhook") })),
        ("identity/providers", json!({ "name": "login", "issuer": format!("https://{dead}"), "client_id": "portolan", "client_secret": secret("oidc") })),
        ("identity/directories", json!({ "name": "people", "servers": [format!("ldaps://{dead}")], "base_dn": "dc=example", "bind_dn": "cn=reader,dc=example", "bind_password": secret("ldap") })),
    ];
    for (path, item) in items {
        admin.post_json(&format!("/api/v2.0/{path}"), &item).expect(201);
    }
    said(node, &["replication", "rule", "create", "copy", "--to", "outside"]);
    push::image(&admin, "library/app", "1", "app");
    node.cli(&["prefetch", "cache/library/app:1"]).expect_failure();
    let password = node.data().join("../password").display().to_string();
    fs::write(&password, PASSWORD).unwrap();
    let made = |arguments: &[&str]| node.cli(arguments).expect_success().stdout().trim().to_owned();
    let robot = made(&["robot", "create", "ci", "--project", "library"]);
    let key = made(&["key", "create", "laptop", "--user", ADMIN, "--password-file", &password]);
    for (user, password) in
        [("ann", &secret("user")), ("bob", &secret("wrong")), ("robot$library+ci", &robot), (ADMIN, &key)]
    {
        node.web().signed_in(user, password).get(&format!("/v2/cache/library/app/manifests/1?token={SECRET}"));
    }
    let token = admin.get("/service/token?service=portolan").json()["token"].as_str().unwrap().to_owned();
    node.web().send("GET", "/v2/", &[("authorization", &format!("Bearer {token}"))], &[]).expect(200);
    vec![robot, key, token, invite(node, "unused", &[])]
}

#[test]
fn a_bundle_has_the_state_of_a_node_and_none_of_its_secrets() {
    let (dead, logins) = (format!("127.0.0.1:{}", port::free()), tempfile::tempdir().unwrap());
    fs::write(logins.path().join("outside"), format!("deck:{SECRET}file")).unwrap();
    let start = |join| {
        let mut setup = Setup { tls: true, ..setup(join) };
        let variables = [
            ("PORTOLAN__LOG__FILTER", "debug ".into()),
            ("PORTOLAN__PROXY__THROUGH", format!("http://ann:{SECRET}%2Fproxy@{dead}")),
            ("PORTOLAN__PROXY__CREDENTIALS", logins.path().display().to_string()),
            ("PORTOLAN_PASSWORD", PASSWORD.into()),
            ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{dead}/{SECRET}")),
            ("OTEL_EXPORTER_OTLP_HEADERS", format!("key={SECRET}collector")),
        ];
        setup.environment.extend(variables.map(|(name, value)| (name.to_owned(), value)));
        TestNode::with(setup)
    };
    let mut hub = start(None);
    let invitation = invite(&hub, "shop", &[]);
    let mut shop = start(Some(invitation.clone()));
    wait::until("the site", SOON, || site(&hub, "shop").filter(|site| site["fresh"] == true));
    let texts = enter_secrets(&hub, &dead).into_iter().chain([invitation, SECRET.into(), PASSWORD.into()]);
    let mut secrets: Vec<_> = texts.chain(["PRIVATE KEY".into(), "$argon2".into()]).map(String::into_bytes).collect();
    for node in [&hub, &shop] {
        let files = files_below(&node.data().join("identity")).into_iter();
        let keys: Vec<_> =
            files.filter(|(name, _)| name.contains("key")).map(|(_, key)| key.trim_ascii().to_vec()).collect();
        assert!(!keys.is_empty());
        secrets.extend(keys);
    }
    wait::until("a warning", SOON, || hub.log().contains("traces can't be exported").then_some(()));

    Bundle::of(&mut hub, &[], &secrets)
        .misses(&[])
        .has("node/status.json", env!("CARGO_PKG_VERSION"))
        .has("node/configuration.json", &format!("http://*****@{dead}"))
        .has("node/scanners.json", &format!("http://{dead}/*****"))
        .has("node/sites.json", "shop")
        .has("node/failed-jobs/prefetch-1.json", "attempt")
        .has("node/log.txt", "traces can't be exported")
        .has("node/metrics.txt", "upstream=\"outside\"")
        .has("machine/doctor.json", "clock")
        .has("machine/log.txt", "ready");
    Bundle::of(&mut hub, &["--site", "shop"], &secrets)
        .misses(&["machine/"])
        .has("README.txt", "Site: shop")
        .has("node/doctor.json", "clock")
        .has("node/log.txt", "the invitation was accepted");

    hub.kill9();
    Bundle::of(&mut shop, &[], &secrets).misses(&[]).has("machine/configuration.txt", "PORTOLAN__MESH__JOIN");
    Bundle::of(&mut hub, &[], &secrets)
        .misses(&["the state of the running node"])
        .has("machine/data-directory.txt", "meta.redb")
        .has("machine/log.txt", "traces can't be exported");
}

#[test]
fn a_node_that_does_not_start_gives_the_cause_and_not_its_first_password() {
    let mut node = TestNode::with(Setup { made_up_password: true, ..Setup::default() });
    node.stop();
    let output = node.log();
    let password = output.lines().find_map(|line| line.trim().strip_prefix("password  ")).expect(&output);
    node.setup_mut().environment.push(("PORTOLAN__LIMITS__PAGE".into(), SECRET.into()));
    assert!(!node.try_launch());
    Bundle::of(&mut node, &["--log", "output"], &[password, SECRET])
        .misses(&["the state of the running node", "machine/configuration.txt"])
        .has("README.txt", "limits.page")
        .has("machine/log.txt", "limits.page");
}
