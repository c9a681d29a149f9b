"""Three regions behind HAProxy. Real clients go on while one is drained, and after two are lost."""

import json

from kit import daemons, images, nodes
from kit.machine import Machine, listens
from kit.nodes import ADMIN, PASSWORD, TOKEN
from kit.world import World, story

PAGE = "docs/how-to/several-regions.md"
HOST = "registry.example.com"
# More than travels with a manifest.
SIZE = 300_000


def start_region(machine: Machine, variables: str = "") -> None:
    nodes.serve(machine, machine.page.file("trusted_proxies").replace("eu.example.com", machine.name), variables)


def start_balancer(world: World, balancer: Machine, first: Machine) -> None:
    file = world.page.quoted("/etc/haproxy/haproxy.cfg")
    world.certify(balancer, "/etc/haproxy/registry", HOST)
    balancer.write(world.page.quoted("/etc/haproxy/mesh-ca.crt"), first.type_quoted("portolan mesh ca"))
    balancer.write(file, balancer.read(file) + world.page.file("frontend registry"))
    balancer.run("mkdir /run/haproxy && cat /etc/haproxy/registry.{crt,key} >/etc/haproxy/registry.pem")
    balancer.service("haproxy", f"haproxy -db -n 100 -f {file}", listens(443))


def is_down(balancer: Machine, region: str) -> None:
    balancer.eventually(f"grep 'connected/{region} is DOWN' {balancer.folder}/haproxy.log")


def push_and_pull(client: Machine, version: str) -> images.Image:
    """Podman pushes an image, Docker pulls it and pushes it again, and skopeo reads that."""
    name = f"{HOST}/prod/podman:{version}"
    image = images.load(client, "podman", name, SIZE)
    client.run(f"podman push -q {name} && docker pull -q {name}")
    client.run(f"docker tag {name} {HOST}/prod/docker:{version} && docker push -q {HOST}/prod/docker:{version}")
    images.pull(client, f"prod/docker:{version}", image, HOST)
    return image


@story(PAGE)
def three_regions(world: World) -> None:
    balancer, client = world.machine(HOST, address="10.0.0.10"), world.machine("client")
    eu, us, ap = (world.machine(f"{region}.example.com") for region in ("eu", "us", "ap"))
    start_region(eu)
    eu.type("mesh rename")
    eu.type("region=eu")
    for region, machine in (("us", us), ("ap", ap)):
        token = eu.type(f"invite {region}").pick(TOKEN)
        start_region(machine, f"PORTOLAN__MESH__JOIN={token}")
    eu.run("portolan project create dev")
    eu.type_block("push_regions")
    for machine in (us, ap):
        machine.eventually("portolan project show prod | grep push_regions")
    start_balancer(world, balancer, eu)

    daemons.docker(client)
    daemons.podman(client)
    plugins = client.run("dirname $(command -v docker-buildx)").strip()
    client.write(".docker/config.json", json.dumps({"cliPluginsExtraDirs": [plugins]}))
    client.eventually(nodes.login(ADMIN, f"https://{HOST}"))
    for engine in ("docker", "podman"):
        client.run(f"{engine} login -u admin {HOST}", password=PASSWORD)
    client.write("api/Dockerfile", "FROM scratch\nCOPY program /\n")
    client.run(f"cd api && head -c {SIZE} /dev/urandom >program")
    client.type("buildx build")
    eu.type("artifact copy")
    eu.type("--min-regions").has("of 2 needed")
    eu.type("portolan status")
    us.eventually("portolan mesh remove eu --dry-run")
    us.type("--dry-run")

    # From here on, each request goes to the next region.
    file = world.page.quoted("/etc/haproxy/haproxy.cfg")
    balancer.write(file, balancer.read(file).replace("balance source", "balance roundrobin"))
    balancer.run("systemctl restart haproxy")
    client.eventually(nodes.login(ADMIN, f"https://{HOST}"))
    first = push_and_pull(client, "v1")

    eu.type("drain=true")
    is_down(balancer, "eu")
    eu.type("drain=false")
    balancer.eventually(f"grep 'connected/eu is UP' {balancer.folder}/haproxy.log")
    eu.run("systemctl stop portolan")
    balancer.eventually(f"[[ $(grep -c 'connected/eu is DOWN' {balancer.folder}/haproxy.log) -gt 1 ]]")
    second = push_and_pull(client, "v2")
    client.run(f"podman pull -q {HOST}/prod/api:stable")
    images.pull(client, "prod/docker:v1", first, HOST)

    us.run("systemctl stop portolan")
    balancer.eventually(f"grep 'connected.* has no server available' {balancer.folder}/haproxy.log")
    balancer.eventually(f"grep 'running/us is DOWN' {balancer.folder}/haproxy.log")
    images.pull(client, "prod/docker:v2", second, HOST)
