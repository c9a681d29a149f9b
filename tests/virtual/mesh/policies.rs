//! Replication policies as administrators see them: refusals, files, history, plans and explanations. Nothing here waits
//! for an image to move.

use serde_json::json;
use tests::image::digest_of;
use tests::web::Web;

use super::*;

const APP: &str = "library/app";

/// A schedule that does not start during a test.
const NEVER: &str = "--schedule|0 0 29 2 *";

/// Arguments that are separated by `|`.
fn words(line: &str) -> Vec<&str> {
    line.split('|').collect()
}

fn ask(node: &TestNode, line: &str) -> Value {
    said(node, &words(line))
}

fn refused(node: &TestNode, line: &str, because: &str) {
    let outcome = node.cli(&words(line));
    assert!(!outcome.succeeded() && outcome.everything().contains(because), "{line}: {outcome:?}");
}

fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}

fn layer(seed: &str) -> Vec<u8> {
    seed.bytes().cycle().take(100_000).collect()
}

/// Pushes an image of the layer `base` and a layer of its own, under a tag or by digest. Returns its manifest, and its
/// bytes without `base`.
fn push_image(web: &Web, tag: Option<&str>, seed: &str, change: impl Fn(&mut Value)) -> (Vec<u8>, u64) {
    let (config, base, own) = (json!({ "seed": seed }).to_string().into_bytes(), layer("base"), layer(seed));
    for blob in [&config, &base, &own] {
        push::blob(web, APP, blob);
    }
    let mut manifest = push::image_manifest(&config, &[&base, &own]);
    change(&mut manifest);
    let manifest = manifest.to_string().into_bytes();
    push::manifest(web, APP, tag.unwrap_or(&digest_of(&manifest)), &manifest).expect(201);
    let bytes = manifest.len() + config.len() + own.len();
    (manifest, bytes as u64)
}

const BASE: u64 = 100_000;

#[virtual_fleet::test]
fn a_policy_is_checked_applied_and_rolled_back_by_system_administrators() {
    let node = TestNode::plain();
    ask(&node, "project|create|vault");
    ask(&node, "upstream|create|far|--url|http://127.0.0.1:9");
    ask(&node, "project|create|cache|--upstream|far");
    for (flags, because) in [
        ("--versions|newest", "must be a range"),
        ("--to|hq,shop", "repeat the flag"),
        ("--to|region==eu", "names or labels"),
        ("--platform|linux/x86_64", "linux/amd64"),
        ("--tag|v[0-9", "is not closed"),
        ("--repository|app:v1", "without project and tag"),
        ("--rate|5", "add a unit"),
        ("--pushed-within|14", "such as 14d"),
        ("--priority|1001", "from 0 to 1000"),
        ("--min-copies|2|--mode|on-pull", "use two policies"),
        ("--min-copies|2|--pulled-within|1d", "use two policies"),
        ("--mode|scheduled", "needs a schedule"),
        ("--mode|eager|--schedule|0 2 * * *", "needs the mode scheduled"),
        ("--window|nights", "nights"),
        ("--time-zone|Mars/Olympus", "Mars/Olympus"),
        ("--in-project|vault", "portolan replication policy create --project vault"),
        ("--in-project|cache", "create it in the project"),
    ] {
        refused(&node, &format!("replication|policy|create|bad|{flags}"), because);
    }
    refused(&node, "replication|policy|create|bad|--rate|5|--dry-run", "add a unit");
    refused(&node, "replication|policy|create|bad|--project|cache", "without wildcards");
    refused(&node, "replication|policy|create|bad|--project|vault|--in-project|library", "only for mesh-wide");

    let file = node.data().join("../policies.yaml").display().to_string();
    let text = "projects:\n  - name: vault\n    policies:\n      - { name: keep, tags: ['v*'], rate: 20Mbit/s, \
                except_tags: ['*-{a,b}[12]'], monthly_bytes: 1.5GB, pushed_within: 48h, mode: On-Pull }\n";
    std::fs::write(&file, text).unwrap();
    said(&node, &["apply", "-f", &file, "--yes"]);
    let again = said(&node, &["apply", "-f", &file, "--dry-run"]);
    assert!(again["plan"].as_array().unwrap().iter().all(|step| step["act"] == "leave"), "{again}");
    let of_vault = |line: &str| ask(&node, &format!("replication|policy|{line}|--project|vault"));
    let first = of_vault("show|keep");
    assert_eq!(first["moves"], "on-pull; 2500kB/s; 1500MB a month");

    // The project's administrator reads it, and changes nothing.
    let password = ask(&node, "user|create|owner|--generate")["password"].as_str().unwrap().to_owned();
    ask(&node, "member|add|owner|--project|vault|--role|projectAdmin");
    let (owner, path) = (node.web().signed_in("owner", &password), format!("/api/v2.0/mesh/policies/{}", first["id"]));
    owner.get(&path).expect(200);
    let new = json!({ "name": "mine", "scope": "p", "project_id": first["project_id"] });
    assert!(owner.post_json("/api/v2.0/mesh/policies", &new).expect(403).text().contains("system administrator"));
    owner.send("PUT", &path, &[("Content-Type", "application/json")], br#"{"prune":true}"#).expect(403);
    owner.send("DELETE", &path, &[], b"").expect(403);

    of_vault("edit|keep|--tag||--newest|2|--dry-run");
    of_vault("edit|keep|--tag||--newest|3");
    let history = of_vault("history|keep");
    assert_eq!(column(&history, "action"), json!(["changed", "created"]), "a dry run is no version");
    let changes =
        json!([{ "field": "newest", "before": "", "after": "3" }, { "field": "tags", "before": "v*", "after": "" }]);
    assert_eq!(history[0]["changes"], changes);
    of_vault("rollback|keep");
    assert_eq!(of_vault("show|keep")["selects"], first["selects"]);
    of_vault("delete|keep|--yes");
    refused(&node, "replication|policy|rollback|keep|--project|vault|4", "is a deletion");
    of_vault("rollback|keep|2");
    assert_eq!(of_vault("show|keep")["newest"], 3);
    let history = of_vault("history|keep");
    assert_eq!(column(&history, "action"), json!(["created", "deleted", "changed", "changed", "created"]));
    assert_eq!(column(&history, "current"), json!([true, false, false, false, false]));

    // It goes with its project and returns with it. Another project of that name has nothing of it.
    ask(&node, "project|delete|vault|--yes");
    assert_eq!(ask(&node, "replication|policy|run|--dry-run")["policies"], json!([]));
    ask(&node, "project|restore|vault");
    assert_eq!(ask(&node, "replication|policy|run|--dry-run")["policies"], json!(["keep"]));
    ask(&node, "project|delete|vault|--yes");
    ask(&node, "project|create|vault");
    assert_eq!(of_vault("list"), json!([]));
    refused(&node, "replication|policy|history|keep|--project|vault", "policy");
}

#[virtual_fleet::test]
fn a_dry_run_counts_whole_images_and_shared_layers_once() {
    let node = TestNode::plain();
    let web = node.admin();
    let (one, one_bytes) = push_image(&web, Some("v1.0.0"), "one", |_| {});
    let (_, untagged_bytes) = push_image(&web, None, "untagged", |_| {});
    let (_, chart_bytes) =
        push_image(&web, Some("chart"), "chart", |it| it["artifactType"] = json!("application/x.helm"));
    let [(amd, amd_bytes), (arm, arm_bytes)] = ["amd", "arm"].map(|seed| push_image(&web, None, seed, |_| {}));
    let mut index = push::index(&[&amd, &arm]);
    for (at, architecture) in ["amd64", "arm64"].into_iter().enumerate() {
        index["manifests"][at]["platform"] = json!({ "os": "linux", "architecture": architecture });
    }
    let index = index.to_string().into_bytes();
    push::manifest(&web, APP, "v2.0.0", &index).expect(201);
    let (_, sbom_bytes) = push_image(&web, None, "sbom", |it| it["subject"] = push::descriptor(push::MANIFEST, &amd));
    let signature = format!("{}.sig", digest_of(&one).replace(':', "-"));
    let (_, signature_bytes) = push_image(&web, Some(&signature), "signature", |_| {});
    ask(&node, "label|create|stable");
    let label = json!({ "id": ask(&node, "label|show|stable")["id"] });
    web.post_json("/api/v2.0/projects/library/repositories/app/artifacts/v1.0.0/labels", &label).expect(200);

    let first = one_bytes + signature_bytes;
    let only_arm = index.len() as u64 + arm_bytes;
    let second = only_arm + amd_bytes + sbom_bytes;
    for (flags, images, bytes) in [
        ("--repository|**", 3, first + second + chart_bytes),
        ("--untagged", 4, first + second + chart_bytes + untagged_bytes),
        ("--versions|<2", 1, first),
        ("--label|stable", 1, first),
        ("--tag|v*|--newest|1", 1, second),
        // With the manifest and the configuration of the other platform.
        ("--tag|v2*|--platform|linux/arm64", 1, only_arm + amd_bytes - layer("amd").len() as u64),
        ("--media-type|**helm", 1, chart_bytes),
    ] {
        let plan = ask(&node, &format!("replication|policy|create|try|--dry-run|{flags}"));
        assert_eq!([&plan["images"], &plan["bytes"], &plan["missing_bytes"]], [images, bytes + BASE, 0], "{flags}");
        assert_eq!(plan["warnings"], json!([]), "{flags}");
    }
    let pruning = ask(&node, "replication|policy|create|try|--dry-run|--tag|v*|--prune-copies");
    let site = &pruning["sites"][0];
    assert_eq!([&site["pruned_images"], &site["pruned_bytes"]], [2, 200_000], "{pruning}");
    assert_eq!(ask(&node, "replication|policy|list"), json!([]));

    ask(&node, "replication|policy|create|latest|--tag|v*|--newest|1");
    let why = |image: &str| ask(&node, &format!("why|stored|{APP}{image}"));
    assert_eq!(why(":v1.0.0")["sites"][0]["reasons"][0]["reason"], "the image is not among the newest 1");
    assert_eq!(why(&format!(":{signature}"))["digest"], digest_of(&one));
    let child = why(&format!("@{}", digest_of(&arm)));
    assert_eq!((&child["tags"], &child["sites"][0]["wanted"]), (&json!(["v2.0.0"]), &json!(true)));
}

#[virtual_fleet::test]
fn every_site_plans_and_explains_alike_also_without_the_manifests() {
    let hq = TestNode::with(setup(None));
    let join = |name: &str, region: &str| {
        let mut joining = setup(Some(invite(&hq, name, &["--label", &format!("region={region}")])));
        joining.config.push_str("manifests = \"used\"\n");
        TestNode::with(joining)
    };
    let mut north = [join("north-1", "north"), join("north-2", "north")];
    for node in north.iter().chain([&hq]) {
        knows_three(node);
        wait::until("level 2", SOON, || (ask(node, "mesh|status")["level"] != 1).then_some(()));
    }
    let images = ["v1", "v2", "v3"].map(|tag| push_image(&hq.admin(), Some(tag), tag, |_| {}));
    let all = BASE + images.iter().map(|(_, bytes)| bytes).sum::<u64>();
    for node in &north {
        wait::until("the tags", SOON, || (tags(node, APP).len() == 3).then_some(()));
    }
    ask(&north[0], "prefetch|library/app:v1");

    let dry_run = format!("replication|policy|create|north|--to|region=north|{NEVER}|--dry-run");
    let plan = ask(&hq, &dry_run);
    assert_eq!(column(&plan["sites"], "bytes"), json!([all, all]));
    assert_eq!(column(&plan["sites"], "missing_images"), json!([2, 3]));
    assert_eq!(column(&plan["sites"], "missing_bytes"), json!([all - BASE - images[0].1, all]));
    assert_eq!(ask(&north[1], &dry_run)["sites"], plan["sites"], "from records alone");

    let doubtful = "--to|region=north|--to|depot|--min-copies|3|--allowed-region|north|--allowed-region|nroth";
    let warnings =
        ask(&hq, &format!("replication|policy|create|odd|--dry-run|--monthly-bytes|100kB|{doubtful}"))["warnings"]
            .to_string();
    for expected in
        ["no site matches \\\"depot", "region=nroth", "region north is 2", "were pushed there", "its budget"]
    {
        assert!(warnings.contains(expected), "{expected}: {warnings}");
    }

    ask(&hq, &format!("replication|policy|create|one|--to|region=north|--min-copies|1|{NEVER}"));
    let job = json!({ "job": ask(&hq, "job|run|plan|--wait")["id"] }).to_string();
    let planned = hq.admin().send(
        "POST",
        "/api/v2.0/mesh/placement/plan",
        &[("Content-Type", "application/json")],
        job.as_bytes(),
    );
    assert_eq!(planned.json(), ask(&hq, "replication|policy|run|--dry-run"));
    let why = |node: &TestNode| ask(node, "why|stored|library/app:v2")["sites"].clone();
    let explained = why(&hq);
    let ranks: Vec<_> = (0..2).map(|at| explained[at]["reasons"][0]["rank"].as_u64().unwrap()).collect();
    assert_eq!(column(&explained, "wanted"), json!([ranks[0] == 1, ranks[1] == 1, false]));
    assert_eq!((ranks[0] + ranks[1], column(&explained, "held")), (3, json!(["partly", "lacks", "whole"])));
    for node in &north {
        wait::until("the same explanation", SOON, || (why(node) == explained).then_some(()));
    }

    let matrix = |after: &str| {
        hq.admin().get(&format!("/api/v2.0/mesh/placement/matrix?limit=2&after={after}")).expect(200).json()
    };
    let page = matrix("");
    assert_eq!(column(&page["images"], "tags"), json!([["v3"], ["v2"]]));
    assert_eq!(column(&page["images"][1]["cells"], "held"), column(&explained, "held"));
    assert_eq!(page["images"][1]["cells"][usize::from(ranks[1] == 1)]["wanted_by"], json!(["one"]));
    let last = matrix(page["next"].as_str().unwrap());
    assert_eq!((column(&last["images"], "tags"), &last["next"]), (json!([["v1"]]), &Value::Null));

    // The second site in rank replaces one that stays offline.
    ask(&hq, "settings|set|replication_grace_seconds=1");
    north[usize::from(ranks[1] == 1)].stop();
    let second = usize::from(ranks[1] == 2);
    let at_second = format!("why|stored|library/app:v2|--at|north-{}", second + 1);
    wait::until("a stand-in", SOON, || {
        ask(&north[second], &at_second)["sites"][0]["reasons"]
            .to_string()
            .contains("in place of an absent")
            .then_some(())
    });
}

#[virtual_fleet::test]
fn holders_and_the_matrix_do_not_ask_a_site_that_has_reported_the_image() {
    let hub = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    for node in [&hub, &shop] {
        wait::until("level 2", SOON, || (ask(node, "mesh|status")["level"] != 1).then_some(()));
    }
    push_image(&hub.admin(), Some("v1"), "1", |_| {});
    ask(&hub, "replication|policy|create|releases|--to|shop");
    let get = |route: &str| hub.admin().get(&format!("/api/v2.0/mesh/{route}")).expect(200).json();
    wait::until("the report", SOON, || get("site-list?site=shop")["sites"][0]["report"].is_object().then_some(()));
    wait::until("the image", SOON, || (get("rollouts")["rollouts"][0]["stored"] == 1).then_some(()));
    // A paused site answers no request.
    shop.pause();
    assert_eq!(get("placement/matrix?site=shop")["images"][0]["cells"][0]["held"], "whole");
    let holders = ask(&hub, "mesh|image|library/app:v1");
    assert!(holders["complete"].as_array().unwrap().contains(&json!("shop")), "{holders}");
    shop.resume();
}

#[virtual_fleet::test]
fn the_first_site_gets_a_region_by_the_root_key() {
    let mut hq = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&hq, "shop", &["--authority"]))));
    let name = ask(&hq, "mesh|status")["site"].as_str().unwrap().to_owned();
    let until_in = |region: &str| {
        wait::until(region, SOON, || (site(&shop, &name)?["labels"]["region"] == region).then_some(()));
    };
    ask(&hq, &format!("mesh|label|{name}|region=eu"));
    until_in("eu");
    refused(&shop, &format!("mesh|label|{name}|region=us"), "root request renew");

    let path = |file: &str| hq.data().join("..").join(file).display().to_string();
    let [key, phrase, request, signed] = ["root.key", "phrase", "request", "signed"].map(path);
    std::fs::write(&phrase, "a long enough passphrase").unwrap();
    ask(&hq, &format!("mesh|root|export|{key}|--passphrase-file|{phrase}"));
    refused(&hq, &format!("mesh|label|{name}|region=us"), "root request renew");
    let run = |line: String| hq.cli(&words(&line)).expect_success();
    let asked = run(format!("mesh|root|request|renew|{name}|--label|region=us"));
    std::fs::write(&request, asked.stdout()).unwrap();
    let signing = run(format!("mesh|root|sign|{request}|--key|{key}|--passphrase-file|{phrase}|--yes"));
    std::fs::write(&signed, signing.stdout()).unwrap();
    assert!(run(format!("mesh|root|apply|{signed}")).stdout().contains("labelled region=us"));
    until_in("us");

    // The sites that it admitted under its earlier grants stay in.
    hq.stop();
    hq.restart();
    ask(&hq, "mesh|label|shop|region=us");
    push::image(&hq.admin(), APP, "1", "after");
    wait::until("the tag", SOON, || (tags(&shop, APP) == ["1"]).then_some(()));
}

#[virtual_fleet::test]
fn a_large_repository_is_compared_by_its_changes_with_the_same_result() {
    let mut hub = setup(None);
    hub.set("PORTOLAN__LOG__FILTER", "info,node_placement=debug");
    let hub = TestNode::with(hub);
    let web = hub.admin();
    let first: Value = serde_json::from_slice(&push_image(&web, Some("v0"), "0", |_| {}).0).unwrap();
    let push = |tag: &str, number: usize| {
        let mut manifest = first.clone();
        manifest["annotations"] = json!({ "number": number.to_string() });
        let manifest = manifest.to_string().into_bytes();
        push::manifest(&web, APP, if tag.is_empty() { digest_of(&manifest) } else { tag.into() }.as_str(), &manifest)
            .expect(201);
        manifest
    };
    (1..140).for_each(|number| drop(push(&format!("v{number}"), number)));
    let mut shop = setup(Some(invite(&hub, "shop", &[])));
    shop.set("PORTOLAN__LOG__FILTER", "info,node_placement=debug");
    let mut shop = TestNode::with(shop);
    ask(&hub, "replication|policy|create|releases|--tag|v*|--newest|2|--to|shop");
    let delete = |tag: &str| drop(ask(&hub, &format!("artifact|delete|{APP}:{tag}|--yes")));
    let index = || {
        let index = push::index(&[&push("", 150), &push("", 151)]).to_string();
        push::manifest(&web, APP, "v150", index.as_bytes()).expect(201);
    };
    let sign = || {
        let signature = format!("{}.sig", digest_of(&push("v141", 141)).replace(':', "-"));
        push(&signature, 143);
    };
    // Each change, the tags that are wanted then, and whether the hub has to read the whole repository.
    let changes: [(&dyn Fn(), &str, bool); 9] = [
        (&|| {}, "v138 v139", false),
        (&|| drop([push("v140", 140), push("latest", 140)]), "v139 v140", false),
        (&|| drop([push("v141", 141), push("latest", 141), push("test", 142)]), "v140 v141", false),
        (&sign, "v140 v141", false),
        (&index, "v141 v150", false),
        (&|| drop(push("prod", 3)), "v150 v3", true),
        (&|| drop(push("prod", 4)), "v150 v4", true),
        (&|| ["v4", "v150", "v141"].into_iter().for_each(delete), "v139 v140", true),
        (&|| delete("v20"), "v139 v140", true),
    ];
    for (change, wanted, reads_all) in changes {
        let before = hub.log().matches("the whole repository").count();
        change();
        // The shop compares all after its start, and the hub takes its answer only if their fingerprints agree.
        shop.stop();
        shop.restart();
        let status = ask(&hub, "replication|policy|status|releases|--wait|--timeout|90s");
        assert_eq!(status["policies"][0]["sites"][0]["wanted"], 2, "{status}");
        let rollouts = web.get("/api/v2.0/mesh/rollouts").json();
        let sent = column(&rollouts["rollouts"], "digest").to_string();
        for tag in wanted.split(' ') {
            assert!(
                sent.contains(web.get(&format!("/v2/{APP}/manifests/{tag}")).header("docker-content-digest")),
                "{tag}: {rollouts}"
            );
        }
        assert_eq!(hub.log().matches("the whole repository").count() > before, reads_all, "{wanted}");
    }
    // The shop knows most manifests only by their records.
    let before = shop.log().matches("the whole repository").count();
    for number in 160..163 {
        push(&format!("v{number}"), number);
        ask(&hub, "replication|policy|status|releases|--wait|--timeout|90s");
    }
    assert_eq!(shop.log().matches("the whole repository").count(), before);
}
