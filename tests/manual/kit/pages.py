"""Reads the fenced blocks of the manual's pages, and notes which of their steps a story used."""

import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
PAGES = ("README.md", "docs/tutorial.md", "docs/how-to/**/*.md")
SHELLS = ("sh", "bash", "shell")
FENCE = re.compile(r"^ *(`{3,}|~{3,}) *(\w*)[^\n]*\n(.*?)^ *\1 *$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Step:
    """One command of a shell block, or the whole of any other block."""

    line: int
    block: int
    text: str
    is_command: bool


def commands(block: str) -> Iterator[tuple[int, str]]:
    """Splits a shell block into commands, each with the index of its first line."""
    lines = enumerate(block.splitlines())
    for index, text in lines:
        if not text.strip() or text.lstrip().startswith("#"):
            continue
        while re.search(r"(\\|(&&|\|)( +#.*)?)\Z", text):
            text += "\n" + next(lines)[1]
        if document := re.search(r"(?<!<)<< *['\"]?(\w+)", text):
            while not text.endswith("\n" + document[1]):
                text += "\n" + next(lines)[1]
        yield index, text


class Page:
    def __init__(self, name: str, text: str) -> None:
        self.name = name
        self.text = text
        self.used: set[int] = set()
        self._last = 0
        self.steps: list[Step] = []
        if re.search(r"^[ >]*(```|~~~)", FENCE.sub("", text), re.MULTILINE):
            raise ValueError(f"{name}: a block is not closed, or is inside a quotation")
        for fence in FENCE.finditer(text):
            first, body = text.count("\n", 0, fence.start(3)) + 1, textwrap.dedent(fence[3])
            if fence[2] in SHELLS:
                self.steps += [Step(first + index, first, command, True) for index, command in commands(body)]
            else:
                self.steps.append(Step(first, first, body, False))

    def command(self, words: str) -> str:
        """A command that contains `words`: an unused one if there is one, and the next one after the last that ran."""
        return self._use(self._find(words, is_command=True))

    def block(self, words: str) -> list[str]:
        """All commands of the block that has that command."""
        block = self._find(words, is_command=True).block
        return [self._use(step) for step in self.steps if step.block == block]

    def file(self, words: str) -> str:
        """The text of the block that contains `words` and is not a shell block."""
        return self._use(self._find(words, is_command=False))

    def output(self) -> str:
        """The text block directly below the block of the last command that was used."""
        below = next((step for step in self.steps if step.line > self._last), None)
        assert below and not below.is_command, f"{self.name}:{self._last}: no output follows this command"
        return self._use(below)

    def quoted(self, code: str) -> str:
        """`code`, which the prose has to show between backticks."""
        assert f"`{code}`" in " ".join(self.text.split()), f"{self.name} does not say `{code}`"
        return code

    def _find(self, words: str, is_command: bool) -> Step:
        found = [step for step in self.steps if step.is_command == is_command and words in step.text]
        assert found, f"{self.name} has no {'command' if is_command else 'file'} with {words!r}"
        return min(found, key=lambda step: (step.line in self.used, step.line < self._last))

    def _use(self, step: Step) -> str:
        self.used.add(step.line)
        self._last = step.line
        return step.text


def read_pages() -> dict[str, Page]:
    """Every page, by its path in the repository."""
    names = [str(path.relative_to(REPOSITORY)) for pattern in PAGES for path in sorted(REPOSITORY.glob(pattern))]
    return {name: Page(name, (REPOSITORY / name).read_text()) for name in names}


def gaps(page: Page, excused: list[str]) -> list[str]:
    """Steps that are neither used nor excused, and excuses that match no step."""
    unused = [step for step in page.steps if step.line not in page.used]
    return [
        f"{page.name}:{step.line}: no story runs this: {step.text.partition(chr(10))[0]}"
        for step in unused
        if not any(words in step.text for words in excused)
    ] + [
        f"{page.name}: not-run.toml lists {words!r}, which the page does not have"
        for words in excused
        if not any(words in step.text for step in page.steps)
    ]
