//! A quiet hour writes nothing: whole nodes with all their workers and jobs, on a simulated clock and disk.

use protocol::{Digest, Manifest, RepositoryName};
use simulations::{SimClock, SimDisk};
use storage::meta::PublishManifest;

use super::grants::{Running, act, place};
use super::*;

/// More than an hour, so that every hourly task runs in it.
const QUIET: Duration = Duration::from_secs(65 * 60);

/// A change may cause writes for this long: its arrival mark, the addresses of new sites, and then a snapshot.
const SETTLED: Duration = Duration::from_secs(6 * 3600);

/// Below the time in which a neighbour must answer.
const STEP: Duration = Duration::from_secs(4);

struct SimulatedSite {
    running: Running,
    disk: SimDisk,
}

impl SimulatedSite {
    /// Each number has its own loopback address, since connections per address are limited. Number 0 has no mesh port.
    async fn start(clock: &SimClock, number: usize, invitation: Option<String>) -> Self {
        let ((dir, mut config), disk) = (place(), SimDisk::new());
        let listen = config.mesh.listen.take().filter(|_| number > 0);
        config.mesh.listen = listen.map(|at| at.replace("127.0.0.1", &format!("127.0.2.{number}")));
        config.mesh.discover = Some("off".into());
        let env = Environment { fs: disk.file_system(), clock: Arc::new(clock.clone()), ..Environment::real() };
        if let Some(token) = invitation {
            sites::take_up(&config, &env, &token, &mut |_| {}).await.unwrap();
        }
        let running = Running::open(dir, config, env).await;
        Self { running, disk }
    }

    async fn push(&self) {
        let (store, act) = (&self.running.node.handles.store, act(&self.running.env));
        let repository: RepositoryName = "library/app".parse().unwrap();
        let stage = async |bytes: &[u8]| store.uploads().stage(bytes.to_vec().into(), &Digest::sha256(bytes)).await;
        store.commit_blob(stage(b"{}").await.unwrap(), (&repository, None), act.clone()).await.unwrap();
        let manifest = serde_json::json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": { "mediaType": "application/vnd.oci.image.config.v1+json", "digest": Digest::sha256(b"{}"), "size": 2 },
            "layers": [],
        });
        let bytes = bytes::Bytes::from(manifest.to_string());
        let (parsed, digest) = (Manifest::parse(&bytes, None).unwrap(), Digest::sha256(&bytes));
        let publish = PublishManifest::of(&repository, digest, &parsed, bytes, store.due(), act);
        store.publish(PublishManifest { tags: vec!["1".parse().unwrap()], ..publish }).await.unwrap();
    }

    fn has_running_job(&self) -> bool {
        self.running.node.handles.jobs.list(None).unwrap().iter().any(|job| !job.state.has_ended())
    }

    fn has_image(&self) -> bool {
        self.running.node.handles.store.meta().counts().unwrap().tags == 1
    }
}

async fn step(clock: &SimClock, by: Duration) {
    clock.advance(by);
    for _ in 0..8 {
        tokio::task::yield_now().await;
    }
}

/// Lets time pass until no site has written for [`QUIET`]. Fails if they keep writing.
async fn become_quiet(clock: &SimClock, sites: Vec<SimulatedSite>) {
    // While real threads work, time passes at about its real pace.
    let mut pace = tokio::time::interval(Duration::from_millis(5));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut seen, mut last_write) = (vec![0; sites.len()], Duration::ZERO);
    while clock.monotonic() < last_write + QUIET {
        step(clock, STEP).await;
        for (number, (site, seen)) in sites.iter().zip(&mut seen).enumerate() {
            let patience = clock.monotonic() + Duration::from_secs(300);
            while site.has_running_job() || (*seen == 0 && !site.has_image()) {
                assert!(clock.monotonic() < patience, "site {number} lacks the image, or a job does not end");
                pace.tick().await;
                step(clock, 4 * pace.period()).await;
            }
            if site.disk.op_count() > *seen {
                last_write = clock.monotonic();
                println!("minute {}, site {number}: {}", last_write.as_secs() / 60, site.disk.ops()[*seen]);
                assert!(last_write < SETTLED, "site {number} still writes");
                *seen = site.disk.op_count();
            }
        }
    }
    for site in &sites {
        let status = site.running.node.services.admin.local_status().await.unwrap();
        assert!(status.read_only.is_none());
        for ran in [status.snapshot.unwrap(), status.gc.unwrap().ended] {
            assert!(clock.now().since(ran) < QUIET, "jobs ran in the quiet time");
        }
        if sites.len() > 1 {
            let agreed = site.running.node.handles.site.member().unwrap().picture().await.unwrap().agreed;
            assert!(agreed.unwrap() < QUIET, "sites reconciled in the quiet time");
        }
    }
    for site in sites {
        while_time_passes(clock, Box::pin(site.running.stop())).await;
    }
}

/// Waits for work that may sleep on the clock.
async fn while_time_passes<T>(clock: &SimClock, mut work: impl Future<Output = T> + Unpin) -> T {
    let pace = Duration::from_millis(20);
    loop {
        match tokio::time::timeout(pace, &mut work).await {
            Ok(done) => return done,
            Err(_) => clock.advance(pace),
        }
    }
}

#[tokio::test]
async fn a_lone_node_writes_nothing_in_a_quiet_hour() {
    let clock = SimClock::new();
    let site = Box::pin(SimulatedSite::start(&clock, 0, None)).await;
    site.push().await;
    // Traffic reaches the file of the series without a stop, and only once.
    site.running.node.app.metrics().content_out.inc();
    let file = Path::new(&site.running.node.services.admin.local_status().await.unwrap().data).join(SERIES);
    while site.running.env.fs.file_len(&file).unwrap().is_none() {
        assert!(clock.monotonic() < QUIET, "the series is not written");
        step(&clock, STEP).await;
    }
    become_quiet(&clock, vec![site]).await;
}

async fn mesh_becomes_quiet(count: usize) {
    let clock = SimClock::new();
    let mut sites = vec![Box::pin(SimulatedSite::start(&clock, 1, None)).await];
    for number in 1..count {
        let invitation = sites[0].running.invite(&format!("site-{number}"), number == 1).await;
        sites.push(
            while_time_passes(&clock, Box::pin(SimulatedSite::start(&clock, number + 1, Some(invitation)))).await,
        );
    }
    sites[0].push().await;
    become_quiet(&clock, sites).await;
}

#[tokio::test]
#[ignore = "slow: tests/long slow"]
async fn sites_of_a_mesh_write_nothing_in_a_quiet_hour() {
    mesh_becomes_quiet(3).await;
}
