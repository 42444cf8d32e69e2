"""Times requests and waits."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from harness.waiting import PATIENCE, eventually


class CallFailed(Exception):
    """A request got an error, or no response in time."""


@dataclass
class Call:
    seconds: float
    error: str | None


def timed(request: Callable[[], object]) -> Call:
    start, error = time.monotonic(), None
    try:
        request()
    except CallFailed as failure:
        error = str(failure)
    return Call(time.monotonic() - start, error)


def errors(calls: list[Call]) -> list[str]:
    return [call.error for call in calls if call.error]


def wait_for(what: str, condition: Callable[[], object], patience: float = PATIENCE) -> float:
    """Returns the seconds until the condition was true, or raises WaitTimeout.

    A condition that raises CallFailed counts as false.
    """
    start = time.monotonic()
    eventually(condition, what, tolerate=CallFailed, patience=patience, interval=0.05)
    return time.monotonic() - start
