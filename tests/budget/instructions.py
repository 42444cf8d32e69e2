#!/usr/bin/env python3
"""Fails if a common operation takes more instructions than instructions.json allows.

`./dev instructions` builds tests/simulation/instructions.cc and runs this. The counts depend on
the compiler and the libraries, but not on the machine's speed or load.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

GROWTH_PERCENT_MAX = 5
RUN_SECONDS_MAX = 900


def toolchain_of(build: Path) -> str:
    """Returns the compiler's target and version, on which the counts depend."""
    [compiler] = re.findall(r"^CMAKE_CXX_COMPILER:\w+=(.*)", (build / "CMakeCache.txt").read_text(),
                            re.MULTILINE)
    return " ".join(subprocess.check_output([compiler, option], text=True).strip()
                    for option in ("-dumpmachine", "-dumpversion"))


def measure(build: Path) -> dict[str, int]:
    """Returns the number of instructions that one operation of each kind takes."""
    counts = {}
    with tempfile.TemporaryDirectory() as directory:
        # Valgrind warns about a hint that RocksDB gives for each file, so only a failure is shown.
        done = subprocess.run(["valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no",
                               "--collect-atstart=no", "--callgrind-out-file=count",
                               build.resolve() / "bin/holdfast-instructions"],
                              cwd=directory, env={"PATH": "/usr/bin", "TZ": "UTC"}, text=True,
                              capture_output=True, timeout=RUN_SECONDS_MAX)
        if done.returncode != 0:
            sys.exit(f"{done.stderr}instructions: the workloads have failed ({done.returncode})")
        for path in sorted(Path(directory).glob("count.*")):
            text = path.read_text(errors="replace")
            title = re.search(r"^desc: Trigger: Client Request: (\d+) x (.*)$", text, re.MULTILINE)
            total = re.search(r"^totals: (\d+)$", text, re.MULTILINE)
            if not title or not total or int(total[1]) == 0:
                sys.exit(f"instructions: callgrind has counted nothing in {path.name}")
            counts[title[2]] = int(total[1]) // int(title[1])
    return counts


def report(recorded: dict[str, int], measured: dict[str, int]) -> bool:
    """Prints a table, and returns whether every count is within its budget."""
    if recorded.keys() != measured.keys():
        sys.exit(f"instructions: measured {list(measured)}, but recorded {list(recorded)}")
    passed = True
    print(f"{'operation':<28}{'recorded':>11}{'now':>11}{'change':>9}")
    for name, now in measured.items():
        percent = 100 * (now / recorded[name] - 1)
        verdict = ""
        if percent > GROWTH_PERCENT_MAX:
            verdict, passed = "  OVER BUDGET", False
        elif percent < -GROWTH_PERCENT_MAX:
            verdict = "  lower: record it"
        print(f"{name:<28}{recorded[name]:>11,}{now:>11,}{percent:>+7.1f} %{verdict}")
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=Path, help="a build directory with holdfast-instructions")
    parser.add_argument("--record", action="store_true", help="record the present counts")
    options = parser.parse_args()
    file = Path(__file__).with_name("instructions.json")
    toolchain = toolchain_of(options.build)
    if options.record:
        present = {"toolchain": toolchain, "counts": measure(options.build)}
        file.write_text(json.dumps(present, indent=2) + "\n")
        return 0
    record = json.loads(file.read_text())
    if record["toolchain"] != toolchain:
        print(f"instructions: not checked: the counts are for {record['toolchain']}, "
              f"not {toolchain}")
        return 0
    if report(record["counts"], measure(options.build)):
        return 0
    print(f"instructions: a count has grown by more than {GROWTH_PERCENT_MAX} %. Remove the new "
          "work, or run `./dev instructions --record` and give the reason in the commit.",
          file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
