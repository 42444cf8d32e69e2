"""Passes the library's log to the logger "holdfast".

The lines come through a pipe, so that a mirror never waits for the interpreter or for a handler.
"""

import os
from typing import Optional

from ._callbacks import _log
from ._native import _lib
from ._threads import _pause, _start

_FORWARD_EVERY_SECONDS = 0.5


class _LogPipe:
    def __init__(self) -> None:
        self._reader, self._writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        self._identity = os.fstat(self._reader)
        _lib.hf_set_log_fd(self._writer)
        _start(self._keep_forwarding)

    def forward(self) -> None:
        try:
            # The program may have closed all descriptors, and reused their numbers.
            if not os.path.samestat(os.fstat(self._reader), self._identity):
                return
            with open(self._reader, "rb", buffering=0, closefd=False) as pipe:
                lines = pipe.readall() or b""
        except OSError:
            return
        for line in lines.splitlines():
            _log.warning("%s", line.decode(errors="replace"))

    def _keep_forwarding(self) -> None:
        while True:
            _pause(_FORWARD_EVERY_SECONDS)
            self.forward()


_pipes: dict[int, Optional[_LogPipe]] = {}  # By process id, because a forked child needs its own.


def _start_log() -> None:
    if os.getpid() not in _pipes:
        _pipes[os.getpid()] = None
        _pipes[os.getpid()] = _LogPipe()


def _flush_log() -> None:
    if (pipe := _pipes.get(os.getpid())) is not None:
        pipe.forward()
