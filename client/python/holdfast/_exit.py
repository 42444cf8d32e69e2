"""Tells the library of an orderly exit, so that an open client does not count as crashed."""

import atexit
import functools
import os
from typing import NoReturn

from ._native import _lib
from ._results import _has_failed


@atexit.register
def _prepare_exit() -> None:
    """The library would see exit() itself, but a second SIGTERM may end Python before that."""
    if not _has_failed():
        _lib.hf_prepare_exit()


@functools.cache
def _watch_immediate_exits() -> None:
    """The workers of multiprocessing, Celery and socketserver end with os._exit()."""
    original, prepare = os._exit, _lib.hf_prepare_exit

    @functools.wraps(original)
    def _exit(status: int) -> NoReturn:
        try:
            if status == 0:
                prepare()
        finally:
            original(status)

    _exit.__module__ = "os"  # This is where pickle looks for it.
    os._exit = _exit
