"""A second site joins, empty or with images of its own."""

from kit import images, nodes
from kit.machine import Machine
from kit.nodes import ADMIN, PASSWORD, REFUSED, TOKEN
from kit.world import World, story

PAGE = "docs/how-to/first-two-sites.md"


def first_site(world: World) -> tuple[Machine, dict[str, str]]:
    """The first site, and its invitation for the page's placeholder."""
    first = world.machine("first", address="203.0.113.7")
    first.write("first.toml", world.page.file("[mesh]"))
    first.run(f"PORTOLAN_ADMIN_PASSWORD={PASSWORD}")
    first.start(world.page.command("first.toml serve")).prints(nodes.READY)
    first.run("portolan project create shop && portolan project create payroll")
    return first, {"portolan-join-1.…": first.type("mesh invite").pick(TOKEN)}


@story(PAGE)
def two_sites(world: World) -> None:
    first, token = first_site(world)
    image = images.push(first, "library/app:1.2")
    nodes.add_user(first, "ann")
    first.run("portolan member add ann --project shop --role developer")
    second = world.machine("second")
    second.type("mesh join", fill=token).has("shop-2")
    second.start(world.page.command("portolan serve")).prints(nodes.READY)
    second.eventually("portolan artifact show library/app:1.2")
    images.pull(second, "library/app:1.2", image, credentials=None)
    second.run("portolan project list").has("library").lacks("payroll")

    second.run(nodes.login(ADMIN), code=REFUSED)
    first.type("user login-at")
    second.eventually("portolan why denied library/app --as admin --action push")
    second.eventually(nodes.login(ADMIN))
    first.type_block("mesh status").has("2 of 2 sites online", "shop-2")
    first.type_quoted("portolan mesh ping shop-2").has(second.address)
    first.type_quoted("portolan rollout library/app:1.2 --all").has("shop-2")
    second.eventually(nodes.login(f"ann:{PASSWORD}"))
    second.type("--user ann", password=PASSWORD)
    second.eventually("portolan project show shop-two")
    first.run("portolan project list --owner ann").has("shop-two")
    first.run("portolan status").has("4 projects")
    first.type("--site shop-2 status").has("3 projects")
    first.type_quoted("portolan mesh remove shop-2", confirm=True)
    assert nodes.site(first, "shop-2")["standing"] == "ended"


@story(PAGE)
def with_data(world: World) -> None:
    first, token = first_site(world)
    second = world.machine("second")
    alone = second.start(f"PORTOLAN_ADMIN_PASSWORD={PASSWORD} portolan serve")
    alone.prints(nodes.READY)
    image = images.push(second, "library/own:1")
    alone.stop()
    second.type("--with-data", fill=token)
    second.start(world.page.command("portolan serve")).prints(nodes.READY)
    second.type("mesh migration")
    first.eventually("portolan artifact show library/own:1")
    images.pull(first, "library/own:1", image)
    second.eventually("portolan mesh migration | grep 'all data'")
