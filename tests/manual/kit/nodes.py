"""Nodes and meshes that a page takes for granted."""

from typing import Any

from kit.machine import Machine
from kit.process import until
from kit.world import World

PASSWORD = "Anchor-4711-chain"
ADMIN = f"admin:{PASSWORD}"
FIRST_PASSWORD = r"(?m)^ *password:? +(\S+)\s"
LOCAL = "127.0.0.1:5000"
READY = "Portolan is "
REFUSED = 22
TOKEN = r"portolan-join-1\.\S+"


def serve(machine: Machine, config: str = "", variables: str = "") -> Machine:
    """Starts or restarts the service `portolan`. As under systemd, the shell does not know its configuration."""
    machine.write("/etc/portolan/node.toml", config)
    command = "portolan serve --config /etc/portolan/node.toml --data /var/lib/portolan"
    greeted = f"grep '{READY}' {machine.folder}/portolan.log"
    ready = "curl -sf --unix-socket /var/lib/portolan/portolan.sock http://localhost/readyz"
    machine.service(
        "portolan", f"env PORTOLAN_ADMIN_PASSWORD={PASSWORD} {variables} {command}", f"{greeted} && {ready}"
    )
    return machine


def public_node(world: World, name: str) -> Machine:
    """A node at https://NAME with a certificate that every machine trusts."""
    machine = world.machine(name)
    world.certify(machine, "/etc/portolan/tls", name)
    tls = '[http.tls]\ncert = "/etc/portolan/tls.crt"\nkey = "/etc/portolan/tls.key"\n'
    return serve(machine, f'[http]\nlisten = "0.0.0.0:443"\n{tls}[mesh]\nlisten = "{machine.address}:7420"\n')


def first_site(world: World) -> Machine:
    machine = world.machine("first")
    return serve(machine, f'[mesh]\nlisten = "{machine.address}:7420"\n')


def join(first: Machine, machine: Machine, options: str = "", config: str = "") -> Machine:
    """Makes the machine a site of that mesh, under the machine's name."""
    token = first.run(f"portolan mesh invite {machine.name} {options}").pick(TOKEN)
    serve(machine, config, f"PORTOLAN__MESH__JOIN={token}")
    linked(first, machine.name)
    return machine


def site(machine: Machine, name: str) -> dict[str, Any]:
    """What the machine's node knows of a site."""
    return next((one for one in machine.json("portolan mesh sites -o json") if one["site"] == name), {})


def linked(machine: Machine, name: str) -> str:
    """Waits for a connection with a site, and returns its transport."""
    return str(until(f"a link from {machine.name} to {name}", lambda: site(machine, name).get("path")))


def add_user(machine: Machine, name: str, options: str = "") -> None:
    machine.run(f"portolan user create {name} --email {name}@example.org {options}", password=PASSWORD)


def login(credentials: str, url: str = f"http://{LOCAL}") -> str:
    """A command that succeeds when the node takes NAME:PASSWORD, and ends with `REFUSED` when it does not."""
    return f"curl -fsS -o /dev/null -u '{credentials}' {url}/v2/"
