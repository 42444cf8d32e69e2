"""Gets the source and the server of the last release.

As a script, it builds that server from the git history, unless it is built already or
HOLDFAST_LAST_RELEASE names it:

release.py BUILD_DIR [OPTION_OF_CMAKE..]
"""

import hashlib
import lzma
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from ci.checkout import Checkout

COMMIT = "2d0e7856"  # 1.0.0
VARIABLE = "HOLDFAST_LAST_RELEASE"


def _directory(build: Path) -> Path:
    return build / "last-release" / COMMIT


def source(build: Path) -> Path:
    """Returns the release's source tree, which it unpacks from the git history once."""
    tree = _directory(build) / "source"
    if not tree.exists():
        Checkout().require_commit(COMMIT)
        tree.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=tree.parent) as scratch:
            Checkout().git("archive", f"--output={scratch}/source.tar", COMMIT)
            shutil.unpack_archive(f"{scratch}/source.tar", f"{scratch}/source")
            Path(scratch, "source").rename(tree)
    return tree


def _decompress(compressed: Path, build: Path) -> Path:
    """Unpacks into the build directory. Parallel tests see either no file or the whole program."""
    content = compressed.read_bytes()
    program = build / "last-release" / hashlib.sha256(content).hexdigest()[:16] / "holdfastd"
    if not program.exists():
        program.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=program.parent) as scratch:
            draft = Path(scratch, program.name)
            draft.write_bytes(lzma.decompress(content))
            draft.chmod(0o755)
            try:
                os.link(draft, program)
            except FileExistsError:  # Another test was faster, and may be running its copy.
                pass
    return program


def server(build: Path) -> Path:
    """Returns the path of the release's holdfastd, which may not have been built yet."""
    if not os.environ.get(VARIABLE):
        return _directory(build) / "holdfastd"
    named = Path(os.environ[VARIABLE])
    if not named.is_absolute() or not named.is_file():
        raise SystemExit(f"{VARIABLE} must be the absolute path of a file, but is '{named}'.")
    return _decompress(named, build) if named.suffix == ".xz" else named


def _build_server(build: Path, cmake_options: list[str]) -> None:
    if not shutil.which("git") or not Checkout().has_commit(COMMIT):
        raise SystemExit(
            f"The last release's server is built from the commit {COMMIT}, which this directory "
            "lacks. In a shallow clone, run `git fetch --unshallow`. Otherwise set "
            f"{VARIABLE} to the absolute path of that release's holdfastd, plain or as .xz.")
    objects = _directory(build) / "objects"
    print(f"Building holdfastd of the commit {COMMIT}, which takes minutes.", flush=True)
    for command in (["cmake", "-S", str(source(build)), "-B", str(objects), "-G", "Ninja",
                     "-DBUILD_TESTING=OFF", "-DCMAKE_CXX_FLAGS=-w", *cmake_options],
                    ["cmake", "--build", str(objects), "--target", "holdfastd"]):
        if subprocess.call(command):
            raise SystemExit(f"The last release's server could not be built. Set {VARIABLE} to "
                             "the absolute path of its holdfastd instead.")
    (objects / "bin/holdfastd").rename(server(build))
    shutil.rmtree(objects)


def main() -> None:
    build = Path(sys.argv[1]).resolve()
    program = server(build)
    if not program.exists():
        _build_server(build, sys.argv[2:])
    print(program, flush=True)
    sys.exit(subprocess.call(["env", "-i", str(program), "--version"]))


if __name__ == "__main__":
    main()
