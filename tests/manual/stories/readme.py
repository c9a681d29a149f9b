"""The first node, and three sites on one machine."""

import re

from kit import daemons, images, nodes
from kit.machine import listens
from kit.pages import REPOSITORY
from kit.world import World, story

PAGE = "README.md"
# A release build takes many minutes, so the program under test stands in for it.
BUILD = "cargo run --release --"


@story(PAGE)
def first_push(world: World) -> None:
    box = world.machine("box")
    password = box.start(world.page.command(BUILD).replace(BUILD, "portolan")).prints(nodes.FIRST_PASSWORD)
    image = images.push(box, "library/alpine", credentials=f"admin:{password}")
    images.pull(box, "library/alpine", image, credentials=None)
    images.push(box, "shop/app", credentials=f"admin:{password}")
    box.run("portolan project list --public").has("library").lacks("shop")


@story(PAGE)
def port_taken(world: World) -> None:
    box = world.machine("box")
    box.write("old.yml", "{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000'}}")
    box.service("old", "docker-registry serve old.yml", listens(5000))
    box.type(BUILD, fill={BUILD: "portolan"}, code=1).has("already in use")
    box.run("portolan doctor", code=7).has("--listen")
    password = box.start("portolan serve --listen 127.0.0.1:5050").prints(nodes.FIRST_PASSWORD)
    box.run(nodes.login(f"admin:{password}", "http://127.0.0.1:5050"))


@story(PAGE)
def three_sites(world: World) -> None:
    box = world.machine("box")
    daemons.docker(box)
    images.load(box, "docker", "alpine:latest")
    box.run(f"ln -s {REPOSITORY}/deploy .")
    box.type("three-sites/up").has("3 sites")
    box.type("docker login", password=re.findall(nodes.FIRST_PASSWORD, box.read("three-sites/1.log"))[0])
    box.type("docker tag")
    box.type("docker push").has("Pushed")
    box.run("docker rmi alpine 127.0.0.1:5001/library/alpine")
    box.eventually("curl -fsS 127.0.0.1:5003/v2/library/alpine/tags/list | grep latest")
    box.type("docker pull").has("Pull complete")
    box.type("three-sites/down").has("site 1 has ended")
