//! The settings that this machine's Docker daemon really loads: its image store, its files and its flags.
//!
//! A running daemon is asked. Otherwise, and below another `--root`, only its files can tell.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use base::config::text;
use serde_json::Value;

use super::backups::Written;
use super::service_flags::{flags_in, running_flags, values_of};
use super::{DAEMON, DOCKER_HOSTS, MAX_SETTINGS, Node, wrong};
use crate::failure::{Code, Failure};
use crate::programs::output;

/// The first major version whose containerd store reads `hosts.toml`.
const READS_HOSTS_FROM: u32 = 28;

/// The files that give the service its flags. Each unit may also have a folder of drop-ins.
const SERVICE_FILES: [&str; 5] = [
    "etc/systemd/system/docker.service",
    "usr/lib/systemd/system/docker.service",
    "lib/systemd/system/docker.service",
    "etc/default/docker",
    "etc/sysconfig/docker",
];

const SNAP: &str = "var/snap/docker/current";
const MIRROR_FLAG: &str = "--registry-mirror";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Installation {
    System,
    Rootless,
    Snap,
}

/// A Docker daemon's settings.
#[derive(Debug)]
pub(super) struct Daemon {
    installation: Installation,
    /// Its `daemon.json`.
    pub(super) settings: PathBuf,
    /// Its `certs.d`.
    pub(super) hosts: PathBuf,
    /// Whether it reads `hosts.toml`, which only the containerd image store does.
    pub(super) reads_hosts: bool,
    /// Whether it is this machine's and did not answer, so that only its files were read.
    pub(super) is_silent: bool,
    /// The mirrors of Docker Hub that it has or will have, by its flags and its `daemon.json`.
    pub(super) mirrors: Vec<String>,
    /// The words of its command line, each with the place where it was found.
    flags: Vec<(String, String)>,
    /// The flags with which `dockerd` checks a new file; `None` if this machine's `dockerd` is not the daemon's program.
    validation_flags: Option<Vec<String>>,
}

impl Daemon {
    pub(super) fn of(root: &Path) -> Self {
        let is_here = root == Path::new("/");
        let info = is_here.then(|| output("docker", &["info", "--format", "{{json .}}"], &[]).ok()).flatten();
        let info = info.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or(Value::Null);
        Self::from_facts(
            root,
            &info,
            is_here.then(|| running_flags("dockerd").next()).flatten(),
            user_settings().as_deref(),
        )
    }

    /// `info` is the output of `docker info`, or null. `user` is the user's folder for settings.
    pub(super) fn from_facts(
        root: &Path,
        info: &Value,
        running_flags: Option<Vec<String>>,
        user: Option<&Path>,
    ) -> Self {
        let says = |field: &str, words: &str| info[field].to_string().contains(words);
        let is_snap = says("DockerRootDir", "/var/snap/docker/") || info.is_null() && root.join(SNAP).is_dir();
        let rootless = user.filter(|user| {
            let is_stopped = info.is_null() && !rustix::process::geteuid().is_root() && root == Path::new("/");
            says("SecurityOptions", "name=rootless") || is_stopped && user.join("systemd/user/docker.service").exists()
        });
        let installation = match rootless {
            Some(_) => Installation::Rootless,
            None if is_snap => Installation::Snap,
            None => Installation::System,
        };
        let (settings, hosts) = match rootless {
            Some(user) => (user.join("docker/daemon.json"), user.join("docker/certs.d")),
            None if is_snap => (root.join(SNAP).join("config/daemon.json"), root.join(SNAP).join(DOCKER_HOSTS)),
            None => (root.join(DAEMON), root.join(DOCKER_HOSTS)),
        };
        let units = match rootless {
            Some(user) => vec![user.join("systemd/user/docker.service")],
            None => SERVICE_FILES.map(|file| root.join(file)).into(),
        };
        let mut flags = flags_in(&units);
        flags.extend(running_flags.iter().flatten().map(|flag| (flag.clone(), "the running dockerd".to_owned())));
        let named = values_of(&flags, "--config-file").pop();
        let settings = named.and_then(|path| Some(root.join(path.strip_prefix('/')?))).unwrap_or(settings);

        let file = text::read(&settings, MAX_SETTINGS).ok().and_then(|text| serde_json::from_str(&text).ok());
        let file = file.unwrap_or(Value::Null);
        let major = info["ServerVersion"].as_str().and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        let reads_hosts = match major {
            Some(major) => major >= READS_HOSTS_FROM && says("DriverStatus", "io.containerd.snapshotter"),
            None => {
                let is_on =
                    |feature: &String| ["containerd-snapshotter", "containerd-snapshotter=true"].contains(&&**feature);
                file["features"]["containerd-snapshotter"] == true || values_of(&flags, "--feature").iter().any(is_on)
            }
        };
        let listed = file["registry-mirrors"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let mirrors = listed.map(str::to_owned).chain(values_of(&flags, MIRROR_FLAG)).collect();
        let has_dockerd = root == Path::new("/") && installation != Installation::Snap;
        let validation_flags = running_flags.or_else(|| has_dockerd.then(Vec::new));
        let is_silent = major.is_none() && root == Path::new("/");
        Self { installation, settings, hosts, reads_hosts, is_silent, mirrors, flags, validation_flags }
    }

    /// The step after a mirror was added to `daemon.json`.
    pub(super) fn reload_advice(&self) -> String {
        format!("then: {}", self.service_command("reload"))
    }

    /// The step after a mirror was taken out of it.
    pub(super) fn restart_advice(&self) -> String {
        format!("then: {}. Until that, it keeps the mirror", self.service_command("restart"))
    }

    fn service_command(&self, verb: &str) -> String {
        match self.installation {
            Installation::System => format!("systemctl {verb} docker"),
            Installation::Rootless => format!("systemctl --user {verb} docker"),
            Installation::Snap => "snap restart docker".to_owned(),
        }
    }

    /// Refuses the loopback for a rootless daemon, which has a network of its own.
    pub(super) fn check_reach(&self, nodes: &[Node]) -> Result<(), Failure> {
        let is_local = |node: &&Node| ["127.", "localhost", "[::1]"].iter().any(|start| node.host().starts_with(start));
        match nodes.iter().find(is_local).filter(|_| self.installation == Installation::Rootless) {
            Some(node) => Err(Failure::new(Code::Conflict, format!("rootless Docker can't reach {}", node.host()))
                .next("--server HOST, with a name or an address that other machines could use")),
            None => Ok(()),
        }
    }

    /// Refuses a `daemon.json` with which the daemon would not start.
    pub(super) fn check(&self, file: &Written) -> Result<(), Failure> {
        if let Some((_, place)) = self.flags.iter().find(|(word, _)| word.split('=').next() == Some(MIRROR_FLAG)) {
            let cause =
                format!("{place} has the flag {MIRROR_FLAG}, and Docker does not start with mirrors in both places");
            return Err(wrong(&file.path, &cause)
                .next("move that mirror into registry-mirrors of this file, and restart Docker"));
        }
        match self.objection_to(&file.text) {
            Some(cause) => Err(wrong(&file.path, &format!("the result is refused by {cause}"))),
            None => Ok(()),
        }
    }

    /// Has `dockerd` check a file with the flags of the daemon, if that is running. Versions before 23 can't.
    fn objection_to(&self, settings: &str) -> Option<String> {
        let running = self.validation_flags.as_ref()?.iter().map(String::as_str);
        let flags = Vec::from_iter(std::iter::once("--validate").chain(running));
        let mut file = tempfile::NamedTempFile::new().ok()?;
        file.write_all(settings.as_bytes()).ok()?;
        // The last of two equal flags counts.
        let refusal = output("dockerd", &flags, &["--config-file", file.path().to_str()?]).err()?;
        Some(refusal.cause).filter(|cause| cause.contains("configuration") && !cause.contains("unknown flag"))
    }
}

fn user_settings() -> Option<PathBuf> {
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".config"));
    std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use base::os::scratch::Scratch;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_files_and_the_store_are_those_of_the_running_daemon() {
        let store = json!([["driver-type", "io.containerd.snapshotter.v1"]]);
        let snap = "var/snap/docker/current";
        for (info, flags, settings, hosts, reads_hosts) in [
            (Value::Null, "", DAEMON, DOCKER_HOSTS, false),
            (Value::Null, "--feature=containerd-snapshotter=true", DAEMON, DOCKER_HOSTS, true),
            (json!({ "ServerVersion": "28.5.2", "DriverStatus": store }), "", DAEMON, DOCKER_HOSTS, true),
            (json!({ "ServerVersion": "27.1.0", "DriverStatus": store }), "", DAEMON, DOCKER_HOSTS, false),
            (json!({ "ServerVersion": "29.0.0" }), "--config-file /opt/d.json", "opt/d.json", DOCKER_HOSTS, false),
            (
                json!({ "SecurityOptions": ["name=rootless"] }),
                "",
                "ann/docker/daemon.json",
                "ann/docker/certs.d",
                false,
            ),
            (
                json!({ "DockerRootDir": "/var/snap/docker/common/var-lib-docker" }),
                "",
                &format!("{snap}/config/daemon.json"),
                &format!("{snap}/etc/docker/certs.d"),
                false,
            ),
        ] {
            let dir = Scratch::new();
            let flags = Some(flags.split_whitespace().map(str::to_owned).collect());
            let daemon = Daemon::from_facts(dir.root(), &info, flags, Some(&dir.path("ann")));
            let found = (daemon.settings, daemon.hosts, daemon.reads_hosts);
            assert_eq!(found, (dir.path(settings), dir.path(hosts), reads_hosts), "{info}");
        }
    }

    #[test]
    fn a_mirror_in_the_flags_of_the_service_is_a_conflict() {
        for (file, text, is_conflict) in [
            ("etc/systemd/system/docker.service.d/a.conf", "ExecStart=dockerd \\\n --registry-mirror http://old", true),
            ("etc/default/docker", "DOCKER_OPTS=\"--registry-mirror=http://old\"", true),
            ("etc/sysconfig/docker", "OPTIONS=--registry-mirror=http://old", true),
            ("etc/default/docker", "# DOCKER_OPTS=\"--registry-mirror=http://old\"", false),
        ] {
            let dir = Scratch::new();
            fs::create_dir_all(dir.path(file).parent().unwrap()).unwrap();
            fs::write(dir.path(file), text).unwrap();
            let daemon = Daemon::of(dir.root());
            let outcome = daemon.check(&Written { path: daemon.settings.clone(), text: "{}".into() });
            assert_eq!(outcome.is_err_and(|failure| failure.cause.contains(file)), is_conflict, "{text}");
            assert_eq!(daemon.mirrors == ["http://old"], is_conflict, "{text}");
        }
    }
}
