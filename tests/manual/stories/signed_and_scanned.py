"""A gate is tried, switched on and enforced by a site that is cut off. cosign, Trivy and the runtimes are real."""

from kit import daemons, images, nodes
from kit.machine import Machine
from kit.nodes import ADMIN, PASSWORD
from kit.pages import REPOSITORY
from kit.world import World, story

PAGE = "docs/how-to/signed-and-scanned.md"
HOST = "registry.example.org"


def push(machine: Machine, host: str, what: str, name: str) -> str:
    """Pushes an image or a database of tests/scanning, and returns its digest."""
    command = f"LOGIN={ADMIN} {REPOSITORY}/tests/scanning/push https://{host} {what} {name} {name}"
    return machine.run(command).pick(r"sha256:\w{64}")


@story(PAGE)
def gate_at_a_cut_off_site(world: World) -> None:
    push(nodes.public_node(world, "ghcr.io"), "ghcr.io", "database", "aquasecurity/trivy-db:2")
    first = nodes.public_node(world, HOST)
    first.run(
        f'curl -sf -u {ADMIN} -X PUT --json \'{{"metadata":{{"public":"true"}}}}\' https://ghcr.io/api/v2.0/projects/aquasecurity'
    )
    shop = nodes.join(first, world.machine("shop"), config='[scan]\ntrivy = "off"\n')
    push(first, HOST, "clean", "release/till:1.3")
    signed = [push(first, HOST, "clean", "release/till:1.4"), push(first, HOST, "vulnerable", "release/web:2.0")]
    nodes.add_user(first, "cluster")
    first.run("portolan member add cluster --project release --role guest")
    for user in ("cluster", "admin"):
        first.run(f"portolan user login-at {user} shop")
        shop.eventually(nodes.login(f"{user}:{PASSWORD}"))
    daemons.docker(shop)
    shop.run(f"docker login {nodes.LOCAL} -u cluster -p {PASSWORD}")
    for tag in ("1.3", "1.4"):
        shop.eventually(f"docker pull {nodes.LOCAL}/release/till:{tag}")

    first.type_block("upstream create ghcr")
    first.run(f"export COSIGN_PASSWORD= COSIGN_YES=true; cosign login {HOST} -u admin -p {PASSWORD}")
    first.type_block("generate-key-pair")
    first.type("cosign sign", fill={"sha256:…": signed[0]})
    first.type("cosign sign", fill={"till@sha256:…": f"web@{signed[1]}"})
    first.type("artifact signatures").has("valid", "ci")

    first.type("create production")
    for image in ("till:1.3", "web:2.0"):
        first.type("--show --wait", fill={"till:1.4": image})
    first.type("--show --wait")
    first.type("artifact vulnerabilities").has("CVE-2099-0001").lacks("CVE-2099-0002")
    shop.eventually("portolan scan release/till:1.4 --show --wait")
    run = first.type("--dry-run", password=PASSWORD)
    shown = world.page.file("would be refused (").splitlines()
    run.has("release/till:1.3: refused at", "shop", shown[1], shown[3].split(" at 2027")[0], shown[4].split("(")[0])

    first.type("--mode enforce")
    first.type("why denied", code=4).has("not signed by ci")
    push(first, HOST, "clean", "release/till:1.5")
    first.type("tag pending").has("release/till:1.5", "not signed by ci")
    first.type("exception create")
    first.run("portolan why denied release/web:2.0 --as cluster").has("the gate production lets it pass")
    first.type("artifact block")
    first.write("security.yaml", world.page.file("gates:"))
    shop.eventually("portolan artifact blocked | grep miner")
    first.type("apply -f").has("No changes.")

    first.run("systemctl stop portolan")
    shop.run("docker rmi -f $(docker images -q)")
    shop.run(f"docker pull {nodes.LOCAL}/release/till:1.4").has(signed[0])
    shop.run(f"docker pull {nodes.LOCAL}/release/till:1.3", code=1).has("403 Forbidden")
    shop.run(f"docker manifest inspect --insecure {nodes.LOCAL}/release/till:1.3", code=1).has("not signed by ci")


@story(PAGE)
def no_way_around_a_mirror(world: World) -> None:
    box, nginx = nodes.serve(world.machine("box")), "docker.io/library/nginx:1.27"
    image = images.push(daemons.docker_hub(world), "library/nginx:1.27", daemons.HUB, None)
    box.run(
        "portolan upstream create --preset dockerhub --public && portolan project create hub --public --upstream dockerhub"
    )
    box.run("portolan mirror setup containerd && portolan mirror setup podman")
    box.run("portolan gate create clean --project hub --mode enforce --severity high --wait 0")
    box.run("portolan doctor || true").has("containerd asks the public registry", "podman asks the public registry")

    box.type("mirror setup containerd")
    box.run("portolan mirror setup podman")
    box.run("portolan doctor || true").lacks("asks the public registry")
    daemons.containerd(box, '[plugins."io.containerd.grpc.v1.cri".registry]\nconfig_path = "/etc/containerd/certs.d"\n')
    daemons.podman(box)
    daemons.pull_for_pod(box, nginx).has("403").lacks(image.id)
    box.run(f"podman pull -q {nginx}", code=125).has("has not been scanned")

    box.run("portolan gate edit clean --project hub --unknown allow")
    daemons.pull_for_pod(box, nginx).has(image.id)
    box.run(f"podman pull -q {nginx} && podman images -q --no-trunc").has(image.id)
