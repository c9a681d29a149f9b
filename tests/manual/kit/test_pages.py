"""The reader of pages misses no step. `run` runs these tests before the stories."""

import unittest

from kit import screen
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

    def test_output_belongs_to_the_command_above_it(self) -> None:
        page = Page("page", "```sh\na\nb\n```\n\n```text\nshown\n```")
        page.command("a")
        self.assertRaises(AssertionError, page.output)
        page.command("b")
        self.assertEqual(page.output(), "shown\n")
        self.assertEqual(gaps(page, []), [])

    def test_output_may_differ_only_in_varying_values_and_omissions(self) -> None:
        shown = "SITE  STATE\n…\nsite-a7ae48cc  online  0.6.0  1.5 KiB  3 s ago; …\n"
        printed = "SITE STATE\nhq\n\nsite-0badcafe online 0.7.1 20 B 1m 5s ago; more\n"
        self.assertTrue(screen.matches(shown, printed))
        for changed in (printed.replace("online", "offline"), printed.replace("STATE", "STATE LAG"), f"{printed}x\n"):
            self.assertFalse(screen.matches(shown, changed))
        self.assertFalse(screen.matches("1 of 2 sites", "2 of 2 sites"))

    def test_overwritten_text_is_not_on_the_screen(self) -> None:
        self.assertEqual(screen.visible("1 %\r\x1b[Kdone\r\n"), "done\n")
