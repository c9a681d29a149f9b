"""A robot reports images in use."""

from kit import images, nodes
from kit.world import World, story


@story("docs/how-to/images-in-use.md")
def reports(world: World) -> None:
    box = nodes.serve(world.machine("box"))
    box.run("portolan project create shop")
    images.push(box, "shop/till:1.4")
    box.write("reporter.yaml", world.page.file("# reporter.yaml"))
    box.type_block("apply -f reporter.yaml")
    login = "--server http://localhost:5000 --user 'robot$hosts' --password-file secret"
    box.run(f"portolan keep host --image localhost:5000/shop/till:1.4 {login}").has("1 of 1 image in use")
