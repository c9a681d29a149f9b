"""Three machines found one mesh by their names."""

from kit import nodes
from kit.world import World, story

SECRET = "/etc/portolan/mesh-secret"
SERVE = "portolan serve --config /etc/portolan/node.toml --data /var/lib/portolan"


@story("docs/how-to/peer-group.md")
def peer_group(world: World) -> None:
    peers = [world.machine(f"store-{position}.example.org") for position in range(3)]
    for position, peer in enumerate(peers):
        config = world.page.file("secret_file").replace('advertise = "store-0', f'advertise = "store-{position}')
        peer.write("/etc/portolan/node.toml", config)
    peers[0].type("openssl rand")
    secret = peers[0].run(f"cat {SECRET}").pick("[0-9a-f]{64}")
    for peer in peers:
        peer.write(SECRET, secret)
        peer.service("portolan", f"env PORTOLAN_ADMIN_PASSWORD={nodes.PASSWORD} {SERVE}", "true")
    for peer in peers:
        peer.eventually(f"curl -fsS http://{nodes.LOCAL}/readyz")
    peers[2].type("push_copies=2")
    peers[1].eventually("portolan project show library | grep push_copies")
    peers[1].type("mesh invite")
    peers[1].run("portolan mesh pending").has("depot-2")
