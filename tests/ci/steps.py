"""Runs the steps of one level of checks, also after one has failed, and reports on each."""

import argparse
import os
import secrets
import subprocess
import sys
import time
from dataclasses import dataclass, replace
from pathlib import Path

from ci import results
from ci.checkout import Checkout


@dataclass(frozen=True)
class Step:
    name: str
    command: str


Levels = dict[str, list[Step]]

# Without these, some tests of the web UI, fork() in servers and lint are skipped or fail.
SETUP = ("./dev setup chromium python3-gunicorn python3-gevent python3-eventlet python3-celery "
         "python3-uvloop uwsgi-core uwsgi-plugin-python3 systemd-container clang-tidy-22 "
         "libnss3-tools")
FRESH_SEED = f"HOLDFAST_SEED={2 + secrets.randbelow(10**9)}"

PUSH = [
    Step("check", "./dev check"),
    Step("setup", SETUP),
    Step("main-tests", "./dev test"),
    Step("lint", "./dev lint"),
    Step("instructions", "./dev instructions"),
    Step("build", "./dev build"),
    Step("other-tests", "./dev test -LE '^(main|long)$'"),
]

# Each part installs and builds what it needs, so the parts can run on different machines.
LONG_RUN = [
    Step("long-tests", f"{SETUP} && ./dev test -L '^long$'"),
    Step("demo", "./dev demo"),
    Step("microbenchmarks", "./dev microbenchmarks"),
    Step("thread-sanitizer", "./dev sanitize thread"),
    Step("address-sanitizer", "./dev sanitize address"),
    Step("fuzz", "./dev fuzz"),
    # These are the tests of the code that uses gRPC, Protobuf and RocksDB directly.
    *(Step(f"conda-{folder}", f"HOLDFAST_WERROR=OFF ./dev --conda test {folder} -LE '^long$'")
      for folder in ("client", "wire", "storage")),
    Step("mixed", "HOLDFAST_WERROR= ./dev mixed"),
    Step("embed", "./dev embed"),
    Step("pythons", "./dev pythons"),
    Step("fresh-seed", f"{SETUP} && {FRESH_SEED} ./dev test -LE '^long$'"),
    Step("raft-simulation", "./dev sim raft --minutes 3"),
    Step("simulation", "./dev sim --minutes 15 --jobs $(nproc)"),
    Step("soak", "./dev soak"),
    Step("mutants", "./dev mutants"),
    Step("last-release", f"{SETUP} && ./dev last-release"),
    Step("workflows", "./dev workflows"),
]

ARTIFACTS = [
    Step("packages", "./dev package --try"),
    Step("wheel", "./dev wheel --try"),
    Step("archive", "./dev archive --try"),
    Step("archive-arm64", "./dev archive arm64 --try"),
    Step("kubernetes", "./dev kubernetes"),
    Step("ansible", "./dev ansible"),
    Step("release", "./dev release"),
]

# These parts test the build that a release ships. The others compile everything again in another
# way, test the tests, or try new random inputs, and are left to the weekly run.
FOR_A_RELEASE = {"long-tests", "demo", "pythons", "last-release", "workflows"}
RELEASE = [*PUSH, *(step for step in LONG_RUN if step.name in FOR_A_RELEASE), *ARTIFACTS]

LEVELS = {"push": PUSH, "long-run": LONG_RUN, "release": RELEASE}


@dataclass(frozen=True)
class Outcome:
    step: str
    seconds: float
    problem: str  # It is empty if the step has passed.


class Run:
    def __init__(self, root: Path, forbids_skips: bool) -> None:
        self._root, self._forbids_skips = root, forbids_skips
        self._build = root / os.environ.get("HOLDFAST_BUILD_DIR", "build")
        self._outcomes: list[Outcome] = []
        self._tests: list[results.Result] = []

    def _result_files(self) -> list[Path]:
        return [*self._build.glob("Testing/results.xml"),
                *self._build.glob("*/Testing/results.xml")]

    def take(self, step: Step) -> None:
        for file in self._result_files():
            file.unlink()
        print(f"\nci: {step.name}: {step.command}", flush=True)
        begin = time.monotonic()
        code = subprocess.call(step.command, shell=True, cwd=self._root)
        seconds = time.monotonic() - begin
        print(f"ci: {step.name} took {seconds:.0f} s, exit {code}", flush=True)
        tests = [test for file in self._result_files() for test in results.read(file)]
        self._tests += [replace(test, name=f"{step.name}/{test.name}") for test in tests]
        skipped = [test.name for test in tests if test.outcome == "skipped"]
        problem = ""
        if code:
            problem = step.command
        elif skipped and self._forbids_skips:
            problem = f"every test must run, but {skipped[0]} was skipped"
        self._outcomes.append(Outcome(step.name, seconds, problem))

    def report(self) -> bool:
        """Prints the summary, and returns whether no step has failed."""
        print(f"\n{results.summary(self._tests)}\n\n{'Step':<21}{'outcome':<8}{'seconds':>8}")
        for one in self._outcomes:
            word = "FAILED" if one.problem else "passed"
            print(f"  {one.step:<19}{word:<8}{one.seconds:>8.0f}  {one.problem}".rstrip())
        print(f"  {'in all':<27}{sum(one.seconds for one in self._outcomes):>8.0f}")
        failed = sum(1 for one in self._outcomes if one.problem)
        print(f"steps: {len(self._outcomes) - failed} passed, {failed} failed")
        return not failed


def main(levels: Levels, root: Path, arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="./dev ci", description=__doc__, allow_abbrev=False)
    parser.add_argument("steps", nargs="*", metavar="STEP", help="run these, and only these")
    parser.add_argument("--level", choices=levels, default="push")
    parser.add_argument("--list", action="store_true", help="only show the steps")
    options = parser.parse_intermixed_args(arguments)
    names = [step.name for step in levels[options.level]]
    if unknown := [name for name in options.steps if name not in names]:
        print(f"ci: '{unknown[0]}' is not one of the steps: {', '.join(names)}", file=sys.stderr)
        return 2
    steps = [step for step in levels[options.level] if step.name in (options.steps or names)]
    if options.list:
        for step in steps:
            print(f"{step.name:<19}{step.command}")
        return 0
    run = Run(root, forbids_skips=options.level == "release")
    for step in steps:
        try:
            run.take(step)
        except KeyboardInterrupt:
            run.report()
            print(f"ci: interrupted in {step.name}", file=sys.stderr)
            return 130
    return 0 if run.report() else 1


if __name__ == "__main__":
    sys.exit(main(LEVELS, Checkout().root, sys.argv[1:]))
