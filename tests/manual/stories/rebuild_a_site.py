"""A new machine takes the place of a lost site."""

from kit import images, nodes
from kit.world import World, story


@story("docs/how-to/rebuild-a-site.md")
def rebuild(world: World) -> None:
    first = nodes.first_site(world)
    secret = first.run("portolan robot create ci --project library 2>/dev/null").strip()
    shop = nodes.join(first, world.machine("shop-7"))
    shop.eventually("portolan why denied library/app --as 'robot$library+ci' --action push")
    saved = images.push(shop, "library/app:saved", credentials=f"robot$library+ci:{secret}", size=200_000)
    images.push(shop, "library/app:lost", credentials=f"robot$library+ci:{secret}", size=200_000)
    first.eventually("portolan artifact show library/app:lost")
    images.pull(first, "library/app:saved", saved)
    shop.run("systemctl stop portolan")

    token = first.type("mesh replace", confirm=True).pick(nodes.TOKEN)
    new = world.machine("new")
    new.run("export PORTOLAN__STORAGE__DATA=/var/lib/portolan")
    rebuilt = new.type("rebuild portolan-join", code=7, fill={"portolan-join-1.…": token})
    rebuilt.has("whole at this site: 1 image", "library/app:lost@")
    nodes.serve(new)
    new.type("mesh rebuild", code=7).has("library/app:lost@")
    first.run("systemctl stop portolan")
    images.pull(new, "library/app:saved", saved, credentials=None)
