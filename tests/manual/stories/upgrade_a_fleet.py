"""The commands that steer an upgrade. `tests/long versions` runs a mesh of two versions."""

from kit import nodes
from kit.world import World, story


@story("docs/how-to/upgrade-a-fleet.md")
def waves(world: World) -> None:
    first = nodes.first_site(world)
    for name in ("shop-1", "shop-2"):
        nodes.join(first, world.machine(name))
    version = first.json("portolan version -o json")["version"]
    first.type("mesh label").has("2 of 2 sites")
    first.eventually(f"portolan mesh sites --version '!{version}' | grep 'No site matches'")
    first.type("mesh sites wave").has("shop-1", "shop-2", version)
    first.type("status --site").has("shop-2: ", "Succeeded for 2 of 2 sites")
    first.type("--sort state", fill={"NEW": "9.0.0"}).has("shop-1", "shop-2")
