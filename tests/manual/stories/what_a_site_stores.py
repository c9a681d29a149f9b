"""A site that is told to store all manifests serves them while it is cut off."""

from kit import images, nodes
from kit.world import World, story


@story("docs/how-to/what-a-site-stores.md")
def all_manifests(world: World) -> None:
    first = nodes.first_site(world)
    image = images.push(first, "library/app:1")
    shop = nodes.join(first, world.machine("shop"), config=world.page.file("manifests"))
    # Asking the node for the manifest would fetch it, whatever the setting.
    shop.eventually(f"find /var/lib/portolan/blobs | grep {image.id.removeprefix('sha256:')}")
    first.run("systemctl stop portolan")
    accept = f"Accept: {images.OCI}.manifest.v1+json"
    shop.run(f"curl -fsS -H '{accept}' {nodes.LOCAL}/v2/library/app/manifests/1").has(image.id)
