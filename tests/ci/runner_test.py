#!/usr/bin/env python3
"""Runs a few scripts through ctest as the real tests are run, and checks the report."""

import os
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from ci import results
from ci.checkout import Checkout
from last_release.prepare import PROJECT, configure

SCRIPTS = {
    "passes": "echo $TMPDIR && touch $TMPDIR/data && echo '[  SKIPPED ] Disk.Full (0 ms)'",
    "skips": "echo skipped: it needs root && exit 77",
    "fails": "echo evidence > $TMPDIR/log && echo FAIL: test_put && exit 1",
    "crashes": "kill -KILL $$",
}
PYTHON_CASES = """
import unittest
from harness.scratch import scratch_folder
from harness.server import Server

class Cases(unittest.TestCase):
    def test_passes(self):
        (scratch_folder(self) / "data").touch()
        server = Server()
        for start in ("first", "second"):
            server.run(["/bin/sh", "-c", f"echo {start} >&2"])
            server.exit_code()

    def test_fails(self):
        self.test_passes()
        self.fail()

unittest.main()
"""


class Runner(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (cls.folder / "CMakeLists.txt").write_text(PROJECT.format(root=Checkout().root) + "".join(
            f"holdfast_schedule_test({name} REAL_TIME . sh -c [[{script}]])\n"
            for name, script in SCRIPTS.items()))
        configure(cls.folder, cls.folder)
        subprocess.run(["ctest", "--output-junit", "out.xml"], cwd=cls.folder, capture_output=True)
        cls.results = {result.name: result for result in results.read(cls.folder / "out.xml")}

    def test_the_summary_names_skips_and_failures(self):
        summary = results.summary(list(self.results.values()))
        for words in ("Skipped in passes: Disk.Full", "Skipped: skips: it needs root",
                      "Failed: fails\n  FAIL: test_put", "Failed: crashes"):
            self.assertIn(words, summary)
        self.assertEqual(summary.count("Failed: "), 2)

    def test_only_the_files_of_a_failed_test_are_kept(self):
        self.assertFalse(Path(self.results["passes"].output.splitlines()[0]).exists())
        kept = self.folder / "Testing/failed"
        self.assertEqual(list(kept.glob("*/*")), [kept / "fails/log"])

    def test_weights_are_recorded_for_the_tests_that_passed(self):
        self.assertRegex(self.results["passes"].output, r"(?m)^CPU seconds: \S+ \+ \S+$")
        file = self.folder / "weights"
        file.write_text("fails 5 50\nwaits 1 1\n")
        waits = results.Result("waits", "passed", 20, "CPU seconds: 1.500 + 0,500\n")
        results.record_weights([waits, self.results["fails"]], file)
        self.assertEqual([line.split() for line in file.read_text().splitlines()[1:]],
                         [["fails", "5", "50"], ["waits", "20", "10"]])


class OneTest(unittest.TestCase):
    def start(self, script, **variables):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        return self.enterContext(subprocess.Popen(
            ["nice", "-n", "1", Checkout().root / "tests/ci/run_test.sh", self.folder / "kept",
             "bash", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
            env={"PATH": os.environ["PATH"], "TMPDIR": str(self.folder), **variables}))

    def test_a_signal_ends_all_its_processes_and_removes_its_files(self):
        test = self.start("set -m; sleep 600 & echo $TMPDIR; wait")
        scratch = Path(test.stdout.readline().strip())
        self.assertTrue(scratch.is_dir())
        test.send_signal(signal.SIGTERM)
        test.communicate(timeout=300)  # The pipe stays open while any of the processes lives.
        self.assertEqual((test.returncode, scratch.exists()), (130, False))

    def test_its_files_can_be_found_after_the_script_is_killed(self):
        test = self.start("echo evidence > $TMPDIR/log; echo $$; exec sleep 600", TEST_ON_DISK="1")
        pid = int(test.stdout.readline())
        test.kill()  # This is how ctest ends a test after its timeout.
        test.wait()
        os.kill(pid, signal.SIGKILL)
        self.assertEqual((self.folder / "kept/log").read_text(), "evidence\n")

    def run_python_case(self, name):
        modules = str(Checkout().root / "tests")
        test = self.start(f'"{sys.executable}" -B -c "$CASES" Cases.test_passes Cases.{name} 2>&1',
                          CASES=PYTHON_CASES, PYTHONPATH=modules, TEST_ON_DISK="1")
        return test.communicate(timeout=300)[0]

    def test_a_failed_python_case_keeps_its_files_and_the_log_of_every_start(self):
        output = self.run_python_case("test_fails")
        kept = self.folder / "kept"
        [data] = kept.glob("*/data")
        self.assertRegex(output, f"failed test are in .*/{data.parent.name}")
        self.assertIn(f"are now in {kept}", output)
        logs = [log.read_text().splitlines()[-1] for log in sorted(kept.glob("logs/*"))]
        self.assertEqual(logs, ["first", "second"] * 2)

    def test_passed_python_cases_leave_nothing(self):
        self.assertIn("OK", self.run_python_case("test_passes"))
        self.assertEqual(list(self.folder.iterdir()), [])

    def test_its_data_is_in_memory_unless_it_asks_for_the_disk(self):
        on_disk = self.start("dirname $TMPDIR", TEST_ON_DISK="1").stdout.read()
        self.assertEqual(on_disk, f"{self.folder}\n")
        memory = os.statvfs("/dev/shm")
        if memory.f_flag & os.ST_NOEXEC or memory.f_bavail * memory.f_frsize < 5 << 30:
            self.skipTest("/dev/shm is small or cannot hold programs")
        self.assertEqual(self.start("dirname $TMPDIR").stdout.read(), "/dev/shm\n")

    @unittest.skipUnless(os.path.exists("/proc/self/autogroup") and os.geteuid() == 0,
                         "it needs autogroup, and root to change that at any time")
    def test_it_has_its_own_share_of_the_cpu(self):
        group, _, niceness = self.start("cat /proc/self/autogroup").stdout.read().split()
        self.assertNotEqual(group, Path("/proc/self/autogroup").read_text().partition(" ")[0])
        self.assertEqual(int(niceness), min(19, os.nice(0) + 1))


if __name__ == "__main__":
    unittest.main(verbosity=2)
