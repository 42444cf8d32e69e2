"""Passes the library's log to the logger "holdfast".

The lines come through a pipe, so that a mirror never waits for the interpreter or for a handler.
"""

import os
from typing import Optional

from ._callbacks import _log
from ._native import _lib
from ._threads import _pause, _real, _start

_FORWARD_EVERY_SECONDS = 0.5


class _LogPipe:
    def __init__(self) -> None:
        self._reader, self._writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        self._identity = os.fstat(self._reader)
        self._lock = _real.allocate_lock()
        _lib.hf_set_log_fd(self._writer)
        _start(self._keep_forwarding)

    def forward(self, is_last: bool = False) -> None:
        """After the last call the lock stays held, so that no thread logs while Python exits."""
        if not self._lock.acquire(timeout=_FORWARD_EVERY_SECONDS):
            return
        try:
            for line in self._read().splitlines():
                _log.warning("%s", line.decode(errors="replace"))
        finally:
            if not is_last:
                self._lock.release()

    def _read(self) -> bytes:
        try:
            # The program may have closed all descriptors, and reused their numbers.
            if not os.path.samestat(os.fstat(self._reader), self._identity):
                return b""
            with open(self._reader, "rb", buffering=0, closefd=False) as pipe:
                return pipe.readall() or b""
        except OSError:
            return b""

    def _keep_forwarding(self) -> None:
        while True:
            _pause(_FORWARD_EVERY_SECONDS)
            self.forward()


_pipes: dict[int, Optional[_LogPipe]] = {}  # By process id, because a forked child needs its own.


def _start_log() -> None:
    if os.getpid() not in _pipes:
        _pipes[os.getpid()] = None
        _pipes[os.getpid()] = _LogPipe()


def _flush_log(is_last: bool = False) -> None:
    if (pipe := _pipes.get(os.getpid())) is not None:
        pipe.forward(is_last)
