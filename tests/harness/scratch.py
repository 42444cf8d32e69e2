"""Keeps the files and logs of a test that fails."""

import itertools
import os
import sys
import tempfile
import unittest
from pathlib import Path
from typing import TextIO

_log_numbers = itertools.count(1)


def _problems(test: unittest.TestCase) -> int:
    """Counts the failures so far. unittest has no public way to ask for them during a test."""
    result = test._outcome and test._outcome.result
    return len(result.failures) + len(result.errors) if result else 0


def scratch_folder(test: unittest.TestCase) -> Path:
    """Returns a new directory, which is removed after the test unless the test has failed."""
    folder = Path(test.enterContext(tempfile.TemporaryDirectory()))
    problems_before = _problems(test)

    def keep_if_failed() -> None:
        if _problems(test) > problems_before:
            kept = folder.rename(f"{folder}-{test.id().rpartition('.')[2]}")
            print(f"\nThe files of the failed test are in {kept}.", file=sys.stderr)

    test.addCleanup(keep_if_failed)
    return folder


def open_log(name: str) -> TextIO:
    """Returns a new file for the log of one process. Its name begins with the order of the starts.

    The file is in the directory that tests/ci/run_test.sh keeps after a failure, and otherwise
    removes. Without that script, the log is discarded.
    """
    if "TEST_TMPDIR" not in os.environ:
        return open(os.devnull, "w", errors="replace")
    folder = Path(os.environ["TEST_TMPDIR"], "logs")
    folder.mkdir(exist_ok=True)
    return open(folder / f"{next(_log_numbers):03}-{name}.log", "a", buffering=1, errors="replace")
