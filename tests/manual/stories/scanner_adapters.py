"""Findings of real Trivy are searched, and an adapter is registered."""

from kit import nodes
from kit.pages import REPOSITORY
from kit.world import World, story


@story("docs/how-to/scanner-adapters.md")
def search_and_register(world: World) -> None:
    box = nodes.serve(world.machine("box"))
    push = f"LOGIN={nodes.ADMIN} {REPOSITORY}/tests/scanning/push http://{nodes.LOCAL}"
    box.run(f"{push} database tools/trivy-db:2 && {push} vulnerable shop/till:1.4")
    box.run("portolan settings set scanner_database=tools/trivy-db:2")
    box.eventually("portolan scan shop/till:1.4 --wait")
    box.type("artifact vulnerabilities shop/till:1.4").has("CVE-2099-0001", "CVE-2099-0002")
    box.type("--fixable").has("CVE-2099-0001").lacks("CVE-2099-0002")
    box.type("--cve", fill={"CVE-2023-2650": "CVE-2099-0002"}).has("shop/till").lacks("CVE-2099-0001")

    box.write("token.txt", "a-token\n")
    box.type("scanner create")
    box.run("portolan scanner list").has("clair").lacks("a-token")
