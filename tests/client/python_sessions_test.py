#!/usr/bin/env python3
"""Tests that a process closes its write sessions however it ends, short of a crash.

python_sessions_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast_c)
"""

import signal
import subprocess
import sys
import unittest

from harness.waiting import PATIENCE, eventually
from python_programs import PYTHON, Base

TERMINATE = f"os.kill(os.getpid(), 15); time.sleep({PATIENCE})"


class Exits(Base):
    def run_job(self, job: str, status: int = 0, options: str = "") -> list[str]:
        return self.python(f"""import ctypes, holdfast, multiprocessing, os, signal, sys, time
client = holdfast.Client(endpoints=["{self.member.client}"], {options})
def beat(*unused): client.put("/jobs/beat", "x", deadline={PATIENCE})
{job}""", status=status)

    def await_leaked(self, count: int) -> None:
        """The test's own writer has a session too."""
        eventually(lambda: self.member.metrics()["holdfast_write_sessions"] == 1 + count)

    def test_each_way_to_end_closes_the_session_and_keeps_the_exit_code(self) -> None:
        for end, status in ((TERMINATE, -signal.SIGTERM), ("os._exit(0)", 0), ("os._exit(3)", 3),
                            ("ctypes.CDLL(None).exit(0)", 0), ("ctypes.CDLL(None).exit(4)", 4),
                            ("os.execv('/bin/true', ['true'])", 0), ("raise OSError", 1)):
            with self.subTest(end):
                self.run_job(f"beat(); {end}", status)
                self.await_leaked(0)

    @unittest.skipIf(subprocess.run(["unshare", "--pid", "--fork", "true"]).returncode, "it needs root, for namespaces")
    def test_the_first_process_of_a_container_ends_too(self) -> None:
        job = f"""import holdfast, os, time
client = holdfast.Client(endpoints=["{self.member.client}"])
client.put("/jobs/beat", "x", deadline={PATIENCE}); {TERMINATE}"""
        done = subprocess.run(["unshare", "--pid", "--kill-child", PYTHON, "-c", job], timeout=2 * PATIENCE)
        self.assertEqual(done.returncode, 128 + signal.SIGTERM)
        self.await_leaked(0)

    def test_forked_workers_close_theirs(self) -> None:
        self.run_job(f"""beat()
context = multiprocessing.get_context("fork")
(worker := context.Process(target=beat)).start(); worker.join()
with context.Pool(2) as pool: pool.map(beat, range(8))
for code in 0, 5:
    if os.fork() == 0: beat(); os._exit(code)
    assert os.waitstatus_to_exitcode(os.wait()[1]) == code
beat(); {TERMINATE}""", -signal.SIGTERM)
        self.await_leaked(0)

    def test_a_child_leaves_the_session_of_its_parent_open(self) -> None:
        self.run_job("""beat()
if os.fork() == 0: os._exit(0)
os.wait(); os.kill(os.getpid(), 9)""", -signal.SIGKILL)
        self.await_leaked(1)

    def test_a_process_may_write_after_it_has_prepared_its_exit(self) -> None:
        self.run_job("beat(); holdfast._native._lib.hf_prepare_exit(); beat(); os._exit(0)")
        self.await_leaked(0)

    def test_a_handler_of_the_program_and_the_option_are_respected(self) -> None:
        self.run_job(f"signal.signal(15, lambda *unused: sys.exit(7)); beat(); {TERMINATE}", 7)
        self.await_leaked(0)
        self.run_job(f"beat(); {TERMINATE}", -signal.SIGTERM, "handle_termination=False")
        self.await_leaked(1)

    def test_a_silent_cluster_does_not_keep_a_process_from_ending(self) -> None:
        for end, status in (TERMINATE, -signal.SIGTERM), ("os._exit(0)", 0):
            self.run_job(f"beat(); os.kill({self.member.process.pid}, 19); {end}", status)
            self.member.signal(signal.SIGCONT)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
