"""A maintainer deletes an image; the page finds him."""

from kit import images, nodes
from kit.nodes import PASSWORD
from kit.world import World, story

PAGE = "docs/how-to/undo-a-delete.md"


@story(PAGE)
def find_and_restore(world: World) -> None:
    first = nodes.first_site(world)
    image = images.push(first, "shop/till:1.4")
    images.push(first, "shop/scale:2")
    nodes.add_user(first, "bob")
    first.run("portolan member add bob --project shop --role maintainer")
    shop = nodes.join(first, world.machine("shop-2"), "--may-delete")
    shop.eventually("portolan artifact show shop/scale:2")
    shop.run("portolan artifact delete shop/scale:2 --yes")
    delete = "portolan --user bob artifact delete shop/till:1.4 --yes"
    first.run(delete, password=PASSWORD)
    first.run("portolan artifact show shop/till:1.4", code=3)
    for machine in (first, shop):
        machine.eventually("portolan audit list --operation delete | grep shop/")

    first.type("tag history").has("bob", "deleted")
    shop.eventually("portolan tag history shop/till:1.4 | grep bob")
    first.type("--project shop").has("bob", "shop/till", "shop/scale", "shop-2")
    first.type("--by bob").has("shop/till")
    first.type("--site shop-2").has("shop/scale")
    first.run("portolan recycle-bin restore shop/till:1.4")
    images.pull(first, "shop/till:1.4", image)
    first.type("member edit")
    first.run(delete, password=PASSWORD, code=4)
