"""Runs Python programs that use the client, against one member.

A script that imports this module takes BUILD_DIR and SOURCE_DIR as its first arguments. The
programs run in the interpreter that HOLDFAST_PYTHON names, or else in this one.
"""

import importlib.util
import os
import subprocess
import sys
import unittest
from pathlib import Path

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])
os.environ.update(HOLDFAST_LIBRARY=str(BUILD / "client/libholdfast.so"),
                  PYTHONPATH=str(SOURCE / "client/python"), PYTHONDONTWRITEBYTECODE="1")
os.environ["PYTHONWARNINGS"] = "ignore:This process:DeprecationWarning"  # Of threads at a fork.
sys.path.insert(0, os.environ["PYTHONPATH"])

import holdfast  # noqa: E402
from harness.members import Cluster  # noqa: E402
from harness.programs import NEW  # noqa: E402
from harness.waiting import PATIENCE  # noqa: E402

PYTHON = os.environ.get("HOLDFAST_PYTHON", sys.executable)


def needs(module):
    return unittest.skipUnless(PYTHON == sys.executable and importlib.util.find_spec(module),
                               f"{module} is not installed")


class Base(Cluster):
    def setUp(self):
        super().setUp()
        [self.member] = self.found(NEW)
        self.writer = self.enterContext(holdfast.Client(endpoints=[self.member.client]))
        self.writer.put("/c/a", "0")

    def preamble(self, fields="", more=""):
        return f"""import holdfast, multiprocessing, os, queue, sys, threading, time
client = holdfast.Client(endpoints=["{self.member.client}"], disk_dir="cache", {more}
                         prefixes=[dict(prefix="/c/", policy="fail-static", hold_if_deletes=1)
                                   | dict({fields})])
mirror, value = client.mirror("/c/"), client.live("/c/a", int)
def write(key, text): mirror.wait_for(client.put(key, text).token, {PATIENCE})
def in_child(work):
    if (child := os.fork()) == 0:
        work(); sys.stdout.flush(); os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
"""

    def python(self, program, given="", status=0, as_file=False):
        if as_file:  # Only a file can be imported again by the children of multiprocessing.
            (self.folder / "program.py").write_text(program)
        words = ["program.py"] if as_file else ["-c", program]
        done = subprocess.run([PYTHON, *words], cwd=self.folder, input=given,
                              capture_output=True, text=True, timeout=2 * PATIENCE, check=False)
        self.assertEqual(done.returncode, status, done.stderr)
        self.log = done.stderr
        return done.stdout.split()

    def assert_no_crash(self):
        self.assertEqual(list((self.folder / "cache").glob("*.trial-*")), [])
