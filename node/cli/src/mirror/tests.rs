//! Tests of each runtime's configuration and of its removal.

use base::os::scratch::Scratch;

use serde_json::Value;

use super::docker::with_mirror as daemon;
use super::*;

fn cache(registry: &str, project: &str) -> Mirrored {
    Mirrored { source: registries::Source::Cache(project.into()), ..Mirrored::named(registry).unwrap() }
}

fn hub() -> Mirrored {
    cache("docker.io", "hub")
}

fn node() -> [Node; 1] {
    [Node { url: "http://127.0.0.1:5000".into(), ca: None, is_direct: false }]
}

const PEM: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

pub(super) fn secure_node() -> [Node; 1] {
    let ca = Written { path: "/etc/portolan/ca.crt".into(), text: PEM.into() };
    [Node { url: "https://reg.example:5000".into(), ca: Some(ca), is_direct: false }]
}

fn at(runtime: Runtime, dir: &Scratch) -> Where {
    Where { runtime, root: dir.root().to_owned() }
}

/// The documented file formats of the runtimes. Unknown keys are rejected.
mod documented {
    #![allow(dead_code, reason = "that it can be read is what counts")]

    use std::collections::BTreeMap;

    use serde::Deserialize;

    /// containerd: docs/hosts.md.
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    pub(super) struct HostsToml {
        server: String,
        ca: Option<Vec<String>>,
        host: BTreeMap<String, Host>,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Host {
        capabilities: Vec<Capability>,
        ca: Option<String>,
        skip_verify: Option<bool>,
        override_path: Option<bool>,
    }

    #[derive(Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Capability {
        Pull,
        Resolve,
        Push,
    }

    /// podman and CRI-O: containers-registries.conf(5).
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields, rename_all = "kebab-case")]
    pub(super) struct RegistriesConf {
        unqualified_search_registries: Option<Vec<String>>,
        short_name_mode: Option<String>,
        registry: Vec<Registry>,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields, rename_all = "kebab-case")]
    struct Registry {
        prefix: Option<String>,
        location: String,
        insecure: Option<bool>,
        blocked: Option<bool>,
        mirror_by_digest_only: Option<bool>,
        mirror: Option<Vec<PodmanMirror>>,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields, rename_all = "kebab-case")]
    struct PodmanMirror {
        location: String,
        insecure: Option<bool>,
        pull_from_mirror: Option<String>,
    }

    /// k3s: "Private Registry Configuration".
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    pub(super) struct RegistriesYaml {
        mirrors: BTreeMap<String, K3sMirror>,
        configs: Option<BTreeMap<String, K3sConfig>>,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct K3sMirror {
        endpoint: Vec<String>,
        rewrite: Option<BTreeMap<String, String>>,
    }

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct K3sConfig {
        auth: Option<BTreeMap<String, String>>,
        tls: Option<BTreeMap<String, String>>,
    }
}

/// Whether the program that reads a file would understand it.
fn understands(runtime: Runtime, text: &str) -> Result<(), String> {
    match runtime {
        Runtime::Containerd => toml::from_str::<documented::HostsToml>(text).map(drop).map_err(|e| e.to_string()),
        Runtime::Podman | Runtime::Crio => {
            toml::from_str::<documented::RegistriesConf>(text).map(drop).map_err(|e| e.to_string())
        }
        Runtime::K3s | Runtime::Rke2 => {
            serde_saphyr::from_str::<documented::RegistriesYaml>(text).map(drop).map_err(|e| e.to_string())
        }
        Runtime::Docker => serde_json::from_str::<Value>(text).map(drop).map_err(|e| e.to_string()),
    }
}

#[test]
fn each_runtime_is_told_in_its_own_way_and_forgets_it_again() {
    let dir = Scratch::new();
    let quay = cache("quay.io", "quay");
    for (runtime, path, says) in [
        (Runtime::Containerd, "etc/containerd/certs.d/docker.io/hosts.toml", "[host.\"http://127.0.0.1:5000\"]"),
        (Runtime::Podman, "etc/containers/registries.conf.d/50-portolan.conf", "location = \"127.0.0.1:5000/hub\""),
        (Runtime::Crio, "etc/containers/registries.conf.d/50-portolan.conf", "location = \"127.0.0.1:5000/quay\""),
        (
            Runtime::K3s,
            "etc/rancher/k3s/registries.yaml",
            "  \"quay.io\":\n    endpoint:\n      - \"http://127.0.0.1:5000\"",
        ),
    ] {
        let at = at(runtime, &dir);
        for _ in 0..2 {
            let files = at.files(&node(), &[hub(), quay.clone()], &mut Vec::new()).unwrap();
            files.iter().for_each(|file| put(file).unwrap());
        }
        let text = fs::read_to_string(dir.path(path)).unwrap();
        assert!(text.contains(says), "{text}");
        understands(runtime, &text).unwrap();
        let unknown = if runtime == Runtime::K3s { "unknown: 1" } else { "unknown = 1" };
        assert!(understands(runtime, &format!("{unknown}\n{text}")).unwrap_err().contains("unknown"));
        assert!(at.remove().unwrap().contains(&dir.path(path)));
        assert!(!dir.path(path).exists() && at.remove().unwrap().is_empty());
    }
    assert!(!dir.path("etc/containerd/certs.d/docker.io").exists());
}

#[test]
fn containerd_is_told_whom_to_believe_also_for_the_nodes_own_images() {
    let dir = Scratch::new();
    let node = secure_node();
    let files = at(Runtime::Containerd, &dir).files(&node, &[hub()], &mut Vec::new()).unwrap();
    let places: Vec<_> = files.iter().map(|file| file.path.clone()).collect();
    let of = |name: &str| dir.path(&format!("etc/containerd/certs.d/{name}/hosts.toml"));
    assert_eq!(places, [of("docker.io"), of("reg.example:5000")]);
    for file in &files {
        understands(Runtime::Containerd, &file.text).unwrap();
        assert!(file.text.contains("  ca = \"/etc/portolan/ca.crt\"\n"), "{}", file.text);
    }
    assert!(files[1].text.contains("\"push\"") && !files[0].text.contains("\"push\""));
}

#[test]
fn every_runtime_gets_the_ca_and_remove_takes_it_back() {
    for runtime in Runtime::value_variants() {
        let (path, says) = match runtime {
            Runtime::Containerd => ("etc/containerd/certs.d/reg.example:5000/hosts.toml", "/etc/portolan/ca.crt"),
            Runtime::Docker => ("etc/docker/certs.d/reg.example:5000/portolan-docker.crt", PEM),
            Runtime::Podman | Runtime::Crio => ("etc/containers/certs.d/reg.example:5000/portolan-podman.crt", PEM),
            Runtime::K3s => (K3S, "ca_file: \"/etc/portolan/ca.crt\""),
            Runtime::Rke2 => (RKE2, "ca_file: \"/etc/portolan/ca.crt\""),
        };
        let dir = Scratch::new();
        let at = at(*runtime, &dir);
        let files = at.files(&secure_node(), &[hub()], &mut Vec::new()).unwrap();
        files.iter().for_each(|file| put(file).unwrap());
        understands(*runtime, &files.last().unwrap().text).unwrap();
        assert!(fs::read_to_string(dir.path(path)).unwrap().contains(says), "{runtime:?}");
        assert_eq!(at.remove().unwrap().len(), files.len());
        assert_eq!(dir.path(path).parent().unwrap().exists(), path == K3S || path == RKE2);
    }
}

#[test]
fn the_ca_for_podman_does_not_hide_the_certificates_of_docker() {
    let dir = Scratch::new();
    fs::create_dir_all(dir.path("etc/docker/certs.d/reg.example:5000")).unwrap();
    let podman = at(Runtime::Podman, &dir);
    podman.files(&secure_node(), &[], &mut Vec::new()).unwrap().iter().for_each(|file| put(file).unwrap());
    assert!(!dir.path(PODMAN_HOSTS).exists());
    assert!(at(Runtime::Docker, &dir).remove().unwrap().is_empty());
    assert!(podman.remove().unwrap().contains(&dir.path("etc/docker/certs.d/reg.example:5000/portolan-podman.crt")));
}

#[test]
fn a_runtime_gets_a_clean_copy_of_the_ca() {
    let dir = Scratch::new();
    let saved = format!("\u{feff}{}{PEM}", PEM.trim_end()).replace('\n', "\r\n");
    fs::write(dir.path("ca.crt"), Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    assert_eq!(certificates(&dir.path("ca.crt")).unwrap().text, format!("{PEM}{PEM}"));
}

#[test]
fn the_settings_of_docker_may_be_empty_or_have_a_byte_order_mark() {
    for before in ["", "\n", "\u{feff}{}"] {
        let dir = Scratch::new();
        fs::create_dir_all(dir.path("etc/docker")).unwrap();
        fs::write(dir.path(DAEMON), before).unwrap();
        let docker = at(Runtime::Docker, &dir);
        let file = docker.files(&node(), &[], &mut Vec::new()).unwrap().remove(0);
        assert_eq!(serde_json::from_str::<Value>(&file.text).unwrap(), json!({ "registry-mirrors": [node()[0].url] }));
        put(&file).unwrap();
        docker.remove().unwrap();
        assert_eq!(fs::read_to_string(dir.path(DAEMON)).unwrap(), before);
    }
}

#[test]
fn a_ca_file_holds_certificates_and_no_key() {
    let dir = Scratch::new();
    let with_key = format!("{PEM}{}", PEM.replace("CERTIFICATE", "EC PRIVATE KEY"));
    for (text, is_taken) in [(PEM, true), ("", false), (with_key.as_str(), false)] {
        fs::write(dir.path("ca.crt"), text).unwrap();
        assert_eq!(certificates(&dir.path("ca.crt")).is_ok(), is_taken, "{text}");
    }
}

#[test]
fn who_could_not_read_a_file_before_can_not_read_what_is_made_of_it() {
    use std::os::unix::fs::PermissionsExt as _;

    let dir = Scratch::new();
    let path = dir.path(K3S);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let before = "configs:\n  other.example:\n    auth:\n      password: Anchor-4711\n";
    fs::write(&path, before).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    let at = at(Runtime::K3s, &dir);
    at.files(&node(), &[hub()], &mut Vec::new()).unwrap().iter().for_each(|file| put(file).unwrap());
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.starts_with(before) && understands(Runtime::K3s, &text).is_ok(), "{text}");
    for entry in fs::read_dir(path.parent().unwrap()).unwrap() {
        let entry = entry.unwrap();
        assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{:?}", entry.path());
    }
    at.remove().unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), before);
}

#[test]
fn what_the_daemon_was_told_before_stays_and_comes_back() {
    let dir = Scratch::new();
    let path = dir.path("etc/docker/daemon.json");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let before = r#"{ "log-level": "warn", "registry-mirrors": ["https://other.example"] }"#;
    fs::write(&path, before).unwrap();
    for _ in 0..2 {
        let text = daemon(&fs::read_to_string(&path).unwrap(), "http://127.0.0.1:5005").unwrap();
        put(&Written { path: path.clone(), text }).unwrap();
    }
    let now: Value = serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    let mirrors = json!(["http://127.0.0.1:5005", "https://other.example"]);
    assert_eq!((&now["log-level"], &now["registry-mirrors"]), (&json!("warn"), &mirrors));
    at(Runtime::Docker, &dir).remove().unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), before);
    assert!(daemon("[]", "x").is_err() && daemon(r#"{"registry-mirrors":1}"#, "x").is_err());
}

#[test]
fn a_file_that_somebody_changed_is_left_alone() {
    let dir = Scratch::new();
    let at = at(Runtime::Podman, &dir);
    let file = podman::registries(dir.root(), &secure_node(), &[hub()], &mut Vec::new()).unwrap();
    put(&file).unwrap();
    fs::write(&file.path, "# mine now\n").unwrap();
    assert!(at.remove().is_err());
    assert_eq!(fs::read_to_string(&file.path).unwrap(), "# mine now\n");
    assert_eq!(reached("http://0.0.0.0:5000"), "http://127.0.0.1:5000");
}

#[test]
fn a_node_cannot_choose_where_files_are_written() {
    let read = |name: &str, url: &str| {
        let projects = json!([{ "name": name, "mirror_of": url }]).to_string();
        let (node, _) = crate::connection::tests::canned(&[(200, "{}"), (200, &projects)]);
        offered_by(&node).map(|all| all[0].registry.clone())
    };
    assert_eq!(read("quay", "https://quay.io:8443").unwrap(), "quay.io:8443");
    for url in ["https:///etc/cron.d", "https://..", "https://.", "https://a/../..", "/etc", "../x", "https://a\nb"] {
        assert_eq!(read("quay", url).unwrap_err().code, Code::Unexpected, "{url}");
    }
    assert_eq!(read("a\"\nb", "https://quay.io").unwrap_err().code, Code::Unexpected);
}

#[test]
fn earlier_settings_follow_the_node_or_are_named() {
    use Runtime::{Containerd, K3s, Podman};

    let (default, conf) = ("etc/containerd/certs.d/_default/hosts.toml", "etc/containers/registries.conf");
    let (late, vendor) = ("etc/containers/registries.conf.d/99.conf", "etc/containers/registries.d/vendor.yaml");
    let hosts = "[host]\n[host.'https://z']\nca = ['z.crt']\n[host.'https://a']\nca = '/a.crt'\n";
    let entry = "[[registry]]\nlocation = 'docker.io'\nmirror-by-digest-only = true\nmirror = [{location = 'old'}]";
    let wildcard = "mirrors:\n  '*':\n    endpoint: [https://old]\n";
    let signed = "docker:\n  docker.io/team: {use-sigstore-attachments: true}\n";
    // The words of the first file, in their order, and a part of the note.
    for (runtime, path, before, falls_back, words, note) in [
        (Containerd, default, hosts, true, "registry-1 :5000 //z ../_default/z.crt //a '/a.crt", ""),
        (Containerd, default, "server = 'https://old'", true, "//old :5000", ""),
        (Containerd, default, hosts, false, "", "no fallback"),
        (Containerd, default, "[", true, ":5000", "unreadable"),
        (K3s, K3S, wildcard, true, "docker.io :5000 //old :5000", ""),
        (K3s, K3S, wildcard, false, "", "no fallback"),
        (K3s, K3S, &format!("{wildcard}    rewrite: {{a: b}}\n"), true, "", "rewrite"),
        (Podman, conf, entry, true, ":5000/hub old digest-only", ""),
        (Podman, conf, "[[registry]]\nprefix = '*.io'\nlocation = 'old'", true, "old docker.io :5000/hub", ""),
        (Podman, conf, "[registries.block]\nregistries = ['docker.io']", true, "blocked :5000/hub", ""),
        (Podman, conf, entry, false, "", "no fallback"),
        (Podman, conf, "[[registry]]\nlocation = 'docker.io/team'", true, "", "precedence"),
        (Podman, late, entry, true, "", "precedence"),
        (Podman, vendor, signed, false, ":5000/hub/team attachments true", ""),
        (Podman, vendor, &format!("{signed}  127.0.0.1:5000/hub/team: {{}}\n"), true, "[[registry]]", "already"),
        (Podman, vendor, "docker: {docker.io: {lookaside: 'https://old'}}", true, "", "lookaside"),
    ] {
        let dir = Scratch::new();
        let (at, path, mirrored) = (at(runtime, &dir), dir.path(path), [Mirrored { falls_back, ..hub() }]);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, before).unwrap();
        let mut notes = Vec::new();
        let files = at.files(&node(), &mirrored, &mut notes).unwrap();
        files.iter().for_each(|file| put(file).unwrap());
        let text = files[0].text.as_str();
        assert!(words.split(' ').try_fold(text, |rest, word| Some(rest.split_once(word)?.1)).is_some(), "{text}");
        assert!(notes.concat().contains(note) && notes.is_empty() == note.is_empty(), "{before}: {notes:?}");
        assert_eq!(
            runtimes_that_fall_back(dir.root(), &["docker.io".into()]).is_empty(),
            !falls_back && runtime != K3s
        );
        assert_eq!(at.files(&node(), &mirrored, &mut notes).unwrap(), files);
        at.remove().unwrap();
        assert!(files.iter().all(|file| file.path == path || !file.path.exists()));
        assert_eq!(fs::read_to_string(&path).unwrap(), before);
    }
}
