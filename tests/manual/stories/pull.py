"""containerd pulls a private image from a node with the mesh's CA, and with plain HTTP. The site keeps it."""

import posixpath
import tomllib

from kit import daemons, images, nodes
from kit.nodes import ADMIN, PASSWORD
from kit.pages import read_pages
from kit.world import World, story

PAGE = "docs/how-to/pull.md"
HOST = "registry.example.org"
SITE = "node.shop-7.example.org"


@story(PAGE)
def https_and_plain(world: World) -> None:
    node, worker = world.machine(HOST, SITE, address="10.0.2.5"), world.machine("worker")
    nodes.serve(node, '[http]\nlisten = "0.0.0.0:5000"\nplain = true\n')
    daemons.containerd(worker, read_pages()["docs/how-to/proxy-cache.md"].file("config_path"))
    image, name = images.push(node, "shop/till:1.3"), "10.0.2.5:5000/shop/till:1.3"
    daemons.pull_for_pod(worker, name, ADMIN).has("HTTP response to HTTPS client")
    worker.type("--server http://", fill={"--own-images": ""}, code=3).has("--own-images")
    worker.type("--server http://")
    daemons.pull_for_pod(worker, name, ADMIN).has(image.id)
    worker.type("--server http://", fill={"containerd": "podman"})
    images.pull(worker, "shop/till:1.3", image, "10.0.2.5:5000")

    of_every_site = images.push(node, "shop/till:1.5")
    image, name = images.push(node, "shop/till:1.4"), f"{HOST}/shop/till:1.4"
    nodes.serve(node, f'[http]\nlisten = "0.0.0.0:443"\nnames = "{HOST}"\n')
    node.type("mesh ca")
    worker.write(world.page.quoted("/etc/containerd/ca.crt"), node.read("ca.crt"))
    daemons.pull_for_pod(worker, name, ADMIN).has("x509: certificate signed by unknown authority")
    worker.shows("--ca")
    daemons.pull_for_pod(worker, name, ADMIN).has(image.id)
    daemons.pull_for_pod(worker, f"{name}-typo", ADMIN).has("not found")

    file = f"/etc/containerd/certs.d/{HOST}/hosts.toml"
    # The command names its own copy of the CA, where the page's file names the original.
    written = worker.read(file)
    copy = tomllib.loads(written)["ca"][0]
    original = "/etc/containerd/ca.crt"
    assert worker.read(posixpath.normpath(posixpath.join(posixpath.dirname(file), copy))) == worker.read(original)
    assert tomllib.loads(written.replace(copy, original)) == tomllib.loads(world.page.file(f"# {file}"))
    worker.type("ctr images pull", password=PASSWORD).has(image.digest)

    image, name = of_every_site, f"{HOST}/shop/till:1.5"
    config = f'[http]\nlisten = "0.0.0.0:443"\nnames = "{SITE}"\n'
    nodes.serve(node, config)
    worker.write(file, world.page.file(SITE))
    daemons.pull_for_pod(worker, name, ADMIN).has("not found")
    nodes.serve(node, config + world.page.quoted(f'http.aliases = "{HOST}"').removeprefix("http."))
    daemons.pull_for_pod(worker, name, ADMIN).has(image.id)

    node.shows("keep tills", repeat=True)
    node.shows("why pull", repeat=True)
