"""A node with data moves its blobs into a bucket, sends its clients there, and takes the blobs back."""

from kit import images, nodes
from kit.pages import REPOSITORY
from kit.world import World, story

KEYS = "AWS_ACCESS_KEY_ID=portolan AWS_SECRET_ACCESS_KEY=SECRET"


@story("docs/how-to/object-storage.md")
def into_a_bucket_and_back(world: World) -> None:
    box, engines = nodes.serve(world.machine("box")), world.machine("engines")
    engines.run(f"{KEYS} {REPOSITORY}/tests/manual/kit/engines {engines.address}")
    variables, config = f"{KEYS} AWS_ENDPOINT_URL=http://{engines.address}:8333", world.page.file("working_copy")
    old = images.push(box, "library/old:v1")

    nodes.serve(box, config, variables)
    box.type("move-to-bucket")
    new = images.push(box, "library/new:v1")
    box.run("find /var/lib/portolan/blobs -type f -delete")

    nodes.serve(box, config + world.page.file("redirect").replace("[storage]", ""), variables)
    box.run(f"curl -si {nodes.LOCAL}/v2/library/old/blobs/{old.id}").has("307 Temporary Redirect")
    images.pull(box, "library/old:v1", old)

    box.run("systemctl stop portolan")
    box.run("! portolan serve --data /var/lib/portolan").has("move-to-disk")
    box.run("systemctl start portolan")
    box.eventually(f"curl -sf {nodes.LOCAL}/readyz")
    box.type("move-to-disk")
    nodes.serve(box)
    for name, image in (("library/old:v1", old), ("library/new:v1", new)):
        images.pull(box, name, image)
