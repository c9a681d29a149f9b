"""A site without a line follows by bundles."""

from kit import images, nodes
from kit.machine import Machine
from kit.world import World, story


def carry(name: str, source: Machine, target: Machine) -> None:
    source.run(f"mv /media/{name} {source.folder}/{name}")
    target.run(f"cp {source.folder}/{name} /media/{name}")


@story("docs/how-to/bundles.md")
def there_and_back(world: World) -> None:
    first = nodes.first_site(world)
    ship = nodes.join(first, world.machine("ship"), "--authority")
    ship.eventually(nodes.login(nodes.ADMIN))
    first.eventually("portolan mesh status -o json | grep '\"level\": *[2-9]'")
    # On their loopback addresses the sites no longer reach each other.
    for machine, port in ((first, 7431), (ship, 7432)):
        nodes.serve(machine, f'[mesh]\nlisten = "127.0.0.1:{port}"\n')
    till = images.push(first, "shop/till:1.4")

    first.type("replication policy")
    first.type("--dry-run").has("1 image", "Nothing was written")
    first.type("export /media/ship-1.tar").has("not encrypted")
    carry("ship-1.tar", first, ship)
    ship.run("portolan project show shop", code=3)
    ship.type("bundle show").has("for ship", "intact")
    ship.type("bundle import").has("1 manifest and 2 blobs")
    images.pull(ship, "shop/till:1.4", till)

    log = images.push(ship, "shop/log:1")
    name = first.json("portolan mesh status -o json")["site"]
    ship.type("back-1.tar", fill={"FIRST-SITE": name}).has("1 image")
    carry("back-1.tar", ship, first)
    first.run("cat /media/back-1.tar | portolan bundle import -")
    images.pull(first, "shop/log:1", log)
    first.run("portolan bundle export - --since ship | portolan bundle show -").has("0 images")

    first.type("--full").has("2 images")
    first.type("skopeo copy")
    first.run("cat /media/till/manifest.json").has(till.id)
