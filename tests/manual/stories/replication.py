"""Policies take a mesh from two sites to residency and budgets, by command and by file."""

from kit import daemons, images, nodes
from kit.machine import Machine
from kit.process import until
from kit.world import World, story

# Larger than the blobs that come with a manifest and are never pruned.
SIZE = 200_000


def held(asked: Machine, image: str, site: str) -> str:
    return str(asked.json(f"portolan why stored {image} --at {site} -o json")["sites"][0]["held"])


def until_held(asked: Machine, image: str, site: str, state: str) -> None:
    until(f"{image} to be {state} at {site}", lambda: held(asked, image, site) == state)


@story("docs/how-to/replication.md")
def public_image(world: World) -> None:
    first, hub = nodes.first_site(world), daemons.docker_hub(world)
    nginx = images.push(hub, "library/nginx:1.27", daemons.HUB, None, size=SIZE)
    store = nodes.join(first, world.machine("store-1"), "--label tier=store")
    first.run("portolan upstream create --preset dockerhub --public")
    first.run("portolan project create hub --public --upstream dockerhub --freshness ttl=10m")
    first.type_block("create nginx").has("Stored at 1 of 1 site")
    first.run("portolan rollout hub/library/nginx:1.27").has("policy nginx", "1 of 1 site")
    hub.run("systemctl stop registry")
    first.run("systemctl stop portolan")
    images.pull(store, "hub/library/nginx:1.27", nginx, credentials=None)


@story("docs/how-to/replication.md")
def replication(world: World) -> None:
    first = nodes.first_site(world)
    first.run("portolan project create shop --public")
    till = [images.push(first, f"shop/till:v{number}", size=SIZE) for number in (1, 2, 3)]
    # By default, a layer that was just fetched is not pruned for an hour.
    store = nodes.join(first, world.machine("store-1"), config='[gc]\nexists_lease = "1ms"\n')
    first.eventually("portolan mesh status -o json | grep '\"level\": *[2-9]'")
    first.run("portolan mesh rename hq")
    first.type("label hq")
    first.type("label store-1")

    first.shows("tier=store --dry-run", repeat=True)
    assert held(first, "shop/till:v3", "store-1") == "lacks"
    first.type("replication policy create releases --project shop --to")
    first.shows("replication policy status releases", repeat=True)
    first.type("rollout shop/till:v3").has("1 of 1 site")
    first.shows("why stored shop/till:v1", repeat=True)
    first.run("systemctl stop portolan")
    images.pull(store, "shop/till:v3", till[2], credentials=None)
    nodes.serve(first, f'[mesh]\nlisten = "{first.address}:7420"\n')
    nodes.linked(first, "store-1")

    first.type("window=Mon-Fri").has("rate=20Mbit/s")
    first.type("label store-1 window=").lacks("Mon-Fri")
    first.type("--rate 5Mbit/s")
    first.type("replication policy status").has("shop/releases")
    first.type("history releases").has("monthly_bytes 50GB")
    first.type("rollback releases")
    assert first.json("portolan replication policy show releases --project shop -o json")["windows"] == []

    images.push(first, "shop/till:v4", size=SIZE)
    until_held(first, "shop/till:v4", "store-1", "whole")
    first.type("replication policy edit releases --project shop --prune-copies --dry-run")
    assert held(first, "shop/till:v2", "store-1") == "whole"
    first.type("replication policy edit releases --project shop --prune-copies=true")
    until_held(first, "shop/till:v2", "store-1", "lacks")

    depot = nodes.join(first, world.machine("depot-us"), "--label region=us")
    first.type("create two-copies")
    first.type("replication policy run").has("in the region us is 1")
    until_held(first, "shop/till:v1", "depot-us", "whole")

    first.type("create eu-only")
    payroll = images.push(first, "shop/payroll/app:v1", size=SIZE)
    until_held(first, "shop/payroll/app:v1", "store-1", "whole")
    depot.eventually(f"curl -fsS {nodes.LOCAL}/v2/shop/payroll/app/tags/list | grep v1")
    first.shows("--at depot-us", repeat=True)
    depot.run(f"curl -fsS {nodes.LOCAL}/v2/shop/payroll/app/blobs/{payroll.id}", code=nodes.REFUSED)

    first.write("policies.yaml", world.page.file("min_copies"))
    first.type("policies.yaml --dry-run").has("monthly_bytes")
    first.type("policies.yaml --yes")
    assert first.json("portolan replication policy show two-copies -o json")["monthly_bytes"] == 200_000_000_000
