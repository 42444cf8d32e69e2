"""Finds the server of the build under test, and those of older releases.

A test that imports this module takes the build directory as its first argument.
"""

import contextlib
import functools
import hashlib
import lzma
import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from harness.waiting import PATIENCE

NEW = Path(sys.argv[1]).resolve() / "bin/holdfastd"
OLD_RELEASES = os.environ.get("HOLDFAST_OLD_RELEASES")
# These are the commits of the server binaries in that directory.
RELEASE_0_5 = "b6d1670"  # Cluster version 0: no users, store format 2, gRPC between members.
RELEASE_0_12 = "69091ea"  # Cluster version 4: no expiry and no staged rollouts.
BEFORE_0_13 = "ab356657"  # Cluster version 7, although it reports 0.12.0.
RELEASE_0_14 = "c0820f58"  # Cluster version 7.
KEEP_FORMAT = "--store-format=2"  # This format lets older releases be members.


@functools.cache
def version_of(program: Path) -> tuple[int, ...]:
    """Fails with the loader's message if the program cannot run, as when a library is missing."""
    done = subprocess.run([program, "--version"], env={}, capture_output=True, text=True,
                          timeout=PATIENCE, check=False)
    found = re.match(r"holdfastd (\d+)\.(\d+)\.(\d+)", done.stdout)
    assert done.returncode == 0 and found, f"{program} --version: {done.stdout}{done.stderr}"
    return tuple(map(int, found.groups()))


def _decompress(compressed: Path) -> Path:
    """Unpacks into the build directory. Parallel tests see either no file or the whole program."""
    content = compressed.read_bytes()
    digest = hashlib.sha256(content).hexdigest()[:16]
    program = NEW.parents[1] / "old-releases" / digest / compressed.stem
    if not program.exists():
        program.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=program.parent) as scratch:
            draft = Path(scratch) / program.name
            draft.write_bytes(lzma.decompress(content))
            draft.chmod(0o755)
            with contextlib.suppress(FileExistsError):  # Another test was faster.
                os.link(draft, program)
    return program


def old_program(commit: str) -> Path:
    """Returns the server holdfastd.COMMIT or holdfastd.COMMIT.xz from HOLDFAST_OLD_RELEASES.

    If it is missing or cannot run, the test fails, so that CI never skips an upgrade unnoticed.
    """
    program = Path(OLD_RELEASES).resolve() / f"holdfastd.{commit}"
    if not program.exists():
        compressed = program.with_name(f"{program.name}.xz")
        assert compressed.exists(), f"HOLDFAST_OLD_RELEASES has neither {program} nor {compressed}"
        program = _decompress(compressed)
    version_of(program)
    return program


needs_old_releases = unittest.skipUnless(OLD_RELEASES, "HOLDFAST_OLD_RELEASES is not set")
