"""A Compose file and a chart that name their images, and a shop whose transfer window is closed during a release."""

from datetime import UTC, datetime

from kit import daemons, images, nodes
from kit.world import World, story

REGISTRY = "registry.example.org"
POD = f"""apiVersion: v1
kind: Pod
metadata: {{name: till}}
spec:
  containers: [{{name: menu, image: "{REGISTRY}/shop/menu:2.0"}}]
"""


@story("docs/how-to/deployments.md")
def a_tag_waits_for_its_images(world: World) -> None:
    hq, shop = nodes.public_node(world, REGISTRY), world.machine("shop")
    hq.run("portolan project create shop --public")
    nodes.join(hq, shop, "--project shop --label tier=store")
    daemons.docker(hq)
    hq.run(f"docker login -u admin -p {nodes.PASSWORD} {REGISTRY}")

    def push(*names: str) -> None:
        for name in names:
            images.load(hq, "docker", f"{REGISTRY}/shop/{name}", 200_000)
            hq.run(f"docker push {REGISTRY}/shop/{name}")

    def served() -> str:
        """The file that the shop's machines get."""
        shop.run(f"oras pull --plain-http {nodes.LOCAL}/shop/app:prod")
        return shop.read("compose.yaml")

    def release() -> None:
        hq.type("--from compose.yaml", fill={"annotation=$": "export annotation=$"})
        hq.type("oras push")

    push("menu:2.0", "prices:2.0")
    first = hq.page.file("services:")
    hq.write("compose.yaml", first)
    hq.type("policy create")
    release()
    hq.type_block("rollout shop/app:prod").has("1 of 1 site", "serving")
    assert served() == first

    hour = (datetime.now(UTC).hour + 6) % 24
    edit = "portolan replication policy edit app --project shop --yes --window"
    hq.run(f"{edit} {hour:02}:00-{hour:02}:59")
    push("prices:2.1")
    second = first.replace("prices:2.0", "prices:2.1")
    hq.write("compose.yaml", second)
    release()
    digest = hq.run(f"oras resolve {REGISTRY}/shop/app:prod").strip()
    shop.eventually(f"portolan artifact show shop/app@{digest} && portolan tag list shop/app | grep {digest[:19]}")
    assert served() == first
    hq.run("portolan tag sites shop/app:prod --wide").has("its image shop/prices@")
    hq.run(f"{edit} ''")
    hq.type("rollout shop/app:prod")
    assert served() == second

    hq.write("till/Chart.yaml", "apiVersion: v2\nname: till\nversion: 0.1.0\n")
    hq.write("till/templates/pod.yaml", POD)
    hq.type("helm template", fill={"images=$": "export images=$"})
    for words in ("printf", "helm package", "helm push", "tag add", "policy create chart"):
        hq.type(words)
    hq.run("portolan rollout shop/till:prod --wait")
    hq.run("portolan artifact delete shop/menu:2.0 --yes")
    hq.eventually("portolan rollout shop/till:prod | grep 'its image shop/menu@.* is deleted'")
