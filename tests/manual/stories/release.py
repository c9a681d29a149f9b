"""A release in waves and a rollback, on two hubs and six shops that can only dial out."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kit import daemons, images, nodes
from kit.machine import Machine
from kit.process import until
from kit.world import World, story

REGISTRY = "registry.example.org"
PROD = "shop/till:prod"
WALL = "type filter hook input priority 0; iifname eth0 ct state new drop"
# Sites that hear each other's multicast are on one LAN, and no leaves.
NO_MULTICAST = "type filter hook output priority 0; meta l4proto udp ip daddr 224.0.0.0/4 drop; ip6 daddr ff00::/8 meta l4proto udp drop"


@story("docs/how-to/release.md")
def waves_and_rollback(world: World) -> None:
    hq, depot = nodes.public_node(world, REGISTRY), world.machine("depot")
    hq.run("portolan project create shop --public")
    nodes.join(hq, depot, config=f'[mesh]\nlisten = "{depot.address}:7420"\n')
    shops = [world.machine(f"shop-{number}", address=f"10.0.{number}.2") for number in range(1, 7)]
    for at, shop in enumerate(shops):
        shop.run(f"nft 'table inet wall {{ chain input {{ {WALL}; }}; }}'")
        shop.run(f"nft 'table inet lan {{ chain output {{ {NO_MULTICAST}; }}; }}'")
        nodes.join(hq, shop, f"--project shop --label tier=store --label region={'north' if at < 3 else 'south'}")
    metrics = "curl -s --unix-socket /var/lib/portolan/portolan.sock http://localhost/metrics"
    hq.eventually(f"{metrics} | grep '^portolan_mesh_leaves [1-6]'")
    with ThreadPoolExecutor() as pool:
        list(pool.map(daemons.docker, [hq, *shops]))
    hq.run(f"docker login -u admin -p {nodes.PASSWORD} {REGISTRY}")
    built = {number: images.load(hq, "docker", f"{REGISTRY}/shop/till:v{number}", 200_000) for number in "123"}

    def tag_sites(offline: Machine | None) -> Any:
        """A neighbour may report the loss of a shop just after its return, until the shop refutes that."""
        sites = hq.json(f"portolan tag sites {PROD} -o json")
        away = {row["site"] for row in sites["sites"] if row["site_state"] == "offline"}
        return sites if away <= {offline.name if offline else None} else None

    def serve(versions: str, offline: Machine | None = None) -> None:
        """Each shop's docker gets its version, and the console's route and `rollout` say the same."""
        rollout = hq.json(f"portolan rollout {PROD} -q -o json --wait --min-sites {5 if offline else 6}")
        sites = until("the running shops to be online", lambda: tag_sites(offline))
        for shop, number in zip(shops, versions, strict=True):
            digest = shop.run(f"docker pull {nodes.LOCAL}/{PROD}").pick(r"Digest: (\S+)")
            shop.run(f"docker image inspect {nodes.LOCAL}/{PROD}").has(built[number].diff_id)
            row, site = (next(it for it in rows["sites"] if it["site"] == shop.name) for rows in (rollout, sites))
            if shop is offline:
                assert row["state"] != "stored" and site["served"] is None, (row, site)
            else:
                assert row["state"] == "stored", row
                assert site["served"] == row.get("override_digest", rollout["digest"]) == digest, (row, site)

    for name in ("menu", "prices"):
        images.load(hq, "docker", f"{REGISTRY}/shop/{name}:2.0", 200_000)
        hq.run(f"docker push {REGISTRY}/shop/{name}:2.0")
    hq.run(f"cat >compose.yaml <<'END'\n{hq.page.file('services:')}\nEND")
    hq.type_block("--from compose.yaml").has("All images are stored at 6 of 6 sites")
    hq.type_quoted("portolan rollout shop/menu:2.0 shop/prices:2.0").has("stored at 6 of 6 sites")
    hq.run("portolan rollout shop/menu:2.0 shop/prices:2.1", code=7).has("stored at 0 of 6 sites")
    hq.run("portolan rollout --from compose.yaml --wait", code=7).has(f"--host {REGISTRY}")

    hq.run(f"docker push {REGISTRY}/shop/till:v1")
    hq.type_block("tag add").has("6 of 6 sites")
    serve("111111")
    shops[0].run(f"portolan keep tills --image {nodes.LOCAL}/shop/till:v1")
    hq.type("robot create pipeline", fill={"secret=": "export secret="})
    robot = {
        "portolan": f"PORTOLAN_SERVER=https://{REGISTRY} PORTOLAN_PASSWORD=$secret portolan --user 'robot$shop+pipeline'"
    }
    hq.type("docker push")
    hq.type("--at shop-1,shop-2").has("from v1 to v2 at 2 sites")
    hq.shows("tag sites", repeat=True)
    serve("221111")
    hq.type("--at region=north", fill=robot).has("3 of 3 sites")
    serve("222111")
    hq.type("--to v2 --wait", fill=robot).has("shop-1,shop-2 ends", "region=north ends", "8 of 8 sites")
    serve("222222")

    hq.run(f"docker push {REGISTRY}/shop/till:v3 && portolan tag move {PROD} --to v3 --wait")
    serve("333333")
    shops[5].run("nft add rule inet wall input iifname eth0 drop")
    hq.type("--min-sites 7", fill=robot).has("from v3 to v2", "7 of 8 sites", "shop-6: ")
    serve("222223", offline=shops[5])
    shops[5].run(f"nft 'flush table inet wall; table inet wall {{ chain input {{ {WALL}; }}; }}'")
    hq.eventually(f"portolan tag sites {PROD} | grep 'shop-6  *serving'")
    serve("222222")

    hq.type_block("--to prod").has("stays at v2 at 1 site")
    hq.run("portolan export >fleet.yaml")
    hq.run(f"portolan tag rollback {PROD} --wait").has("keeps shop-4 at v2")
    serve("111211")
    hq.type(f"rollback {PROD} --at")
    serve("111111")
    hq.run("portolan apply -f fleet.yaml --yes")
    serve("111211")
