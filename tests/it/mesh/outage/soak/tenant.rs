//! A careless tenant costs no other project anything.

use super::*;

const MIB: usize = 1 << 20;

/// A pipeline sends more than the small shop has room for: abandoned uploads, blobs without a manifest, and images above its
/// quota. Another project keeps its recycle bin there, and both can still push.
pub(super) fn careless_tenant(fleet: &mut Soak) {
    let (project, tag) = (fleet.name("careless"), fleet.name("v"));
    run(fleet.hq(), &format!("project create {project} --quota 2MiB"));
    fleet.sync();
    let (shop, disk) = (fleet.node(SMALL), fleet.sites[SMALL].disk.as_ref().unwrap().path());
    let (web, name) = (shop.admin(), format!("{project}/build"));
    let deleted = image(shop, "open/bystander", &tag, &[&tag]);
    run(shop, &format!("artifact delete open/bystander@{}", deleted.digest));
    let free = || rustix::fs::statvfs(disk).map(|it| usize::try_from(it.f_bavail * it.f_frsize).unwrap()).unwrap();
    let room = usize::try_from(KEEP_FREE_MIB + 24).unwrap() * MIB;
    std::fs::write(disk.join("other"), vec![1; free().saturating_sub(room)]).unwrap();

    let layer = |seed: String| [seed.into_bytes(), vec![0; MIB]].concat();
    let build = |layers: &[&[u8]]| {
        layers.iter().chain([&&b"{}"[..]]).for_each(|blob| drop(push::blob(&web, &name, blob)));
        push::manifest(&web, &name, "latest", push::image_manifest(b"{}", layers).to_string().as_bytes())
    };
    for round in 0..6 {
        let [first, rest @ ..] = [0, 1, 2, 3, 4].map(|number| layer(format!("{project} {round} {number}")));
        web.send("PATCH", &push::begin(&web, &name), &[], &first).expect(202);
        assert!(build(&rest.each_ref().map(Vec::as_slice)).expect(403).text().contains("quota"));
    }
    web.send("PATCH", &push::begin(&web, &name), &[], &vec![0; 8 * MIB]).expect(403);
    build(&[&layer(project.clone())]).expect(201);
    run(shop, "gc");
    run(shop, &format!("recycle-bin restore open/bystander@{}", deleted.digest));
    assert!(stores(shop, &deleted.layers[0]), "another project's deleted image is gone");
    push::image(&web, "open/bystander", "latest", &tag);

    std::fs::remove_file(disk.join("other")).unwrap();
    run(shop, &format!("artifact delete {name}:latest"));
    run(shop, &format!("artifact delete open/bystander@{}", deleted.digest));
    run(shop, "gc --now");
    fleet.sync();
}
