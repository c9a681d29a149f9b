"""The reader of pages misses no step. `run` runs these tests before the stories."""

import unittest

from kit.pages import Page, gaps


class Pages(unittest.TestCase):
    def test_every_form_of_block_is_a_gap_until_it_is_used(self) -> None:
        for text, steps in [
            ("```sh\na\n\n# note\nb # note\n```", ["a", "b # note"]),
            ("1. item\n   ```bash\n   a \\\n     b\n   ```", ["a \\\n  b"]),
            ("~~~sh\na && # note\nb |\nc\nd\n~~~", ["a && # note\nb |\nc", "d"]),
            ("```sh\ncat <<'END'\n\nx\nEND\nb\n```", ["cat <<'END'\n\nx\nEND", "b"]),
            ("```\na\nb\n```\n```toml\nc\n```", ["a\nb\n", "c\n"]),
        ]:
            page = Page("page", text)
            self.assertEqual([step.text for step in page.steps], steps)
            self.assertEqual(len(gaps(page, [])), len(steps))

    def test_a_command_printed_twice_has_to_run_twice(self) -> None:
        page = Page("page", "```sh\nserve\nbuild\nserve\n```")
        page.command("serve")
        self.assertEqual(gaps(page, ["build"]), ["page:4: no story runs this: serve"])
        page.command("serve")
        self.assertEqual(gaps(page, ["build"]), [])
        self.assertEqual(len(gaps(page, ["build", "gone"])), 1)

    def test_an_open_block_is_refused(self) -> None:
        self.assertRaises(ValueError, Page, "page", "```sh\na\n")
