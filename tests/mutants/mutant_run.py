"""Runs a simulation or a checker's test on a mutant, and reports what has caught it."""

import pathlib
import re
import subprocess
from dataclasses import dataclass

RAFT, STORE = "holdfast-sim", "holdfast-store-sim"
PROGRAMS = (RAFT, STORE, "checkers_test", "history_test")
SCENARIOS = pathlib.Path(__file__).resolve().parents[1] / "simulation" / "scenarios"
RAFT_SEEDS = 2000
STORE_SEEDS = 200
THEME_SEEDS = 30
HANG_SECONDS = 1200
REASON_CHARS_MAX = 110
REASON = re.compile(r"CHECK failed: .*|(?<=^FAILED: )(?!/).+|(?<=^\[  FAILED  \] )[\w./]+"
                    r"|^seed \d+: .+", re.MULTILINE)


@dataclass
class Failure:
    reason: str
    replay: list[str]  # The arguments that repeat only the run that has failed.


def attempts(mutant):
    """Returns the arguments of each attempt to catch the mutant, with the likeliest first."""
    if mutant.program == RAFT:
        return [["--until-failure", "--first=1", f"--count={RAFT_SEEDS}"]]
    if mutant.program != STORE:
        return [["--gtest_fail_fast"]]
    seeds = ["--until-failure", "--first=1", "--no-shrink", "--replay-every=0"]
    everything = [["--until-failure", f"--scenario={SCENARIOS}"],
                  [*seeds, f"--count={STORE_SEEDS}"]]
    if not mutant.try_first:
        return everything
    scenario = SCENARIOS / f"{mutant.try_first}.toml"
    if scenario.exists():
        return [[f"--scenario={scenario}"], *everything]
    return [[*seeds, f"--count={THEME_SEEDS}", f"--theme={mutant.try_first}"], *everything]


def find_failure(binary, arguments):
    """Runs the program, and returns None if it passes. A hang raises TimeoutExpired."""
    done = subprocess.run([binary, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors="replace", timeout=HANG_SECONDS)
    if done.returncode == 0:
        return None
    scenario = re.search(r"^FAILED: (/.*\.toml)", done.stdout, re.MULTILINE)
    seed = re.search(r"(?:^|holdfast-sim --)seed (\d+)(?::| --trace|$)", done.stdout, re.MULTILINE)
    if scenario:
        arguments = [f"--scenario={scenario[1]}"]
    elif seed and binary.name in (RAFT, STORE):
        arguments = [f"--seed={seed[1]}"]
    reason = REASON.search(done.stdout)
    return Failure(reason[0][:REASON_CHARS_MAX] if reason else f"exit code {done.returncode}",
                   arguments)
