"""Sites connect with each configuration of the page. NATs and changing addresses are in tests/it/net."""

from kit import images, nodes
from kit.machine import Machine
from kit.world import World, story

PAGE = "docs/how-to/nat-and-blocked-udp.md"


def firewall(machine: Machine, *rules: str) -> Machine:
    """Applies the rules to what the machine receives from the network."""
    chain = "; ".join(("type filter hook input priority 0", "iif lo accept", *rules))
    machine.run(f"nft 'table inet wall {{ chain input {{ {chain}; }}; }}'")
    return machine


@story(PAGE)
def udp_blocked(world: World) -> None:
    hub = nodes.serve(world.machine("hub", address="203.0.113.7"), world.page.file('advertise = "203'))
    nodes.join(hub, firewall(world.machine("shop"), "meta l4proto udp drop"))
    assert nodes.linked(hub, "shop") == "tcp"


@story(PAGE)
def only_https(world: World) -> None:
    hub = world.machine("hub", address="203.0.113.7")
    world.certify(hub, "/etc/portolan/tls", "hub")
    nodes.serve(hub, world.page.file("[http.tls]"))
    image = images.push(hub, "library/app:1", "hub:443")
    shop = nodes.join(hub, firewall(world.machine("shop"), "tcp sport 443 accept", "drop"))
    shop.eventually("portolan artifact show library/app:1")
    images.pull(shop, "library/app:1", image, credentials=None)


@story(PAGE)
def name_and_lan(world: World) -> None:
    hub = nodes.serve(world.machine("hub.example.org"), world.page.file("hub.example.org"))
    firewall(hub, "ip saddr 192.168.7.20 ip daddr 239.255.74.20 udp dport 7421 counter")
    shop = world.machine("shop")
    shop.run("ip address add 192.168.7.20/24 dev eth0")
    nodes.join(hub, shop, config=world.page.file("discover ="))
    hub.eventually("nft list ruleset | grep 'packets [1-9]'")
