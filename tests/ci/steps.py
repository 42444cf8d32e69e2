"""Runs the steps of CI or of the release check, also after one has failed, and reports on each."""

import argparse
import os
import re
import secrets
import shutil
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path

from ci import results
from ci.checkout import PASSED, Checkout


@dataclass(frozen=True)
class Step:
    name: str
    command: str
    # If a step has inputs, CI runs it only when one has changed since it last passed. They are
    # git pathspecs, separated by spaces. Its function in ./dev is an input too.
    inputs: str = ""
    function: str = ""
    release_only: bool = False
    needs_one_of: tuple[str, ...] = ()  # Programs that ./dev cannot install.


CONDA = ("micromamba", "mamba", "conda")
# Without these, the tests of the web UI, of fork() in servers and of upgrades are skipped or fail.
PACKAGES = ("chromium python3-gunicorn python3-gevent python3-eventlet python3-celery uwsgi-core "
            "uwsgi-plugin-python3 libhttp-parser2.9 systemd-container")
# The files in which old and current libraries differ (decision 025).
LIBRARY_DIFFERENCES = ("api/CMakeLists.txt base/grpc_log_sink.cc base/help_text.h "
                       "base/proto_arena.h base/steady_absl.cc cmake/dependencies.cmake "
                       "storage/mvcc/rocksdb_open.h wire/http2/waste_limits.h")


def all_steps(release: bool) -> list[Step]:
    return [
        Step("check", "./dev check"),
        Step("digest", "./dev python tests/upgrade/version_test.py --digest", release_only=True),
        Step("setup", f"./dev setup {PACKAGES}"),
        Step("budget", "./dev budget"),
        Step("main-tests", "./dev test"),
        Step("build", "./dev build"),
        Step("other-tests", "./dev test -LE '^(main|long-bench)$'"),
        Step("lint", "./dev lint --all-headers" if release else "./dev lint"),
        Step("instructions", "./dev instructions"),
        Step("bench-tests", "./dev test -L '^long-bench$'", "bench tests/bench :!bench/micro"),
        Step("microbenchmarks", "./dev build micro_benchmarks", "bench/micro"),
        Step("last-release", "./dev last-release", release_only=True),
        Step("packages", "./dev package --try",
             "deploy/debian deploy/systemd deploy/Containerfile setup.py pyproject.toml "
             "tests/deploy/packages_test.py", "cmd_package"),
        Step("fuzz", "./dev fuzz" if release else "HOLDFAST_SEED=1 ./dev fuzz",
             "wire tests/wire tests/link :!*.py", "cmd_fuzz"),
        Step("conda", f"HOLDFAST_WERROR=OFF ./dev --conda test --{'all' if release else 'library'}",
             f"deps/environment.yml {LIBRARY_DIFFERENCES}", needs_one_of=CONDA),
        Step("sanitizers", "./dev sanitize", "tests/sanitize", "cmd_sanitize"),
        Step("mixed", "HOLDFAST_WERROR= ./dev mixed", release_only=True, needs_one_of=CONDA),
        Step("embed", "./dev embed", release_only=True),
        Step("kubernetes", "./dev kubernetes", release_only=True, needs_one_of=CONDA),
        Step("archive", "./dev archive --try", release_only=True, needs_one_of=CONDA),
        Step("archive-arm64", "./dev archive arm64 --try", release_only=True),
        Step("ansible", "./dev ansible", release_only=True),
        Step("fresh-seed", f"HOLDFAST_SEED={2 + secrets.randbelow(10**9)} ./dev test --all",
             release_only=True),
        Step("raft-simulation", "./dev sim raft --minutes 5", release_only=True),
        Step("simulation", "./dev sim --minutes 30 --jobs $(nproc)", release_only=True),
        Step("soak", "./dev soak", release_only=True),
        Step("mutants", "./dev mutants", release_only=True),
    ]


def function_text(script: str, name: str) -> list[str]:
    return re.findall(rf"^{name}\(\) \{{.*?^\}}", script, re.MULTILINE | re.DOTALL)


def is_due(step: Step, checkout: Checkout) -> tuple[bool, str]:
    """Returns whether CI runs the step, and why."""
    if step.release_only:
        return False, "only in the release check"
    if not step.inputs:
        return True, ""
    commit = checkout.passed().get(step.name, "")
    if not checkout.has_commit(commit):
        return True, f"{PASSED} names no commit of this clone"
    if changed := checkout.changed_since(commit, *step.inputs.split(), ":!*.md"):
        return True, f"{changed[0]} has changed"
    if step.function:
        before = function_text(checkout.git("show", f"{commit}:dev"), step.function)
        if before != function_text((checkout.root / "dev").read_text("utf-8"), step.function):
            return True, f"{step.function} in ./dev has changed"
    return False, f"its inputs have not changed since it passed at {commit:.8}"


class Run:
    def __init__(self, checkout: Checkout, options: argparse.Namespace) -> None:
        self._checkout, self._options = checkout, options
        self._build = checkout.root / os.environ.get("HOLDFAST_BUILD_DIR", "build")
        self._commit = checkout.git("rev-parse", "HEAD").strip()
        self._rows: list[tuple[str, str, float, str]] = []
        self._tests: list[results.Result] = []

    def edits(self) -> list[str]:
        """Returns the files that differ from the commit at which the run began."""
        return self._checkout.changed_since(self._commit, ".", f":!{PASSED}")

    def take(self, step: Step) -> None:
        demanded = self._options.release or self._options.steps
        due, note = (True, "") if demanded else is_due(step, self._checkout)
        begin = time.monotonic()
        if not due:
            outcome = "skipped"
        elif step.needs_one_of and not any(map(shutil.which, step.needs_one_of)):
            outcome = "FAILED" if demanded else "skipped"
            note = f"it needs {step.needs_one_of[0]}, which is not installed"
        elif self._options.list:
            outcome, note = "due", note or step.command
        elif problem := self._execute(step):
            outcome, note = "FAILED", problem
        else:
            outcome = "passed"
        self._rows.append((step.name, outcome, time.monotonic() - begin, note))

    def _result_files(self) -> list[Path]:
        return [*self._build.glob("Testing/results.xml"),
                *self._build.glob("*/Testing/results.xml")]

    def _execute(self, step: Step) -> str:
        """Returns what went wrong, or an empty string."""
        for file in self._result_files():
            file.unlink()
        print(f"\nci: {step.name}: {step.command}", flush=True)
        begin = time.monotonic()
        code = subprocess.call(step.command, shell=True, cwd=self._checkout.root)
        print(f"ci: {step.name} took {time.monotonic() - begin:.0f} s, exit {code}", flush=True)
        tests = [test for file in self._result_files() for test in results.read(file)]
        self._tests += [replace(test, name=f"{step.name}/{test.name}") for test in tests]
        if code:
            return step.command
        # conda-forge lacks some programs, so that step always skips a few tests.
        skipped = [test.name for test in tests
                   if test.outcome == "skipped" and step.name != "conda"]
        record = self._options.record and (step.inputs or step.name == "lint")
        if skipped and (self._options.release or record):
            return f"every test must run, but {skipped[0]} was skipped"
        if record:
            if edits := self.edits():
                return f"not recorded, because {edits[0]} changed during the run"
            self._checkout.record_pass(step.name, self._commit)
        return ""

    def report(self) -> bool:
        """Prints the summary, and returns whether no step has failed."""
        print(f"\n{results.summary(self._tests)}\n\n{'Step':<19}{'outcome':<8}{'seconds':>8}")
        for name, outcome, seconds, note in self._rows:
            print(f"  {name:<17}{outcome:<8}{seconds:>8.0f}  {note}".rstrip())
        counts = Counter(outcome for _, outcome, _, _ in self._rows)
        if not self._options.list:
            print(f"  {'in all':<25}{sum(seconds for _, _, seconds, _ in self._rows):>8.0f}")
            print(f"steps: {counts['passed']} passed, {counts['FAILED']} failed, "
                  f"{counts['skipped']} skipped")
        return not counts["FAILED"]


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./dev ci", description=__doc__, allow_abbrev=False)
    parser.add_argument("steps", nargs="*", metavar="STEP", help="run these, and only these")
    parser.add_argument("--release", action="store_true", help="run every step")
    parser.add_argument("--list", action="store_true", help="only show which steps are due")
    parser.add_argument("--record", action="store_true", help=f"note in {PASSED} what passes")
    return parser.parse_intermixed_args(arguments)


def run_steps(steps: list[Step], checkout: Checkout, options: argparse.Namespace) -> int:
    names = [step.name for step in steps]
    if unknown := [name for name in options.steps if name not in names]:
        print(f"ci: '{unknown[0]}' is not one of the steps: {', '.join(names)}", file=sys.stderr)
        return 2
    run = Run(checkout, options)
    if options.record and (edits := run.edits()):
        print(f"ci: --record notes a commit, so first commit {edits[0]}", file=sys.stderr)
        return 2
    for step in (step for step in steps if step.name in (options.steps or names)):
        try:
            run.take(step)
        except KeyboardInterrupt:
            run.report()
            print(f"ci: interrupted in {step.name}", file=sys.stderr)
            return 130
    return 0 if run.report() else 1


if __name__ == "__main__":
    parsed = parse(sys.argv[1:])
    sys.exit(run_steps(all_steps(parsed.release), Checkout(), parsed))
