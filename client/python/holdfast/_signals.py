"""Keeps signals away from the module's threads, as the library does for its own.

The C functions are used, because signal.pthread_sigmask() is slow and runs pending handlers.
"""

import contextlib
import ctypes
import signal
from typing import Iterator

_libc = ctypes.PyDLL(None)
_SignalSet = ctypes.c_uint64 * 16
_PR_SET_NAME = 15
# If these were blocked, a crash would bypass the program's handler for them.
_FAULTS = (signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV,
           signal.SIGSYS, signal.SIGTRAP)
_ASYNCHRONOUS = 2**64 - 1 - sum(1 << (number - 1) for number in _FAULTS)
# Only the C library blocks its own signal 32, for a moment, while it starts a thread or a program.
_BLOCKED_BY_LIBC = 1 << 31
# The main thread has this mask for a moment, while it starts one of our threads or enters gRPC. The
# kernel and the C library drop the four signals that a program cannot block.
_OUR_MASK = _ASYNCHRONOUS - sum(1 << (n - 1) for n in (signal.SIGKILL, signal.SIGSTOP, 32, 33))

_main_mask = 0  # What the main thread has blocked, as of the last look.


@contextlib.contextmanager
def _masked(how: int, mask: int) -> Iterator[None]:
    before = _SignalSet()
    _libc.pthread_sigmask(int(signal.SIG_BLOCK), None, before)
    try:
        _libc.pthread_sigmask(int(how), _SignalSet(mask), None)
        yield
    finally:
        _libc.pthread_sigmask(int(signal.SIG_SETMASK), before, None)


def _signals_blocked() -> "contextlib.AbstractContextManager[None]":
    """A thread that is started in this block inherits the mask."""
    return _masked(signal.SIG_BLOCK, _ASYNCHRONOUS)


def _own_mask() -> int:
    """Returns what the program has blocked in this thread, which is nothing in one of ours."""
    mask = _SignalSet()
    _libc.pthread_sigmask(int(signal.SIG_BLOCK), None, mask)
    return 0 if mask[0] == _OUR_MASK else int(mask[0])


def _mask_of_main_thread() -> int:
    global _main_mask
    with contextlib.suppress(OSError, ValueError), open("/proc/self/status", "rb", 0) as status:
        mask = int(status.read().partition(b"SigBlk:")[2][:17], 16)
        if not mask & _BLOCKED_BY_LIBC and mask != _OUR_MASK:
            _main_mask = mask
    return _main_mask


def _signals_of_program(registered_with: int) -> "contextlib.AbstractContextManager[None]":
    """Has a callback run with the program's own mask, which a subprocess inherits from it. A signal
    stays blocked if the main thread blocks it, or if it is in `registered_with`. That is the mask
    of the thread that has registered the callback, because sigwait() hides the main thread's."""
    return _masked(signal.SIG_SETMASK, registered_with | _mask_of_main_thread())


def _name_thread(name: str) -> None:
    _libc.prctl(_PR_SET_NAME, name.encode(), 0, 0, 0)
