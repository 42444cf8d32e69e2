#!/usr/bin/env python3
"""Checks that every link, anchor and path in the manual exists, and checks the pages' format."""

import re
import subprocess
import unittest
from functools import cache
from pathlib import Path
from urllib.parse import unquote

from page import ROOT

COLUMNS = 100
FILES = [ROOT / name for name in subprocess.check_output(
    ["git", "-C", ROOT, "ls-files", "-z"], text=True).split("\0") if (ROOT / name).is_file()]
PAGES = [path for path in FILES if path.suffix == ".md"]
MANUAL = [path for path in PAGES if path.parent == ROOT or ROOT / "docs" in path.parents]


@cache
def prose(page: Path) -> str:
    """Returns the page with its code blocks and comments blanked, which keeps the line numbers."""
    return re.sub(r"^ *```.*?^ *```$|<!--.*?-->", lambda found: "\n" * found[0].count("\n"),
                  page.read_text("utf-8"), flags=re.M | re.S)


def without_targets(text: str) -> str:
    return re.sub(r"\]\([^)]*\)", "]", text)


@cache
def anchors(page: Path) -> set[str]:
    """Returns the page's anchors, as GitHub generates them."""
    found = set(re.findall(r'<a id="([^"]+)"', prose(page)))
    for heading in re.findall(r"^#+ (.*)", prose(page), re.M):
        slug = re.sub(r"[^\w -]", "", without_targets(heading).lower()).strip().replace(" ", "-")
        found.add(next(name for name in (slug, *(f"{slug}-{n}" for n in range(1, 100)))
                       if name not in found))
    return found


def links(page: Path) -> list[tuple[Path, str]]:
    targets = re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page)))
    parts = [unquote(target).partition("#") for target in targets if "://" not in target]
    return [((page.parent / path).resolve() if path else page, anchor) for path, _, anchor in parts]


def exists(path: Path, anchor: str) -> bool:
    return path.exists() and (not anchor or path.suffix == ".md" and anchor in anchors(path))


def name(path: Path) -> str:
    return str(path).removeprefix(f"{ROOT}/")


class ManualTest(unittest.TestCase):
    def assert_none(self, problems: list[str]) -> None:
        self.assertFalse(bool(problems), "\n".join(problems))

    def test_links_lead_to_a_file_and_a_heading(self):
        self.assert_none([f"{name(page)}: {name(path)}#{anchor}" for page in PAGES
                          for path, anchor in links(page) if not exists(path, anchor)])

    def test_paths_in_code_alerts_and_text_exist(self):
        of_last_release = ROOT / "tests/last_release/upgrade_steps.py"  # It names that manual's pages.
        self.assert_none([
            f"{name(file)}: {path}#{anchor}" for file in FILES if file != of_last_release
            for path, anchor in re.findall(r"(?<![\w/.])(docs/[\w/.-]+\.(?:md|svg|png))#?([\w-]*)",
                                           file.read_text("utf-8", "replace"))
            if not exists(ROOT / path, anchor)])

    def test_source_paths_that_pages_name_exist(self):
        directories = "|".join(path.name for path in ROOT.iterdir()
                               if any(path in file.parents for file in FILES))
        self.assert_none([
            f"{name(page)}: {path}" for page in MANUAL
            for path in re.findall(rf"`((?:{directories})/[\w/.-]+\.\w+)`", prose(page))
            if not (ROOT / path).exists()])

    def test_an_index_lists_every_page(self):
        listed = {path for index in MANUAL if index.name == "README.md" for path, _ in links(index)}
        self.assert_none([name(page) for page in MANUAL if page not in listed | {ROOT / "README.md"}])

    def test_lines_are_wrapped(self):
        self.assert_none([
            f"{name(page)}:{number}" for page in MANUAL
            for number, line in enumerate(prose(page).splitlines(), 1)
            if len(without_targets(line)) > COLUMNS and not line.lstrip().startswith("|")])

    def test_table_columns_have_headings(self):
        self.assert_none([
            f"{name(page)}: {row}" for page in MANUAL
            for row in re.findall(r"^ *(\|.*)\n *\|[-:| ]+$", prose(page), re.M)
            if re.search(r"\| *\|", row)])


if __name__ == "__main__":
    unittest.main()
