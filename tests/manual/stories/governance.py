"""An administrator governs a node from another machine."""

import json

from kit import images, nodes
from kit.nodes import PASSWORD
from kit.pages import REPOSITORY
from kit.world import World, story

PAGE = "docs/how-to/governance.md"


@story(PAGE)
def from_a_laptop(world: World) -> None:
    node, laptop = nodes.public_node(world, "registry.example.org"), world.machine("laptop")
    nodes.add_user(node, "alice", "--admin")
    laptop.type_block("portolan login", password=PASSWORD).has("alice@example.org")
    laptop.type_block("project create team")
    image = images.push(laptop, "team/app:v1", node.name)
    laptop.type("why denied").has("developer")
    laptop.run("portolan why denied team/app --as 'robot$team+ci' --action push")
    laptop.run("portolan why denied team/web/home --as eve --action push")
    laptop.run("portolan why denied team/app --as eve", code=4)

    nodes.add_user(node, "ann")
    secret = node.run("portolan robot refresh 'robot$team+hr' 2>/dev/null").strip()
    members = (
        f"curl -su 'robot$team+hr:{secret}' -w '%{{http_code}}' https://{node.name}/api/v2.0/projects/team/members"
    )
    for role, answer in [(4, "permissions that the account lacks"), (2, "201")]:
        body = json.dumps({"role_id": role, "member_user": {"username": "ann"}})
        laptop.run(f"{members} -H 'Content-Type: application/json' -d '{body}'").has(answer)

    laptop.type_block("user fleet-viewer eve")
    assert node.json("portolan group show help-desk -o json")["fleet_viewer"]

    laptop.type("login-at ann region")
    node.run("portolan user show ann").has("shop-7")
    laptop.type("user create ben")
    node.run("portolan user show ben").has("hq")
    laptop.type("login-at ann")
    node.run("portolan user show ann").lacks("shop-7")

    laptop.type_block("label create fragile")
    assert [label["name"] for label in node.json("portolan artifact show team/app:v1 -o json")["labels"]] == ["fragile"]

    laptop.run(f"cp -r {REPOSITORY}/config .")
    laptop.run("portolan apply -f config/examples/team.yaml --dry-run").has("developers")
    node.run("portolan group list").lacks("developers")
    laptop.run("portolan apply -f config/examples/team.yaml", confirm=True)
    node.run("portolan group show developers").has("alice", "bob")

    laptop.type("team --full", confirm=True)
    node.run("portolan project show team", code=3)
    laptop.run("portolan project restore team")
    images.pull(laptop, "team/app:v1", image, node.name)
    laptop.type("team --with-content", confirm=True)
    node.run("portolan project create team")
    laptop.type("project delete team", confirm=True)
    node.run("portolan project show team", code=3)
    laptop.type_quoted("portolan logout registry.example.org")
    laptop.run("! portolan user whoami")
