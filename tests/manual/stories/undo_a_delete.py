"""Deleted images and projects come back from a site's hold."""

import json

from kit import images, nodes
from kit.machine import Machine
from kit.nodes import ADMIN
from kit.world import World, story

PAGE = "docs/how-to/undo-a-delete.md"


def two_sites(world: World) -> tuple[Machine, Machine]:
    first = nodes.first_site(world)
    plant = nodes.join(first, world.machine("plant"), "--authority")
    plant.eventually(nodes.login(nodes.ADMIN))
    return first, plant


@story(PAGE)
def image_and_project(world: World) -> None:
    first, plant = two_sites(world)
    image = images.push(first, "shop/till:1.4")
    delete = f"portolan artifact delete shop/till@{image.digest} --yes"
    first.run(delete)
    first.type("recycle-bin list").has("shop/till", "1.4")
    first.type("recycle-bin restore shop/till:1.4")
    images.pull(first, "shop/till:1.4", image)

    first.run(delete)
    first.type("recycle-bin restore shop/till@sha256:…", fill={"sha256:…": image.digest})
    images.pull(first, "shop/till:1.4", image)

    scale = images.push(first, "shop/scale:2")
    first.run("portolan repository delete shop/scale --yes")
    first.type("recycle-bin restore shop/scale").has("1 image", "the tag 2")
    images.pull(first, "shop/scale:2", scale)

    first.run("portolan project delete shop --full --yes")
    first.run(f"portolan artifact show shop/till@{image.digest}", code=3)
    first.type("project restore")
    plant.eventually(f"portolan artifact show shop/till@{image.digest}")
    images.pull(plant, f"shop/till@{image.digest}", image)


@story(PAGE)
def unseen_push(world: World) -> None:
    first, plant = two_sites(world)
    first.run("portolan project create shop")
    plant.eventually("portolan project list | grep shop")
    plant.run("systemctl stop portolan")
    first.run("portolan project delete shop --yes && portolan project create shop")
    first.run("systemctl stop portolan")
    nodes.serve(plant)
    image = images.push(plant, "shop/till:1.4")
    nodes.serve(first, first.read("/etc/portolan/node.toml"))
    for machine in (first, plant):
        machine.eventually("portolan status 2>&1 | grep 'deleted with unseen pushes'")
    plant.eventually("portolan project list | grep shop")

    deleted = {"ID": first.json("portolan recycle-bin list -o json")["projects"][0]["id"]}
    first.type("--from ID", fill=deleted)
    images.pull(plant, "shop/till:1.4", image)
    first.type("project discard", fill=deleted, confirm=True)
    first.run("portolan status").lacks("unseen")


@story(PAGE)
def multi_platform(world: World) -> None:
    box = nodes.serve(world.machine("box"))
    image = images.push(box, "shop/till:1.4")
    index, kind = json.loads((image.layout / "index.json").read_text()), f"{images.OCI}.index.v1+json"
    box.write("index", json.dumps(index | {"mediaType": kind}))
    box.run(f"curl -fsS -u {ADMIN} -T index -H 'Content-Type: {kind}' {nodes.LOCAL}/v2/shop/till/manifests/1.4")
    box.run("portolan artifact delete shop/till:1.4 --yes")
    box.eventually(f"portolan audit list --operation delete | grep {image.digest}")
    box.type("recycle-bin list").has("shop/till", "1 platform")
    box.type("recycle-bin restore shop/till:1.4").has("1 platform")
    images.pull(box, "shop/till:1.4", image)
    box.run("portolan artifact delete shop/till:1.4 --yes")
    box.type("recycle-bin restore shop/till@sha256:…", fill={"sha256:…": image.digest})
    box.type("recycle-bin restore shop/till:1.4")
    images.pull(box, "shop/till:1.4", image)
