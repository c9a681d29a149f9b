//! A tag that differs by site, under retention, pruning and a power cut.

use tests::mesh::prune::prune;

use super::*;

pub(super) fn canary(fleet: &mut Soak) {
    actions::release(fleet);
    let (at, tried) = (fleet.pick_site(SHOPS), fleet.live.last().unwrap().clone());
    let site = fleet.sites[at].name.clone();
    actions::release(fleet);
    fleet.settle();
    run(fleet.hq(), &format!("tag move {APP}:stable --to {} --at {site} --wait --timeout 90s", tried.tag));
    // Now only the override keeps its version.
    (0..RETAINED).for_each(|_| actions::release(fleet));
    fleet.settle();
    fleet.expire();
    prune(fleet.node(at));
    assert_eq!(fleet.check_offline(at)["stable"], Ok(tried.digest), "{site} has left its override");
    fleet.sync();
    run(fleet.hq(), &format!("tag rollback {APP}:stable --at {site} --wait --timeout 90s"));
    assert_eq!(fleet.pull(at, "stable").as_ref(), Ok(&fleet.live.last().unwrap().digest));
}

/// A blocked canary ends, a hold outlasts a rollback, and no outage brings the withdrawn version back.
pub(super) fn rollback(fleet: &mut Soak) {
    (0..2).for_each(|_| actions::release(fleet));
    fleet.settle();
    let [good, bad] = fleet.live.last_chunk().cloned().unwrap();
    let at = fleet.pick_site(SHOPS);
    let site = format!("--at {}", fleet.sites[at].name);
    let tag =
        |fleet: &Soak, command: &str| run(fleet.hq(), &format!("tag {command} {APP}:stable --wait --timeout 90s"));
    tag(fleet, &format!("move --to stable --hold {site}"));
    tag(fleet, "rollback");
    assert_eq!(fleet.pull(at, "stable").as_ref(), Ok(&bad.digest));
    tag(fleet, &format!("move --to {} {site}", bad.tag));
    run(fleet.hq(), &format!("artifact block {} --reason crashes", bad.digest));
    fleet.live.last_mut().unwrap().is_blocked = true;
    // An image is as new as its newest tag.
    fleet.live.last_chunk_mut::<2>().unwrap().reverse();
    assert_eq!(fleet.check_offline(at)["stable"], Ok(good.digest));
    // Once the tag moves on, the image has its old place again.
    fleet.live.last_chunk_mut::<2>().unwrap().reverse();
    actions::release(fleet);
}
