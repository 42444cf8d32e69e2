"""Runs holdfast-bench. A test that imports this takes the build directory as its first argument."""

import json
import subprocess
import sys
from pathlib import Path

from harness.members import FAST_HASHES, Cluster
from harness.seed import SEED

BIN = Path(sys.argv[1]).resolve() / "bin"
RUN_SECONDS_MAX = 300
PASSWORD = "correct horse"
SHORT_RUN = "--warmup 0s --duration 200ms --clients 4"


def bench(words: str, folder: Path, programs: Path = BIN) -> subprocess.CompletedProcess:
    command = [programs / "holdfast-bench", *words.split(), "--seed", str(SEED), "-w", "json"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True,
                          timeout=RUN_SECONDS_MAX, check=False)


class BenchTest(Cluster):
    base_flags = (FAST_HASHES,)

    def report(self, done: subprocess.CompletedProcess) -> dict:
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return json.loads(done.stdout)
