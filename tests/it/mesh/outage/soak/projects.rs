//! A shop loses a project and gets it back.

use tests::mesh::site_projects::until_handed_over;

use super::*;

/// The shop is cut off when `seasonal` is taken from it, pushes there, and may lose power.
pub(super) fn changing_projects(fleet: &mut Soak) {
    let (at, tag, crashes) = (fleet.pick_site(SHOPS), fleet.name("v"), fleet.pick(0..2) == 0);
    let (name, projects) = (fleet.sites[at].name.clone(), run(fleet.hq(), "project list"));
    let others = projects.as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap());
    let others = Vec::from_iter(others.filter(|it| *it != "seasonal")).join(",");
    if !has_project(fleet.hq(), "seasonal") {
        run(fleet.hq(), "project create seasonal --public");
    }
    fleet.sync();
    fleet.sites[at].host.link().cut();
    run(fleet.hq(), &format!("mesh edit {name} --set-projects {others}"));
    let own = image(fleet.node(at), "seasonal/app", &tag, &[&tag]);
    fleet.sites[at].host.link().heal();
    let pull = |node: &TestNode| pull_as(&node.web(), "seasonal/app", &tag, "amd64");
    wait::until("a refusal", SOON, || pull(fleet.node(at)).err());
    if crashes {
        fleet.sites[at].crash();
    }
    let (hq, shop) = (fleet.hq(), fleet.node(at));
    until_handed_over(hq, &name, shop);
    assert!(pull(shop).is_err() && !stores(shop, &own.layers[0]), "{name} keeps a project that it lost");
    assert!(fleet.has_copy(&own.layers[0]), "an image has gone with its project");
    run(hq, &format!("mesh edit {name} --set-projects *"));
    wait::until("the project to return", SOON, || pull(shop).ok());
    run(hq, &format!("artifact delete seasonal/app@{}", own.digest));
    fleet.sync();
}
