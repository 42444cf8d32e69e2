"""Tells the library of an orderly exit, so that an open client does not count as crashed."""

import atexit
import functools
import os
import sys
import time
from typing import Callable, NoReturn

from ._native import _lib
from ._session import _all_sessions
from ._threads import _pause

# Celery's workers end with this code after --max-tasks-per-child.
_CELERY_RECYCLES = 155
_JOB_RUNNERS = ("multiprocessing.popen_fork", "socketserver")
_OPENING_WAIT_SECONDS = 2


def _stop_reopening() -> None:
    """A client that was opened after the library has prepared the exit would count as crashed."""
    give_up = time.monotonic() + _OPENING_WAIT_SECONDS
    for session in _all_sessions():
        session.stay_retired(at_exit=True)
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


def _prepare_immediate_exit() -> None:
    _stop_reopening()
    _lib.hf_prepare_exit()


def _before_exec(original: Callable[..., object]) -> Callable[..., object]:
    @functools.wraps(original)
    def execute(*arguments: object, **named: object) -> object:
        _prepare_immediate_exit()
        return original(*arguments, **named)

    execute.__module__ = "os"
    return execute


@functools.cache
def _watch_immediate_exits() -> None:
    """The workers of multiprocessing, Celery and socketserver end with os._exit()."""
    original = os._exit
    for name in ("execv", "execve"):  # The other functions of this family call these.
        setattr(os, name, _before_exec(getattr(os, name)))

    @functools.wraps(original)
    def _exit(status: int) -> NoReturn:
        try:
            if status == 0 or (status == _CELERY_RECYCLES and "billiard" in sys.modules):
                _prepare_immediate_exit()
            elif sys._getframe(1).f_globals.get("__name__") in _JOB_RUNNERS:
                # A job ends as a program does, and 1 stands for an exception.
                for session in _all_sessions():
                    if session.is_inherited:
                        session.close(failed=status == 1)
        finally:
            original(status)

    _exit.__module__ = "os"  # This is where pickle looks for it.
    os._exit = _exit
