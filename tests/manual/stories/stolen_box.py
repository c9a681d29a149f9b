"""A site is revoked, from now or from an earlier time; an authority is suspended and ended by the root."""

from kit import images, nodes
from kit.machine import Machine
from kit.nodes import PASSWORD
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
    first.run("portolan mesh root export portolan-root", password=PASSWORD)
    first.type_block("mesh suspend", password=PASSWORD, confirm=True).has("hub is suspended")
    assert nodes.site(first, "hub")["standing"] == "ended"


@story(PAGE)
def from_earlier(world: World) -> None:
    first = shop_that_pushed(world)
    first.type_block("--dry-run", confirm=True).has("tag library/app:1", "shop-7 is removed")
    first.type("--since 30m", confirm=True)
    first.eventually("portolan artifact show library/app:1; (($? == 3))")


@story(PAGE)
def first_site(world: World) -> None:
    first = nodes.first_site(world)
    hub = nodes.join(first, world.machine("hub"), "--authority")
    name = first.json("portolan mesh status -o json")["site"]
    # This mesh is younger than the page's two hours, so the hub needs a grant from the root.
    first.run("portolan mesh root request authority hub | portolan mesh root sign - --yes > signed")
    hub.write("signed", first.read("signed"))
    hub.run("portolan mesh root apply signed")
    first.run("portolan mesh root export portolan-root", password=PASSWORD)
    hub.write("portolan-root", first.read("portolan-root"))
    hub.type("FIRST-SITE", fill={"FIRST-SITE": name})
    hub.type("root sign", password=PASSWORD, confirm=True)
    hub.type("root apply")
    assert nodes.site(hub, name)["standing"] == "ended"
