"""What the tests of this folder share. Their first argument is the build directory."""

import sys
import unittest
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ("client", "peers")]

from ctl_auth_test import (ANN, HASH, PATIENCE, REFUSED, ROOT, UNAVAILABLE, USAGE,  # noqa: E402, F401
                           Base, read_until)
from members import eventually  # noqa: E402, F401

UNKNOWN = 4


def main() -> None:
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
