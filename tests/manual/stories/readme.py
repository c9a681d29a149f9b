"""The first node, and the demonstration."""

import re

from kit import images, nodes
from kit.machine import Machine, listens
from kit.pages import REPOSITORY, read_pages
from kit.world import World, story

PAGE = "README.md"
# The program under test is such a build, and stands in for it.
BUILD = "cargo serve"


@story(PAGE)
def first_push(world: World) -> None:
    box = world.machine("box")
    node = box.start(world.page.command(BUILD).replace(BUILD, "portolan serve"))
    password = node.prints(nodes.FIRST_PASSWORD)
    node.prints("not for production")
    image = images.push(box, "library/alpine", credentials=f"admin:{password}")
    images.pull(box, "library/alpine", image, credentials=None)
    images.push(box, "shop/app", credentials=f"admin:{password}")
    box.run("portolan project list --public").has("library").lacks("shop")


@story(PAGE)
def port_taken(world: World) -> None:
    box = world.machine("box")
    box.write("old.yml", "{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000'}}")
    box.service("old", "docker-registry serve old.yml", listens(5000))
    box.type(BUILD, fill={BUILD: "portolan serve"}, code=1).has("already in use")
    box.run("portolan doctor", code=7).has("--listen")
    password = box.start("portolan serve --listen 127.0.0.1:5050").prints(nodes.FIRST_PASSWORD)
    box.run(nodes.login(f"admin:{password}", "http://127.0.0.1:5050"))


def follow(box: Machine) -> None:
    """Follows the page from top to bottom, for the story of the tutorial."""
    page = read_pages()[PAGE]
    box.run(f"mkdir clone scratch && cd clone && ln -s {REPOSITORY}/deploy .")
    node = box.start(page.command(BUILD).replace(BUILD, "portolan serve"))
    # Docker keeps this login, which the node of the tutorial does not know.
    box.run(f"docker login {nodes.LOCAL} -u admin", password=node.prints(nodes.FIRST_PASSWORD))

    demo = box.start(f"TMPDIR=~/scratch {page.command('three-sites/demo')}")
    # One wait for each, so that a slow machine has time for all.
    for progress in ("hub +http", "shop-1 +http", "shop-2 +http", "Step 2", "Step 3", "Step 4", "Pulled"):
        demo.prints(progress)
    assert demo.wait() == 0, demo.output()
    print(demo.output())
    demo.output().has("2 of 2 sites", "deltas saved", "The hub has stopped", "Pulled library/till:v2 from shop-1")
    box.run(f"cd && rmdir scratch && ! {listens(5102)} && ! {listens(5103)}")
    for path in set(re.findall(r"http://[\d.:]+(/\S+)", demo.output())):
        box.run(f"curl -fsS -o /dev/null '{nodes.LOCAL}{path}'")
    node.stop()
