"""A node with data becomes three behind HAProxy, and one again, while a client pulls without retries."""

from kit import images, nodes
from kit.machine import Machine, listens
from kit.nodes import ADMIN, PASSWORD
from kit.pages import REPOSITORY
from kit.process import until
from kit.world import World, story

PAGE = "docs/how-to/several-nodes.md"
HOST = "registry.example.com"
CONFIG, ENVIRONMENT = "/etc/portolan/node.toml", "/etc/portolan/environment"
KEY = "/var/lib/portolan/identity/node.key"
READY = "curl -sf localhost:5000/readyz"
METRICS = f"curl -s -u {ADMIN} localhost:5000/metrics | grep -v '^#'"


def install(machine: Machine, config: str, environment: str) -> None:
    """Registers a service that reads its variables at each start, as the real unit does."""
    machine.write(CONFIG, config)
    machine.write(ENVIRONMENT, environment)
    serve = f"portolan serve --config {CONFIG} --data /var/lib/portolan"
    machine.write("/run/units/portolan", f"exec env $(<{ENVIRONMENT}) {serve}\n")


def start_engines(world: World) -> Machine:
    names = ("db.example.com", "s3.example.com")
    engines = world.machine("engines", *names)
    world.certify(engines, "/run/tls", *names)
    keys = "AWS_ACCESS_KEY_ID=portolan AWS_SECRET_ACCESS_KEY=SECRET"
    engines.run(f"{keys} {REPOSITORY}/tests/manual/kit/engines {engines.address} /run/tls")
    return engines


def start_balancer(world: World) -> Machine:
    balancer, file = world.machine(HOST, address="10.0.0.10"), world.page.quoted("/etc/haproxy/haproxy.cfg")
    world.certify(balancer, "/etc/haproxy/registry", HOST)
    balancer.write(file, balancer.read(file) + world.page.file("listen registry"))
    balancer.run("mkdir /run/haproxy && cat /etc/haproxy/registry.{crt,key} >/etc/haproxy/registry.pem")
    balancer.service("haproxy", f"haproxy -db -n 100 -f {file}", listens(443))
    return balancer


def restart(node: Machine) -> None:
    node.type("systemctl restart")
    node.eventually(READY)


def add_node(first: Machine, node: Machine) -> None:
    install(node, first.read(CONFIG), first.read(ENVIRONMENT))
    node.write("node.key", first.read(node.page.quoted(KEY)))
    node.type_block("install -d")
    node.eventually(READY)


def grow(first: Machine, others: list[Machine]) -> None:
    first.write(ENVIRONMENT, first.read(ENVIRONMENT) + first.page.file("STORAGE__BUCKET"))
    restart(first)
    first.type("move-to-bucket")
    first.write(ENVIRONMENT, first.read(ENVIRONMENT) + first.page.file("CLUSTER__DATABASE"))
    restart(first)
    for node in others:
        add_node(first, node)
    others[0].eventually("portolan status | grep '3 nodes, led by node1'")
    others[0].type("portolan status").has("node3 at 10.0.0.13:5003", "follower, lag", "s3://images/hq").lacks("SECRET")
    others[0].type("portolan doctor").has("synchronous_standby_names").lacks("sslmode", "SECRET")
    first.run(METRICS).has("cluster_leader 1", "\nportolan_cluster_term ", 'cluster_nodes{state="follower"} 2')
    others[0].run(METRICS).has("cluster_leader 0", 'role="follower"').lacks("mesh_site_up{", 'severity="error"')


def mistype_credentials(leader: Machine, follower: Machine) -> None:
    follower.write(ENVIRONMENT, leader.read(ENVIRONMENT).replace("KEY=SECRET", "KEY=wrong"))
    follower.run("systemctl restart portolan")
    leader.eventually(f"portolan problem list | grep 'node {follower.name} .* is degraded'")
    leader.run("portolan doctor", code=7).has("is degraded: the bucket is unavailable")


def lose_database(engines: Machine, leader: Machine, others: list[Machine]) -> None:
    sql = "psql -h /run/engines postgres portolan -c"
    engines.run(f"{sql} 'drop database portolan with (force)'")
    for node in (leader, *others):
        node.eventually(f"""{METRICS} | grep 'kind="database",severity="error"'""")
        node.run("curl -s localhost:5000/api/v2.0/health").has("the database is unavailable").lacks("db.example.com")
    for command in ("status", "doctor"):
        others[0].run(f"portolan {command}", code=7).has("the database is unavailable").lacks("SECRET")
    for node in (leader, *others):
        node.run("systemctl stop portolan")
    engines.run(f"{sql} 'create database portolan'")
    leader.type("meta.newest")
    leader.eventually(READY)
    for node in others:
        node.run("find /var/lib/portolan -mindepth 1 -delete")
        add_node(leader, node)


class Puller:
    """Pulls the whole of an image again and again. Each pull has to succeed."""

    def __init__(self, client: Machine, name: str) -> None:
        self.client, self.name = client, name

    def __enter__(self) -> None:
        self.client.write("pulls", "")
        pull = f"skopeo copy -q --src-creds {ADMIN} docker://{HOST}/{self.name} dir:pulled"
        self.loop = self.client.start(f"until rm stop 2>/dev/null; do {pull} && echo ok; sleep 0.2; done &>>pulls")
        until("the first pull", lambda: self.client.read("pulls"))

    def __exit__(self, *_: object) -> None:
        before = self.client.read("pulls")
        until("another pull", lambda: self.client.read("pulls") != before)
        self.client.write("stop", "")
        self.loop.wait()
        outcomes = self.client.read("pulls").splitlines()
        print(f"{len(outcomes)} pulls")
        assert set(outcomes) == {"ok"}, "\n".join(outcomes)


@story(PAGE)
def there_and_back(world: World) -> None:
    site = [world.machine(f"node{n}", address=f"10.0.0.1{n}") for n in (1, 2, 3)]
    first, *others = site
    install(first, world.page.file("trusted_proxies"), f"PORTOLAN_ADMIN_PASSWORD={PASSWORD}\n")
    first.run("systemctl start portolan")
    first.eventually(READY)
    first.run("portolan project create shop")
    client, engines = start_balancer(world), start_engines(world)
    old = images.push(client, "shop/old:v1", HOST)

    with Puller(client, "shop/old:v1"):
        grow(first, others)
        for node in reversed(site):
            restart(node)
        new = images.push(client, "shop/new:v1", HOST)
    for node in site:
        images.pull(node, "shop/new:v1", new, nodes.LOCAL)

    name = first.json("portolan status -o json")["node"]["cluster"]["leader"]
    leader, *followers = sorted(site, key=lambda node: node.name != name)
    mistype_credentials(leader, followers[1])
    lose_database(engines, leader, followers)

    with Puller(client, "shop/new:v1"):
        for node in others:
            node.type("systemctl stop")
        for words in ("CLUSTER__DATABASE/d", "move-to-disk"):
            first.type_block(words)
            first.eventually(READY)
    engines.run("ip link set eth0 down")
    first.run("portolan status").lacks("cluster", "bucket")
    for name, image in (("shop/old:v1", old), ("shop/new:v1", new)):
        images.pull(client, name, image, HOST)
