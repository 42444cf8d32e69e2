#!/usr/bin/env python3
"""Checks that the source tree has one version. With --digest, checks that it is that release.

version_test.py [TEST... | --record | --digest]
The section "Versions" of CONTRIBUTING.md has the rule and the procedure.
"""

import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
RELEASES = ".ci/releases"
NUMBER = r"\d+\.\d+\.\d+"
IN_DEVELOPMENT = "in development"
FIRST_RECORDED = (0, 13, 0)  # From this release on, each one has a line in RELEASES.


def numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def find(root: Path, name: str, pattern: str) -> list:
    return re.findall(pattern, (root / name).read_text("utf-8"), re.MULTILINE)


def git(root: Path, *words: str) -> str:
    # If a git hook runs the tests, its GIT_ variables would select the hook's repository.
    environment = {name: text for name, text in os.environ.items() if not name.startswith("GIT_")}
    done = subprocess.run(["git", "-c", f"safe.directory={root}", *words], cwd=root, text=True,
                          env=environment, capture_output=True, check=False)
    assert done.returncode == 0, f"git {' '.join(words)}: {done.stderr}"
    return done.stdout.strip()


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


def recorded_digests(root: Path) -> dict[str, str]:
    lines = [line.split() for line in find(root, RELEASES, r"^[^#\n].*")]
    digests = dict(lines)
    assert len(digests) == len(lines), f"{RELEASES} names a release twice"
    return digests


def check_changelog(root: Path) -> None:
    version, sections, digests = project_version(root), headings(root), recorded_digests(root)
    assert sections[0][0] == version, f"CHANGELOG.md must begin with the section for {version}"
    order = [numbers(number) for number, _ in sections]
    assert order == sorted(set(order), reverse=True), "CHANGELOG.md: the versions must descend"
    for number, date in sections:
        assert (date == IN_DEVELOPMENT) == number.endswith(".99"), (
            f"CHANGELOG.md: {number} must be '{IN_DEVELOPMENT}' if and only if it ends in .99")
    for number, _ in sections[1:]:
        assert number in digests or numbers(number) < FIRST_RECORDED, (
            f"{RELEASES} lacks the digest of release {number}")
    for number in digests:
        assert numbers(number) <= numbers(version), f"{version} is below the release {number}"


def digest_of_tree(root: Path) -> str:
    """Hashes the name and content of every file that git tracks, apart from RELEASES."""
    digest = hashlib.sha256()
    for name in sorted(set(git(root, "ls-files", "-z").split("\0")) - {RELEASES}):
        if (root / name).is_file():
            digest.update(name.encode() + b"\0")
            digest.update(hashlib.sha256((root / name).read_bytes()).digest())
    return digest.hexdigest()


def check_against_release(root: Path) -> None:
    version, date = headings(root)[0]
    if date == IN_DEVELOPMENT:
        return
    recorded = recorded_digests(root).get(version)
    assert recorded, f"{RELEASES} lacks the digest of release {version} (CONTRIBUTING.md, Versions)"
    assert recorded == digest_of_tree(root), (
        f"the tree reports {version}, but differs from that release: set the version to "
        f"{version.rpartition('.')[0]}.99 (CONTRIBUTING.md, Versions)")


def record(root: Path) -> None:
    version, date = headings(root)[0]
    assert date != IN_DEVELOPMENT, f"{version} is not a release"
    assert version not in recorded_digests(root), f"{version} is released already"
    with (root / RELEASES).open("a") as releases:
        releases.write(f"{version} {digest_of_tree(root)}\n")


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
        digests = {"holdfastd.toml": "98289f5ad4a8775b", "agent.json": "6af69ba40391417a"}
        for name, digest in digests.items():
            content = (SOURCE / "deploy/systemd" / name).read_bytes()
            self.assertEqual(hashlib.sha256(content).hexdigest()[:16], digest, name)

    def test_the_changelog_agrees_with_the_version_and_the_releases(self) -> None:
        check_changelog(SOURCE)


@unittest.skipUnless(shutil.which("git"), "git is not installed")
class TheChecks(unittest.TestCase):
    RELEASE = "1.2.0, 3 May 2027"

    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / RELEASES).parent.mkdir()
        self.write(RELEASES, "# No release yet.\n")
        self.write("code", "released")
        self.set_version("1.2.0", self.RELEASE)
        git(self.root, "init", "--quiet")
        git(self.root, "add", "--all")

    def write(self, name: str, text: str) -> None:
        (self.root / name).write_text(text)

    def set_version(self, version: str, *sections: str) -> None:
        self.write("CMakeLists.txt", f"project(holdfast VERSION {version} LANGUAGES CXX)\n")
        self.write("CHANGELOG.md", "".join(f"## {section}\n" for section in sections))

    def check(self) -> None:
        check_changelog(self.root)
        check_against_release(self.root)

    def assert_fails(self, words: str) -> None:
        with self.assertRaisesRegex(AssertionError, words):
            self.check()

    def test_the_first_change_after_a_release_needs_another_number(self) -> None:
        record(self.root)
        self.write("untracked", "ignored")
        self.check()
        self.write("code", "changed")
        self.assert_fails("differs from that release: set the version to 1.2.99")
        self.assertRaisesRegex(AssertionError, "released already", record, self.root)
        self.set_version("1.2.99", f"1.2.99, {IN_DEVELOPMENT}", self.RELEASE)
        self.check()

    def test_a_release_must_be_recorded(self) -> None:
        self.assert_fails("lacks the digest of release 1.2.0")
        self.set_version("1.2.99", f"1.2.99, {IN_DEVELOPMENT}", self.RELEASE)
        self.assert_fails("lacks the digest of release 1.2.0")

    def test_the_changelog_must_match(self) -> None:
        record(self.root)
        for version, sections, words in (
                ("1.2.0", ["Unreleased", self.RELEASE], "lacks a version"),
                ("1.2.99", [self.RELEASE], "must begin with"),
                ("1.3.0", [f"1.3.0, {IN_DEVELOPMENT}", self.RELEASE], "if and only if"),
                ("1.1.99", [f"1.1.99, {IN_DEVELOPMENT}", self.RELEASE], "must descend"),
                ("1.1.99", [f"1.1.99, {IN_DEVELOPMENT}"], "is below the release")):
            with self.subTest(words):
                self.set_version(version, *sections)
                self.assert_fails(words)


if __name__ == "__main__":
    if sys.argv[1:] == ["--record"]:
        record(SOURCE)
    elif sys.argv[1:] == ["--digest"]:
        check_against_release(SOURCE)
    else:
        unittest.main(verbosity=2)
