#!/usr/bin/env python3
"""Tests the simulation tool: replays, shrinking, its arguments, and that none of it is shipped.

tool_test.py BUILD_DIR [TEST...]
"""

import re
import subprocess
import sys
import unittest
from pathlib import Path

BIN = Path(sys.argv[1]).resolve() / "bin"
HERE = Path(__file__).resolve().parent


def simulate(*arguments):
    return subprocess.run([BIN / "holdfast-store-sim", *map(str, arguments)], text=True,
                          capture_output=True, check=False)


def without_cpu_time(output):
    return re.sub(r"in [\d.]+ CPU seconds", "", output)


class Tool(unittest.TestCase):
    def test_a_seed_gives_the_same_trace_and_another_seed_does_not(self):
        first, again, other = (simulate("--seed", seed, "--trace").stdout for seed in (1, 1, 2))
        self.assertIn("leader at term", first)
        self.assertEqual(without_cpu_time(first), without_cpu_time(again))
        self.assertNotEqual(first.split()[-1], other.split()[-1])

    def test_a_shrunk_run_is_shorter_and_its_command_replays_it(self):
        state = "a harmless rollout is committed"

        def reaches_state(seed):
            batch = simulate("--theme", "rollouts", "--first", seed, "--count", 1).stdout
            return re.search(rf"(?m)^ +1  {state}$", batch)

        seed = next(seed for seed in range(1, 100)
                    if "theme rollouts" in simulate("--seed", seed, "--steps", "none").stdout
                    and reaches_state(seed))
        whole = simulate("--seed", seed).stdout
        shrunk = simulate("--seed", seed, "--shrink", state).stdout
        self.assertLess(len(shrunk), len(whole))
        replay = re.search(r"^replay: ./dev sim (.*--steps.*)", shrunk, re.MULTILINE)[1].split()
        self.assertEqual(without_cpu_time(simulate(*replay).stdout), without_cpu_time(shrunk))

    def test_wrong_arguments_are_refused(self):
        for arguments in ("--seed 1 --steps 999", "--seed 1 --steps 1,0", "--steps 1", "--jobs 0",
                          "--seed 1 --count 2", "--count 0", "--minutes nan", "--seed x",
                          "--seed 1 --shrink G0/no"):
            with self.subTest(arguments):
                done = simulate(*arguments.split())
                self.assertEqual(done.returncode, 2)
                self.assertNotEqual(done.stderr, "")

    def test_each_guarantee_has_a_checker(self):
        sources = "".join(source.read_text() for source in HERE.glob("*.cc"))
        self.assertEqual(set(re.findall(r'"(G\d+)/[a-z-]+"', sources)), {f"G{n}" for n in range(1, 16)})

    def test_the_shipped_programs_contain_none_of_it(self):
        def has_simulation(program):
            return b"8holdfast10simulation" in (BIN / program).read_bytes()

        self.assertTrue(has_simulation("holdfast-store-sim"))
        for program in ("holdfastd", "holdfastctl", "holdfast-agent"):
            self.assertFalse(has_simulation(program), program)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
