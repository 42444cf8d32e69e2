"""The name under which files_test.py imports harness.waiting."""

from harness.waiting import *  # noqa: F401, F403
