"""The state of a mesh with an offline shop, at a terminal. The console's own tests are in node/ui."""

from kit import nodes
from kit.world import World, story


@story("docs/how-to/console.md")
def status(world: World) -> None:
    first = nodes.first_site(world)
    first.run("portolan mesh rename hq")
    shops = [nodes.join(first, world.machine(name)) for name in ("shop-1", "shop-2")]
    shops[1].run("systemctl stop portolan")
    first.shows("portolan status", repeat=True)
