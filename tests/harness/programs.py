"""Finds the server of the build under test, and that of the last release.

A test that imports this module takes the build directory as its first argument.
"""

import functools
import re
import subprocess
import sys
from pathlib import Path

from harness.waiting import PATIENCE
from last_release import release

NEW = Path(sys.argv[1]).resolve() / "bin/holdfastd"


@functools.cache
def version_of(program: Path) -> tuple[int, ...]:
    """Fails with the loader's message if the program cannot run, as when a library is missing."""
    done = subprocess.run([program, "--version"], env={}, capture_output=True, text=True,
                          timeout=PATIENCE, check=False)
    found = re.match(r"holdfastd (\d+)\.(\d+)\.(\d+)", done.stdout)
    assert done.returncode == 0 and found, f"{program} --version: {done.stdout}{done.stderr}"
    return tuple(map(int, found.groups()))


@functools.cache
def last_release() -> Path:
    """Returns the last release's holdfastd. The test fails if that is missing or cannot run.

    Register the test with holdfast_tests_need_last_release, so that ctest builds the server first.
    """
    program = release.server(NEW.parents[1])
    assert program.exists(), ("The last release's server is missing. Run `./dev build "
                              f"last_release_server`, or set {release.VARIABLE} to its path.")
    version_of(program)
    return program
