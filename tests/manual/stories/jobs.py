"""A slow scrub is watched, stopped and retried, and schedules are set."""

from kit import images, nodes
from kit.world import World, story


@story("docs/how-to/jobs.md")
def jobs(world: World) -> None:
    box = nodes.serve(world.machine("box"), '[scrub]\nevery = "0s"\nrate = "1KiB"\n')
    images.push(box, "shop/web:1", size=2_000_000)
    box.type("job run scrub").has("scrub-1")
    box.eventually("portolan job list scrub | grep running")
    box.type("job list").has("scrub-1")
    box.type("job show").has("running")
    box.type("job log").has("attempt 1 started")
    box.type("job stop")
    box.eventually("portolan job list scrub | grep stopped")
    nodes.serve(box)
    box.type("job retry").has("scrub-2").has("succeeded")

    box.type_block("job schedule audit-purge")
    box.run("portolan job schedule scrub").has("30d (default)")
    box.run("portolan job schedule audit-purge").has("1d").has("audit_retention_hour=2160")

    first = nodes.first_site(world)
    for name in ("hq", "plant"):
        nodes.join(first, world.machine(name))
    first.type("schedule delete-untagged", confirm=True).has("sites=hq,plant")
