"""A machine of a story: its own network, mounts and home directory, and a shell in which commands are typed."""

import itertools
import json
import os
import shlex
import subprocess
import textwrap
import time
from pathlib import Path
from typing import Any

from kit import screen
from kit.pages import Page
from kit.process import Output, Process, until

COLUMNS = 120


class Machine:
    def __init__(self, folder: Path, address: str, page: Page) -> None:
        self.name, self.address, self.page = folder.name, address, page
        self.folder, self.home = folder, folder / "home"
        self._numbers = itertools.count()
        boot = [str(Path(__file__).with_name("boot")), str(folder), self.name, os.environ["PORTOLAN_BIN"]]
        self._holder = subprocess.Popen(["unshare", "--mount", "--net", "--uts", *boot], stdout=subprocess.PIPE)
        assert self._holder.stdout and self._holder.stdout.readline() == b"booted\n", f"{self.name} did not boot"
        (folder / "shell").write_text(f"export HOME={self.home} PATH={folder}/bin:$PATH; cd")
        pid = self._holder.pid
        cable = f"link add v{pid} type veth peer name eth0 netns {pid}\nlink set v{pid} master lan up"
        subprocess.run(["ip", "-batch", "-"], input=cable, text=True, check=True)
        # Every address is on the one link, so pages can use any.
        link = f"link set lo up\nlink set eth0 up\naddress add {address}/24 dev eth0\nroute add default dev eth0"
        assert self.succeeds(f"ip -batch - <<<'{link}'")

    def type(
        self,
        words: str,
        *,
        code: int = 0,
        password: str | None = None,
        confirm: bool = False,
        fill: dict[str, str] | None = None,
    ) -> Output:
        """Types the page's command that contains `words`. `fill` replaces its placeholders."""
        return self.run(self._command(words, fill), code=code, password=password, confirm=confirm)

    def shows(self, words: str, *, fill: dict[str, str] | None = None, repeat: bool = False) -> Output:
        """Types the page's command at a terminal, where it has to print the output below it.

        With `repeat`, a command that changes nothing is typed until it does.
        """
        command, expected = self._command(words, fill), self.page.output()
        typed = f"NO_COLOR=1 SHELL=/bin/bash script -qec {shlex.quote(f'stty cols {COLUMNS}; {command}')} /dev/null"
        print(f"{self.name}$ {command}")
        last = ""

        def attempt() -> Output | None:
            nonlocal last
            process = self._spawn(typed)
            code, printed = process.wait(), screen.visible(process.output())
            if printed != last:
                print(textwrap.indent(printed, "    "))
                last = printed
            if code == 0 and screen.matches(expected, printed):
                return Output(printed)
            assert repeat, f"exit code {code}, and the page shows:\n{expected}"
            return None

        return until(f"the output that the page shows:\n{expected}", attempt)

    def type_block(self, words: str, *, password: str | None = None, confirm: bool = False) -> Output:
        """Types all commands of the block that contains `words`."""
        return Output("".join(self.run(line, password=password, confirm=confirm) for line in self.page.block(words)))

    def type_quoted(self, command: str, *, code: int = 0, password: str | None = None, confirm: bool = False) -> Output:
        """Types a command that the page shows in its prose."""
        return self.run(self.page.quoted(command), code=code, password=password, confirm=confirm)

    def run(self, command: str, *, code: int = 0, password: str | None = None, confirm: bool = False) -> Output:
        """Runs any command, which has to end with `code`. Variables and the directory last to the next one."""
        print(f"{self.name}$ {command}")
        began = time.monotonic()
        process = self._spawn(f"trap '{{ export -p; echo cd \\\"$PWD\\\"; }} >{self.folder}/shell' EXIT\n{command}")
        try:
            ended = process.wait(password, confirm)
        finally:
            print(textwrap.indent(f"{process.output()}({time.monotonic() - began:.2f} s)", "    "))
        assert ended == code, f"exit code {ended}, not {code}: {command}"
        return process.output()

    def start(self, command: str) -> Process:
        """Starts a command in a second terminal."""
        print(f"{self.name}$ {command}")
        return self._spawn(command, suffix="log")

    def succeeds(self, command: str) -> bool:
        return self._spawn(command).wait() == 0

    def eventually(self, command: str) -> None:
        """Repeats a check until it succeeds. Not for the page's commands: these get one try."""
        print(f"{self.name}: until {command}")
        began = time.monotonic()
        until(command, lambda: self.succeeds(command))
        print(f"    ({time.monotonic() - began:.2f} s)")

    def json(self, command: str) -> Any:
        process = self._spawn(command)
        assert process.wait() == 0, f"{command}: {process.output()}"
        return json.loads(process.output())

    def path(self, name: str) -> Path:
        """A file of this machine, as the story reaches it. Relative names are in the home directory."""
        return Path(f"/proc/{self._holder.pid}/root{self.home / name}")

    def write(self, name: str, text: str) -> None:
        self.path(name).parent.mkdir(parents=True, exist_ok=True)
        self.path(name).write_text(text)

    def read(self, name: str) -> Output:
        return Output(self.path(name).read_text())

    def service(self, name: str, command: str, ready: str) -> None:
        """Starts or restarts a daemon, which `systemctl` knows from then on, and waits until `ready` succeeds."""
        self.write(f"/run/units/{name}", f"exec {command}\n")
        self.run(f"systemctl restart {name}")
        self.eventually(f"{ready} || ! systemctl is-active {name}")
        assert self.succeeds(f"systemctl is-active {name}"), f"{name} ended at its start"

    def _command(self, words: str, fill: dict[str, str] | None) -> str:
        command = self.page.command(words)
        for placeholder, value in (fill or {}).items():
            assert placeholder in command, f"{placeholder!r} is not in: {command}"
            command = command.replace(placeholder, value)
        return command

    def _spawn(self, command: str, suffix: str = "out") -> Process:
        script = f"{(self.folder / 'shell').read_text()}\nset -a -o pipefail\n{command}"
        enter = ["nsenter", "--target", str(self._holder.pid), "--mount", "--net", "--uts"]
        log = self.folder / f"{next(self._numbers)}.{suffix}"
        return Process([*enter, "bash", "-c", script], log)


def listens(port: int) -> str:
    """A command that succeeds when the machine has a listener on this port."""
    return f"[[ $(ss -Hltn sport = {port}) ]]"
