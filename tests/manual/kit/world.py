"""A story and its world: one link without a way out, the names on it, and a CA that every machine trusts."""

import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from kit.machine import Machine
from kit.pages import Page

NEW_CERTIFICATE = "openssl req -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"


class World:
    def __init__(self, folder: Path, page: Page) -> None:
        assert not subprocess.check_output(["ip", "link", "show", "up"]), "a story needs namespaces of its own"
        self.folder, self.page = folder, page
        self._machines = 0
        for command in (
            f"mount -t tmpfs -o mode=755 tmpfs {folder}",
            "ip link add lan up type bridge mcast_snooping 0",
            f"{NEW_CERTIFICATE} -subj /CN=public-ca -out {folder}/ca.crt -keyout {folder}/ca.key",
        ):
            done = subprocess.run(command.split(), capture_output=True, text=True, check=False)
            assert done.returncode == 0, f"{command}: {done.stderr}"
        (folder / "hosts").write_text("127.0.0.1 localhost\n")

    def machine(self, name: str, *aliases: str, address: str | None = None) -> Machine:
        """A new machine, which all others reach by its name and aliases. Go programs cache names: make it first."""
        self._machines += 1
        address = address or f"10.0.0.{100 + self._machines}"
        with (self.folder / "hosts").open("a") as hosts:
            print(address, name, *aliases, file=hosts)
        return Machine(self.folder / name, address, self.page)

    def certify(self, machine: Machine, stem: str, *names: str) -> None:
        """Writes STEM.crt and STEM.key on the machine: a certificate for `names`, as from a public CA."""
        machine.run(
            f"mkdir -p $(dirname {stem}) && {NEW_CERTIFICATE} -subj /CN={names[0]} -out {stem}.crt -keyout {stem}.key"
            f" -CA {self.folder}/ca.crt -CAkey {self.folder}/ca.key -addext basicConstraints=CA:FALSE"
            f" -addext subjectAltName={','.join('DNS:' + name for name in names)}"
        )


Body = Callable[[World], None]


@dataclass(frozen=True)
class Story:
    page: str
    body: Body
    only_with: tuple[str, ...]


STORIES: dict[str, Story] = {}


def story(page: str, only_with: tuple[str, ...] = ()) -> Callable[[Body], Body]:
    """Registers a story of a page. `only_with` names programs that `tests/setup` does not install."""

    def register(body: Body) -> Body:
        STORIES[f"{body.__module__.removeprefix('stories.')}.{body.__name__}"] = Story(page, body, only_with)
        return body

    return register
