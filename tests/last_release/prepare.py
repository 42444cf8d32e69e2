"""Prepares BUILD_DIR/last-release/run, where ctest runs the examples of the last release's manual.

prepare.py BUILD_DIR
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from ci.checkout import Checkout
from last_release import release
from last_release.upgrade_steps import STEPS
from manual.page import scenes

# What users have read or copied comes from the release. All else comes from today's tree.
FROM_THE_RELEASE = ("README.md", "api/", "client/examples/", "docs/")
PAGES = ("README.md", "docs/quickstart.md", "docs/run/*.md", "docs/use/*.md")
# The examples of docs/use/languages.md are programs, which these cases run.
LANGUAGES = ("Logins.test_go", "Logins.test_java", "Logins.test_node")
PROJECT = """cmake_minimum_required(VERSION 4.4)
project(last_release LANGUAGES NONE)
enable_testing()
include([[{root}/cmake/compile_jobs.cmake]])
include([[{root}/cmake/test_schedule.cmake]])
set(CTEST_RESOURCE_SPEC_FILE ${{holdfast_test_resources}})
"""


def configure(source: Path, build: Path) -> None:
    subprocess.run(["cmake", "-S", source, "-B", build, "-G", "Ninja"],
                   stdout=subprocess.DEVNULL, check=True)


def combine(checkout: Checkout, released: Path, tree: Path) -> None:
    shutil.rmtree(tree, ignore_errors=True)
    for name in checkout.files():
        if not name.startswith(FROM_THE_RELEASE):
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(checkout.root / name, tree / name)
    for name in FROM_THE_RELEASE:
        if name.endswith("/"):
            shutil.copytree(released / name, tree / name)
        else:
            shutil.copy(released / name, tree / name)


def apply_upgrade_steps(tree: Path) -> None:
    for step in STEPS:
        text = (tree / step.page).read_text("utf-8")
        if (count := text.count(step.old)) != 1:
            sys.exit(f"upgrade_steps.py: {step.page} has {step.old!r} {count} times, not once.")
        (tree / step.page).write_text(text.replace(step.old, step.new), "utf-8")
        print(f"{step.page} follows the upgrade note on {step.note}.")


def scripts(tree: Path, build: Path) -> dict[str, list[Path | str]]:
    """Returns each test's script and arguments. The names are today's, so their weights apply."""
    found: dict[str, list[Path | str]] = {
        "agent_languages_test": [tree / "tests/agent/languages_test.py", build, tree, *LANGUAGES]}
    for file in sorted(file for pattern in PAGES for file in tree.glob(pattern)):
        if scenes(file.read_text("utf-8")):
            page = str(file.relative_to(tree))
            name = re.sub(r"\W", "_", page.removeprefix("docs/").removesuffix(".md"))
            found[f"examples_{name}"] = [tree / "tests/manual/examples_test.py", build, page]
    return found


def main() -> None:
    checkout, build = Checkout(), Path(sys.argv[1]).resolve()
    work = build / "last-release"
    tree = work / "tree"
    combine(checkout, release.source(build), tree)
    apply_upgrade_steps(tree)
    project, tests = PROJECT.format(root=checkout.root), scripts(tree, build)
    for name, words in tests.items():
        arguments = " ".join(f"[[{word}]]"
                             for word in (tree / "tests", sys.executable, "-B", *words))
        project += f"holdfast_schedule_test({name} REAL_TIME {arguments})\n"
    (work / "CMakeLists.txt").write_text(project)
    configure(work, work / "run")
    print(f"Prepared {len(tests)} tests of {release.COMMIT} in {tree}.")


if __name__ == "__main__":
    main()
