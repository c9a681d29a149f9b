"""Old builds are deleted, also without a ship that is away, and releases can't be overwritten."""

from kit import images, nodes
from kit.world import World, story

TAGS = "portolan retention run --dry-run --project shop"


@story("docs/how-to/retention.md")
def retention(world: World) -> None:
    first = nodes.first_site(world)
    first.run("portolan project create shop --public")
    release = images.push(first, "shop/till:1.0.0")
    for number in (1, 2, 3):
        images.push(first, f"shop/till:build-{number}")
    first.type("create builds")
    first.type("retention create releases")
    first.type("retention run --dry-run").has("no rule keeps it").has("rule releases").has("would delete 1 of 4")
    first.type("retention run --project", confirm=True).has("deleted 1 of 4")
    first.type("retention log").has("deleted build-1")
    first.run(TAGS).lacks("build-1")
    first.type("retention schedule")
    first.type("retention runs").has("success")

    first.type("robot create updater")

    ship = nodes.join(first, world.machine("ship"), "--label tier=ship")
    first.eventually("portolan mesh status -o json | grep '\"level\": *[2-9]'")
    ship.run("systemctl stop portolan")
    images.push(first, "shop/till:build-4")
    first.run(TAGS).has("may be in use at ship").has("would delete 0 of 4")
    first.type("retention_without_sites")
    first.run(TAGS).has("would delete 1 of 4")

    first.type("immutable create")
    first.run("portolan artifact delete shop/till:1.0.0 --yes", code=1).has("immutable by the rule releases")
    images.pull(first, "shop/till:1.0.0", release)
    first.type_block("immutable enable")

    first.write("retention.yaml", world.page.file("retention_schedule: weekly"))
    first.type("apply -f", confirm=True)
    assert first.json("portolan retention show builds --project shop -o json")["newest"] == 5
