"""A command at a terminal: answers its questions, keeps its output, and waits on conditions."""

import os
import re
import signal
import subprocess
import termios
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

# Seconds for one command or condition: generous, because only a failing story waits that long.
PATIENCE = 120


def until(what: str, condition: Callable[[], T | None], longest_pause: float = 0.5) -> T:
    """Polls until `condition` returns something true, and returns that."""
    deadline, pause = time.monotonic() + PATIENCE, 0.01
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {PATIENCE} s for {what}"
        time.sleep(pause)
        pause = min(pause * 1.5, longest_pause)
    return value


class Output(str):
    """What a command printed."""

    def has(self, *texts: str) -> "Output":
        for text in texts:
            assert text in self, f"{text!r} is not in:\n{self}"
        return self

    def lacks(self, *texts: str) -> "Output":
        for text in texts:
            assert text not in self, f"{text!r} is in:\n{self}"
        return self

    def pick(self, pattern: str) -> str:
        """The first match of `pattern`, or its group if it has one."""
        found = re.search(pattern, self, re.MULTILINE)
        assert found, f"nothing matches {pattern!r} in:\n{self}"
        return found[found.lastindex or 0]


class Process:
    """Its standard input is a terminal; standard output and error go to one file."""

    def __init__(self, arguments: list[str], log: Path) -> None:
        self._log = log
        self._keyboard, terminal = os.openpty()
        self._answered = 0
        with log.open("ab") as file:
            self._child = subprocess.Popen(arguments, stdin=terminal, stdout=file, stderr=file, start_new_session=True)
        os.close(terminal)

    def output(self) -> Output:
        return Output(self._log.read_text(errors="replace"))

    def prints(self, pattern: str) -> str:
        """Waits until it prints `pattern`, and returns the match."""
        until(pattern, lambda: self._child.poll() is not None or bool(re.search(pattern, self.output())))
        return self.output().pick(pattern)

    def wait(self, password: str | None = None, confirm: bool = False) -> int:
        """Returns the exit code. A question that the story did not expect is a failure."""

        def ended() -> bool:
            self._answer(password, confirm)
            return self._child.poll() is not None

        until("the command to end", ended, longest_pause=0.03)
        os.close(self._keyboard)
        return self._child.returncode

    def stop(self) -> None:
        """Presses Ctrl-C."""
        os.killpg(self._child.pid, signal.SIGINT)
        self.wait()

    def _answer(self, password: str | None, confirm: bool) -> None:
        new = self.output()[self._answered :]
        if new.rstrip().endswith("Type yes to continue:"):
            answer = "yes" if confirm else None
        elif new.endswith(": ") and not termios.tcgetattr(self._keyboard)[3] & termios.ECHO:
            answer = password
        else:
            return
        assert answer is not None, f"an unexpected question: {new}"
        self._answered += len(new)
        os.write(self._keyboard, f"{answer}\n".encode())
