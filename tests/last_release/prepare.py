"""Prepares BUILD_DIR/last-release/run, where ctest runs the release's tests against this build.

prepare.py BUILD_DIR [DIRECTORY_OF_TESTS]
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from ci.checkout import Checkout
from last_release import differences

# What users have read or written comes from the release. What we ship comes from today's tree.
FROM_THE_RELEASE = ("README.md", "api/", "client/examples/", "docs/", "tests/")
# These real-time scripts start no program of Holdfast.
NOT_PROCESS_TESTS = ("alerts_test", "manual_page_test")
COUNT_SCENES = ("import page, sys\n"
                "print(len(page.scenes(open(sys.argv[1], encoding='utf-8').read())))")
PROJECT = """cmake_minimum_required(VERSION 4.4)
project(last_release LANGUAGES NONE)
enable_testing()
include([[{root}/cmake/compile_jobs.cmake]])
include([[{root}/cmake/test_schedule.cmake]])
set(CTEST_RESOURCE_SPEC_FILE ${{holdfast_test_resources}})
"""

Commands = dict[str, list[str]]  # By the name of the test: Python, -B, the script, its arguments.


def configure(source: Path, build: Path) -> None:
    subprocess.run(["cmake", "-S", source, "-B", build, "-G", "Ninja", "--no-warn-unused-cli",
                    "-DHOLDFAST_UNITS=OFF"], stdout=subprocess.DEVNULL, check=True)


def registered_tests(source: Path, build: Path) -> Commands:
    """Asks the release's own build system for its real-time Python tests. Nothing is compiled."""
    configure(source, build)
    listing = subprocess.check_output(["ctest", "--show-only=json-v1", "-L", "^real-time$"],
                                      cwd=build)
    commands = {}
    for test in json.loads(listing)["tests"]:
        words = test.get("command", [])
        if "-B" not in words or test["name"] in NOT_PROCESS_TESTS:
            continue
        if words[-1].endswith(".md") and not int(subprocess.check_output(
                [sys.executable, "-B", "-c", COUNT_SCENES, source / words[-1]],
                cwd=source / "tests/manual")):
            continue
        commands[test["name"]] = [
            word.replace(str(build), "@BUILD@").replace(str(source), "@SOURCE@")
            for word in words[words.index("-B") - 1:]]
    return commands


def unpack(checkout: Checkout, commit: str, directory: Path) -> Commands:
    """Unpacks the release into `directory`/source unless it is there, and returns its tests."""
    listing = directory / "tests.json"
    if not listing.exists():
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        checkout.git("archive", f"--output={directory}/source.tar", commit)
        shutil.unpack_archive(directory / "source.tar", directory / "source")
        listing.write_text(json.dumps(registered_tests(directory / "source", directory / "build")))
    return dict(json.loads(listing.read_text()))


def combine(checkout: Checkout, release: Path, tree: Path) -> None:
    """Fills `tree` with the release's tests and manual, and with today's other files."""
    shutil.rmtree(tree, ignore_errors=True)
    for name in checkout.files():
        if not name.startswith(FROM_THE_RELEASE):
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(checkout.root / name, tree / name)
    for name in FROM_THE_RELEASE:
        if name.endswith("/"):
            shutil.copytree(release / name, tree / name)
        else:
            shutil.copy(release / name, tree / name)


def of_directory(commands: Commands, directory: str) -> Commands:
    prefix = f"@SOURCE@/tests/{directory.removeprefix('tests/').removesuffix('/')}/"
    chosen = {name: words for name, words in commands.items() if words[2].startswith(prefix)}
    if not chosen:
        known = sorted({words[2].split("/")[2] for words in commands.values()})
        sys.exit(f"The release has no process tests in '{directory}', but in: {', '.join(known)}")
    return chosen


def read_differences(checkout: Checkout) -> tuple[str, dict[str, str]]:
    """Prints the listed differences, and returns the release's commit and the files they edit."""
    def read(name: str) -> str:
        if not name.startswith(FROM_THE_RELEASE) or not checkout.git("ls-tree", commit, name):
            raise ValueError(f"{name} is not a test or a page of the release")
        return checkout.git("show", f"{commit}:{name}")

    try:
        commit, entries = differences.parse(differences.FILE.read_text("utf-8"))
        checkout.require_commit(commit)
        edited = differences.edited_files(entries, read)
    except ValueError as error:
        sys.exit(f"{differences.FILE}: {error}")
    for entry in entries:
        print("Differs: {file}, {case} ({reason}): {why}".format(**entry))
    return checkout.git("rev-parse", commit).strip(), edited


def main() -> None:
    checkout, build = Checkout(), Path(sys.argv[1]).resolve()
    work = build / "last-release"
    commit, edited = read_differences(checkout)
    commands = unpack(checkout, commit, work / commit)
    if sys.argv[2:]:
        commands = of_directory(commands, sys.argv[2])
    tree = work / "tree"
    combine(checkout, work / commit / "source", tree)
    for name, text in edited.items():
        (tree / name).write_text(text, "utf-8")
    project = PROJECT.format(root=checkout.root)
    for name, words in commands.items():
        arguments = " ".join(f"[[{word}]]" for word in ("@SOURCE@/tests", *words))
        project += f"holdfast_schedule_test({name} REAL_TIME {arguments})\n"
    (work / "CMakeLists.txt").write_text(
        project.replace("@BUILD@", str(build)).replace("@SOURCE@", str(tree)))
    configure(work, work / "run")
    print(f"Prepared {len(commands)} tests of {commit:.8} in {tree}.")


if __name__ == "__main__":
    main()
