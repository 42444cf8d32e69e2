#!/usr/bin/env python3
"""Tests the simulation tool: replays, shrinking, scenarios, counts, and that it is not shipped.

tool_test.py BUILD_DIR [TEST...]
"""

import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

BIN = Path(sys.argv[1]).resolve() / "bin"


def simulate(*arguments):
    return subprocess.run([BIN / "holdfast-store-sim", *map(str, arguments)], text=True,
                          capture_output=True, check=False)


def without_cpu_time(output):
    return re.sub(r"in [\d.]+ CPU seconds", "", output)


class Tool(unittest.TestCase):
    def scenario(self, text):
        path = Path(self.enterContext(tempfile.TemporaryDirectory())) / "scenario.toml"
        path.write_bytes(text.encode())
        return path

    def test_a_seed_gives_the_same_trace_and_another_seed_does_not(self):
        first, again, other = (simulate("--seed", seed, "--trace").stdout for seed in (1, 1, 2))
        self.assertIn("leader at term", first)
        self.assertEqual(without_cpu_time(first), without_cpu_time(again))
        self.assertNotEqual(first.split()[-1], other.split()[-1])

    def test_a_shrunk_run_is_shorter_and_its_command_and_scenario_replay_it(self):
        state = "a harmless rollout is committed"

        path = self.scenario("""
            judges = ["harmless-change-is-stopped"]
            settings = { members = 1, staged = true }
            steps = [{ at = "0s", do = "StartHealthProbe" }, { at = "0s", do = "StartApplication" },
                     { at = "15s", do = "ChangeWell", seed = 1 }]""")
        shrunk = simulate("--scenario", path, "--seed", 1, "--shrink", state).stdout
        story, printed = shrunk.split("\n# Save the rest")
        self.assertEqual(re.findall(r'do = "(\w+)"', printed), ["StartApplication", "ChangeWell"])
        replay = re.search(r"^replay: ./dev sim (.*--steps.*)", story, re.MULTILINE)[1].split()
        self.assertEqual(without_cpu_time(simulate(*replay).stdout), without_cpu_time(story))
        saved = self.scenario("#" + printed)
        self.assertEqual(simulate("--scenario", saved, "--seed", 1).stdout.split()[-1], story.split()[-1])
        self.assertEqual(simulate("--scenario", saved).returncode, 0)

    def test_each_unmet_expectation_fails_a_scenario(self):
        without_reader = ('settings = { members = 1, fleet = true }\njudges = ["G10/reason-is-untrue"]\n'
                          'steps = [{ at = "0s", do = "StageFleet" }, { at = "1s", do = "ChangeFleet" }]')
        for line, message in (
                ('steps = []\nreaches = ["a lease expires"]', "'a lease expires' was not reached"),
                ('steps = []\njudges = ["G16/login-fails"]', "G16/login-fails has judged nothing"),
                ('steps = []\njudges = ["harmful-change-stays"]', "harmful-change-stays has judged nothing"),
                (without_reader, "harmless-change-is-stopped has occurred"),
                ('steps = [{ at = "0s", do = "RunCommand", command = "get /none" }]', "exited with 1"),
                ('steps = [{ at = "0s", do = "RunCommand", prints = "no such text" }]', "exited with 0")):
            with self.subTest(line):
                done = simulate("--scenario", self.scenario(f"\ufeffschedules = [1]\r\n{line}"))
                self.assertEqual(done.returncode, 1)
                self.assertIn(message, done.stdout)

    def test_the_replay_of_a_schedule_names_its_unmet_expectation(self):
        done = simulate("--scenario", self.scenario('steps = []\njudges = ["G16/login-fails"]'), "--seed", 1)
        self.assertEqual(done.returncode, 1)
        self.assertIn("G16/login-fails has judged nothing", done.stdout)

    def test_a_mistake_in_a_scenario_is_named_with_its_line(self):
        for line, message in (
                ('steps = [{ at = "1s", do = "Kill" }]', "no step 'Kill'"),
                ('steps = [{ at = 1, do = "KillMember" }]', "expected a time"),
                ('steps = [{ at = "1s", do = "CutAllPower" }]', "needs the setting cuts_power"),
                ('steps = [{ at = "1s", do = "CauseOutage", off = "x" }]', "no option 'off'"),
                ('steps = [{ at = "1s", do = "CauseOutage", of = "x" }]', "one of quorum, members"),
                ('steps = [{ at = "1s", do = "CauseOutage", length = "3d" }]', "must be a time"),
                ('settings = { member = 1 }', "no setting 'member'"),
                ('judges = ["G1/none"]', "not among the names"),
                ('schedules = []', "at least one schedule")):
            with self.subTest(line):
                done = simulate("--scenario", self.scenario(f"\n{line}"))
                self.assertEqual(done.returncode, 2)
                self.assertRegex(done.stderr, f"scenario.toml:2: .*{message}")

    def test_a_step_without_what_it_acts_on_is_refused(self):
        for step, need in (("RestartAgent", "StartAgent"), ("LoseDisk", "at least three members"),
                           ("DisturbMachine", "a deployed service 'web'")):
            with self.subTest(step):
                done = simulate("--scenario", self.scenario(
                    f'steps = [{{ at = "0s", do = "{step}" }}]\n[settings]\nmembers = 1\nfleet = true'))
                self.assertEqual(done.returncode, 2)
                self.assertIn(f"{step} needs {need}", done.stderr)

    def test_a_scenario_that_could_pass_by_mistake_is_refused(self):
        for step, message in (('"KillMember"', "it expects nothing"),
                              ('"RunCommand", command = "put /a \'b"', "a closing quote")):
            with self.subTest(step):
                done = simulate("--scenario", self.scenario(f'steps = [{{ at = "0s", do = {step} }}]'))
                self.assertEqual(done.returncode, 2)
                self.assertIn(message, done.stderr)

    def test_cases_are_counted_and_a_check_without_any_fails_the_batch(self):
        done = simulate("--theme", "outage", "--first", 1, "--count", 1, "--require-coverage")
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stdout, r"[1-9]\d* +[1-9]\d*  G16/agent-fails-read\n +\d+    it ")
        self.assertIn("FAILED: G20/backup-fails has judged nothing", done.stdout)
        self.assertNotIn("FAILED: G16/agent-fails-read", done.stdout)

    def test_wrong_arguments_are_refused(self):
        for arguments in ("--seed 1 --steps 999", "--seed 1 --steps 1,0", "--steps 1", "--jobs 0",
                          "--seed 1 --count 2", "--count 0", "--minutes nan", "--seed x",
                          "--seed 1 --shrink G0/no"):
            with self.subTest(arguments):
                done = simulate(*arguments.split())
                self.assertEqual(done.returncode, 2)
                self.assertNotEqual(done.stderr, "")

    def test_each_guarantee_has_a_checker(self):
        checks = simulate("--list").stdout.split("judges:")[1].split("figures,")[0]
        page = (Path(__file__).parents[2] / "docs/reference/guarantees.md").read_text()
        self.assertEqual({name.split("/")[0] for name in checks.split()}, set(re.findall(r"(?m)^\*\*(G\d+)\. ", page)))

    def test_the_shipped_programs_contain_none_of_it(self):
        def has_simulation(program):
            return b"8holdfast10simulation" in (BIN / program).read_bytes()

        self.assertTrue(has_simulation("holdfast-store-sim"))
        for program in ("holdfastd", "holdfastctl", "holdfast-agent"):
            self.assertFalse(has_simulation(program), program)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
