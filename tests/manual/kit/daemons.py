"""The real programs around a node: container runtimes, and docker-registry as the other registry."""

import json

from kit.machine import Machine, listens
from kit.process import Output
from kit.world import World

# A node refuses upstreams at private and documentation addresses. This one exists only on the story's own link.
PUBLIC_ADDRESS = "11.0.0.10"


CONTAINERD_STORE, CLASSIC_STORE = "--feature=containerd-snapshotter=true", "--storage-driver=vfs"


def docker(machine: Machine, flags: str = CONTAINERD_STORE) -> None:
    command = f"dockerd --bridge=none --iptables=false --ip6tables=false --ip-forward=false {flags}"
    machine.service("docker", command, "curl -sf --unix-socket /run/docker.sock http://localhost/_ping")


def podman(machine: Machine) -> None:
    storage = 'driver = "vfs"\nrunroot = "/run/containers"\ngraphroot = "/var/lib/containers/storage"'
    machine.write("/etc/containers/storage.conf", f"[storage]\n{storage}\n")
    machine.write("/etc/containers/containers.conf", '[engine]\nevents_logger = "none"\ncgroup_manager = "cgroupfs"\n')


def containerd(machine: Machine, config: str = "") -> None:
    """containerd as on a Kubernetes node, with `config` at the end of its configuration."""
    machine.write(
        "/etc/containerd/config.toml",
        f'version = 2\ndisabled_plugins = ["io.containerd.internal.v1.opt"]\n{config}',
    )
    machine.service("containerd", "containerd", f"[[ $({cri(machine, 'ListImages', b'')}) == *'grpc-status: 0'* ]]")


def cri(machine: Machine, method: str, request: bytes) -> str:
    """A command that calls containerd's image service for Kubernetes."""
    machine.path("/run/request").write_bytes(b"\0" + len(request).to_bytes(4, "big") + request)
    return (
        "curl -sS --http2-prior-knowledge --unix-socket /run/containerd/containerd.sock --data-binary @/run/request"
        " -H 'content-type: application/grpc' -H 'te: trailers' -D - -o /run/answer"
        f" http://localhost/runtime.v1.ImageService/{method}"
    )


def pull_for_pod(machine: Machine, name: str, credentials: str = "") -> Output:
    """Sends containerd the request that a kubelet sends. The answer has the image's id, or the error."""

    def field(number: int, content: bytes) -> bytes:
        high, low = divmod(len(content), 128)
        assert high < 128, "the length has to fit two bytes"
        return bytes([number << 3 | 2, *([low | 128, high] if high else [low])]) + content

    user, _, password = credentials.encode().partition(b":")
    request = field(1, field(1, name.encode())) + field(2, field(1, user) + field(2, password))
    machine.write("/run/answer", "")
    return machine.run(f"{cri(machine, 'PullImage', request)} && tr -cd '[:print:]' </run/answer")


def registry(world: World, machine: Machine, *names: str, user: str | None = None) -> None:
    """Starts or restarts docker-registry at https://NAME. With `user` it wants that name and `nodes.PASSWORD`."""
    world.certify(machine, "tls", *names)
    config: dict[str, object] = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": f"{machine.home}/registry"}},
        "http": {"addr": ":443", "tls": {"certificate": "tls.crt", "key": "tls.key"}},
    }
    if user:
        machine.write("htpasswd", f"{user}:$2b$04$WONxt7QU3ewO4n7FQhyTuenYWbcNuRlDNz70ujKjnbGmeI2Q01bvC\n")
        config["auth"] = {"htpasswd": {"realm": "registry", "path": "htpasswd"}}
    machine.write("registry.yml", json.dumps(config))
    machine.service("registry", "docker-registry serve registry.yml", listens(443))


HUB = "registry-1.docker.io"


def docker_hub(world: World) -> Machine:
    """An empty docker-registry under the name of Docker Hub."""
    machine = world.machine("docker-hub", HUB, address=PUBLIC_ADDRESS)
    registry(world, machine, HUB)
    return machine
