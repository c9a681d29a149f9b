//! The row `sizing`: the resources of a shop and its hub over an ordinary day. The kernel limits the shop's memory.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use rustix::fs::{Advice, fadvise};
use tests::net::{Network, Shape};

use super::pull::{Pull, slowest};
use super::site::{Site, Sites, Tagged};
use super::{MIB, Rig, SET_UP, fleet};
use crate::process;

/// The shop's memory, with its program, its commands and their page cache.
const LIMIT: usize = 256 * MIB;

/// The machines that pull at the shop at once, and the connections of each.
const TILLS: usize = 6;
const CONNECTIONS: usize = 3;

pub(super) fn run(rig: &Rig<'_>) {
    let (network, line, sites) = (Network::new(1), Shape::line(10, 80), Sites::new(rig, "sizing"));
    let (office, cgroup) = (network.host(Shape::line(100, 0).with_queue(80)), Cgroup::new(rig));
    let hosts = Vec::from_iter((0..rig.scaled(40, 2)).map(|_| network.host_behind_nat(line)));
    let names = (1..).map(|number| format!("{}-{number}", if number <= 8 { "shop" } else { "kiosk" }));
    let leaves = Vec::from_iter(names.zip(&hosts).map(|(name, host)| (name, host, &[][..])));
    let hub = sites.hub(&office);
    let shop = Sites::new(rig, "sizing").running(&cgroup.program).unconfigured(&hub, &leaves[..1]).remove(0);
    let others = sites.unconfigured(&hub, &leaves[1..]);
    let policy = "replication policy create releases --project library --tag v* --newest 3 --to shop*";
    hub.command(&Vec::from_iter(policy.split(' ')));
    hub.command(&["user", "login-at", "admin", "shop-1"]);
    hub.await_sites(hosts.len() + 1);
    let measured = [(rig.sheet.case("a shop"), &shop), (rig.sheet.case("its hub"), &hub)];
    let cpu = || measured.each_ref().map(|(_, site)| process::cpu(&[site.node.id()]).as_secs_f64());
    let mut before = cpu();
    let mut count_cpu = |figure: &str, per: f64| {
        let earlier = std::mem::replace(&mut before, cpu());
        for (((case, _), now), earlier) in measured.iter().zip(before).zip(earlier).filter(|_| per > 0.0) {
            case.figure(figure, (now - earlier) / per);
        }
    };

    let (rest, builds) = (rig.scaled(30, 1), rig.scaled(200, 2));
    sleep(Duration::from_secs(rest));
    count_cpu("", 0.0);
    sleep(Duration::from_secs(rest));
    count_cpu("% of a core at rest", rest as f64 / 100.0);
    for (case, site) in &measured {
        case.figure("resident MiB at rest", process::resident(&[site.node.id()]) as f64 / MIB as f64);
    }
    for number in 1..=builds {
        let build = Tagged { tag: format!("build-{number}"), ..Tagged::new("ci", &[100_000]) };
        hub.publish(&build, others.iter().chain([&shop]).filter(|_| number == builds));
    }
    count_cpu("ms of CPU for a push at the hub", f64::from(builds) / 1000.0);
    for (tag, name) in [("v1", "first"), ("v2", "patch")] {
        let release =
            Tagged { repository: "library/app".into(), tag: tag.into(), image: fleet::release(rig, tag == "v2") };
        hub.publish(&release, [&shop]);
        pull_at_tills(&shop, &release);
        hub.command(&["rollout", &format!("library/app:{tag}"), "--wait"]);
        count_cpu(&format!("s of CPU for the {name} release"), 1.0);
    }
    let own = Tagged::new("own", &[rig.scaled(2 * LIMIT, MIB)]);
    hosts[0].link().cut();
    shop.publish(&own, []);
    pull_at_tills(&shop, &own);
    for site in [&shop, &hub] {
        let backup = rig.ground.dir.join(format!("{}.backup", site.node.id())).display().to_string();
        [&["gc"][..], &["scrub"], &["backup", &backup]].into_iter().for_each(|command| drop(site.command(command)));
    }
    for (case, site) in &measured {
        case.figure("resident MiB at the peak", process::peak_resident(site.node.id()) as f64 / MIB as f64);
        let metadata = fs::metadata(site.node.data().join("meta.redb")).expect("the metadata");
        case.figure("MB of metadata in the end", metadata.len() as f64 / 1e6);
    }
    assert_eq!(cgroup.oom_kills(), Some(0), "the limit of memory ends no process");
}

fn pull_at_tills(shop: &Site, image: &Tagged) {
    let pulls = Vec::from_iter((0..TILLS).map(|_| Pull::concurrent(shop, image, CONNECTIONS)));
    assert_eq!(slowest(&pulls, 3 * SET_UP).1, None);
}

/// A control group of version 1 or 2 with [`LIMIT`], and no swap.
struct Cgroup {
    folder: PathBuf,
    /// Runs the node in it.
    program: PathBuf,
}

impl Cgroup {
    fn new(rig: &Rig<'_>) -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").expect("the groups of this process");
        let (parent, limit, swap) = match own.lines().find_map(|line| line.split_once(":memory:")) {
            Some((_, group)) => (format!("/sys/fs/cgroup/memory{group}"), "memory.limit_in_bytes", "memory.swappiness"),
            None => ("/sys/fs/cgroup".to_owned(), "memory.max", "memory.swap.max"),
        };
        let folder = Path::new(&parent).join(format!("portolan-bench-{}", std::process::id()));
        let (copy, program) = (rig.ground.dir.join("portolan"), rig.ground.dir.join("limited"));
        fs::create_dir(&folder).expect("a control group");
        let cgroup = Self { folder, program };
        fs::write(cgroup.folder.join(limit), LIMIT.to_string()).expect("a limit of memory");
        // A kernel without swap may lack the file.
        drop(fs::write(cgroup.folder.join(swap), "0"));
        // Cached pages count for the group that has read them first.
        fs::copy(&rig.ground.portolan, &copy).expect("a copy of the program");
        let file = File::open(&copy).expect("the copy");
        file.sync_all().and_then(|()| Ok(fadvise(&file, 0, None, Advice::DontNeed)?)).expect("an uncached copy");
        let script = format!(
            "#!/bin/sh -e\necho $$ >'{}/cgroup.procs'\nexec '{}' \"$@\"\n",
            cgroup.folder.display(),
            copy.display()
        );
        fs::write(&cgroup.program, script).expect("a script");
        fs::set_permissions(&cgroup.program, fs::Permissions::from_mode(0o755)).expect("an executable script");
        cgroup
    }

    fn oom_kills(&self) -> Option<u64> {
        let count = |file| process::keyed(&format!("{}/{file}", self.folder.display()), "oom_kill ");
        count("memory.oom_control").or_else(|| count("memory.events"))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.folder) {
            eprintln!("  {} stays: {error}", self.folder.display());
        }
    }
}
