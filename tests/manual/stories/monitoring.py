"""A shop stops, Prometheus learns of it, and an administrator silences the problem."""

from kit import nodes
from kit.pages import REPOSITORY
from kit.world import World, story


@story("docs/how-to/monitoring.md")
def monitoring(world: World) -> None:
    hq = world.machine("hq.example.org")
    nodes.serve(hq, world.page.file("telemetry_listen") + f'\n[mesh]\nlisten = "{hq.address}:7420"\n')
    hq.write("rules.yaml", (REPOSITORY / "deploy/chart/monitoring/rules.yaml").read_text())
    hq.write("prometheus.yml", world.page.file("scrape_configs"))
    hq.start("prometheus --config.file=prometheus.yml --storage.tsdb.path=tsdb")
    shop = nodes.join(hq, world.machine("shop-7"))
    shop.run("! portolan backup /absent/file")
    hq.type("problem list --site").has("backup@shop-7")
    shop.run("systemctl stop portolan")
    hq.eventually("curl -s localhost:9090/api/v1/alerts | grep 'shop-7 is offline'")
    hq.type("problem list").has("site_away@shop-7")
    hq.type("problem show").has("shut down")
    for words, state in [
        ("problem acknowledge", "acknowledged"),
        ("problem unacknowledge", "open"),
        ("close-site", "site closed"),
        ("reopen-site", "open"),
    ]:
        hq.type(words).has("shop-7")
        hq.run("portolan problem list | grep site_away").has(state)
    hq.type_block("create on-call")
    hq.run("portolan webhook list --project ops").has("PROBLEM_OPENED")
