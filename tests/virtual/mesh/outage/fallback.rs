//! The conditions under which a tag is served at an earlier version, and how that is reported.

use super::*;

const SIGNATURE: &str = "sha256-0000000000000000000000000000000000000000000000000000000000000000.sig";

/// A tag of which the shop has an earlier version, and a step that forbids serving that.
type Exception = (&'static str, &'static str, fn(&Sites, &PushedImage));

const EXCEPTIONS: [Exception; 6] = [
    ("library/signature", SIGNATURE, |_, _| ()),
    ("library/deleted-tag", "latest", |it, _| {
        it.hub.admin().send("DELETE", "/v2/library/deleted-tag/manifests/latest", &[], &[]).expect(202);
    }),
    ("library/deleted-image", "latest", |it, old| {
        image(&it.hub, "library/deleted-image", "latest", &["between"]);
        let path = format!("/v2/library/deleted-image/manifests/{}", old.digest);
        it.hub.admin().send("DELETE", &path, &[], &[]).expect(202);
    }),
    ("library/denied", "latest", |it, old| {
        drop(run(&it.hub, &format!("artifact block {} --reason miner", old.digest)))
    }),
    ("gated/app", "latest", |it, _| drop(run(&it.hub, "project edit gated --set enable_content_trust_cosign=true"))),
    ("strict/app", "latest", |it, _| drop(run(&it.hub, "project edit strict --set tag_fallback=false"))),
];

#[virtual_fleet::test]
fn no_tag_goes_back_past_a_delete_a_denial_a_gate_or_a_void_record() {
    let mut sites = Sites::start();
    for project in ["gated", "strict"] {
        push::project(&sites.hub.admin(), project, true);
    }
    for (name, tag, forbid) in EXCEPTIONS {
        let old = image(&sites.hub, name, tag, &[name]);
        sites.sync();
        wait::until("the pull", SOON, || pull_as(&sites.shop.web(), name, tag, "amd64").ok());
        forbid(&sites, &old);
        image(&sites.hub, name, tag, &[name, "new"]);
    }

    // A stolen site pointed the tag at an image that the shop has.
    let van = TestNode::with(setup(Some(invite(&sites.hub, "van", &["--authority"]))));
    let other = image(&sites.shop, "library/void", "other", &["other"]);
    until_administered(&van);
    wait::until("the push", SOON, || {
        (push::manifest(&van.admin(), "library/void", "latest", &other.manifest).status == 201).then_some(())
    });
    in_step(&van, &sites.shop);
    run(&sites.hub, "mesh revoke van --since 1");
    drop(van);
    image(&sites.hub, "library/void", "latest", &["void"]);

    // The upstream deleted a cached tag.
    image(&sites.hub, "library/withdrawn", "latest", &["withdrawn"]);
    pull(&sites.shop, "cache/library/withdrawn").unwrap();
    sites.hub.admin().send("DELETE", "/v2/library/withdrawn/manifests/latest", &[], &[]).expect(202);
    pull(&sites.shop, "cache/library/withdrawn").unwrap_err();

    sites.cut();
    let all = EXCEPTIONS.map(|(name, tag, _)| (name, tag));
    std::thread::scope(|scope| {
        for (name, tag) in all.into_iter().chain([("library/void", "latest"), ("cache/library/withdrawn", "latest")]) {
            let web = sites.shop.web();
            scope.spawn(move || assert!(pull_as(&web, name, tag, "amd64").is_err(), "{name}"));
        }
    });
    assert_eq!(metric(&sites.shop, "tag_fallbacks_total"), 0);
}

#[virtual_fleet::test]
fn a_stale_tag_is_reported_and_heals_when_the_uplink_returns() {
    let mut sites = Sites::start();
    run(&sites.hub, "project edit cache --set proxy_cache_freshness=ttl=1ms");
    let (names, old) = (["library/app", "cache/library/app"], image(&sites.hub, "library/app", "latest", &["old"]));
    sites.sync();
    names.iter().for_each(|name| assert_eq!(pull(&sites.shop, name), Ok(old.digest.clone())));
    sites.until_complete();
    let new = image(&sites.hub, "library/app", "latest", &["new"]);
    // The cache refreshes the tag in the background, without its layers.
    let why = |shop: &TestNode, name: &str| run(shop, &format!("why pull {name}:latest"));
    wait::until("the refresh", SOON, || {
        sites.shop.web().send("HEAD", "/v2/cache/library/app/manifests/latest", &[], &[]);
        (why(&sites.shop, names[1])["digest"] == new.digest).then_some(())
    });
    sites.cut();

    let shop = &sites.shop;
    for name in names {
        let head = pull_as(&shop.web(), name, "latest", "amd64").unwrap();
        assert_eq!(head.header("Docker-Content-Digest"), old.digest);
        assert!(
            head.header("Warning").starts_with("299 - ") && head.header("Warning").contains(&new.digest),
            "{head:?}"
        );
        let why = why(shop, name);
        assert_eq!((&why["is_whole"], &why["fallback"]), (&json!(false), &json!(old.digest)));
        assert!(why["then"].as_str().unwrap().contains("the tag is stale"), "{why}");
    }
    let status = shop.cli(&["status"]).everything();
    assert!(
        status.contains("2 tags are served at an earlier version") && status.contains("library/app:latest"),
        "{status}"
    );
    assert_eq!((metric(shop, "tag_fallbacks_total"), metric(shop, "stale_tags")), (2, 2));
    assert!(shop.admin().get("/api/v2.0/mesh/problems").expect(200).text().contains("stale_tags"));
    wait::until("the audit entries", SOON, || {
        let log = shop.cli(&["audit", "export"]).stdout();
        (log.matches(&format!("\"fallback\":\"{}\"", old.digest)).count() == 2).then_some(())
    });

    sites.hub.restart();
    wait::until("the newest versions", SOON, || (metric(&sites.shop, "stale_tags") == 0).then_some(()));
    sites.cut();
    names.iter().for_each(|name| assert_eq!(pull(&sites.shop, name), Ok(new.digest.clone())));
}

#[virtual_fleet::test]
fn a_version_is_whole_for_the_platforms_that_pull_at_the_site() {
    let mut sites = Sites::start();
    let (web, platforms) = (sites.shop.web(), ["amd64", "arm64", "s390x"]);
    let names = ["library/mixed", "cache/library/mixed", "library/single", "cache/library/single"];
    // The mesh fetches the new version for the site's other platform. The cache does not, and falls back.
    run(&sites.hub, "project edit cache --set complete_pulls=false");
    let versions = ["1", "2"].map(|seed| {
        let pushed = ["mixed", "single"].map(|name| {
            index(&sites.hub, &format!("library/{name}"), "latest", &format!("{name} {seed}"), &platforms).0
        });
        sites.sync();
        for name in names {
            pull_as(&web, name, "latest", "amd64").unwrap();
            if seed == "1" && name.ends_with("mixed") {
                pull_as(&web, name, "latest", "arm64").unwrap();
            }
        }
        sites.until_complete();
        pushed
    });
    let why = run(&sites.shop, "why pull library/single:latest");
    assert!(why["is_whole"] == true && why["then"].as_str().unwrap().ends_with("complete here: linux/amd64"), "{why}");
    let holders = sites.hub.cli(&["mesh", "image", "library/single:latest"]).everything();
    assert!(holders.contains("complete for linux/amd64"), "{holders}");
    sites.cut();
    for name in names {
        let (architecture, expected) = match name {
            "library/mixed" => ("arm64", &versions[1][0]),
            "cache/library/mixed" => ("arm64", &versions[0][0]),
            _ => ("amd64", &versions[1][1]),
        };
        assert_eq!(
            pull_as(&web, name, "latest", architecture).unwrap().header("Docker-Content-Digest"),
            expected,
            "{name}"
        );
    }
}

#[virtual_fleet::test]
fn an_uplink_that_drops_packets_delays_a_pull_by_seconds() {
    let mut sites = Sites::start();
    let (names, old) = (["library/app", "cache/library/app"], image(&sites.hub, "library/app", "latest", &["old"]));
    sites.sync();
    names.iter().for_each(|name| drop(pull(&sites.shop, name).unwrap()));
    sites.until_complete();
    image(&sites.hub, "library/app", "latest", &["new"]);
    sites.shop.web().get("/v2/cache/library/app/manifests/latest").expect(200);
    sites.sync();
    sites.hub.pause();
    std::thread::scope(|scope| {
        for name in names {
            let (shop, old) = (&sites.shop, &old);
            scope.spawn(move || assert_eq!(pull(shop, name), Ok(old.digest.clone()), "{name}"));
        }
    });
}
