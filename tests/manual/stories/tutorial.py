"""After the README, on the same machine: two sites, a policy, and a pull after the first site has stopped."""

from kit import daemons, images, nodes
from kit.world import World, story
from stories import readme


@story("docs/tutorial.md")
def pull_while_cut_off(world: World) -> None:
    box = world.machine("box")
    daemons.docker(box)
    readme.follow(box)

    # Larger than the blobs that come with a manifest.
    image = images.load(box, "docker", "alpine:latest", size=200_000)
    first = box.start(world.page.command("portolan serve"))
    password = first.prints(nodes.FIRST_PASSWORD)
    box.type_block("docker login", password=password).has("Login Succeeded", "Pushed")

    box.start(world.page.command("serve --data store")).prints(nodes.READY)
    box.type("mesh invite")
    box.type("portolan join").has("store serves")
    nodes.linked(box, "store")
    box.eventually("curl -fsS 127.0.0.1:5010/v2/library/alpine/tags/list | grep latest")
    box.shows("mesh sites", repeat=True)
    box.shows("rollout", repeat=True)

    box.type("create stores")
    box.shows("status stores", repeat=True)
    first.stop()
    box.type("docker rmi").has("Deleted")
    box.type("docker pull 127.0.0.1:5010").has("Pull complete")
    box.run("docker image inspect $(docker images -q)").has(image.diff_id)
    box.shows("status --data store", repeat=True)
