#!/usr/bin/env python3
"""Fails if the demo takes more work to compile than recorded.json allows.

`./dev budget` builds the demo and runs this. The measurements depend on the compiler and the
libraries, but not on the machine's speed. Three kinds are needed, because none of them detects
every regression:

- Preprocessed bytes grow with the number of units and with the headers that they include.
- Bytes of machine code grow with what the optimizer has to do, including instantiated templates.
- A costly header, such as grpcpp.h, adds few bytes but many templates, so the units that include
  each of them are counted.
"""

import argparse
import json
import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

GROWTH_PERCENT_MAX = 10
TARGETS = ("holdfastd", "demo_start", "demo")
COSTLY_HEADERS = {
    "grpcpp.h": rb"/grpcpp/grpcpp\.h",
    "gRPC's stubs": rb"\.grpc\.pb\.h",
    "CLI11": rb"/CLI/CLI\.hpp",
    "JSON": rb"/nlohmann/json\.hpp",
}
Measurements = dict[str, dict[str, int]]  # by target, then by measure


class Unit(NamedTuple):
    command: tuple[str, ...]  # the compiler and its options, without those that name files
    source: str
    object_file: str


def units_of(build: Path, target: str) -> set[Unit]:
    units = set()
    listing = subprocess.check_output(["ninja", "-t", "commands", target], cwd=build, text=True)
    for line in listing.splitlines():
        found = re.fullmatch(r"(?:.*ccache )?(.*) -MD -MT .* -o (.*) -c (.*)", line)
        if found:
            command, object_file, source = map(shlex.split, found.groups())
            units.add(Unit(tuple(command), source[0], object_file[0]))
    if not units:
        sys.exit(f"budget: found no compile command for {target} in {build}")
    return units


def measure_unit(build: Path, unit: Unit) -> Counter[str]:
    # -H lists the headers on stderr, and -P leaves their paths out of the text. With
    # -fpch-preprocess, a precompiled header counts once, and not again in each unit that uses it.
    # gcc crashes if the unit has -fpch-deps but not -MD.
    options = ["-E", "-P", "-H", "-fpch-preprocess", "-MD", "-MF", os.devnull]
    done = subprocess.run([*unit.command, *options, unit.source], cwd=build, capture_output=True,
                          check=True)
    code = 0
    if not unit.object_file.endswith(".gch"):
        sections = subprocess.check_output(["size", "-A", unit.object_file], cwd=build, text=True)
        code = sum(map(int, re.findall(r"^\.text\S* +(\d+)", sections, re.MULTILINE)))
    amounts = Counter({"preprocessed bytes": len(done.stdout), "bytes of machine code": code})
    for name, pattern in COSTLY_HEADERS.items():
        amounts[f"units with {name}"] = 1 if re.search(pattern, done.stderr) else 0
    return amounts


def measure(build: Path) -> Measurements:
    units = {target: units_of(build, target) for target in TARGETS}
    every = list(set().union(*units.values()))
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        measured = dict(zip(every, pool.map(partial(measure_unit, build), every)))
    names = measured[every[0]]
    return {target: {name: sum(measured[unit][name] for unit in units[target]) for name in names}
            for target in TARGETS}


def toolchain_of(build: Path) -> str:
    """Returns the compiler's target and version, on which the measurements depend."""
    compiler = min(units_of(build, TARGETS[0])).command[0]
    return " ".join(subprocess.check_output([compiler, option], text=True).strip()
                    for option in ("-dumpmachine", "-dumpversion"))


def report(recorded: Measurements, measured: Measurements) -> bool:
    """Prints a table, and returns whether every measurement is within its budget."""
    passed = True
    print(f"{'target':<12}{'measure':<26}{'recorded':>13}{'now':>13}")
    for target, amounts in measured.items():
        for name, now in amounts.items():
            before = recorded[target][name]
            verdict = ""
            if now * 100 > before * (100 + GROWTH_PERCENT_MAX):
                verdict, passed = "  OVER BUDGET", False
            elif now * 100 < before * (100 - GROWTH_PERCENT_MAX):
                verdict = "  lower: record it"
            print(f"{target:<12}{name:<26}{before:>13,}{now:>13,}{verdict}")
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=Path, help="a build directory in which the demo is built")
    parser.add_argument("--record", action="store_true", help="record the present figures")
    parser.add_argument("--file", type=Path, default=Path(__file__).with_name("recorded.json"))
    options = parser.parse_args()
    toolchain = toolchain_of(options.build)
    if options.record:
        present = {"toolchain": toolchain, "figures": measure(options.build)}
        options.file.write_text(json.dumps(present, indent=2) + "\n")
        return 0
    record = json.loads(options.file.read_text())
    if record["toolchain"] != toolchain:
        print(f"budget: not checked: the figures are for {record['toolchain']}, not {toolchain}")
        return 0
    if report(record["figures"], measure(options.build)):
        return 0
    print(f"budget: a figure has grown by more than {GROWTH_PERCENT_MAX} %. Remove the new work "
          '(CONTRIBUTING.md, "The build"). If it is needed, run `./dev budget --record`, and '
          "measure the times in CONTRIBUTING.md again.", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
