"""Waits for a state of another process."""

import time

PATIENCE = 60  # The timeout of every wait, in seconds. It allows for a busy machine.
PAUSE_MAX = 0.2  # A long wait polls less often, because a poll may start a process.


class WaitTimeout(AssertionError):
    """A condition did not become true in time."""


def eventually(condition, what: str = "a condition", *, tolerate=(), patience: float = PATIENCE,
               interval: float = 0.01):
    """Polls until `condition` returns a true value, and returns it. `what` is for the message.

    An exception of the types in `tolerate` counts as false. Any other ends the wait.
    """
    begin = time.monotonic()
    while True:
        try:
            if last := condition():
                return last
        except tolerate as error:
            last = error
        waited = time.monotonic() - begin
        if waited >= patience:
            raise WaitTimeout(f"waited {patience} s for {what}; the last result was {last!r}")
        time.sleep(max(interval, min(waited / 10, PAUSE_MAX)))
