"""A machine follows its site, pulls from a private cache with a pod's secret, and settings are printed."""

import tomllib

from kit import daemons, images, nodes
from kit.nodes import ADMIN
from kit.pages import read_pages
from kit.world import World, story

HOST = "registry.example.org"
VENDOR = "registry.vendor.example"


@story("docs/how-to/mirrors-in-a-cluster.md")
def follow_and_private(world: World) -> None:
    node, worker = world.machine("node", address="10.0.2.5"), world.machine("worker", address="10.0.2.6")
    nodes.serve(node, f'[http]\nlisten = "0.0.0.0:5000"\nplain = true\naliases = "{HOST}"\n')
    daemons.containerd(worker, read_pages()["docs/how-to/proxy-cache.md"].file("config_path"))

    vendor = nodes.serve(world.machine(VENDOR))
    image, name = images.push(vendor, "tools/app:1"), f"{VENDOR}/tools/app:1"
    vendor.run("portolan project edit tools --public true")
    nodes.serve(vendor, '[http]\nlisten = "0.0.0.0:80"\nplain = true\n')
    node.run(f"portolan upstream create vendor --url http://{VENDOR} --private-address")
    node.run("portolan project create vendor --upstream vendor")
    secret = node.run("portolan robot create pods --project vendor --permission pull 2>/dev/null").strip()
    worker.type("--private")
    daemons.pull_for_pod(worker, name).lacks(image.id)
    daemons.pull_for_pod(worker, name, f"robot$vendor+pods:{secret}").has(image.id)

    image = images.push(node, "shop/till:1")
    worker.start(world.page.command("--follow")).prints(f"{HOST}: mirrored")
    daemons.pull_for_pod(worker, f"{HOST}/shop/till:1", ADMIN).has(image.id)

    node.run("portolan upstream edit vendor --public true && portolan project edit vendor --public true")
    node.type_block("mirror print")
    mirrors = tomllib.loads(node.read("bottlerocket.toml"))["settings"]["container-registry"]["mirrors"]
    assert mirrors == [{"registry": VENDOR, "endpoint": [f"https://{HOST}"]}]
    node.run("cat talos.yaml openshift.yaml").has("RegistryMirrorConfig", "ImageTagMirrorSet", f"{HOST}/vendor")
