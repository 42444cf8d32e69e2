#!/usr/bin/env python3
"""Checks that the source tree has one version.

The section "Versions" of CONTRIBUTING.md has the rule and the procedure.
"""

import hashlib
import re
import tempfile
import unittest
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
NUMBER = r"\d+\.\d+\.\d+"
IN_DEVELOPMENT = "in development"


def numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def find(root: Path, name: str, pattern: str) -> list:
    return re.findall(pattern, (root / name).read_text("utf-8"), re.MULTILINE)


def project_version(root: Path) -> str:
    [version] = find(root, "CMakeLists.txt", rf"^project\(holdfast VERSION ({NUMBER})\s")
    return version


def headings(root: Path) -> list[tuple[str, str]]:
    """Returns the version of each section of the changelog, and its date or IN_DEVELOPMENT."""
    found = []
    for heading in find(root, "CHANGELOG.md", r"^## (.*)"):
        parts = re.fullmatch(rf"({NUMBER}), ({IN_DEVELOPMENT}|\d+ \w+ \d{{4}})", heading)
        assert parts, f"CHANGELOG.md: '{heading}' lacks a version, or a date or '{IN_DEVELOPMENT}'"
        found.append((parts[1], parts[2]))
    return found


def check_changelog(root: Path) -> None:
    version, sections = project_version(root), headings(root)
    assert sections[0][0] == version, f"CHANGELOG.md must begin with the section for {version}"
    order = [numbers(number) for number, _ in sections]
    assert order == sorted(set(order), reverse=True), "CHANGELOG.md: the versions must descend"
    for number, date in sections:
        assert (date == IN_DEVELOPMENT) == number.endswith(".99"), (
            f"CHANGELOG.md: {number} must be '{IN_DEVELOPMENT}' if and only if it ends in .99")


class ThisTree(unittest.TestCase):
    def test_the_python_package_and_the_c_header_have_the_version_of_the_project(self) -> None:
        version = project_version(SOURCE)
        self.assertEqual(find(SOURCE, "pyproject.toml", r'^version = "(.*)"'), [version])
        self.assertEqual(find(SOURCE, "client/include/holdfast/holdfast.h",
                              r"^#define HF_VERSION_\w+ (\d+)"), version.split("."))

    def test_the_manifests_name_the_latest_release(self) -> None:
        latest = next(number for number, date in headings(SOURCE) if date != IN_DEVELOPMENT)
        tags = {tag for path in SOURCE.glob("deploy/kubernetes/**/*.yaml")
                for tag in find(path.parent, path.name, rf"/holdfast:({NUMBER})")}
        self.assertEqual(tags, {latest})
        self.assertEqual(find(SOURCE, "deploy/helm/holdfast/Chart.yaml", r"^(?:appV|v)ersion: (.*)"),
                         [latest, latest])

    def test_the_packaged_settings_are_those_of_the_last_release(self) -> None:
        # Operators edit these files. If one changes, even in a comment, dpkg interrupts their
        # upgrade with a question. Change a digest only together with an upgrade note.
        digests = {"holdfastd.toml": "c01382fd797e8af2", "agent.json": "23bd2852771f4490"}
        for name, digest in digests.items():
            content = (SOURCE / "deploy/systemd" / name).read_bytes()
            self.assertEqual(hashlib.sha256(content).hexdigest()[:16], digest, name)

    def test_the_changelog_agrees_with_the_version(self) -> None:
        check_changelog(SOURCE)


class TheCheck(unittest.TestCase):
    def test_the_changelog_must_match(self) -> None:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        release = "1.2.0, 3 May 2027"
        for version, sections, words in (
                ("1.2.0", ["Unreleased", release], "lacks a version"),
                ("1.2.99", [release], "must begin with"),
                ("1.3.0", [f"1.3.0, {IN_DEVELOPMENT}", release], "if and only if"),
                ("1.1.99", [f"1.1.99, {IN_DEVELOPMENT}", release], "must descend")):
            (root / "CMakeLists.txt").write_text(f"project(holdfast VERSION {version} LANGUAGES C)")
            (root / "CHANGELOG.md").write_text("".join(f"## {one}\n" for one in sections))
            with self.subTest(words), self.assertRaisesRegex(AssertionError, words):
                check_changelog(root)


if __name__ == "__main__":
    unittest.main(verbosity=2)
