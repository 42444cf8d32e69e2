"""Prepares the clients for a fork(), and has parent and child continue afterwards."""

import ctypes
import functools
import opcode
import os
import signal
import sys
from types import FrameType
from typing import Callable, Optional

from . import _session
from ._callbacks import _calling_threads
from ._native import _lib
from ._session import _POLL_SECONDS, _all_sessions, _forks, _grpc_users, _Opened
from ._threads import _now, _pause, _real, _start

# How long a fork waits for the calls that other threads have in flight, and for their callbacks.
FORK_WAIT_SECONDS = 10
_HOOKS_END_SECONDS = 0.02  # By then, the thread has left the handlers of its fork.

# The modules that fork in order to run a program, a single job, and the workers of a pool.
_PROGRAM_RUNNERS = {"subprocess", "gevent.subprocess", "asyncio.subprocess"}
_JOB_RUNNERS = {"billiard.popen_fork", "multiprocessing.popen_fork", "socketserver"}
_POOLS = {"multiprocessing.pool", "concurrent.futures.process"}
_CALLERS_MAX = 6  # So many frames are between those modules and the fork.

_deliveries: dict[object, tuple[int, float]] = {}  # The thread and start of each running callback.
_in_progress: dict[int, list["_Fork"]] = {}  # By thread. A signal handler may fork within a fork.
_one_at_a_time = _real.RLock()
# While a program that embeds Python is forking, this has the function that its child calls.
_host_forks: list[Callable[[], None]] = []


def _begin_delivery(owner: object) -> None:
    """Waits until no other thread is forking. Later forks wait until `owner` is removed again."""
    thread = _real.get_ident()
    while True:
        _deliveries[owner] = thread, _now()
        if not _in_progress or thread in _in_progress:
            return
        _deliveries.pop(owner, None)
        _pause(_POLL_SECONDS)


class _Fork:
    def __init__(self, frame: Optional[FrameType]) -> None:
        # uvloop has no frames, so its caller is at an `await`, where no other fork can happen.
        is_awaited = frame is not None and opcode.opname[
            frame.f_code.co_code[frame.f_lasti]] in ("SEND", "YIELD_FROM")
        self.callers: list[object] = []
        while frame is not None and len(self.callers) < _CALLERS_MAX:
            self.callers.append(frame.f_globals.get("__name__"))
            frame = frame.f_back
        self.runs_program = is_awaited or not _PROGRAM_RUNNERS.isdisjoint(self.callers)
        self.thread = _real.get_ident()
        self.is_nested = self.thread in _in_progress
        self.paused: list[_Opened] = []
        self.interruption: Optional[BaseException] = None

    def prepare(self) -> None:
        """Disconnects all clients or none, because a single one keeps gRPC alive. It can be called
        again after an interruption."""
        if self.runs_program or self.is_nested or self.thread in _calling_threads or any(
                session.is_open() and not session.follows_forks for session in _all_sessions()):
            return
        # Callbacks come first, because they may call the cluster.
        while any(thread not in _in_progress and _now() < began + FORK_WAIT_SECONDS
                  for thread, began in _deliveries.copy().values()):
            _pause(_POLL_SECONDS)
        if not _one_at_a_time._is_owned():
            _one_at_a_time.acquire()
        _forks[:] = [self.thread]
        if not _await_calls():
            return
        for session in _all_sessions():
            if getattr(sys.modules.get("uwsgi"), "has_threads", True) or not _host_forks:
                session.disconnect()
            else:  # No thread could reconnect it.
                session.retire()
        for session in _all_sessions():
            if (opened := session.own_client()) is not None:
                opened.calls.append(None)  # It cannot be closed while it is paused.
                self.paused.append(opened)
        _await_calls()  # Another thread may be closing a client.
        for opened in self.paused:
            if opened.is_running():
                _lib.hf_set_paused(opened.handle, True)

    def finish_in_parent(self) -> None:
        for opened in self.paused:
            if opened.is_running():
                _lib.hf_set_paused(opened.handle, False)
        while self.paused:
            self.paused.pop().end_call()
        if not self.is_nested and _one_at_a_time._is_owned():
            _forks.clear()
            _one_at_a_time.release()
        for session in _all_sessions():
            if session.own_client() is not None:
                session.reopen_in(_session.REOPEN_AFTER_SECONDS)

    def despite_signals(self, step: Callable[[], None]) -> None:
        try:
            step()
        except BaseException as error:  # Python would drop what a signal handler has raised.
            self.interruption = error
            step()


def _await_calls() -> bool:
    give_up = _now() + FORK_WAIT_SECONDS
    while _grpc_users:
        if _now() > give_up:
            return False
        _pause(_POLL_SECONDS)
    return True


def _before_fork() -> None:
    fork = _Fork(sys._getframe().f_back)
    _in_progress.setdefault(fork.thread, []).append(fork)
    fork.despite_signals(fork.prepare)


def _raise_soon(error: BaseException, thread: int) -> None:
    _pause(_HOOKS_END_SECONDS)
    if isinstance(error, KeyboardInterrupt):
        signal.pthread_kill(thread, signal.SIGINT)
        return

    class Interruption(type(error)):  # type: ignore[misc]
        def __init__(self, *unused: object) -> None:
            type(error).__init__(self, *error.args)

    # PyThreadState_SetAsyncExc accepts only a class, not an instance.
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread),
                                               ctypes.py_object(Interruption))


def _after_fork_in_parent() -> None:
    if not (forks := _in_progress.get(_real.get_ident())):
        return
    fork = forks.pop()
    if not forks:
        del _in_progress[fork.thread]
    fork.despite_signals(fork.finish_in_parent)
    _host_forks.clear()
    if fork.interruption is not None:
        _start(functools.partial(_raise_soon, fork.interruption, fork.thread))


def _after_fork_in_child() -> None:
    global _one_at_a_time
    thread = _session._forking_thread = _real.get_ident()
    forks = _in_progress.get(thread)
    _in_progress.clear()
    _deliveries.clear()
    _forks.clear()
    _grpc_users.clear()
    _calling_threads.intersection_update([thread])
    _session._child_setup_locks.append(_real.allocate_lock())
    _one_at_a_time = _real.RLock()
    if forks and not forks[-1].runs_program:
        for opened in forks[-1].paused:
            opened.inherit()
        if _host_forks:
            _host_forks.pop()()
        else:
            _follow_store(_session.REOPEN_AFTER_SECONDS, *forks[-1].callers)


def _follow_store(seconds: float, *callers: object) -> None:
    """Has a child open its clients. Most jobs never use them, so a job waits until it does, unless
    it would miss something."""
    for session in _all_sessions():
        listens = session.is_listening() and _POOLS.isdisjoint(callers)
        if listens or _JOB_RUNNERS.isdisjoint(callers) or session.must_not_lag():
            session.note_process(uses=listens)
            session.reopen_in(seconds)


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent,
                    after_in_child=_after_fork_in_child)
