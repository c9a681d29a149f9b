"""Two sites behind one uplink share a layer, and a metered site is labelled."""

from kit import images, nodes
from kit.process import until
from kit.world import World, story


@story("docs/how-to/slow-links.md")
def labels(world: World) -> None:
    first = nodes.first_site(world)
    image = images.push(first, "library/till:v1", size=300_000)
    tills = [nodes.join(first, world.machine(name)) for name in ("till-1", "till-2")]
    nodes.join(first, world.machine("ship-7"))
    first.type_block("uplink=pier-4")
    first.type("label ship-7")
    for till in tills:
        for name in ("till-1", "till-2"):
            until(f"the label of {name}", lambda: nodes.site(till, name)["labels"].get("uplink"))  # noqa: B023
        till.eventually("test $(portolan mesh sites | grep -c 'till-.*online') -ge 1")
    for till in tills:
        images.pull(till, "library/till:v1", image, credentials=None)
    said = [till.run("portolan why pull library/till:v1") for till in tills]
    assert "till-2" in said[0] or "till-1" in said[1], said
