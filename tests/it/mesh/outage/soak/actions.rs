//! The work of users, and the faults. Each action leaves all sites running, with their lines up.

use tests::mesh::prune::prune;
use tests::mesh::recovery::DAMAGES;
use tests::mesh::retention;
use tests::oracles::privacy::{self, PrivateImage};

use super::canary::{canary, rollback};
use super::projects::changing_projects;
use super::tenant::careless_tenant;
use super::*;

type Action = fn(&mut Soak);

macro_rules! actions {
    ($($action:ident),*) => {
        pub(super) const ACTIONS: &[(&str, Action)] = &[$((stringify!($action), $action)),*];
    };
}

actions!(
    release,
    unsigned_builds,
    late_signature,
    index_of_another_site,
    scanned_release,
    private_release,
    build_cache_beside_release,
    canary,
    rollback,
    block,
    delete,
    clean_up,
    cut_history,
    cached_pull,
    failing_upstream,
    full_disk,
    careless_tenant,
    silent_leaf,
    crash,
    partition,
    restore,
    damage,
    wrong_clock,
    changing_projects,
    departure,
    outage
);

impl Soak {
    /// Pushes a build under a new tag, with a signature or only an attestation.
    fn push(&mut self, at: usize, is_signed: bool) -> Version {
        let tag = self.name("v");
        let build = Build::push_children(&self.node(at).admin(), APP, &tag);
        self.publish(at, tag, build, is_signed)
    }

    fn publish(&mut self, at: usize, tag: String, build: Build, is_signed: bool) -> Version {
        let version = Version {
            tag,
            digest: build.digest,
            manifest: build.index,
            layers: build.layers,
            is_signed,
            is_blocked: false,
        };
        self.tag(at, &version.tag, &version);
        attach(self.node(at), &version.manifest, if version.is_signed { SIGNATURE } else { ATTESTATION });
        self.live.push(version.clone());
        version
    }

    /// A site asks for a retry while it can't reach the children of an index.
    fn tag(&self, at: usize, tag: &str, version: &Version) {
        let put = || push::manifest(&self.node(at).admin(), APP, tag, &version.manifest);
        wait::until("an answer to a push", SOON, || Some(put()).filter(|it| it.status != 503)).expect(201);
    }

    /// Runs retention at the head office, which must have all records. Returns whether all sites answered.
    pub(super) fn expire(&mut self) -> bool {
        let warnings = retention::run(self.hq())["warnings"].to_string();
        let (left, protected) = (tags(self.hq(), APP), self.protected());
        for gone in self.live.extract_if(.., |version| !left.contains(&version.tag)) {
            assert!(!protected.contains(&gone.tag), "retention has deleted {}, one of {protected:?}", gone.tag);
            self.deleted.push(gone);
        }
        !warnings.contains("no answer")
    }
}

pub(super) fn release(fleet: &mut Soak) {
    let version = fleet.push(HQ, true);
    fleet.tag(HQ, "stable", &version);
}

/// A shop serves a private build to those who log in, also when it is cut off. The build's cache lies beside it.
fn private_release(fleet: &mut Soak) {
    const TILL: &str = "private/till";
    let (tag, at) = (fleet.name("v"), fleet.pick_site(SHOPS));
    let build = Build::push(&fleet.hq().admin(), TILL, &tag, &tag);
    build.push_cache(&fleet.hq().admin(), TILL);
    fleet.sync();
    let Site { node: shop, host, .. } = &fleet.sites[at];
    let pull = |web| replay::pull(&web, TILL, &tag, "amd64");
    assert_eq!(wait::until("a private pull", SOON, || pull(shop.admin()).ok()), build.digest);
    shop.await_kept();
    host.link().cut();
    let layer = digest_of(&build.layers[0]);
    let private = PrivateImage { repository: TILL, tag: &tag, digest: &build.digest, layer: &layer };
    assert_eq!(privacy::check_hidden(&shop.web(), private, APP), Ok(()));
    assert_eq!(pull(shop.admin()), Ok(build.digest));
    assert!(pull(shop.web()).is_err_and(|why| why.ends_with("(401)")));
    host.link().heal();
}

/// buildx writes its cache after the image. It must take no release's place in the policy.
fn build_cache_beside_release(fleet: &mut Soak) {
    let (tag, shop) = (fleet.name("v"), fleet.pick_site(SHOPS));
    let build = Build::push_children(&fleet.hq().admin(), APP, &tag);
    fleet.publish(HQ, tag, build.clone(), true);
    let cache = build.push_cache(&fleet.hq().admin(), APP);
    fleet.check_offline(shop);
    run(fleet.hq(), &format!("artifact delete {APP}@{cache}"));
}

/// CI moves `stable` and signs nothing. A shop that is then cut off still serves the release.
fn unsigned_builds(fleet: &mut Soak) {
    release(fleet);
    let released = fleet.live.last().unwrap().digest.clone();
    for _ in 0..RETAINED {
        let build = fleet.push(HQ, false);
        fleet.tag(HQ, "stable", &build);
    }
    clean_up(fleet);
    let shop = fleet.pick_site(SHOPS);
    assert_eq!(fleet.check_offline(shop)["stable"], Ok(released), "stable does not fall back");
}

fn late_signature(fleet: &mut Soak) {
    let (builder, signer) = (fleet.pick_site(ALL), fleet.pick_site(ALL));
    let version = fleet.push(builder, false);
    attach(fleet.node(signer), &version.manifest, SIGNATURE);
    fleet.live.last_mut().unwrap().is_signed = true;
}

/// No policy selects the second authority, so only its 201 makes it fetch.
fn index_of_another_site(fleet: &mut Soak) {
    let tag = fleet.name("v");
    let build = Build::push_children(&fleet.hq().admin(), APP, &tag);
    fleet.sync();
    let version = fleet.publish(STANDBY, tag, build, true);
    wait::until("the layers of an acknowledged index", SOON, || {
        version.layers.iter().all(|it| stores(fleet.node(STANDBY), it)).then_some(())
    });
}

/// Only the head office scans. A cut-off shop obeys its verdicts, and every command says so.
fn scanned_release(fleet: &mut Soak) {
    let (at, builder) = (fleet.pick_site(SHOPS), fleet.pick_site(AUTHORITIES));
    let names = ["clean", "vulnerable"].map(|what| (what, format!("scanned/{}", fleet.name(what))));
    let site = fleet.sites[at].name.clone();
    let [clean, vulnerable] =
        names.each_ref().map(|(what, name)| scanning::push(fleet.node(builder), what, &format!("{name}:latest")));
    fleet.sync();
    for ((_, name), words) in names.iter().zip(["\"stored\":1", "CVE-2099"]) {
        let rollout = || run(fleet.hq(), &format!("rollout {name}:latest --site {site}")).to_string();
        wait::within(SOON, || rollout().contains(words).then_some(())).unwrap_or_else(|| panic!("{}", rollout()));
    }
    fleet.sync();
    let Site { node: shop, host, .. } = &fleet.sites[at];
    host.link().cut();
    for ((_, name), expected) in names.iter().zip([Some(clean.as_str()), None]) {
        let pulled =
            pull_as(&shop.web(), name, "latest", "amd64").map(|it| it.header("Docker-Content-Digest").to_owned());
        let why = run(shop, &format!("why pull {name}:latest"));
        assert_eq!([pulled.as_deref().ok(), why["offline"]["digest"].as_str()], [expected; 2], "{pulled:?}, {why}");
    }
    host.link().heal();
    run(fleet.hq(), &format!("artifact delete {}@{vulnerable}", names[1].1));
    run(fleet.hq(), &format!("artifact delete {}@{clean}", names[0].1));
}

fn block(fleet: &mut Soak) {
    fleet.sync();
    let (authority, open) = (fleet.pick_site(AUTHORITIES), fleet.live.iter().rposition(|it| !it.is_blocked));
    let Some(version) = open.map(|at| &mut fleet.live[at]) else { return };
    run(&fleet.fleet.sites[authority].node, &format!("artifact block {APP}@{} --reason crashes", version.digest));
    version.is_blocked = true;
}

fn delete(fleet: &mut Soak) {
    release(fleet);
    fleet.sync();
    let (authority, at) = (fleet.pick_site(AUTHORITIES), fleet.pick(0..fleet.live.len()));
    let version = fleet.live.remove(at);
    run(fleet.node(authority), &format!("artifact delete {APP}@{}", version.digest));
    fleet.deleted.push(version);
}

/// Runs every remover.
fn clean_up(fleet: &mut Soak) {
    fleet.settle();
    fleet.expire();
    run(fleet.hq(), "job run delete-untagged --set older_than=1ms --wait");
    std::thread::scope(|threads| {
        for site in &fleet.sites {
            threads.spawn(|| (prune(&site.node), run(&site.node, "gc")));
        }
    });
}

/// Writes enough outdated records for a cut, and waits for it.
fn cut_history(fleet: &mut Soak) {
    let (seed, hq) = (fleet.name("churn"), fleet.hq());
    cause_cut(hq, &seed);
}

fn cached_pull(fleet: &mut Soak) {
    let (tag, at) = (fleet.name("v"), fleet.pick_site(SHOPS));
    let pushed = Build::push(&fleet.upstream.web(), "open/base", &tag, &tag);
    let digest = wait::until("a pull through the cache", SOON, || {
        replay::pull(&fleet.node(at).web(), "cache/open/base", &tag, "amd64").ok()
    });
    assert_eq!(digest, pushed.digest);
}

/// Only the head office reaches an upstream, which then fails. One shop has the image by then, and another may not.
fn failing_upstream(fleet: &mut Soak) {
    let (tag, [first, second]) = (fleet.name("v"), [fleet.pick_site(SHOPS), fleet.pick_site(SHOPS)]);
    let failure = [404, 503, 401, SILENCE][fleet.pick(0..4)];
    let pushed = Build::push(&fleet.upstream.web(), "open/base", &tag, &tag);
    let pull = |at| replay::pull(&fleet.node(at).web(), "walled/open/base", &tag, "amd64");
    assert_eq!(wait::until("a pull through the head office", SOON, || pull(first).ok()), pushed.digest);
    fleet.failure.store(failure, Ordering::SeqCst);
    assert_eq!(wait::until("the head office's copy", SOON, || pull(second).ok()), pushed.digest);
    assert_eq!(pull(first).as_ref(), Ok(&pushed.digest), "after {failure}");
    fleet.sites[first].host.link().cut();
    assert_eq!(pull(first), Ok(pushed.digest), "cut off after {failure}");
    fleet.sites[first].host.link().heal();
    fleet.failure.store(0, Ordering::SeqCst);
}

/// Another program fills a leaf's disk. The head office's copy of one of its two spare images has rotted.
fn full_disk(fleet: &mut Soak) {
    let (at, tags) = (SMALL, [fleet.name("v"), fleet.name("v")]);
    let [rotten, spare] = tags.each_ref().map(|tag| image(fleet.hq(), "open/spare", tag, &[tag]));
    fleet.settle();
    let (leaf, disk) = (fleet.node(at), fleet.sites[at].disk.as_ref().unwrap().path());
    run(leaf, &format!("prefetch open/spare:{} open/spare:{}", tags[0], tags[1]));
    std::fs::write(blob_file(fleet.hq(), &rotten.layers[0]), vec![0; LAYER]).unwrap();
    let free = rustix::fs::statvfs(disk).map(|it| it.f_bavail * it.f_frsize).unwrap();
    std::fs::write(disk.join("other"), vec![1; usize::try_from(free - ((KEEP_FREE_MIB + 4) << 20)).unwrap()]).unwrap();
    wait::until("room on the disk", SOON, || (!stores(leaf, &spare.layers[0])).then_some(()));
    std::fs::remove_file(disk.join("other")).unwrap();
    fleet.sync();
    assert!(fleet.has_copy(&rotten.layers[0]), "the last sound copy was given up");
    for image in [rotten, spare] {
        run(fleet.hq(), &format!("artifact delete open/spare@{}", image.digest));
    }
}

/// A leaf reports what it runs, and is switched off during further pushes and retention.
fn silent_leaf(fleet: &mut Soak) {
    let (at, running) = (fleet.pick_site(SHOPS), fleet.push(HQ, true));
    fleet.sync();
    let leaf = fleet.node(at);
    run(
        leaf,
        &format!("keep tills --image {} --wait 120s", leaf.registry().reference(&format!("{APP}:{}", running.tag))),
    );
    fleet.in_use.insert(at, running.tag);
    // Only the leaf's last answer counts, and it can't be asked while it changes its hub.
    wait::until("the leaf's answer", SOON, || fleet.expire().then_some(()));
    fleet.sites[at].node.stop();
    (0..RETAINED).for_each(|_| drop(fleet.push(HQ, true)));
    fleet.expire();
    fleet.sites[at].node.restart();
}

fn crash(fleet: &mut Soak) {
    let at = fleet.pick_site(ALL);
    fleet.push(at, true);
    fleet.sites[at].crash();
}

/// Both sides take pushes.
fn partition(fleet: &mut Soak) {
    let at = fleet.pick_site(STANDBY..ALL.end);
    fleet.sites[at].host.link().cut();
    fleet.push(at, true);
    release(fleet);
    fleet.sites[at].host.link().heal();
}

/// A site goes back to a back-up from before a push and a delete.
fn restore(fleet: &mut Soak) {
    let (at, folder) = (fleet.pick_site(STANDBY..ALL.end), tempfile::tempdir().unwrap());
    let file = folder.path().join("backup").display().to_string();
    fleet.settle();
    fleet.node(at).cli(&["backup", &file]).expect_success();
    delete(fleet);
    fleet.sync();
    let node = &mut fleet.sites[at].node;
    node.stop();
    std::fs::remove_dir_all(node.data()).unwrap();
    node.cli(&["restore", &file]).expect_success();
    node.restart();
}

/// A site loses its metadata after a push of which it may have the only copy.
fn damage(fleet: &mut Soak) {
    let (at, (_, damage)) = (fleet.pick_site(ALL), DAMAGES[fleet.pick(0..DAMAGES.len())]);
    fleet.sync();
    run(fleet.node(at), "snapshot");
    fleet.push(at, true);
    fleet.sync();
    let node = &mut fleet.sites[at].node;
    node.kill9();
    damage(&node.data().join("meta.redb"));
    std::fs::write(node.data().join("identity/mesh"), "").unwrap();
    node.restart();
}

/// A site boots with its clock in the 1970s or a year ahead, and then with the right one.
fn wrong_clock(fleet: &mut Soak) {
    let (at, years) = (fleet.pick_site(ALL), [-50, 1][fleet.pick(0..2)]);
    for skew in [years * 365 * 86_400, 0] {
        let node = &mut fleet.sites[at].node;
        node.stop();
        node.setup_mut().skew = skew;
        // No client accepts a certificate of another year.
        node.setup_mut().telemetry = (skew != 0).then_some(5001);
        node.restart();
    }
    fleet.push(at, true);
}

/// A shop leaves with a last copy, or is removed, and a new one joins.
fn departure(fleet: &mut Soak) {
    let (at, tag, leaves) = (fleet.pick_site(SHOPS), fleet.name("v"), fleet.pick(0..2) == 0);
    let own = image(fleet.node(at), "open/own", &tag, &[&tag]);
    fleet.settle();
    if leaves {
        run(fleet.node(at), "mesh leave");
    } else {
        run(fleet.hq(), &format!("mesh remove {}", fleet.sites[at].name));
    }
    fleet.sites[at].node.stop();
    let name = fleet.name("shop-");
    fleet.sites[at] = fleet.join(at, &name);
    fleet.in_use.remove(&at);
    assert!(fleet.has_copy(&own.layers[0]), "an image has gone with its site");
}

fn outage(fleet: &mut Soak) {
    let shop = fleet.pick_site(SHOPS);
    fleet.check_offline(shop);
}
