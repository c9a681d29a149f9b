"""A pull reaches a collector as a trace, and support bundles are made here and for another site."""

from kit import images, nodes
from kit.world import World, story


@story("docs/how-to/traces.md")
def traces(world: World) -> None:
    collector = world.machine("collector.example.org")
    receiver = collector.start(f"otlp-receiver {collector.address}:4318")
    box = nodes.serve(world.machine("box"), variables=world.page.file("OTEL_").split()[-1])
    images.push(box, "library/web:1")
    box.run(f"curl -fsS http://{nodes.LOCAL}/v2/library/web/manifests/1")
    box.run("systemctl stop portolan")
    receiver.prints('"name":"pull"')


@story("docs/how-to/support-bundle.md")
def support_bundle(world: World) -> None:
    first = nodes.first_site(world)
    nodes.join(first, world.machine("shop-17"), "--label tier=store")
    first.type("portolan support-bundle").has("Wrote portolan-support-")
    first.type("--site shop-17").has("not collected: machine/")
    first.run("tar -xzOf shop-17.tar.gz --wildcards '*/README.txt'").has("Site: shop-17")
    first.run("portolan support-bundle --site tier=store").has("portolan-support-shop-17-")
    first.run("portolan support-bundle --site tier=store all.tar.gz", code=2).has("its own file")
    first.run("systemctl stop portolan")
    first.run("portolan support-bundle - | tar -tz").has("machine/doctor.json").lacks("node/status.json")


@story("docs/how-to/from-the-desk.md")
def from_the_desk(world: World) -> None:
    first = nodes.first_site(world)
    nodes.join(first, world.machine("shop-17"), "--label tier=store")
    first.type("portolan doctor").has("sync and rename")
    first.type("portolan logs").has("ready")
    first.type("config show").has("ORIGIN")
    first.type("config set proxy.cache").has("Set for 1 site")
    first.type("config set log.filter")
    first.type("config list").has("20GiB").has("node=debug")
    first.type("config unset").has("Removed for 1 site")
