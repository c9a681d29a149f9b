"""Real runtimes pull Docker Hub's images through a node. docker-registry stands in for Docker Hub."""

from kit import daemons, images, nodes
from kit.machine import Machine
from kit.nodes import PASSWORD
from kit.world import World, story

PAGE = "docs/how-to/proxy-cache.md"
NGINX = "docker.io/library/nginx:1.27"


def cache(world: World, box: Machine) -> tuple[Machine, images.Image]:
    hub = daemons.docker_hub(world)
    box.type_block("upstream create")
    return hub, images.push(hub, "library/nginx:1.27", daemons.HUB, None)


@story(PAGE)
def runtimes(world: World) -> None:
    box = nodes.serve(world.machine("box"))
    hub, image = cache(world, box)
    box.type("portolan prefetch")
    box.shows("why pull", repeat=True)
    box.type_quoted("portolan upstream ping dockerhub").has("answers")
    # From here on, what a runtime gets came from the node.
    hub.run("systemctl stop registry")

    daemons.containerd(box, world.page.file("config_path"))
    box.type("setup containerd")
    daemons.pull_for_pod(box, NGINX).has(image.id)
    box.type_quoted("portolan mirror remove containerd")
    daemons.pull_for_pod(box, NGINX).has("connection refused")
    daemons.podman(box)
    box.run("portolan mirror setup podman --check", code=7).has("did not reach the node")
    box.run("portolan mirror setup podman")
    box.shows("podman --check", repeat=True)
    for runtime in ("podman", "crio"):
        box.type(f"setup {runtime}")
        box.run(f"podman pull -q {NGINX} && podman images -q --no-trunc").has(image.id)
        box.run(f"podman rmi -a && portolan mirror remove {runtime}")
    box.type("setup k3s")
    box.read("/etc/rancher/k3s/registries.yaml").has("docker.io", f"http://{nodes.LOCAL}")

    daemons.docker(box)
    box.type("with the containerd image store")
    box.run("docker pull nginx:1.27 && docker rmi nginx:1.27").has(image.digest)
    box.run("portolan mirror setup docker --check").has("docker.io")
    box.run("portolan mirror remove docker && ! docker pull nginx:1.27")

    daemons.docker(box, daemons.CLASSIC_STORE)
    nodes.serve(box, world.page.file("[mirror]"))
    box.type("reload docker")
    box.eventually("curl -s --unix-socket /run/docker.sock http://localhost/info | grep 127.0.0.1:5005")
    box.run("docker pull nginx:1.27").has(image.digest)
    box.run("portolan mirror setup docker --check").has("docker.io")

    box.type("docker save")
    box.run("docker rmi nginx:1.27 && portolan artifact delete hub/library/nginx:1.27 --yes")
    box.type("import oci-layout")
    box.run("docker pull nginx:1.27 && docker image inspect nginx:1.27").has(image.diff_id)


@story(PAGE)
def earlier_settings(world: World) -> None:
    """After each row the runtime still starts. Unless the setup was refused, a user who is not root pulls."""
    box = nodes.serve(world.machine("box"), world.page.file("[mirror]"))
    hub, image = cache(world, box)
    box.type("portolan prefetch")

    # Without a fallback Docker still pushes to Docker Hub, and pulls nothing from there.
    daemons.docker(box)
    box.run("portolan mirror setup docker --fallback=false")
    box.run("docker pull nginx:1.27 && docker tag nginx:1.27 team/copy:1 && docker push team/copy:1")
    box.run("docker rmi nginx:1.27 team/copy:1 && systemctl stop portolan && ! docker pull team/copy:1")
    box.run("portolan mirror remove docker && docker pull team/copy:1 && docker rmi team/copy:1")
    nodes.serve(box, world.page.file("[mirror]"))

    hub.run("systemctl stop registry")
    nobody = "setpriv --reuid 65534 --regid 65534 --clear-groups env HOME=/run XDG_RUNTIME_DIR=/run"
    flag, listed = "--registry-mirror=http://127.0.0.1:9", '{"registry-mirrors": ["http://127.0.0.1:9"]}'
    for store, flags, settings, refusal in (
        (daemons.CONTAINERD_STORE, flag, "{}", None),
        (daemons.CONTAINERD_STORE, "", listed, None),
        (daemons.CLASSIC_STORE, "", listed, None),
        (daemons.CLASSIC_STORE, flag, "{}", "--registry-mirror"),
    ):
        box.write("/etc/docker/daemon.json", settings)
        daemons.docker(box, f"{store} {flags}")
        box.run("(umask 027; portolan mirror setup docker)", code=5 if refusal else 0).has(refusal or "/etc/docker")
        daemons.docker(box, f"{store} {flags}")
        if not refusal:
            pull = "curl -sS -X POST --unix-socket /run/docker.sock 'localhost/images/create?fromImage=nginx&tag=1.27'"
            box.run(f"chmod 666 /run/docker.sock && {nobody} {pull} && docker rmi nginx:1.27").has(image.digest)
        box.run("portolan mirror remove docker")
        assert box.read("/etc/docker/daemon.json") == settings
    box.run("systemctl stop docker")

    registry = '[plugins."io.containerd.grpc.v1.cri".registry'
    for settings, refusal in (
        (f'{registry}.mirrors."docker.io"]\nendpoint = ["http://127.0.0.1:9"]\n', "registry.mirrors"),
        (f'{registry}]\nconfig_path = "/opt/hosts"\n', "/opt/hosts"),
        (world.page.file("config_path"), None),
    ):
        daemons.containerd(box, settings)
        box.run("(umask 027; portolan mirror setup containerd)", code=5 if refusal else 0).has(refusal or "next pull")
    daemons.containerd(box, world.page.file("config_path"))
    daemons.pull_for_pod(box, NGINX).has(image.id)

    box.run("(umask 027; portolan mirror setup podman)")
    box.run(f"{nobody} skopeo inspect --no-creds --no-tags docker://{NGINX}").has(image.digest)


@story(PAGE)
def fleet(world: World) -> None:
    first = nodes.first_site(world)
    hub, image = cache(world, first)
    nodes.join(first, world.machine("hq"))
    first.type("--fetched-by")
    shop = nodes.join(first, world.machine("shop"))
    for walled in (first, shop):
        walled.run(f"ip route add unreachable {hub.address}")
    daemons.podman(shop)
    shop.run("portolan mirror setup podman")
    shop.run(f"podman pull -q {NGINX} && podman images -q --no-trunc").has(image.id)


@story(PAGE)
def another_machine(world: World) -> None:
    box, client = world.machine("registry.example.org"), world.machine("client")
    nodes.serve(box, f'[http]\nlisten = "0.0.0.0:443"\nnames = "{box.name}"\n')
    hub, image = cache(world, box)
    box.run("portolan mirror setup podman").has(f"certs.d/{box.name}/")
    client.run(f"ip route add unreachable {hub.address}")
    client.write("/etc/portolan/ca.crt", box.run("portolan mesh ca"))
    client.type("setup podman --server")
    daemons.podman(client)
    client.run(f"podman pull -q {NGINX} && podman images -q --no-trunc").has(image.id)
    client.type("setup podman --server", fill={"podman": "containerd"})
    daemons.containerd(client, world.page.file("config_path"))
    daemons.pull_for_pod(client, NGINX).has(image.id)


@story(PAGE)
def upstreams(world: World) -> None:
    box = nodes.serve(world.machine("box"))
    hub, image = cache(world, box)
    daemons.registry(world, hub, daemons.HUB, user="alice")
    box.type("--login alice", password=PASSWORD)
    box.type("--max-connections")
    box.run("portolan upstream show dockerhub -o json").has("2500000")
    images.pull(box, "hub/nginx:1.27", image)

    private = world.machine("registry.example.org")
    daemons.registry(world, private, private.name, user="alice")
    image = images.push(private, "team/app:1", private.name, f"alice:{PASSWORD}")
    box.write("/etc/portolan/upstreams/harbor", world.page.file("alice:").replace("PASSWORD", PASSWORD))
    nodes.serve(box, world.page.file("credentials ="))
    box.run(f"portolan upstream create harbor --url https://{private.name}")
    box.run("portolan project create old --upstream harbor")
    box.run("portolan upstream ping harbor")
    box.type("--private-address")
    images.pull(box, "old/team/app:1", image)
