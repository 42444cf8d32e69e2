"""The base class and the main function of the tests in this folder."""

import sys
import unittest
from pathlib import Path

from providers import sandbox
from harness.scratch import open_log
from providers.cluster import Cluster, holdfastd
from providers.network import NEAR, Network

# Tests that must have no election use this. A busy machine does not stall a member for this long.
STEADY_ELECTION_TIMEOUT_MS = 3000
LOG_LINES_SHOWN = 25


class ProvidersTest(unittest.TestCase):
    build: Path

    def start(self, round_trips: dict[str, float] = NEAR, sites: str = "ABC", **options) -> Cluster:
        """Returns a running cluster on a new network. The options are those of Cluster."""
        self.network = self.enterContext(Network(round_trips))
        self.addCleanup(self._keep_logs)
        cluster = Cluster(self.network, holdfastd(self.build), sites, **options)
        cluster.start()
        return cluster

    def run(self, result: unittest.TestResult) -> None:
        """Prints the end of each log if the test fails."""
        self._logs = ""
        problems = len(result.failures) + len(result.errors)
        super().run(result)
        if len(result.failures) + len(result.errors) > problems:
            print(self._logs, file=sys.stderr)

    def _keep_logs(self) -> None:
        for path in sorted(self.network.directory.glob("*.log")):
            lines = path.read_text(errors="replace").splitlines(keepends=True)
            with open_log(f"{self._testMethodName}-{path.stem}") as copy:
                copy.writelines(lines)
            self._logs += f"--- {path.name}\n" + "".join(lines[-LOG_LINES_SHOWN:])


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(f"usage: {sys.argv[0]} BUILD_DIR [TEST...]")
    sandbox.enter()
    ProvidersTest.build = Path(sys.argv[1]).resolve()
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2)
