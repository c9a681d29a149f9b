"""A site serves HTTPS by the mesh's CA, and clients trust it."""

from kit import daemons, images, nodes
from kit.nodes import TOKEN
from kit.world import World, story

PAGE = "docs/how-to/https.md"
HOST = "registry.shop-2.example.org"


@story(PAGE)
def mesh_ca(world: World) -> None:
    shop, client = world.machine(HOST, address="10.0.2.5"), world.machine("client")
    first = nodes.first_site(world)
    image = images.push(first, "library/app:1")
    token = first.type("mesh invite").pick(TOKEN)
    nodes.serve(shop, world.page.file("names ="), f"PORTOLAN__MESH__JOIN={token}")
    first.type("mesh ca > ca.crt")
    ca = world.page.quoted(f"/etc/docker/certs.d/{HOST}/ca.crt")
    client.write(ca, first.read("ca.crt"))
    client.eventually(f"curl -sf --cacert {ca} https://10.0.2.5/readyz")
    client.run(f"curl -s https://{HOST}/readyz", code=60)
    shop.eventually("portolan artifact show library/app:1")
    daemons.docker(client)
    daemons.podman(client)
    for engine in ("docker", "podman"):
        client.run(f"{engine} pull -q {HOST}/library/app:1 && {engine} images --digests").has(image.digest)

    # The hooks serve other programs, and take seconds.
    first.run("rm -f /etc/ca-certificates/update.d/* && mkdir -p /usr/local/share/ca-certificates")
    first.type_block("--only")
    first.run(f"curl -fsS https://{HOST}/readyz && skopeo inspect --raw docker://{HOST}/library/app:1")
    first.run("portolan mesh ca --only example.com,10.0.2.0/24 >other.crt")
    first.run(f"curl -sS --capath /none --cacert other.crt https://{HOST}/readyz", code=60).has("subtree")

    first.run("portolan mesh label shop-2 https=").lacks("example.org")
    first.type("mesh label")
    shop.eventually("portolan mesh sites -o json | grep shop-2.example.org")
