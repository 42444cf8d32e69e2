"""Tells the library of an orderly exit, so that an open client does not count as crashed."""

import atexit
import functools
import os
import sys
import time
from typing import NoReturn

from ._native import _lib
from ._session import _all_sessions
from ._threads import _pause

# Celery's workers end with this code after --max-tasks-per-child.
_CELERY_RECYCLES = 155
_OPENING_WAIT_SECONDS = 2


def _stop_reopening() -> None:
    """A client that was opened after the library has prepared the exit would count as crashed."""
    give_up = time.monotonic() + _OPENING_WAIT_SECONDS
    for session in _all_sessions():
        session.stay_retired()
        while session.is_opening and time.monotonic() < give_up:
            _pause(0.002)


@atexit.register
def _prepare_exit() -> None:
    """The library would see exit() itself, but a second SIGTERM may end Python before that."""
    failed = isinstance(getattr(sys, "last_value", None), Exception)  # It was not caught.
    _stop_reopening()
    if not failed:
        _lib.hf_prepare_exit()
    for session in _all_sessions():
        if failed:
            session.note_failed_exit()
        # Their threads would keep it open, and would run callbacks while Python shuts down.
        if session.subscriptions:
            session.close(failed)


@functools.cache
def _watch_immediate_exits() -> None:
    """The workers of multiprocessing, Celery and socketserver end with os._exit()."""
    original = os._exit

    @functools.wraps(original)
    def _exit(status: int) -> NoReturn:
        try:
            if status == 0 or (status == _CELERY_RECYCLES and "billiard" in sys.modules):
                _stop_reopening()
                _lib.hf_prepare_exit()
        finally:
            original(status)

    _exit.__module__ = "os"  # This is where pickle looks for it.
    os._exit = _exit
