"""Imports from docker-registry, from files, and from a node that stands in for Harbor."""

from kit import daemons, images, nodes
from kit.nodes import PASSWORD, REFUSED
from kit.world import World, story

PAGE = "docs/how-to/moving-from-harbor.md"


@story(PAGE)
def harbor(world: World) -> None:
    old = nodes.public_node(world, "harbor.example.org")
    image = images.push(old, "team/app:v1", old.name)
    nodes.add_user(old, "eve")
    old.run("portolan member add eve --project team --role guest && portolan robot create ci --project team")
    old.run(
        "portolan upstream create far --url far.example && portolan replication rule create out --to far --tag 'v*'"
    )
    box = nodes.serve(world.machine("box"))
    box.write("harbor.password", PASSWORD)
    box.type("harbor.password --dry-run").has("team")
    box.run("portolan project list").lacks("team")
    box.type("--secrets robots.txt")
    rule = box.json("portolan replication rule show out -o json")
    assert (rule["to"], rule["tags"], rule["enabled"]) == ("far", "v*", False)
    images.pull(box, "team/app:v1", image, credentials=box.read("robots.txt").strip())
    box.run(nodes.login(f"eve:{PASSWORD}"), code=REFUSED)
    box.type_block("user passwd eve", password="Another-0815-word")
    images.pull(box, "team/app:v1", image, credentials="eve:Another-0815-word")


@story(PAGE)
def registries_and_files(world: World) -> None:
    old, hub = world.machine("registry.example.org"), daemons.docker_hub(world)
    daemons.registry(world, old, old.name)
    there = {name: images.push(old, name, old.name, None) for name in ("team/app:v1", "team/app:v2.0", "web/shop:v2.0")}
    box = nodes.serve(world.machine("box"))
    box.type("registry.example.org --dry-run")
    box.run("portolan project list").lacks("team")
    box.type("--to newteam/old")
    box.run("portolan repository list --project newteam").lacks("web/shop")
    box.run("portolan tag list newteam/old/team/app").has("v2.0").lacks("v1")

    box.type_block("skopeo copy --all")
    images.pull(box, "team/app:v1", there["team/app:v1"])

    daemons.registry(world, old, old.name, user="ci")
    box.write("password", PASSWORD)
    box.type("--login ci")
    for name, image in there.items():
        assert box.json(f"portolan artifact show {name} -o json")["digest"] == image.digest

    for tag in ("1.26", "1.27.3"):
        images.push(hub, f"library/nginx:{tag}", daemons.HUB, None)
    box.type("registry docker.io")
    box.run("portolan tag list library/nginx").has("1.27.3").lacks("1.26")
