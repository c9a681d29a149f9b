"""Old builds are deleted, also without a ship that is away, and releases can't be overwritten."""

from kit import images, nodes
from kit.world import World, story

TAGS = "portolan project retention shop dry-run"


@story("docs/how-to/retention.md")
def retention(world: World) -> None:
    first = nodes.first_site(world)
    first.run("portolan project create shop --public")
    release = images.push(first, "shop/till:1.0.0")
    for number in (1, 2, 3):
        images.push(first, f"shop/till:build-{number}")
    first.type("create builds")
    first.type("create releases --repository")
    first.type("shop dry-run").has("no rule keeps it").has("rule releases").has("would delete 1 of 4")
    first.type("shop run", confirm=True).has("deleted 1 of 4")
    first.type("shop log").has("deleted build-1")
    first.run(TAGS).lacks("build-1")
    first.type("retention_schedule=daily")
    first.type("shop runs").has("success")

    first.type("robot create updater")

    ship = nodes.join(first, world.machine("ship"), "--label tier=ship")
    first.eventually("portolan mesh status -o json | grep '\"level\": *2'")
    ship.run("systemctl stop portolan")
    images.push(first, "shop/till:build-4")
    first.run(TAGS).has("may be in use at ship").has("would delete 0 of 4")
    first.type("retention_without_sites")
    first.run(TAGS).has("would delete 1 of 4")

    first.type("immutable shop create")
    first.run("portolan artifact delete shop/till:1.0.0 --yes", code=1).has("immutable by the rule releases")
    images.pull(first, "shop/till:1.0.0", release)
    first.type_block("--disabled=false")

    first.write("retention.yaml", world.page.file("retention_schedule: weekly"))
    first.type("apply -f", confirm=True)
    assert first.json("portolan project retention shop show builds -o json")["newest"] == 5
