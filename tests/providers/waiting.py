"""Waits for states of other processes, and times requests."""

import time
from collections.abc import Callable
from dataclasses import dataclass

PATIENCE = 60  # Seconds to wait, on a busy machine, for something that normally takes a few.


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
    """Returns the seconds until the condition was true, or raises TimeoutError.

    A condition that raises CallFailed counts as false.
    """
    start, last_error = time.monotonic(), ""
    while time.monotonic() - start < patience:
        try:
            if condition():
                return time.monotonic() - start
        except CallFailed as error:
            last_error = f"; the last error was: {error}"
        time.sleep(0.05)
    raise TimeoutError(f"waited {patience} s for {what}{last_error}")
