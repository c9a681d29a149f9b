"""People of a real OpenLDAP server log in, get roles by a nested group, and go on while it is away."""

from kit import nodes
from kit.machine import Machine, listens
from kit.nodes import PASSWORD, REFUSED
from kit.world import World, story

PAGE = "docs/how-to/ldap.md"
TOP = "dc=example,dc=org"


def directory(world: World) -> Machine:
    server = world.machine("ldap.example.org")
    world.certify(server, "tls", server.name)
    schemas = "".join(f"include /etc/ldap/schema/{name}.schema\n" for name in ("core", "cosine", "inetorgperson"))
    server.write(
        "slapd.conf",
        f"{schemas}modulepath /usr/lib/ldap\nmoduleload back_mdb.la\nTLSCertificateFile tls.crt\n"
        f"TLSCertificateKeyFile tls.key\ndatabase mdb\nsuffix {TOP}\ndirectory {server.home}\n",
    )
    entries = [f"dn: {TOP}\nobjectClass: dcObject\nobjectClass: organization\no: Example"]
    entries += [f"dn: ou={name},{TOP}\nobjectClass: organizationalUnit" for name in ("people", "groups")]
    entries.append(f"dn: cn=reader,{TOP}\nobjectClass: person\nsn: reader\nuserPassword: reader-password")
    for name in ("ada", "bob"):
        names = f"cn: {name}\nsn: {name}\nuserPassword: {name}-password"
        entries.append(f"dn: uid={name},ou=people,{TOP}\nobjectClass: inetOrgPerson\n{names}")
    for group, member in (
        ("web", "uid=ada,ou=people"),
        ("developers", "cn=web,ou=groups"),
        ("registry-admins", "cn=x"),
    ):
        entries.append(f"dn: cn={group},ou=groups,{TOP}\nobjectClass: groupOfNames\nmember: {member},{TOP}")
    server.write("entries.ldif", "\n\n".join(entries) + "\n")
    server.run("/usr/sbin/slapadd -f slapd.conf -l entries.ldif")
    server.service("slapd", "/usr/sbin/slapd -d 0 -f slapd.conf -h ldaps:///", listens(636))
    return server


@story(PAGE)
def connects(world: World) -> None:
    server, node = directory(world), nodes.serve(world.machine("hq"))
    nodes.add_user(node, "bob")
    node.write("reader-password.txt", "reader-password\n")
    node.type_block("directory create").has("ldap/corp: passed")
    node.type_block("group create")
    shown = node.type("identity test ada", password="ada-password")
    for line in world.page.file("MAPPED TO").splitlines():
        shown.has(line)
    node.run(nodes.login("ada:ada-password"))
    node.run("portolan why denied shop/app --as ada --action push")
    node.type("identity refresh").has("read 1")

    node.write("identity.yaml", world.page.file("directories:"))
    node.type_block("apply -f")
    node.type("identity link")
    node.run(nodes.login(f"bob:{PASSWORD}"), code=REFUSED)
    node.run(nodes.login("bob:bob-password"))

    server.run("ip link set eth0 down")
    node.type_block("settings set").has("ldap/corp")
    node.run(nodes.login("ada:ada-password"))
