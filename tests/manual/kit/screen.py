"""Compares what a command printed at a terminal with the output that a page shows."""

import re

# Values that differ between runs, each with its stand-in.
VARYING = (
    (r"\b(?=[a-f]*\d)[0-9a-f]{8,}\b|(?<=site-)[a-f]{8}\b|(?<=sha256:)[a-f]+\b", "<id>"),
    (r"\b\d+(\.\d+)? ?([KMGT]i|k|[MG])?B\b", "<size>"),
    (r"\b(\d+(\.\d+)? ?(ms|min|[smhd])\b ?)+", "<duration>"),
    (r"(?<![\w.])\d+\.\d+\.\d+(?![\d.])", "<version>"),
)


def visible(printed: str) -> str:
    """The text that stays on the screen: without control sequences and overwritten lines."""
    lines = re.sub(r"\x1b\[[\d;?]*[A-Za-z]", "", printed).split("\n")
    return "\n".join(line.rstrip("\r").rpartition("\r")[2] for line in lines)


def masked(text: str) -> list[str]:
    """The lines that are not empty, with stand-ins for varying values and single spaces between columns."""
    for pattern, stand_in in VARYING:
        text = re.sub(pattern, f"{stand_in} ", text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def matches(shown: str, printed: str) -> bool:
    """In `shown`, `…` stands for any text within a line, and by itself for any lines."""
    pattern = "".join(
        r"(.*\n)*" if line == "…" else ".*".join(re.escape(part.strip()) for part in line.split("…")) + r"\n"
        for line in masked(shown)
    )
    return bool(re.fullmatch(pattern, "".join(f"{line}\n" for line in masked(printed))))
