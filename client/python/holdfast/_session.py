"""The library's client behind a Python client, and its replacement around a fork().

gRPC does not survive a fork. So the library's clients are retired before one, which ends their
threads and leaves their mirrors readable. Parent and child then each open a new one, as after a
restart, and move the live values, the accounts and the watches to it.

No lock is held across a fork. The lists here serve as counters, because append and pop are atomic.
"""

import contextlib
import ctypes
import functools
import json
import math
import os
import signal
import sys
import time
import weakref
from ctypes import byref, c_void_p
from typing import Callable, Iterator, Optional, Protocol, TypeVar

from ._arguments import _bytes
from ._callbacks import _Callback, _calling_threads, _log, _Options
from ._native import _lib, _OpenOptions, _Owned, _ReadOptions, _Status
from ._results import Error, _call, _read
from ._threads import _interruptibly, _pause, _real, _start

_Result = TypeVar("_Result")

# For so long, a fork waits for the calls that other threads have in flight.
FORK_WAIT_SECONDS = 10
# A parent waits for further forks, and a child for an exec, before it opens its client again.
REOPEN_AFTER_SECONDS = 0.5
REOPEN_RETRY_SECONDS = 1
# A new client is used once it has heard from the cluster, or after this time.
CATCH_UP_SECONDS = 1
# The first read in a child waits so long for the new client, and a call to the cluster longer.
FIRST_READ_WAIT_SECONDS = 2
CALL_WAIT_SECONDS = 7
_POLL_SECONDS = 0.002
_HOOKS_END_SECONDS = 0.02  # By then, the thread has left the handlers of its fork.

_forks: list[int] = []  # The threads that are forking.
# Not empty: the program that embeds Python is forking. Its master does not serve requests, and its
# children may be something else than workers, so neither opens a client before it uses one.
_host_forks: list[None] = []
_grpc_users: list[None] = []  # calls, and clients that are being opened or ended
_sessions: set["weakref.ref[_Session]"] = set()
_entering = [_real.allocate_lock()]  # Each process uses the last lock, which is its own.
_forking_thread = 0
_interruptions: list[BaseException] = []


@contextlib.contextmanager
def _without_fork() -> Iterator[None]:
    _grpc_users.append(None)
    try:
        while _forks:
            _grpc_users.pop()
            try:
                _pause(_POLL_SECONDS)
            finally:
                _grpc_users.append(None)
        yield
    finally:
        del _grpc_users[-1:]  # A child's list is empty.


def _check_not_forking() -> None:
    if _real.get_ident() in _forks:
        raise Error("a signal handler cannot call the cluster while its thread is forking, and "
                    "nothing was sent", code="UNAVAILABLE")


def _all_sessions() -> list["_Session"]:
    return [one for reference in _sessions.copy() if (one := reference()) is not None]


class _Opened:
    """One client of the library. Its mirrors can be read for as long as this exists."""

    def __init__(self, config: bytes, options: _OpenOptions,
                 retired: Optional["_Opened"] = None) -> None:
        self._not_ended: list[None] = []
        pointer = c_void_p()
        if retired is None:
            _call(_lib.hf_open, config, byref(options), byref(pointer))
        else:
            _call(_lib.hf_reopen, retired.handle, config, byref(options), byref(pointer))
        self.handle: _Owned = _Owned(pointer, _lib.hf_close)
        self.calls: list[None] = []
        self.is_retired = False
        self.failed = False  # The program ends with an exception.
        self._not_ended.append(None)
        # Globals may be gone when the interpreter shuts down.
        self._retire, self._users, self._start = _lib.hf_retire, _grpc_users, _start
        self._thread, self._calling_threads = _real.get_ident, _calling_threads

    def retire(self) -> None:
        """If calls are in flight, the last of them ends the client."""
        self.is_retired = True
        if self.calls:
            return
        try:
            self._not_ended.pop()
        except IndexError:
            return
        self._users.append(None)
        if self._thread() not in self._calling_threads or not self._start(self._end):
            self._end()

    def _end(self) -> None:
        try:
            self._retire(self.handle, self.failed)
        finally:
            self._users.pop()

    def __del__(self) -> None:
        if self._not_ended:
            self.retire()

    def status_of(self, prefix: bytes) -> Optional[_Status]:
        if (mirror := _lib.hf_mirror_of(self.handle, _bytes(prefix))) is None:
            return None
        status = _Status()
        _lib.hf_mirror_get_status(mirror, byref(status))
        return status


class _Parser(Protocol):
    def move_to(self, opened: _Opened) -> None: ...


class _LiveParser(_Parser, Protocol):
    key: bytes
    stand_in: _Callback  # A validator, for as long as the key is missing in a new client.


class _Follower(Protocol):
    def _move_to(self, opened: _Opened) -> None: ...
    def _enter_child(self, goes_on: bool) -> None: ...
    def close(self) -> None: ...


class _Subscriber(Protocol):
    def _enter_child(self, forking_thread: int) -> None: ...


class _Session:
    def __init__(self, config: bytes, options: _Options, follows_forks: bool) -> None:
        self._opened: Optional[_Opened] = None
        self._exc_info = sys.exc_info
        self._config, self._options, self.follows_forks = config, options, follows_forks
        self._is_closed = self._is_exiting = self.is_inherited = False
        self._directory = ""
        with contextlib.suppress(OSError):
            self._directory = os.getcwd()
        # The live values and the accounts have a say in updates, so they are moved first.
        self.parsers: list[_LiveParser] = []
        self.accounts: set["weakref.ref[_Parser]"] = set()
        self.watches: set["weakref.ref[_Follower]"] = set()
        self.subscriptions: set[_Subscriber] = set()
        self._first_read_until: Optional[float] = -math.inf  # None: the wait has not begun.
        self._enter_process()
        _interruptibly(self._open)

    def _open(self) -> None:
        with _without_fork():
            self._opened = _Opened(self._config, self._options.for_c([]))
            _sessions.add(weakref.ref(self, _sessions.discard))

    def _enter_process(self) -> None:
        self._reopener = _real.allocate_lock()  # The thread that reopens the client holds it.
        self._reopen_at, self._retry_at = math.inf, -math.inf
        self.is_opening = self._has_warned = False
        self._failure: Optional[Error] = None
        self._pid = os.getpid()  # Last, because other threads go on once they see it.

    def __del__(self) -> None:
        self._close(self.is_handling_error())

    def is_handling_error(self) -> bool:
        """That is so at the end of a `with` block that raises an exception, for example."""
        return isinstance(self._exc_info()[1], Exception)

    def close(self, failed: bool) -> None:
        self.note_process()
        _interruptibly(lambda: self._close(failed))

    def _close(self, failed: bool) -> None:
        self._is_closed = True
        opened, self._opened = self._opened, None
        for reference in self.watches.copy():
            if (watch := reference()) is not None:
                watch.close()
        if opened is not None:
            opened.failed |= failed
            opened.retire()
        self.parsers = []

    def note_failed_exit(self) -> None:
        if (opened := self._opened) is not None:
            opened.failed = True

    def check_open(self) -> _Opened:
        if (opened := self._opened) is None:
            raise ValueError("the client is closed")
        return opened

    def is_open(self) -> bool:
        return self._opened is not None

    def current(self) -> _Opened:
        """For a read. While a client is being replaced, that is still the retired one."""
        opened = self.check_open()
        if self._pid == os.getpid() and not opened.is_retired:
            return opened
        self.note_process()
        if not opened.is_retired or self._is_exiting:
            return opened
        if self._first_read_until is None:
            self._first_read_until = time.monotonic() + FIRST_READ_WAIT_SECONDS
            self.reopen_in(0)
        self.reopen_in(REOPEN_AFTER_SECONDS)
        while (self._opened is opened and self._failure is None
               and time.monotonic() < self._first_read_until):
            _pause(_POLL_SECONDS)
        return self.check_open()

    def call(self, use: Callable[[_Opened], _Result]) -> _Result:
        """For a call that may wait for the cluster."""
        _check_not_forking()
        self.note_process()
        return _interruptibly(lambda: self.call_here(use))

    def call_here(self, use: Callable[[_Opened], _Result]) -> _Result:
        """For a call that needs a running client, and returns at once."""
        _check_not_forking()
        self.note_process()
        give_up = time.monotonic() + CALL_WAIT_SECONDS
        while True:
            with _without_fork():
                opened = self.check_open()
                opened.calls.append(None)
                try:
                    if not opened.is_retired:
                        return use(opened)
                finally:
                    del opened.calls[-1:]
                    if opened.is_retired:
                        opened.retire()
            if self._failure is not None or time.monotonic() > give_up:
                raise Error("the client has not been opened again since the fork, and nothing was "
                            f"sent: {self._failure or 'it is still starting'}", code="UNAVAILABLE")
            self.reopen_in(0)
            _pause(_POLL_SECONDS)

    # The rest is about forks.

    def retire(self) -> None:
        if (opened := self._opened) is not None:
            opened.retire()

    def stay_retired(self, at_exit: bool = False) -> None:
        """Until it is used again. At the exit, a read is no reason to open it."""
        self._reopen_at, self._is_exiting = math.inf, at_exit
        self._first_read_until = None

    def is_listening(self) -> bool:
        return bool(self.subscriptions) or self._options.observes

    def follow_fork(self) -> None:
        self.note_process()
        self.reopen_in(REOPEN_AFTER_SECONDS if self.subscriptions else 0)

    def note_process(self) -> None:
        if self._pid == os.getpid() or (opened := self._opened) is None:
            return
        with _entering[-1]:
            if self._pid == os.getpid():
                return
            opened.calls.clear()
            for reference in self.watches.copy():
                if (watch := reference()) is not None:
                    watch._enter_child(goes_on=opened.is_retired)
            self._first_read_until, self.is_inherited = None, True
            self._enter_process()
        for subscription in self.subscriptions.copy():
            subscription._enter_child(_forking_thread)
        if not opened.is_retired and self.follows_forks:
            self._warn("the fork came during a callback or a long call, or another client has "
                       "follow_forks=False. Fork at another time, or start a new program")

    def _warn(self, why: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            _log.warning("holdfast: this process serves the data from the time of its fork, and "
                         "gets no updates: %s", why)

    def reopen_in(self, seconds: float) -> None:
        if (opened := self._opened) is None or not opened.is_retired:
            return
        self._reopen_at = min(self._reopen_at, time.monotonic() + seconds)
        if self._reopener.acquire(blocking=False):
            reference = weakref.ref(self)
            if not _start(lambda: _keep_reopening(reference)):
                self._reopener.release()

    def _is_due_to_reopen(self) -> bool:
        opened = self._opened
        return opened is not None and opened.is_retired and self._reopen_at != math.inf

    def look_after_reopening(self) -> bool:
        """Returns whether the thread is still needed."""
        if not self._is_due_to_reopen():
            self._reopener.release()
            return self._is_due_to_reopen() and self._reopener.acquire(blocking=False)
        if time.monotonic() < max(self._reopen_at, self._retry_at):
            return True
        try:
            with _without_fork():
                self.is_opening = True
                if self._is_due_to_reopen():
                    self._reopen()
        except Error as error:
            self._failure = error.with_traceback(None)
            self._retry_at = time.monotonic() + REOPEN_RETRY_SECONDS
            self._warn(f"{error}. It keeps trying")
        finally:
            self.is_opening = False
        return True

    def _reopen(self) -> None:
        config = json.loads(self._config)
        _make_paths_absolute(config, self._directory)
        prefixes = [one["prefix"].encode() for one in config.get("prefixes") or []]
        stand_ins = [(prefix, parser.stand_in) for prefix in prefixes for parser in self.parsers
                     if parser.key.startswith(prefix)]
        old = self._opened
        new = _Opened(json.dumps(config).encode(), self._options.for_c(stand_ins), old)
        if (cache := config.get("disk_dir")) and os.path.exists(cache) and not os.access(
                cache, os.W_OK | os.X_OK, effective_ids=True):
            _log.warning("holdfast: this process may not use the disk cache %s: give the directory "
                         "to the user of the workers", cache)
        for parser in [*self.parsers, *(reference() for reference in self.accounts.copy())]:
            if parser is not None:
                parser.move_to(new)
        _lib.hf_end_startup(new.handle)
        if old is not None:
            _catch_up(prefixes, old, new)
        watches = self.watches.copy()
        new.calls.append(None)  # A close() must wait for the watches.
        self._reopen_at, self._failure = math.inf, None
        self._opened, self._first_read_until = new, -math.inf
        try:
            for reference in watches:  # Last, so that their callbacks read the new client.
                if (watch := reference()) is not None:
                    watch._move_to(new)
        finally:
            new.calls.pop()
            if self._is_closed:
                self._close(failed=False)
                new.retire()


def _make_paths_absolute(part: object, directory: str) -> None:
    """The program may have changed its directory since it has opened the client."""
    if isinstance(part, list):
        for item in part:
            _make_paths_absolute(item, directory)
    elif isinstance(part, dict):
        for name, value in part.items():
            if name in ("prefixes", "tls", "credentials"):
                _make_paths_absolute(value, directory)
            elif name.endswith(("_dir", "_file")) and isinstance(value, str) and value:
                part[name] = os.path.join(directory, value)


def _catch_up(prefixes: list[bytes], old: _Opened, new: _Opened) -> None:
    """Other processes may have served newer data than this one, or its parent, has had."""
    live, stale = 1, (3, 4)  # hf_link
    give_up = time.monotonic() + CATCH_UP_SECONDS
    for prefix in prefixes:
        before = old.status_of(prefix)
        wanted = None if before is None else before.fresh.revision
        has_asked = False
        while wanted is not None and (left := give_up - time.monotonic()) > 0:
            now = new.status_of(prefix)
            if now is None or now.refused_revision != 0:
                break
            if now.link == live and not has_asked:
                wanted, has_asked = max(wanted, _ask_for_revision(new, prefix, left)), True
            elif now.fresh.revision >= wanted and (has_asked or now.link in stale):
                break
            else:
                _pause(_POLL_SECONDS)


def _ask_for_revision(opened: _Opened, prefix: bytes, seconds: float) -> int:
    """Returns the store's revision, or 0 without an answer, and makes the mirror hurry there."""
    revision = 0
    with contextlib.suppress(Error):
        linearizable = _ReadOptions(deadline_ms=math.ceil(seconds * 1000))
        read = _read(_lib.hf_get, opened.handle, _bytes(prefix or b"\0"), byref(linearizable))
        revision = read.freshness().revision
        token = b"hf1.0.%d" % revision  # It is valid in any cluster.
        _call(_lib.hf_mirror_wait_for, _lib.hf_mirror_of(opened.handle, _bytes(prefix)), token, 1)
    return revision


def _keep_reopening(reference: "weakref.ref[_Session]") -> None:
    while (session := reference()) is not None and session.look_after_reopening():
        del session  # The thread must not keep the client open.
        _pause(_POLL_SECONDS)


def _retire_all() -> None:
    """Nothing is retired unless everything can be, because one client keeps gRPC alive."""
    if _real.get_ident() in _calling_threads or any(
            session.is_open() and not session.follows_forks for session in _all_sessions()):
        return
    give_up = time.monotonic() + FORK_WAIT_SECONDS
    while _grpc_users:
        if time.monotonic() > give_up:
            return
        _pause(_POLL_SECONDS)
    for session in _all_sessions():
        session.retire()
    while _grpc_users and time.monotonic() < give_up:  # Another thread forks too.
        _pause(_POLL_SECONDS)


def _before_fork() -> None:
    _forks.append(_real.get_ident())
    try:
        _retire_all()
    except BaseException as interruption:  # Python would drop what a signal handler has raised.
        _interruptions.append(interruption)
        _retire_all()


def _raise_soon(error: BaseException, thread: int) -> None:
    _pause(_HOOKS_END_SECONDS)
    if isinstance(error, KeyboardInterrupt):
        signal.pthread_kill(thread, signal.SIGINT)
        return

    class Interruption(type(error)):  # type: ignore[misc]
        def __init__(self, *unused: object) -> None:
            type(error).__init__(self, *error.args)

    # This function takes only a class.
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread),
                                               ctypes.py_object(Interruption))


def _after_fork_in_parent() -> None:
    with contextlib.suppress(ValueError):
        _forks.remove(_real.get_ident())
    if _interruptions:
        _start(functools.partial(_raise_soon, _interruptions.pop(), _real.get_ident()))
    for session in _all_sessions():
        if _host_forks:
            session.stay_retired()
        elif session._pid == os.getpid():  # An inherited client that was never used stays retired.
            session.reopen_in(REOPEN_AFTER_SECONDS)
    _host_forks.clear()


def _after_fork_in_child() -> None:
    global _forking_thread
    _forking_thread = _real.get_ident()
    _forks.clear()
    _interruptions.clear()
    _grpc_users.clear()
    _calling_threads.intersection_update([_real.get_ident()])
    _entering.append(_real.allocate_lock())
    if not _host_forks:
        _begin_listening(REOPEN_AFTER_SECONDS)


def _begin_listening(seconds: float) -> None:
    """Other clients are opened at their first use, so a child that has none for them is no mirror,
    and its failure is not held against a change."""
    for session in _all_sessions():
        if session.is_listening():
            session.note_process()
            session.reopen_in(seconds)


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent,
                    after_in_child=_after_fork_in_child)
