"""A fleet takes a signed version, and goes back from a broken one. A version is a script around this build."""

from kit import nodes
from kit.machine import Machine
from kit.nodes import ADMIN, PASSWORD, TOKEN
from kit.world import World, story

HQ = "hq.example.org"
SHORT_TRIAL = "PORTOLAN__UPGRADE__TRIAL=2s"


def publish(first: Machine, version: str, commands: str = ":") -> None:
    run = 'exec portolan "$@"'
    first.write("usr/bin/portolan", f'#!/bin/sh\ncase "$*" in *--check*) {run};; esac\n{commands}\n{run}\n')
    draft = f"{HQ}/library/draft:{version}"
    first.run(f"tar -cf layer.tar usr && crane append --oci-empty-base -f layer.tar -t {draft}")
    first.run(f"crane mutate {draft} --set-platform linux/amd64 --label org.opencontainers.image.version={version}")
    first.run(f"skopeo copy docker://{draft} oci-archive:portolan-{version}.oci.tar")
    first.type("skopeo copy", fill={"NEW": version})
    first.type("cosign sign")


@story("docs/how-to/upgrade-a-fleet.md")
def waves(world: World) -> None:
    first = nodes.public_node(world, HQ)
    installed, new = first.json("portolan version -o json")["version"], {"NEW": "9.1.0"}
    first.run(f"export COSIGN_PASSWORD= COSIGN_YES=true; cosign login {HQ} -u admin -p {PASSWORD}")
    first.run(f"skopeo login {HQ} -u {ADMIN.replace(':', ' -p ')}")
    first.type_block("generate-key-pair")
    key = first.path("release.pub").read_text()
    joined, imaged = nodes.serve(world.machine("shop-1"), variables=SHORT_TRIAL), world.machine("shop-2")
    joined.write("release.pub", key)
    joined.run(f"portolan join {first.run('portolan mesh invite shop-1').pick(TOKEN)} --upgrade-keys release.pub")
    imaged.write("/etc/portolan/release.pub", key)
    nodes.join(first, imaged, config=world.page.file("[upgrade]") + 'trial = "2s"\n')

    first.type("project create")
    publish(first, installed)
    first.type("tag add", fill={"INSTALLED": installed})
    publish(first, "9.1.0")
    first.type("shop-2 wave").has("2 of 2 sites")
    first.type("--at wave", fill=new).has("Confirmed at 2 of 2 sites")
    first.type("NEW --wait", fill=new).has("Confirmed at 2 of 2 sites", "not counted")
    first.eventually("portolan mesh sites --version 9.1.0 | grep -c shop- | grep 2")
    first.type("--sort state", fill=new).lacks("shop-")

    publish(first, "9.2.0", "echo a broken version >&2; exit 3")
    first.type("NEW --wait", fill={"NEW": "9.2.0"}, code=7).has("shop-1: 9.1.0 is confirmed; 9.2.0 exited with 3")
    first.type("tag sites").has("failing", "unmanaged")
    first.type("status --site").has("a broken version")
    first.type_quoted("portolan tag rollback system/portolan:stable")
    first.type("upgrade-window").has("2 of 2 sites")
    joined.eventually("portolan status | grep '9.1.0 is confirmed; it is the version'")
