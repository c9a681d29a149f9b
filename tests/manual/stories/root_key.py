"""The root key leaves the first site, and makes an authority from a machine without a network."""

from kit import nodes
from kit.nodes import PASSWORD
from kit.world import World, story

PAGE = "docs/how-to/root-key.md"


@story(PAGE)
def offline(world: World) -> None:
    first, laptop = nodes.first_site(world), world.machine("laptop")
    hub = nodes.join(first, world.machine("hub"))
    laptop.run("ip link set eth0 down")
    first.run("mkdir /media/stick && test -f /var/lib/portolan/identity/root.key")
    first.type("root export", password=PASSWORD)
    first.run("test ! -e /var/lib/portolan/identity/root.key")
    invite = f"portolan mesh invite van --address {hub.address}:7420"
    hub.run(f"! {invite}")

    first.type("root request")
    laptop.path("portolan-root").write_bytes(first.path("/media/stick/portolan-root").read_bytes())
    laptop.write("request", first.read("request"))
    laptop.type("root sign", password=PASSWORD, confirm=True).has("hub")
    first.write("signed", laptop.read("signed"))
    first.type("root apply")
    hub.eventually(invite)
