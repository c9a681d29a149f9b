"""The first node and the first push."""

from kit import daemons, images, nodes
from kit.machine import listens
from kit.world import World, story

PAGE = "README.md"


@story(PAGE)
def first_push(world: World) -> None:
    box = world.machine("box")
    daemons.docker(box)
    image = images.load(box, "docker", "alpine:latest")
    password = box.start(world.page.command("portolan serve")).prints(r"(?m)^ *password:? +(\S+)\s")
    box.type_block("docker login", password=password).has("Login Succeeded", "Pushed")
    images.pull(box, "library/alpine", image, credentials=None)
    images.push(box, "shop/app", credentials=f"admin:{password}")
    box.run("portolan project list --public").has("library").lacks("shop")
    box.type_quoted("portolan status")


@story(PAGE)
def port_taken(world: World) -> None:
    box = world.machine("box")
    box.write("old.yml", "{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000'}}")
    box.service("old", "docker-registry serve old.yml", listens(5000))
    box.type("portolan serve", code=1).has("already in use")
    box.run("portolan doctor", code=7).has("--listen")
    password = box.start("portolan serve --listen 127.0.0.1:5001").prints(r"(?m)^ *password:? +(\S+)\s")
    box.run(nodes.login(f"admin:{password}", "http://127.0.0.1:5001"))
