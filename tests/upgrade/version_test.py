#!/usr/bin/env python3
"""The tree has one version, and never that of a release that it differs from.

version_test.py [TEST...]
The section "Versions" of CONTRIBUTING.md has the rule and the procedure.
"""

import datetime
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
RELEASES = ".ci/releases"
NUMBER = r"\d+\.\d+\.\d+"
IN_DEVELOPMENT = "in development"
FIRST_RECORDED = (0, 12, 0)  # From this release on, each one has a line in RELEASES.
MONTHS = ("January February March April May June July August September October November "
          "December").split()


def numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def find(root: Path, name: str, pattern: str) -> list:
    return re.findall(pattern, (root / name).read_text("utf-8"), re.MULTILINE)


def git(root: Path, *words: str, **variables: str) -> str:
    # A git hook that runs the tests has variables that would select its own repository.
    environment = {name: text for name, text in os.environ.items() if not name.startswith("GIT_")}
    done = subprocess.run(["git", "-c", f"safe.directory={root}", *words], cwd=root, text=True,
                          env=environment | variables, capture_output=True, check=False)
    assert done.returncode == 0, f"git {' '.join(words)}: {done.stderr}"
    return done.stdout.strip()


def project_version(root: Path) -> str:
    [version] = find(root, "CMakeLists.txt", rf"^project\(holdfast VERSION ({NUMBER})\s")
    return version


def headings(root: Path) -> list[tuple[str, str]]:
    """The version of each section of the changelog, and its date or IN_DEVELOPMENT."""
    found = []
    for heading in find(root, "CHANGELOG.md", r"^## (.*)"):
        parts = re.fullmatch(rf"({NUMBER}), ({IN_DEVELOPMENT}|\d+ \w+ \d{{4}})", heading)
        assert parts, f"CHANGELOG.md: '{heading}' lacks a version, or a date or '{IN_DEVELOPMENT}'"
        found.append((parts[1], parts[2]))
    return found


def recorded_commits(root: Path) -> dict[str, str]:
    lines = [line.split() for line in find(root, RELEASES, r"^[^#\n].*")]
    commits = dict(lines)
    assert len(commits) == len(lines), f"{RELEASES} names a release twice"
    return commits


def check_changelog(root: Path) -> None:
    version, sections, commits = project_version(root), headings(root), recorded_commits(root)
    assert sections[0][0] == version, f"CHANGELOG.md must begin with the section for {version}"
    order = [numbers(number) for number, _ in sections]
    assert order == sorted(set(order), reverse=True), "CHANGELOG.md: the versions must descend"
    for number, date in sections:
        assert (date == IN_DEVELOPMENT) == number.endswith(".99"), (
            f"CHANGELOG.md: {number} must be '{IN_DEVELOPMENT}' if and only if it ends in .99")
    for number, _ in sections[1:]:
        assert number in commits or numbers(number) < FIRST_RECORDED, (
            f"{RELEASES} lacks the commit of release {number}")
    for number in commits:
        assert numbers(number) <= numbers(version), f"{version} is below the release {number}"


def check_against_git(root: Path) -> None:
    version, date = headings(root)[0]
    commit = recorded_commits(root).get(version)
    if commit:
        changed = git(root, "diff", "--name-only", commit, "--", ".", f":!{RELEASES}").splitlines()
        assert not changed, (
            f"the tree reports {version}, but differs from that release in {', '.join(changed[:5])}"
            f": set the version to {version.rpartition('.')[0]}.99 (CONTRIBUTING.md, Versions)")
    elif date != IN_DEVELOPMENT:
        # A commit cannot name itself, so the record follows the release. It must not be forgotten.
        day, month, year = date.split()
        released = datetime.date(int(year), MONTHS.index(month) + 1, int(day))
        written = datetime.date.fromisoformat(git(root, "log", "-1", "--format=%as"))
        assert written <= released + datetime.timedelta(days=1), (
            f"there are commits after the date of {version}: record that release in {RELEASES}, or "
            "correct its date in CHANGELOG.md (CONTRIBUTING.md, Versions)")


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

    def test_the_changelog_agrees_with_the_version_and_the_releases(self) -> None:
        check_changelog(SOURCE)

    @unittest.skipUnless((SOURCE / ".git").exists() and shutil.which("git"), "no git repository")
    def test_it_does_not_report_a_release_that_it_differs_from(self) -> None:
        if git(SOURCE, "rev-parse", "--is-shallow-repository") == "true":
            self.skipTest("a shallow clone may lack the commit of the release")
        check_against_git(SOURCE)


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
        self.released = self.commit("2027-05-03")

    def write(self, name: str, text: str) -> None:
        (self.root / name).write_text(text)

    def set_version(self, version: str, *sections: str) -> None:
        self.write("CMakeLists.txt", f"project(holdfast VERSION {version} LANGUAGES CXX)\n")
        self.write("CHANGELOG.md", "".join(f"## {section}\n" for section in sections))

    def commit(self, day: str) -> str:
        git(self.root, "add", "--all")
        git(self.root, "-c", "user.name=test", "-c", "user.email=test@localhost", "commit",
            "--message=change", f"--date={day}T12:00:00Z",
            GIT_CONFIG_GLOBAL=os.devnull, GIT_CONFIG_NOSYSTEM="1")
        return git(self.root, "rev-parse", "HEAD")

    def record(self) -> None:
        self.write(RELEASES, f"1.2.0 {self.released}\n")
        self.commit("2027-05-03")

    def check(self) -> None:
        check_changelog(self.root)
        check_against_git(self.root)

    def assert_fails(self, words: str) -> None:
        with self.assertRaisesRegex(AssertionError, words):
            self.check()

    def test_the_first_change_after_a_release_needs_another_number(self) -> None:
        self.check()
        self.record()
        self.check()
        self.write("code", "changed")
        self.assert_fails("differs from that release in code: set the version to 1.2.99")
        self.commit("2027-05-03")
        self.assert_fails("differs from that release")
        self.set_version("1.2.99", f"1.2.99, {IN_DEVELOPMENT}", self.RELEASE)
        self.commit("2027-06-01")
        self.check()

    def test_a_release_must_be_recorded(self) -> None:
        self.write("code", "changed")
        self.commit("2027-05-05")
        self.assert_fails("record that release")
        self.set_version("1.2.99", f"1.2.99, {IN_DEVELOPMENT}", self.RELEASE)
        self.assert_fails("lacks the commit of release 1.2.0")

    def test_the_changelog_must_match(self) -> None:
        self.record()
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
    unittest.main(verbosity=2)
