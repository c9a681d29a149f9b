//! The settings that this machine's Docker daemon really loads: its image store, its files and its flags.
//!
//! A running daemon is asked. Otherwise, and below another `--root`, only its files can tell.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use base::config::text;
use serde_json::Value;

use super::backups::Written;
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
    /// The mirrors of Docker Hub that it has or will have, by its flags and its `daemon.json`.
    pub(super) mirrors: Vec<String>,
    /// The words of its command line, each with the place where it was found.
    flags: Vec<(String, String)>,
    /// The flags of the running process, for its own check of a new file.
    running_flags: Option<Vec<String>>,
}

impl Daemon {
    pub(super) fn of(root: &Path) -> Self {
        let is_here = root == Path::new("/");
        let info = is_here.then(|| output("docker", &["info", "--format", "{{json .}}"], &[]).ok()).flatten();
        let info = info.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or(Value::Null);
        Self::from_facts(root, &info, is_here.then(running_flags).flatten(), user_settings().as_deref())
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
        let mut flags =
            Vec::from_iter(units.iter().flat_map(|unit| with_drop_ins(unit)).flat_map(|file| words_in(&file)));
        flags.extend(running_flags.iter().flatten().map(|flag| (flag.clone(), "the running dockerd".to_owned())));
        let named = values_of(&flags, "--config-file").pop();
        let settings = named.and_then(|path| Some(root.join(path.strip_prefix('/')?))).unwrap_or(settings);

        let file = text::read(&settings, MAX_SETTINGS).ok().and_then(|text| serde_json::from_str(&text).ok());
        let file = file.unwrap_or(Value::Null);
        let major = info["ServerVersion"].as_str().and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        let reads_hosts = match major {
            Some(major) => major >= READS_HOSTS_FROM && says("DriverStatus", "io.containerd.snapshotter"),
            None => file["features"]["containerd-snapshotter"] == true,
        };
        let listed = file["registry-mirrors"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let mirrors = listed.map(str::to_owned).chain(values_of(&flags, MIRROR_FLAG)).collect();
        Self { installation, settings, hosts, reads_hosts, mirrors, flags, running_flags }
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

    /// Has `dockerd` check a file with the flags of the running daemon. Versions before 23 can't.
    fn objection_to(&self, settings: &str) -> Option<String> {
        let running = self.running_flags.iter().flatten().map(String::as_str);
        let flags = Vec::from_iter(std::iter::once("--validate").chain(running));
        let mut file = tempfile::NamedTempFile::new().ok().filter(|_| self.running_flags.is_some())?;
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

fn with_drop_ins(unit: &Path) -> Vec<PathBuf> {
    let drop_ins =
        fs::read_dir(unit.with_extension("service.d")).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files = Vec::from_iter(drop_ins.filter(|file| file.extension().is_some_and(|end| end == "conf")));
    files.sort();
    files.insert(0, unit.to_owned());
    files
}

/// The words of a unit or a file of variables, without its comments.
fn words_in(file: &Path) -> Vec<(String, String)> {
    let text = text::read(file, MAX_SETTINGS).unwrap_or_default();
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    let words = lines.flat_map(|line| line.split([' ', '\t', '"', '\''])).filter(|word| !matches!(*word, "" | "\\"));
    // A flag may follow the name of a variable without a space.
    let flags = words.map(|word| word.find("=--").map_or(word, |at| &word[at + 1..]));
    flags.map(|word| (word.to_owned(), file.display().to_string())).collect()
}

fn values_of(words: &[(String, String)], flag: &str) -> Vec<String> {
    let value = |(at, (word, _)): (usize, &(String, String))| match word.strip_prefix(flag)? {
        "" => Some(words.get(at + 1)?.0.clone()),
        rest => rest.strip_prefix('=').map(str::to_owned),
    };
    words.iter().enumerate().filter_map(value).collect()
}

/// The flags of a `dockerd` that reads this `/etc`. Those of another user's process could name any file to write.
fn running_flags() -> Option<Vec<String>> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|about| (about.dev(), about.ino()));
    let is_ours = |process: &PathBuf| {
        text::read(&process.join("comm"), MAX_SETTINGS).is_ok_and(|name| name == "dockerd\n")
            && text::read(&process.join("status"), MAX_SETTINGS).is_ok_and(|status| is_of_this_user(&status))
            && identity(&process.join("root/etc")) == identity(Path::new("/etc"))
    };
    let process = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path()).find(is_ours)?;
    let line = std::io::read_to_string(fs::File::open(process.join("cmdline")).ok()?).ok()?;
    Some(line.split_terminator('\0').skip(1).map(str::to_owned).collect())
}

/// The owner of a process's files is no proof: any process can have them shown as root's. Its name may hold any text,
/// and the kernel escapes the line ends in it.
fn is_of_this_user(status: &str) -> bool {
    let own = rustix::process::geteuid().as_raw().to_string();
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    users.is_some_and(|users| users.split_whitespace().all(|user| user == own))
}

#[cfg(test)]
mod tests {
    use base::os::scratch::Scratch;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_files_and_the_store_are_those_of_the_running_daemon() {
        let store = json!([["driver-type", "io.containerd.snapshotter.v1"]]);
        let snap = "var/snap/docker/current";
        for (info, flags, settings, hosts, reads_hosts) in [
            (Value::Null, "", DAEMON, DOCKER_HOSTS, false),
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
