"""After each reset the new password works and the old one does not."""

from kit import nodes
from kit.nodes import PASSWORD, REFUSED
from kit.world import World, story

PAGE = "docs/how-to/lost-password.md"


@story(PAGE)
def resets(world: World) -> None:
    node, laptop = nodes.public_node(world, "registry.example.org"), world.machine("laptop")
    nodes.add_user(node, "bob")
    node.run("portolan project create shop && portolan member add bob --project shop --role guest")
    secret = node.run("portolan robot create ci --project shop 2>/dev/null").strip()

    def changed(name: str, old: str, new: str) -> None:
        laptop.run(nodes.login(f"{name}:{new}", f"https://{node.name}"))
        laptop.run(nodes.login(f"{name}:{old}", f"https://{node.name}"), code=REFUSED)

    node.type("passwd admin", password="Second-4711")
    changed("admin", PASSWORD, "Second-4711")
    node.write("new-password.txt", "Third-4711\n")
    node.type("--password-stdin")
    changed("admin", "Second-4711", "Third-4711")
    laptop.type("portolan login", password="Third-4711")
    laptop.type("passwd bob", password="Fourth-4711")
    changed("bob", PASSWORD, "Fourth-4711")
    laptop.type("key list")
    laptop.run(
        f'curl -sfu bob:Fourth-4711 --json \'{{"project_name": "hoard"}}\' https://{node.name}/api/v2.0/projects'
    )
    laptop.eventually("portolan audit list | grep hoard")
    laptop.type("audit list").has("hoard")
    laptop.type("robot list").has("robot$shop+ci")
    changed("robot$shop+ci", secret, laptop.type("robot refresh").pick(r"^\S+$"))

    node.run("portolan user disable bob")
    node.type("why denied", code=4).pick("disabled")
    node.type_quoted("portolan user enable bob")
    node.type("why denied")

    # The service has the first password in PORTOLAN_ADMIN_PASSWORD, which a restart does not bring back.
    nodes.serve(node, node.read("/etc/portolan/node.toml"))
    changed("admin", PASSWORD, "Third-4711")
