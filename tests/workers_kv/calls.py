"""The name under which http_test.py imports agent.calls."""

from agent.calls import *  # noqa: F401, F403
