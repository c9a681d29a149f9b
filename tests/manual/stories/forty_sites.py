"""Sites join from a CSV file and by an enrolment key, with approval then or in advance."""

import csv
import re

from kit import nodes
from kit.nodes import TOKEN
from kit.world import World, story

PAGE = "docs/how-to/forty-sites.md"


@story(PAGE)
def list_and_key(world: World) -> None:
    first = nodes.first_site(world)
    # The reader comes from "The first two sites".
    first.run("portolan mesh invite shop-2")
    first.write("sites.csv", world.page.file("site,region"))
    first.type("--from sites.csv")
    tokens = {row["site"]: row["token"] for row in csv.DictReader(first.read("tokens.csv").splitlines())}
    assert set(tokens) == {"shop-11", "shop-12", "hub"}
    nodes.serve(world.machine("shop"), variables=f"PORTOLAN__MESH__JOIN={tokens['shop-11']}")
    nodes.linked(first, "shop-11")
    assert nodes.site(first, "shop-11")["labels"] == {"region": "north", "tier": "store", "uplink": "pier-4"}
    first.type_quoted("portolan mesh withdraw shop-12")

    key = first.type("mesh enrol").pick(TOKEN)
    van = world.machine("van").start(f"PORTOLAN__MESH__JOIN={key} portolan serve")
    fingerprint = van.prints(r"(?:[0-9a-f]{4}-){4}[0-9a-f]{4}")
    first.eventually(f"portolan mesh pending | grep {fingerprint}")
    first.type("mesh pending").has("hub", "region=south").lacks("shop-11", "shop-12")
    first.type("mesh approve 3f9a", fill={"3f9a-22c1-07be-91d0-aa41": fingerprint})
    nodes.linked(first, "van-7")
    assert nodes.site(first, "van-7")["labels"] == {"region": "north", "tier": "van"}

    first.type_block("rename hq").has("to hq", "to van-north")
    first.type("wave=1").has("van-north: region=north tier=van wave=1", "2 of 2 sites")
    first.type("gc --site").has("shop-11: Nothing was freed")
    first.type("--sort -missing").has("shop-11").lacks("van-north")

    first.write("vans.csv", world.page.file("site,machine"))
    first.type("--from vans.csv").has("2 machines are approved")
    # In place of cloud-init and the firmware.
    cloud_config, box = world.page.file("#cloud-config").replace("portolan-join-1.…", key), world.machine("box")
    box.write("/etc/portolan/serial", "PF3K2M8A\n")
    box.run(re.findall(r"install .*", cloud_config)[0].replace("/sys/class/dmi/id/product_", "/etc/portolan/"))
    nodes.serve(box, variables=" ".join(re.findall(r"PORTOLAN__\S+", cloud_config)))
    nodes.linked(first, "van-8")
    assert nodes.site(first, "van-8")["labels"] == {"region": "north", "tier": "van"}
    first.run("portolan mesh pending").has("PF3K2M9B").lacks("van-8")
    first.type_quoted("portolan mesh withdraw van-9")
    first.run("portolan mesh pending").lacks("van-9")
