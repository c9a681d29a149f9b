"""Checks that every link, image and anchor of a built book leads somewhere: `python3 tests/runner/book_links.py FOLDER`."""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.feed(file.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src") and tag != "base":
                self.links.add(value)


def dead_links(book: Path) -> list[str]:
    pages = {file: Page(file) for file in sorted(book.rglob("*.html"))}
    if book / "index.html" not in pages:
        return [f"{book} has no index.html"]
    faults = []
    for file, page in pages.items():
        for link in sorted(page.links):
            url = urlsplit(link)
            if url.scheme or url.netloc:
                continue
            target = (file.parent / unquote(url.path)).resolve() if url.path else file
            if not target.is_file() or not target.is_relative_to(book):
                faults.append(f"{file.relative_to(book)}: link to {link} leads nowhere")
            elif url.fragment and target in pages and unquote(url.fragment) not in pages[target].anchors:
                faults.append(f"{file.relative_to(book)}: link to {link} names no heading")
    return faults


if __name__ == "__main__":
    sys.exit("\n".join(f"error: book: {fault}" for fault in dead_links(Path(sys.argv[1]).resolve())) or 0)
