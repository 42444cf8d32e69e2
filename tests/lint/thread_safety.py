#!/usr/bin/env python3
"""Checks the annotations of locks, such as ABSL_GUARDED_BY, with clang's -Wthread-safety.

thread_safety.py BUILD_DIR FILE...

gcc ignores the annotations. This lets clang parse each unit of the build in which a source uses
Abseil's locks, and which contains one of the files. `./dev lint` runs it.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
USES_LOCKS = re.compile(r"absl::\w*Mutex|ABSL_\w*(GUARDED|LOCK)|[.>](Reader|Writer)?Lock\(\)")


def sources_of(unit: Path) -> set[Path]:
    names = re.findall(r'^#include "(.*\.cc)"', unit.read_text(), re.MULTILINE)
    return {unit.resolve(), *(SOURCE / name for name in names if (SOURCE / name).exists())}


def uses_locks(unit: Path) -> bool:
    return any(USES_LOCKS.search(source.read_text()) for source in sources_of(unit))


def check(entry: dict[str, str]) -> bool:
    # Only the macros and the include paths matter. The other options are for gcc.
    words = shlex.split(entry["command"].replace("-isystem ", "-isystem"))
    options = [word for word in words if word.startswith(("-D", "-I", "-isystem", "-std="))]
    command = ["clang++", *options, "-fsyntax-only", "-Wno-everything", "-Werror=thread-safety"]
    return subprocess.run([*command, entry["file"]], cwd=entry["directory"]).returncode == 0


def main() -> int:
    build = Path(sys.argv[1]).resolve()
    entries = [entry for entry in json.loads((build / "compile_commands.json").read_text())
               if Path(entry["file"]).exists() and uses_locks(Path(entry["file"]))]
    if not entries:
        sys.exit(f"thread_safety: {build} has no unit with a lock")
    files = {SOURCE / name for name in sys.argv[2:]}
    entries = [entry for entry in entries if sources_of(Path(entry["file"])) & files]
    print(f"thread_safety: checking {len(entries)} units", flush=True)
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        return 0 if all(list(pool.map(check, entries))) else 1


if __name__ == "__main__":
    sys.exit(main())
