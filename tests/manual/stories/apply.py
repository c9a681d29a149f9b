"""An installation is exported, extended by a file, and checked for drift."""

from kit import nodes
from kit.world import World, story


@story("docs/how-to/apply.md")
def export_and_apply(world: World) -> None:
    box = nodes.serve(world.machine("box"))
    box.type_block("mkdir registry")
    box.write("registry/shop.yaml", world.page.file("auto_scan"))
    box.type("registry --dry-run").has("+ auto_scan: true", "no site matches")
    box.type("--exit-code", code=9)
    box.type("then asks", confirm=True)
    box.type("--exit-code").has("No changes.")
