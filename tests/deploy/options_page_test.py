#!/usr/bin/env python3
"""Checks that docs/reference/options.md is up to date, and that its generator loses no option.

options_page_test.py BUILD_DIR [TEST...]     (built: manual)
"""

import difflib
import re
import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "deploy/manual"))
import options_page  # noqa: E402

BUILD = Path(sys.argv[1])


class OptionsPage(unittest.TestCase):
    def test_the_page_is_up_to_date(self) -> None:
        written = options_page.PAGE.read_text("utf-8").splitlines()
        generated = options_page.options_page(BUILD).splitlines()
        if difference := "\n".join(difflib.unified_diff(written, generated, lineterm="", n=0)):
            self.fail(f"{difference}\ndocs/reference/options.md is out of date. Run:\n{options_page.COMMAND}")

    def test_every_command_and_option_of_the_man_pages_is_there(self) -> None:
        page = options_page.options_page(BUILD)
        for name in ("holdfastd.8", "holdfast-agent.8", "holdfastctl.1"):
            roff = options_page.unescaped((BUILD / "manual/man" / name).read_text("utf-8"))
            part = page.split(f"\n## {name.split('.')[0]}\n")[1].split("\n## ")[0]
            options = set(re.findall(r"(?m)^\.TP\n(?:-\w, )?(--[\w-]+)", roff)) - {"--help", "--version"}
            self.assertGreater(len(options), 4)
            self.assertEqual(options, set(re.findall(r"(?m)^ *- `(?:-\w, )?(--[\w-]+)", part)))
            for command in re.findall(r"(?m)^\.SS (.*) \[OPTIONS\](?! SUBCOMMAND)", roff):
                self.assertRegex(part, rf"\*\*`{command}[ `]|### {command}\n")

    def test_a_shared_option_is_described_once(self) -> None:
        page = options_page.parse(
            ".SS a [OPTIONS]\nOne\n.TP\n\\fB\\-\\-x\\fR\nFirst\nline (default: 1; not with \\-\\-y)\n"
            ".SS b [OPTIONS]\nTwo\n.TP\n\\-\\-y\nSecond\n.PP\nSame as for a: \\-\\-x.\n")
        commands = options_page.Commands(page)
        self.assertEqual([commands.entries(one) for one in page.commands.values()],
                         [["- `--x`: First line (default: 1)."], ["- `--y`: Second.", "- As for `a`: `--x`."]])

    def test_a_help_text_is_not_taken_for_markup(self) -> None:
        self.assertEqual(options_page.markdown("* or <a> in `*` with --b"), r"\* or \<a> in `*` with `--b`.")
        self.assertNotIn("\n-", options_page.wrapped("x" * 96 + " or - for input"))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[2:])
