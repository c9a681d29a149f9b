"""A first site is set up, and a second joins: empty, or with images of its own."""

from kit import daemons, images, nodes
from kit.machine import Machine
from kit.nodes import ADMIN, PASSWORD, REFUSED, TOKEN
from kit.world import World, story

PAGE = "docs/how-to/first-sites.md"
HQ, SHOP = "hq.example.org", "shop-2.example.org"


def first_site(world: World) -> tuple[Machine, images.Image, dict[str, str]]:
    """The first site, its image, and its invitation for the page's placeholder."""
    first = nodes.serve(world.machine(HQ))
    image = images.push(first, "library/app:1.2")
    first.run(f"portolan init hq --address {HQ} --mesh-port 443", code=1).has("port of its own")
    first.run("portolan status").lacks("hq")
    first.shows("portolan init")
    first.type("portolan init").lacks("starts again")
    first.run("portolan doctor").has("443").lacks(":5000")
    first.run("portolan user passwd admin", password="First-4711-start")
    first.type("user passwd", password=PASSWORD)
    first.type_quoted("portolan project create shop")
    first.run("portolan project create payroll")
    return first, image, {"portolan-join-1.…": first.type("mesh invite").pick(TOKEN)}


def login(credentials: str) -> str:
    return nodes.login(credentials, f"--cacert /etc/docker/certs.d/{SHOP}/portolan-docker.crt https://{SHOP}")


@story(PAGE)
def two_sites(world: World) -> None:
    first, image, token = first_site(world)
    nodes.add_user(first, "ann")
    first.run("portolan member add ann --project shop --role developer")
    second, till = nodes.serve(world.machine(SHOP)), world.machine("till")
    second.run(f"portolan mesh join {token['portolan-join-1.…']}", code=5).has("portolan join")
    joined = second.shows("portolan join", fill=token)
    second.run(f"portolan join - <<<{token['portolan-join-1.…']}").has("already the site").lacks("starts again")
    second.run("portolan mesh migration").has("all data")
    second.run("portolan status").lacks("lost its metadata")
    second.run("systemctl restart portolan")
    second.eventually("portolan status | grep 'shop-2, connected to hq'")
    second.eventually("portolan artifact show library/app:1.2")
    second.run("portolan mirror setup docker").has("Docker does not answer")
    daemons.docker(second, "--storage-driver vfs --data-root /var/lib/classic")
    second.run("portolan mirror setup docker").lacks("does not answer").has("other registries do not lead to the node")
    second.run("portolan mirror remove docker")
    for machine in (first, second, till):
        daemons.docker(machine)
    images.load(first, "docker", f"{HQ}/shop/till:v1")
    first.run("portolan mirror setup docker")
    first.type("docker login", password=PASSWORD)
    first.type("docker push")
    first.run("portolan mirror setup docker --check").lacks("not checked").has("private pull", "push")
    first.write("kiosk/Dockerfile", f"FROM {HQ}/shop/till:v1\nLABEL kiosk=1\n")
    first.run(f"docker rmi {HQ}/shop/till:v1 && docker-buildx build -q --push -t {HQ}/shop/kiosk:v1 kiosk")
    first.run(f"docker pull {HQ}/shop/till:v1")
    # The check before a push finds no blocked image, so a fix can be pushed over its tag.
    first.run("portolan artifact block shop/kiosk:v1 --reason leak --yes")
    images.load(first, "docker", f"{HQ}/shop/kiosk:v1")
    first.run(f"docker push {HQ}/shop/kiosk:v1")
    secret = first.type("robot create tills", fill={" pull": " pull 2>/dev/null"}).pick(r"\S+")
    first.run(f"docker login {HQ} -u 'robot$shop+tills'", password=secret)
    first.run(f"docker rmi {HQ}/shop/till:v1 && docker pull {HQ}/shop/till:v1")
    second.type_block("docker pull").has(image.digest)
    second.run(f"portolan artifact show {SHOP}/library/app:1.2").has(image.digest)
    second.run("portolan artifact show other.example.org/library/app:1.2", code=3)
    till.type("--ca-fingerprint", fill={"sha256:…": image.digest}, code=6).has("no CA with this fingerprint")
    fingerprint = first.run("portolan mesh ca | sha256sum").pick(r"\w{64}")
    joined.has(fingerprint)
    till.type("--ca-fingerprint", fill={"…": f"{fingerprint} --check"}, code=7).has("did not reach", "x509")
    till.type("--ca-fingerprint", fill={"…": fingerprint})
    till.type("--ca-fingerprint", fill={"…": f"{fingerprint} --check"}).has(f"reached {SHOP}")
    till.run(f"docker pull {SHOP}/library/app:1.2").has(image.digest)
    second.run("portolan project list").has("library").lacks("payroll")

    second.run(login(ADMIN), code=REFUSED)
    first.type("user login-at")
    second.eventually("portolan why denied library/app --as admin --action push")
    second.eventually(login(ADMIN))
    first.shows("mesh sites", repeat=True)
    first.type_quoted("portolan mesh ping shop-2").has(second.address)
    second.eventually(login(f"ann:{PASSWORD}"))
    second.type("--user ann", password=PASSWORD)
    second.eventually("portolan project show shop-two")
    first.run("portolan project list --owner ann").has("shop-two")
    first.run("portolan status").has("4 projects")
    first.type("--site shop-2 status").has("3 projects")
    first.type_quoted("portolan mesh remove shop-2", confirm=True)
    assert nodes.site(first, "shop-2")["standing"] == "ended"


@story(PAGE)
def with_data(world: World) -> None:
    first, _, token = first_site(world)
    second = world.machine(SHOP)
    second.start(f"PORTOLAN_ADMIN_PASSWORD={PASSWORD} portolan serve").prints(nodes.READY)
    second.run("portolan upstream create --preset dockerhub")
    second.type("portolan join", fill=token, code=1).has("settings")
    second.run("portolan upstream delete dockerhub --yes")
    image = images.push(second, "library/own:1")
    second.type("--with-data", fill=token | {" --with-data": ""}, code=1).has("--with-data")
    second.type("--with-data", fill=token)
    second.type("mesh migration").lacks("mesh.listen")
    second.run("portolan status").lacks("lost its metadata")
    first.eventually("portolan artifact show library/own:1")
    first.run("portolan mirror setup podman --own-images")
    images.pull(first, "library/own:1", image, HQ)
    second.eventually("portolan mesh migration | grep 'all data'")


@story(PAGE)
def two_meshes_at_one_client(world: World) -> None:
    first, other, till = first_site(world)[0], nodes.serve(world.machine(SHOP)), world.machine("till")
    other.run(f"portolan init other --address {SHOP}")
    for node, host in ((first, HQ), (other, SHOP)):
        fingerprint = node.run("portolan mesh ca | sha256sum").pick(r"\w{64}")
        till.run(f"portolan mirror setup containerd --own-images --server {host} --ca-fingerprint sha256:{fingerprint}")
        ca = till.read(f"/etc/containerd/certs.d/{host}/hosts.toml").pick(r"portolan-ca-\w+\.crt")
        till.run(f"curl -fsS --cacert /etc/containerd/{ca} https://{host}/readyz")
    till.run("ls /etc/containerd/portolan-ca-*.crt | wc -l").has("2")
    till.run("portolan mirror remove containerd")
    till.run("find /etc/containerd -type f").lacks("portolan-ca-", "hosts.toml")
