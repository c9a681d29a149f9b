//! Three sites: a user logs in at one shop, and their key and a pod's token work at another that is cut off.

use std::time::Duration;

use serde_json::json;
use tests::mesh::{SOON, invite, said, setup};
use tests::node::TestNode;
use tests::oidc::{Browser, TestProvider};
use tests::wait;

use super::{address, connect, current, logged_in, new_key, open_team, pod_claims, pulls, token, trust_cluster};

/// The most time from a refusal at the authority to its effect at every connected site.
const PROMISED: Duration = Duration::from_secs(5);

#[test]
fn a_key_and_a_service_account_work_at_a_cut_off_site_and_end_everywhere_within_five_seconds() {
    let mut hq = TestNode::with(setup(None));
    open_team(&hq);
    let [mut north, mut south] =
        ["north", "south"].map(|name| TestNode::with(setup(Some(invite(&hq, name, &["--project", "team"])))));
    let mut provider = TestProvider::start(&[&hq, &north, &south].map(address));
    provider.user("u1", "ada", &["devs"]);
    provider.user("u2", "boss", &["root", "devs"]);
    connect(&hq, &provider);
    trust_cluster(&hq, &provider);
    let pod = provider.mint(&pod_claims("till"));
    for shop in [&north, &south] {
        wait::until("the trust at a shop", SOON, || pulls(shop, "workload", &pod).then_some(()));
        wait::until("the group's role at a shop", SOON, || {
            said(shop, &["member", "list", "--project", "team"]).to_string().contains("devs").then_some(())
        });
        wait::until("the provider at a shop", SOON, || said(shop, &["identity", "provider", "list"]).get(0).cloned());
        assert_eq!(said(shop, &["identity", "provider", "show", "corp"])["client_secret"], "");
    }

    // The first log-in is at a shop, which has no client secret and can't write a key by itself.
    let (mut browser, _) = logged_in(&north, &provider, "u1");
    let key = new_key(&mut browser, &north, "laptop");
    wait::until("the key at the other shop", SOON, || pulls(&south, "ada", &key).then_some(()));

    // An administrator logs in only at authorities, also with a key.
    let page = Browser::new(&provider.root(), "u2", "any").log_in(&address(&north), "corp").expect(403).text();
    assert!(page.contains("may not log in at this site"), "{page}");
    let boss = new_key(&mut logged_in(&hq, &provider, "u2").0, &hq, "desk");
    wait::until("that key at a shop", SOON, || {
        north.cli(&["key", "list", "--of", "boss"]).stdout().contains("desk").then_some(())
    });
    assert!(pulls(&hq, "boss", &boss) && !pulls(&north, "boss", &boss));

    // Alone, after a restart, with a provider that accepts connections and never answers.
    hq.stop();
    north.kill9();
    provider.freeze();
    south.await_kept();
    south.kill9();
    for shop in [&mut north, &mut south] {
        shop.setup_mut().environment.clear();
    }
    south.restart();
    let alone = wait::timed(|| assert!(pulls(&south, "ada", &key) && pulls(&south, "workload", &pod)));
    println!("a pull by key and one by token at the cut-off site took {alone:?}");
    provider.thaw();
    hq.restart();
    north.restart();
    for shop in ["north", "south"] {
        wait::until("a link to the shop", SOON, || hq.cli(&["mesh", "ping", shop]).succeeded().then_some(()));
    }
    let (mut browser, _) = logged_in(&south, &provider, "u1");

    let sites = [&hq, &north, &south];
    let ends_everywhere = |login: (&str, &str)| {
        let has_ended = |site: &&TestNode| token(site, login, "team/app").is_none();
        wait::until("the refusal at the authority", SOON, || has_ended(&&hq).then_some(()));
        let took =
            wait::timed(|| wait::until("the end at all sites", SOON, || sites.iter().all(has_ended).then_some(())));
        println!("{} ended at all sites {took:?} after the authority", login.0);
        assert!(took < PROMISED, "{took:?}");
    };
    assert!(sites.iter().all(|site| pulls(site, "ada", &key) && pulls(site, "workload", &pod)));
    provider.disable("u1");
    ends_everywhere(("ada", &key));
    current(&mut browser, &south).expect(401);
    said(&hq, &["identity", "workload", "disable", "cluster"]);
    ends_everywhere(("workload", &pod));
    assert_eq!(said(&hq, &["conflicts", "list"]), json!([]));
}
