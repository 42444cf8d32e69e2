#!/usr/bin/env python3
"""Plants each bug of the lists by itself, and checks that a simulation or a checker catches it."""

import argparse
import concurrent.futures
import fcntl
import os
import pathlib
import resource
import shutil
import subprocess
import sys
import time

import mutant_build
import mutant_list
import mutant_run
from mutant_build import SOURCE_DIR, read_source


def arguments():
    parser = argparse.ArgumentParser(prog="./dev mutants", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="mutants, or patterns of names")
    parser.add_argument("--list", action="store_true", help="name them, check that all apply")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="at a time (%(default)s)")
    parser.add_argument("--keep", action="store_true", help="keep the mutated programs")
    parser.add_argument("--build-dir", default=SOURCE_DIR / "build", type=pathlib.Path)
    return parser.parse_args()


def check_lists(mutants):
    """Reports all errors at once, because one change of the code may affect several mutants."""
    errors = []
    for mutant in mutants:
        if mutant.program not in mutant_run.PROGRAMS:
            errors.append(f"mutant {mutant.name}: 'caught-by' must be in {mutant_run.PROGRAMS}")
        try:
            mutant.apply(read_source)
        except (mutant_list.ListError, OSError) as error:
            errors.append(str(error))
    if errors:
        raise mutant_list.ListError("\n".join(errors))


class Original:
    """A program without a planted bug, which is built in the same way as its mutants."""

    def __init__(self, name, mutants, build_dir, pool):
        files = {file for mutant in mutants if mutant.program == name for file in mutant.files()}
        self.program = mutant_build.Program(name, files, build_dir)
        out_dir = build_dir / "mutants" / "original" / name
        parts = self.program.parts
        objects = pool.map(lambda part: self.program.compile(part, parts[part], out_dir), parts)
        self.objects = dict(zip(parts, objects))
        self.binary = self.program.link(self.objects, out_dir)

    def examine(self, mutant, out_dir):
        """Returns whether the mutant is caught, and the reason."""
        mutated = {file: self.program.compile(file, text, out_dir)
                   for file, text in mutant.apply(read_source).items()}
        binary = self.program.link(self.objects | mutated, out_dir)
        for attempt in mutant_run.attempts(mutant):
            if failure := mutant_run.find_failure(binary, attempt):
                run = " ".join([mutant.program, *failure.replay]).replace(f"{SOURCE_DIR}/", "")
                if own := mutant_run.find_failure(self.binary, failure.replay):
                    return False, f"{run} also fails without the bug: {own.reason}"
                return True, f"{run}: {failure.reason}"
        return False, f"{mutant.program} passes"


def run_all(mutants, options):
    """Returns the names of the mutants that were not caught."""
    build_dir = options.build_dir.resolve()
    programs = sorted({mutant.program for mutant in mutants})
    if subprocess.run([SOURCE_DIR / "dev", "build", *programs]).returncode != 0:
        raise mutant_build.BuildError("the build has failed")

    def is_caught(mutant):
        began = time.monotonic()
        out_dir = build_dir / "mutants" / mutant.name
        try:
            caught, reason = originals[mutant.program].examine(mutant, out_dir)
        except (mutant_build.BuildError, subprocess.TimeoutExpired) as error:
            caught, reason = False, str(error)
        if not options.keep:
            shutil.rmtree(out_dir)
        print(f"{mutant.name}: {'caught' if caught else 'NOT CAUGHT'} "
              f"({time.monotonic() - began:.0f} s): {reason}", flush=True)
        return caught

    with (open(build_dir / ".lock", "w") as lock,
          concurrent.futures.ThreadPoolExecutor(options.jobs) as pool):
        fcntl.flock(lock, fcntl.LOCK_EX)  # Another build would replace the libraries.
        shutil.rmtree(build_dir / "mutants", ignore_errors=True)
        print("compiling the mutated files apart from their units", flush=True)
        originals = {name: Original(name, mutants, build_dir, pool) for name in programs}
        return [mutant.name for mutant, caught in zip(mutants, pool.map(is_caught, mutants))
                if not caught]


def main():
    options = arguments()
    lists = mutant_list.read_lists(pathlib.Path(__file__).parent)
    mutants = mutant_list.select(lists, options.names)
    check_lists(mutants)
    if options.list:
        for mutant in mutants:
            print(f"{mutant.name:40} {mutant.what}")
        print(f"{len(mutants)} mutants, all of them apply")
        return 0
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # Many mutants end in a failed CHECK.
    began = time.monotonic()
    survivors = run_all(mutants, options)
    minutes = (time.monotonic() - began) / 60
    print(f"{len(mutants)} mutants in {minutes:.1f} minutes; not caught:", *survivors or ["none"])
    return 1 if survivors else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (mutant_list.ListError, mutant_build.BuildError) as error:
        print(f"mutants: {error}", file=sys.stderr)
        sys.exit(1)
