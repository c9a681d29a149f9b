//! A node and the version before it in one mesh, whichever was there first; then the older one is replaced in place.

use std::collections::BTreeSet;
use std::env;
use std::path::PathBuf;

use protocol::record::FormatLevel;
use serde_json::{Value, json};
use tests::net::{Network, Shape, present};
use tests::web::Web;
use tests::{push, wait};

use super::{Site, agree};
use crate::mesh::{SOON, said};

/// Each site makes a public project and a label; the other site pushes to the project and makes it private.
fn both_govern(sites: [(&Site, &Web); 2]) {
    for (name, [(maker, _), (editor, pusher)]) in [("one", sites), ("two", [sites[1], sites[0]])] {
        maker.node.cli(&["project", "create", name, "--public"]).expect_success();
        maker.node.cli(&["label", "create", name]).expect_success();
        agree(&[maker, editor]);
        wait::until("the project", SOON, || crate::mesh::has_project(&editor.node, name).then_some(()));
        push::image(pusher, &format!("{name}/app"), "1", name);
        maker.serves(&format!("{name}/app"), "1");
        editor.node.cli(&["project", "edit", name, "--public", "false"]).expect_success();
    }
}

/// Both sites show their administrators the same, and nothing of the private projects to anybody else.
fn show_the_same(sites: [(&Site, &Web); 2]) {
    agree(&sites.map(|(site, _)| site));
    for (site, admin) in sites {
        for path in ["/v2/one/app/manifests/1", "/v2/two/app/manifests/1"] {
            wait::until("a private project", SOON, || (site.node.web().get(path).status == 401).then_some(()));
            admin.get(path).expect(200);
        }
    }
    for (path, fields) in [
        ("projects", &["project_id", "name", "metadata", "update_time"][..]),
        ("labels?scope=g", &["id", "name", "update_time"]),
        ("users", &["user_id", "username", "sysadmin_flag"]),
    ] {
        let [one, other] = sites.map(|(_, admin)| {
            let list = admin.get(&format!("/api/v2.0/{path}")).expect(200).json();
            let pick = |item: &Value| {
                Value::from_iter(fields.iter().map(|field| item.get(field).unwrap().clone())).to_string()
            };
            list.as_array().unwrap().iter().map(pick).collect::<BTreeSet<_>>()
        });
        assert!(one.len() >= 2 && one == other, "{path}: {one:?}, {other:?}");
    }
}

fn has_level(site: &Site, level: u64, held_back_by: &[&str]) {
    wait::until(&format!("level {level} at {}", site.name), SOON, || {
        let status = said(&site.node, &["mesh", "status"]);
        (status["level"] == level && status["level_held_back_by"] == json!(held_back_by)).then_some(())
    });
}

/// Nothing is built here: the binary of the version before is given.
#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn a_node_and_the_version_before_it_are_one_mesh() {
    let previous = PathBuf::from(env::var_os("PORTOLAN_PREVIOUS").expect("PORTOLAN_PREVIOUS names a binary"));
    if !present() {
        return;
    }
    for (seed, older_first) in [(31, true), (32, false)] {
        let network = Network::new(seed);
        let program = |is_older: bool| is_older.then(|| previous.clone());
        let host = || network.host(Shape::delayed(5));
        let first = Site::start(host(), None, program(older_first));
        let token = crate::mesh::invite(&first.node, "second", &["--authority"]);
        let second = Site::start(host(), Some(token), program(!older_first));
        let (one, other) = (first.node.admin(), second.captain());
        push::image(&one, "library/app", "1", "of the first");
        push::image(&other, "library/app", "2", "of the second");
        for site in [&first, &second] {
            site.has_tags("library/app", &["1", "2"]);
            ["1", "2"].iter().for_each(|tag| site.serves("library/app", tag));
        }
        both_govern([(&first, &one), (&second, &other)]);
        show_the_same([(&first, &one), (&second, &other)]);

        let [mut older, newer] = if older_first { [first, second] } else { [second, first] };
        let (before, current) = (
            said(&older.node, &["mesh", "status"])["level"].as_u64().unwrap_or(1).max(1),
            FormatLevel::CURRENT.0.into(),
        );
        if before < current {
            has_level(&newer, before, &[&older.name]);
            let status = newer.node.cli(&["mesh", "status"]).stdout();
            assert!(status.contains(&format!("held back by {}", older.name)), "{status}");
        }
        older.node.stop();
        older.node.setup_mut().program = None;
        older.node.restart();
        push::image(if older_first { &other } else { &one }, "library/app", "3", "after the change");
        older.has_tags("library/app", &["1", "2", "3"]);
        ["1", "2", "3"].iter().for_each(|tag| older.serves("library/app", tag));
        [&older, &newer].iter().for_each(|site| has_level(site, current, &[]));
        let (one, other) = if older_first { (&one, &other) } else { (&other, &one) };
        show_the_same([(&older, one), (&newer, other)]);
    }
}
