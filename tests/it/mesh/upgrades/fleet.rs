//! Upgrades of the reference fleet, and between two real builds.

use std::sync::atomic::{AtomicBool, Ordering};

use tests::fleet::{ALL, Fleet, HQ, METERED, SHOP, STANDBY};
use tests::net::Way;

use super::*;

/// Pulls and pushes at a site until `is_done`. Returns the acknowledged digests, and the longest time without a pull.
fn clients(web: &Web, seed: &str, is_done: &AtomicBool) -> (Vec<String>, Duration) {
    let (mut pushed, mut longest) = (Vec::new(), Duration::ZERO);
    let first = push::image(web, "library/app", seed, seed);
    let layer = format!("/v2/library/app/blobs/{}", digest_of(&first.layers[0]));
    let mut rounds = 0..;
    wait::until("the end of the upgrades", SOON * 10, || {
        let pull = || web.try_send("GET", &layer, &[], &[]).filter(|it| it.status == 200).map(drop);
        longest = longest.max(wait::timed(|| wait::until("a pull", SOON, pull)));
        let round = rounds.next()?;
        let mut manifest: Value = serde_json::from_slice(&first.manifest).ok()?;
        manifest["annotations"] = json!({ "round": round.to_string() });
        let (path, body) = (format!("/v2/library/app/manifests/{seed}-{round}"), manifest.to_string().into_bytes());
        let push = || web.try_send("PUT", &path, &[("Content-Type", push::MANIFEST)], &body);
        pushed.extend((round % 8 == 0).then(push).flatten().filter(|it| it.status == 201).map(|_| digest_of(&body)));
        is_done.load(Ordering::Relaxed).then_some(())
    });
    (pushed, longest)
}

/// Runs a command at the head office while clients use some sites. Returns its output, and their longest wait.
fn under_load(fleet: &Fleet, sites: &[usize], command: &str) -> (process::Finished, Duration) {
    let (is_done, seed) = (&AtomicBool::new(false), digest_of(command.as_bytes()));
    std::thread::scope(|scope| {
        let client = |at: &usize| {
            let (web, seed) = (fleet.sites[*at].node.admin(), format!("{at}-{}", &seed[7..15]));
            scope.spawn(move || (clients(&web, &seed, is_done), web))
        };
        let clients = Vec::from_iter(sites.iter().map(client));
        let output = fleet.sites[HQ].node.cli(&Vec::from_iter(command.split(' ')));
        is_done.store(true, Ordering::Relaxed);
        let mut longest = Duration::ZERO;
        for client in clients {
            let ((pushed, wait), web) = client.join().unwrap();
            pushed.iter().for_each(|digest| drop(web.get(&format!("/v2/library/app/manifests/{digest}")).expect(200)));
            println!("{command}: {} pushes kept; the longest pull took {wait:.2?}", pushed.len());
            longest = longest.max(wait);
        }
        (output, longest)
    })
}

fn start() -> Fleet {
    let fleet = Fleet::with(|at, setup| {
        if at != STANDBY {
            with_key(setup);
        }
    });
    prepare(&fleet.sites[HQ].node);
    fleet
}

#[test]
fn the_fleet_takes_a_canary_then_all_sites_then_a_broken_version() {
    let fleet = start();
    let hq = &fleet.sites[HQ].node;
    release(&hq.admin(), "9.1.0", &script(""));
    release(&hq.admin(), "9.2.0", &script("exit 3"));
    let order = |rest: &str| under_load(&fleet, &[SHOP, METERED], &format!("tag move {STABLE} --wait --to {rest}"));
    assert!(order("9.1.0 --at shop,shop-metered").0.expect_success().everything().contains("at 2 of 2 sites"));
    let waited = order("9.1.0").0.expect_success().everything();
    assert!(waited.contains("at 6 of 6 sites") && waited.contains("itself): standby"), "{waited}");
    let waited = order("9.2.0").0.expect_failure();
    assert_eq!(waited.matches("9.2.0 exited with 3").count(), 6, "{waited}");
    ALL.for_each(|at| until_listed(hq, &fleet.sites[at].name, if at == STANDBY { INSTALLED } else { "9.1.0" }));
}

#[test]
#[ignore = "needs two builds with upgrades, in PORTOLAN_BUILDS=OLD:NEW; prints the bytes of the second"]
fn a_metered_shop_gets_a_real_build_as_a_delta() {
    let (fleet, builds) = (start(), std::env::var("PORTOLAN_BUILDS").unwrap());
    let (hq, shop) = (&fleet.sites[HQ].node, &fleet.sites[METERED]);
    for (version, build) in ["9.1.0", "9.1.1"].into_iter().zip(builds.split(':')) {
        let layer = layer(&fs::read(build).unwrap());
        sign(&hq.admin(), &publish_for(&hq.admin(), architecture(), version, &layer), RELEASE);
        let bytes = || [Way::Up, Way::Down].map(|way| shop.host.link().counts(way).bytes).iter().sum::<u64>();
        let before = bytes();
        under_load(&fleet, &[METERED], &format!("tag move {STABLE} --to {version} --at {} --wait", shop.name))
            .0
            .expect_success();
        println!("{version}: {} bytes on the line for a layer of {}", bytes() - before, layer.len());
    }
    under_load(&fleet, &[METERED], &format!("tag move {STABLE} --to 9.1.0 --at {} --wait", shop.name))
        .0
        .expect_success();
}
