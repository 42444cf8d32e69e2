"""The name under which http_test.py imports agent.agents."""

from agent.agents import *  # noqa: F401, F403
