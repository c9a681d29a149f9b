"""A site is revoked, from now or from an earlier time; an authority is suspended and ended by the root."""

from kit import images, nodes
from kit.machine import Machine
from kit.world import World, story

PAGE = "docs/how-to/stolen-box.md"


def shop_that_pushed(world: World) -> Machine:
    """Returns the first site, when it has received a push made at shop-7."""
    first = nodes.first_site(world)
    secret = first.run("portolan robot create ci --project library 2>/dev/null").strip()
    shop = nodes.join(first, world.machine("shop-7"))
    shop.eventually("portolan why denied library/app --as 'robot$library+ci' --action push")
    images.push(shop, "library/app:1", credentials=f"robot$library+ci:{secret}")
    first.eventually("portolan artifact show library/app:1")
    return first


@story(PAGE)
def from_now(world: World) -> None:
    first = shop_that_pushed(world)
    first.type("revoke shop-7", confirm=True).has("shop-7 is removed", "robot$library+ci")
    assert nodes.site(first, "shop-7")["standing"] == "ended"
    first.run("portolan artifact show library/app:1")

    nodes.join(first, world.machine("hub"), "--authority")
    first.type_block("mesh suspend")
    assert nodes.site(first, "hub")["standing"] == "suspended"
    first.run("portolan mesh root sign request --yes | portolan mesh root apply -")
    assert nodes.site(first, "hub")["standing"] == "ended"


@story(PAGE)
def from_earlier(world: World) -> None:
    first = shop_that_pushed(world)
    first.type("--since").has("shop-7 is removed")
    first.eventually("portolan artifact show library/app:1; (($? == 3))")
