"""Real proxies, configured by the page, between four real clients and a node without `public_url`."""

from kit import daemons, images, nodes
from kit.machine import Machine, listens
from kit.nodes import ADMIN, PASSWORD
from kit.world import World, story

PAGE = "docs/how-to/behind-a-proxy.md"
HOST = "registry.example.com"
# More than the 1 MiB that nginx takes by default.
SIZE = 1_500_000


def node(world: World, proxy: str) -> Machine:
    server = world.machine(HOST)
    config = world.page.file("trusted_proxies")
    assert "public_url" not in config
    nodes.serve(server, config).run("portolan project create shop")
    world.certify(server, f"/etc/{proxy}/registry", HOST)
    return server


def clients_work(world: World, server: Machine) -> None:
    """Each client pushes a new private image, and pulls one of which it has no byte."""
    client = world.machine("client")
    client.eventually(f"curl -sf https://{HOST}/readyz")
    client.run(f"curl -si https://{HOST}/v2/").has(f'realm="https://{HOST}/')
    daemons.containerd(client)
    daemons.docker(client)
    daemons.podman(client)

    image, name = images.build(client, SIZE), f"{HOST}/shop/skopeo:v1"
    client.run(f"skopeo login -u admin {HOST}", password=PASSWORD)
    client.run(f"skopeo copy -q oci:{image.layout} docker://{name} && skopeo logout {HOST}")
    client.run(f"skopeo inspect --raw docker://{name}", code=1).pick("denied|unauthorized")
    for engine in ("podman", "docker"):
        client.run(f"{engine} login -u admin {HOST}", password=PASSWORD).has("Login Succeeded")
        client.run(f"{engine} pull -q {name} && {engine} image inspect {name}").has(image.diff_id)
        name = f"{HOST}/shop/{engine}:v1"
        image = images.load(client, engine, name, SIZE)
        client.run(f"{engine} push -q {name}")
    daemons.pull_for_pod(client, name, ADMIN).has(image.id)
    image, name = images.build(client, SIZE), f"{HOST}/shop/containerd"
    client.run(f"tar -C {image.layout} -c . | ctr images import --no-unpack --base-name {name} -")
    client.run(f"ctr images push --user {ADMIN} {name}:v1 >/dev/null")
    images.pull(client, "shop/containerd:v1", image, HOST)

    server.eventually("portolan audit export | grep shop/containerd")
    addresses = server.run(
        f"portolan audit export | grep shop/ | jq -r .{world.page.quoted('act.via.address')} | sort -u"
    )
    assert addresses.split() == [client.address]


@story(PAGE)
def nginx(world: World) -> None:
    server = node(world, "nginx")
    server.write(world.page.quoted("/etc/nginx/conf.d/registry.conf"), world.page.file("proxy_pass"))
    server.run("mkdir /var/log/nginx && rm -f /etc/nginx/sites-enabled/*")
    server.service("nginx", "nginx -g 'daemon off;'", listens(443))
    clients_work(world, server)


@story(PAGE)
def haproxy(world: World) -> None:
    server, file = node(world, "haproxy"), world.page.quoted("/etc/haproxy/haproxy.cfg")
    server.write(file, server.read(file) + world.page.file("frontend"))
    server.run("mkdir /run/haproxy && cat /etc/haproxy/registry.{crt,key} >/etc/haproxy/registry.pem")
    server.service("haproxy", f"haproxy -db -n 100 -f {file}", listens(443))
    clients_work(world, server)


@story(PAGE)
def caddy(world: World) -> None:
    server, file = node(world, "caddy"), world.page.quoted("/etc/caddy/Caddyfile")
    # Global options before the page's block: the certificate comes from the story's CA, not from Let's Encrypt.
    root = f"root {{\ncert {world.folder}/ca.crt\nkey {world.folder}/ca.key\n}}"
    options = f"{{\nlocal_certs\nskip_install_trust\npki {{\nca local {{\n{root}\n}}\n}}\n}}\n"
    server.write(file, options + world.page.file("reverse_proxy"))
    server.service("caddy", f"caddy run --config {file}", listens(443))
    clients_work(world, server)


@story(PAGE, only_with=("traefik",))
def traefik(world: World) -> None:
    server = node(world, "traefik")
    for file in ("/etc/traefik/traefik.yml", "/etc/traefik/registry.yml"):
        server.write(file, world.page.file(f"# {file}"))
    server.service("traefik", "traefik", listens(443))
    clients_work(world, server)
