"""Runs clang-tidy on the units of a build, and reports its findings in the newer files.

tidy.py BUILD_DIR

Parsing the libraries' headers takes most of the time, and a unit does that once for all its
sources. Headers are checked through the units that include them.

A unit that has passed is skipped until something that could change the result changes: a file that
it reads, its options, the checks or clang-tidy. As with ccache, clones share this cache.
"""

import contextlib
import functools
import hashlib
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from ci.checkout import Checkout
from lint.files import newer_files

# Older releases also match every check against the libraries' headers, which takes much longer.
CLANG_TIDY, CLANG_SCAN_DEPS = "clang-tidy-22", "clang-scan-deps-22"
CACHE_UNUSED_DAYS_MAX = 30


@dataclass(frozen=True)
class Unit:
    source: str
    options: tuple[str, ...]
    reads: frozenset[str]  # The absolute paths of the source and of all that it includes.


@functools.cache
def gcc_directory(compiler: str) -> Path:
    """Returns the directory from which clang finds the C++ library that the build uses."""
    libgcc = subprocess.check_output([compiler, "-print-libgcc-file-name"], text=True)
    return Path(libgcc.strip()).resolve().parent


def clang_options(command: str) -> tuple[str, ...]:
    """Keeps the macros, include paths and language standard. The other options are for gcc."""
    words = shlex.split(command.replace("-isystem ", "-isystem"))
    return (f"--gcc-install-dir={gcc_directory(words[0])}",
            *(word for word in words if word.startswith(("-D", "-I", "-isystem", "-std="))))


def read_units(build: Path) -> list[Unit]:
    """Returns the build's units of C++, except generated code and precompiled headers."""
    options = {entry["file"]: clang_options(entry["command"])
               for entry in json.loads((build / "compile_commands.json").read_text())
               if entry["file"].endswith(".cc") and (not Path(entry["file"]).is_relative_to(build)
                                                     or Path(entry["file"]).parent.name == "units")}
    with tempfile.NamedTemporaryFile("w", suffix=".json") as database:
        json.dump([{"directory": str(build), "file": source,
                    "arguments": ["/usr/bin/clang++", *words, "-c", source]}
                   for source, words in options.items()], database)
        database.flush()
        scan = subprocess.run([CLANG_SCAN_DEPS, "--format=experimental-full",
                               f"--compilation-database={database.name}"],
                              stdout=subprocess.PIPE, check=False)
    if scan.returncode:
        sys.exit("tidy: the included files could not be listed")
    commands = [unit["commands"][0] for unit in json.loads(scan.stdout)["translation-units"]]
    resolve = functools.cache(lambda name: str(Path(name).resolve()))
    return [Unit(one["input-file"], options[one["input-file"]],
                 frozenset(map(resolve, one["file-deps"]))) for one in commands]


def choose_units(units: list[Unit], files: set[str]) -> list[Unit]:
    """Returns the units with one of the sources, and enough others to include every header."""
    sources = {name for name in files if name.endswith(".cc")}
    chosen = [unit for unit in units if unit.reads & sources]
    left = files.difference(*(unit.reads for unit in chosen))
    for unit in sorted(units, key=lambda unit: (-len(unit.reads & left), unit.source)):
        if unit.reads & left:
            chosen.append(unit)
            left -= unit.reads
    if left:
        sys.exit(f"tidy: no target of the build uses {', '.join(sorted(left))}")
    return chosen


class Linter:
    def __init__(self, root: Path, build: Path, files: set[str], cache: Path) -> None:
        self._root, self._build, self._files, self._cache = root, build, files, cache
        self._version = subprocess.check_output([CLANG_TIDY, "--version"], text=True)
        self._digest = functools.cache(
            lambda name: hashlib.sha256(Path(name).read_bytes()).hexdigest())

    def _command(self, unit: Unit) -> list[str]:
        shown = json.dumps([{"name": name} for name in sorted(unit.reads & self._files)])
        return [CLANG_TIDY, "--quiet", f"--config-file={self._root}/.clang-tidy",
                "--warnings-as-errors=*", "--header-filter=.*", f"--line-filter={shown}",
                unit.source, "--", *unit.options]

    def _stamp(self, unit: Unit) -> Path:
        """Returns the file of the cache that exists if the unit has passed as it is now."""
        names = [*unit.reads, f"{self._root}/.clang-tidy"]
        text = "\n".join([self._version, *self._command(unit),
                          *sorted(f"{self._digest(name)} {name}" for name in names)])
        text = text.replace(str(self._build), "BUILD").replace(str(self._root), "SOURCE")
        return self._cache / hashlib.sha256(text.encode()).hexdigest()

    def _check(self, unit: Unit) -> bool:
        stamp, begin = self._stamp(unit), time.time()
        done = subprocess.run(self._command(unit), stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, errors="replace", check=False)
        print(f"tidy: {os.path.relpath(unit.source, self._root)}: "
              f"{'FAILED' if done.returncode else 'passed'} in {time.time() - begin:.0f} s\n"
              + (done.stdout if done.returncode else ""), end="", flush=True)
        # If a file was edited during the run, clang-tidy has not seen what the stamp describes.
        if not done.returncode and all(
                self._digest.__wrapped__(name) == self._digest(name)
                for name in unit.reads if name.startswith(str(self._root))):
            stamp.touch()
        return not done.returncode

    def run(self, units: list[Unit]) -> bool:
        """Checks the units that the cache does not have, and returns whether all have passed."""
        self._cache.mkdir(parents=True, exist_ok=True)
        due = []
        for unit in units:
            try:
                os.utime(self._stamp(unit))
            except FileNotFoundError:
                due.append(unit)
        print(f"tidy: {len(self._files)} files in {len(units)} units, of which "
              f"{len(units) - len(due)} have passed before", flush=True)
        due.sort(key=lambda unit: -len(unit.reads))  # No large unit should run alone at the end.
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            return all(list(pool.map(self._check, due)))


def remove_unused_stamps(cache: Path) -> None:
    oldest = time.time() - CACHE_UNUSED_DAYS_MAX * 24 * 3600
    for stamp in cache.iterdir():
        with contextlib.suppress(FileNotFoundError):  # Another clone may be doing the same.
            if stamp.stat().st_mtime < oldest:
                stamp.unlink()


def lint(root: Path, build: Path, names: set[str], cache: Path) -> bool:
    """Returns whether clang-tidy finds nothing in the named files, which are relative to `root`."""
    files = {str(root / name) for name in names if name.endswith((".cc", ".h"))}
    passed = Linter(root, build, files, cache).run(choose_units(read_units(build), files))
    remove_unused_stamps(cache)
    return passed


def main() -> int:
    checkout = Checkout()
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "holdfast/tidy"
    return 0 if lint(checkout.root, Path(sys.argv[1]).resolve(), newer_files(checkout), cache) else 1


if __name__ == "__main__":
    sys.exit(main())
