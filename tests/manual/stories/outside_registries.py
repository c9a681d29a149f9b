"""Releases go to a docker-registry by hand and by events, and base images come from one that stands in for Docker Hub."""

from kit import daemons, images, nodes
from kit.nodes import PASSWORD
from kit.world import World, story


@story("docs/how-to/outside-registries.md")
def rules(world: World) -> None:
    partner, hub = world.machine("registry.example.org"), daemons.docker_hub(world)
    daemons.registry(world, partner, partner.name, user="ci")
    box = nodes.serve(world.machine("box"))
    box.write("password", PASSWORD)
    release = images.push(box, "shop/web:v1")
    images.push(box, "shop/web:v2-rc1")
    box.type("upstream create partner")
    box.type("replication rule create releases")
    box.type("releases --dry-run").has("v1: would copy").lacks("rc1")
    box.type("releases --wait").has("1 of 1 repositories")
    images.pull(box, "acme/web:v1", release, partner.name, f"ci:{PASSWORD}")

    box.type("replication rule edit")
    images.push(box, "shop/web:v2")
    box.eventually(f"skopeo list-tags --creds ci:{PASSWORD} docker://{partner.name}/acme/web | grep v2")

    for name in ("nginx:1.26", "nginx:1.27.3", "alpine:3.20"):
        images.push(hub, f"library/{name}", daemons.HUB, None)
    box.type_block("--preset dockerhub")
    box.run("portolan tag list base/nginx").has("1.27.3").lacks("1.26")

    box.type("replication rule list").has("releases").has("bases")
    box.type("replication rule executions").has("event_based").has("dry run")
    box.type("replication rule tasks").has("acme/web")
    box.type("replication rule log").has(f"v1: copied {release.digest}")
    box.type("replication rule stop").has("had already ended")

    box.write("rules.yaml", world.page.file("replication_rules:"))
    box.type("apply -f", confirm=True)
    assert box.json("portolan replication rule show releases -o json")["speed"] == 2048
