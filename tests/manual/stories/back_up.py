"""A running node is backed up, and restored on another machine."""

import shutil

from kit import images, nodes
from kit.world import World, story

PAGE = "docs/how-to/back-up.md"


@story(PAGE)
def to_another_machine(world: World) -> None:
    old, new = nodes.serve(world.machine("old")), world.machine("new")
    image = images.push(old, "shop/till:1.4")
    old.type_block("portolan backup node.backup")
    new.path("node.backup").write_bytes(old.path("node.backup").read_bytes())
    new.type("--data restored")
    new.start(world.page.quoted("portolan serve --data restored")).prints(nodes.READY)
    images.pull(new, "shop/till:1.4", image)


@story(PAGE)
def incrementally(world: World) -> None:
    old, new = nodes.serve(world.machine("old"), world.page.file("[backup]")), world.machine("new")
    image = images.push(old, "shop/till:1.4")
    old.type_block("--keep 7").has("number 1").has("Every byte matches")
    old.type_block("job run backup")
    old.run("portolan restore /var/backups/portolan --check")
    shutil.copytree(old.path("backups"), new.path("backups"))
    new.type_quoted("portolan restore backups/ --data restored")
    new.start(world.page.quoted("portolan serve --data restored")).prints(nodes.READY)
    images.pull(new, "shop/till:1.4", image)
