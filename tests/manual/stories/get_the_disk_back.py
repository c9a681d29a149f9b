"""A small disk fills, and takes pushes again after the page's steps."""

from kit import images, nodes
from kit.world import World, story

PAGE = "docs/how-to/get-the-disk-back.md"


@story(PAGE)
def full_disk(world: World) -> None:
    box = world.machine("box")
    box.run("mount --mkdir -t tmpfs -o size=200m,mode=700 tmpfs /var/lib/portolan")
    # The node's clock is an offset in a file, so that an image can be forty days old.
    box.write("clock", "-40d")
    library = box.run("ls /usr/lib/*/faketime/libfaketimeMT.so.1").strip()
    clock = f"LD_PRELOAD={library} FAKETIME_TIMESTAMP_FILE=clock FAKETIME_NO_CACHE=1 DONT_FAKE_MONOTONIC=1"
    nodes.serve(box, variables=clock)
    old, young = images.push(box, "shop/web:latest"), images.push(box, "shop/web:latest")
    box.run("echo +0 >now && mv now clock")
    box.run("portolan job run confirm-clock --wait")
    # The version before the tag's current one stays for a rollback.
    images.push(box, "shop/web:latest")
    latest = images.push(box, "shop/web:latest")
    images.push(box, "shop/till:1.4", size=12_000_000)
    # Uploads are refused below 64 MiB.
    free = "$(df -B1 --output=avail /var/lib/portolan | tail -1)"
    box.run(f"fallocate -l $(({free} - (60 << 20))) /var/lib/portolan/filler")
    box.eventually("! portolan status")

    box.type("portolan status", code=7).has("refuses uploads")
    box.type("gc --dry-run")
    box.type("project list").has("shop")
    box.type("recycle-bin list")
    box.type("30d --dry-run")
    box.run(f"portolan artifact show shop/web@{old.digest} >/dev/null")
    box.type("--older-than 30d", confirm=True)
    box.run("portolan artifact list shop/web -o json | jq .[].digest").has(young.digest).lacks(old.digest)
    box.type("artifact delete", confirm=True)
    box.type("gc --now", confirm=True)
    box.run(f"(({free} > 70 << 20))")
    box.eventually("portolan status")
    images.push(box, "shop/till:1.5")

    box.write("clock", "+31d")
    nodes.serve(box, world.page.file("untagged_after"), f"{clock} PORTOLAN__GC__EVERY=1s")
    box.run("portolan job run confirm-clock --wait")
    box.eventually(f"! portolan artifact show shop/web@{young.digest}")
    images.pull(box, "shop/web:latest", latest)


@story(PAGE)
def remote_shop(world: World) -> None:
    first = nodes.first_site(world)
    shop = nodes.join(first, world.machine("shop-17"))
    for version in range(3):
        images.push(first, f"shop/till:v{version}", size=2_000_000)
    first.run("portolan replication policy create releases --project shop --to shop-17")
    layers = "$(find /var/lib/portolan/ -type f -size +1900k -size -2100k -not -name '*.redb' | wc -l)"
    first.run("portolan replication policy status releases --project shop --wait")
    shop.eventually(f"(({layers} == 3))")
    first.type("policy edit releases")
    shop.eventually("portolan replication policy show releases --project shop -o json | jq -e '.newest == 2'")
    first.type("job run prune")
    first.type("gc --now --site").has("Freed")
    shop.run(f"(({layers} == 2))")
