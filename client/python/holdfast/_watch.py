"""The changes of a mirror, for a loop or for a callback."""

import asyncio
import dataclasses
import logging
import os
import select
import threading
import time
from ctypes import byref, c_uint64, c_void_p
from typing import Callable, Optional

from ._native import _lib
from ._results import Entry, Read, _Owner

_log = logging.getLogger("holdfast")


@dataclasses.dataclass(frozen=True)
class Change:
    """What happened to one key. `before` is None if it is new, and `after` if it was deleted."""

    key: bytes
    before: Optional[Entry]
    after: Optional[Entry]

    @property
    def value(self) -> Optional[bytes]:
        return None if self.after is None else self.after.value


@dataclasses.dataclass(frozen=True)
class Update:
    """The keys that differ from the update before it, in key order. It has only whole revisions."""

    revision: int
    changes: list[Change]


class Watch(_Owner):
    """Gives updates to `for` or `async for`. The first one has all keys that exist, if only none.
    Changes that come faster than they are taken are merged. It ends with close(), or when its
    client is closed. One thread or task at a time may wait for it."""

    def __init__(self, handle: c_void_p) -> None:
        self._handle, self._closed, self._is_first = handle, False, True
        # Globals may be gone when the interpreter shuts down.
        self._free, self._close_fd, self._write = _lib.hf_watch_free, os.close, os.write
        self._wake_fds: list[int] = []
        self._pid, self._getpid = os.getpid(), os.getpid
        self._wake_fds += os.pipe()
        self._fds = (int(_lib.hf_watch_fd(handle)), self._wake_fds[0])

    def next(self, timeout: Optional[float] = None) -> Optional[Update]:
        """Waits for the next update. None: the time is up, or the watch is closed."""
        end = None if timeout is None else time.monotonic() + timeout
        poll = select.poll()
        for fd in self._fds:
            poll.register(fd, select.POLLIN)
        while (update := self._take()) is None and not self._closed:
            if not poll.poll(None if end is None else max(0, end - time.monotonic()) * 1000):
                break
        return update

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            if self._getpid() == self._pid:
                self._write(self._wake_fds[1], b"x")

    def __iter__(self) -> "Watch":
        return self

    def __next__(self) -> Update:
        if (update := self.next()) is None:
            raise StopIteration
        return update

    def __aiter__(self) -> "Watch":
        return self

    async def __anext__(self) -> Update:
        loop = asyncio.get_running_loop()
        while (update := self._take()) is None:
            if self._closed:
                raise StopAsyncIteration
            readable = asyncio.Event()
            try:
                for fd in self._fds:
                    loop.add_reader(fd, readable.set)
                await readable.wait()
            finally:
                for fd in self._fds:
                    loop.remove_reader(fd)
        return update

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *unused: object) -> None:
        self.close()

    def __del__(self) -> None:
        if self._getpid() == self._pid:
            self._free(self._handle)
        for fd in self._wake_fds:
            self._close_fd(fd)

    def _take(self) -> Optional[Update]:
        old, new, revision = c_void_p(), c_void_p(), c_uint64()
        self._closed |= self._getpid() != self._pid  # A child shares its parent's descriptors.
        if self._closed or not _lib.hf_watch_take(self._handle, byref(old), byref(new),
                                                  byref(revision)):
            return None
        before, after = ({entry.key: entry for entry in Read(one).entries} for one in (old, new))
        is_first, self._is_first = self._is_first, False
        changes = [Change(key, before.get(key), after.get(key)) for key in sorted(before | after)]
        return Update(revision.value, changes) if changes or is_first else None


class Subscription:
    """A thread that calls a function with each update of a watch, until close()."""

    def __init__(self, client: object, watch: Watch, callback: Callable[[Update], object]) -> None:
        self._client, self._watch = client, watch  # The thread keeps the client open.
        threading.Thread(target=self._deliver, args=[callback], name="holdfast callback",
                         daemon=True).start()

    def close(self) -> None:
        """It does not wait for a call that has already begun."""
        self._watch.close()

    def _deliver(self, callback: Callable[[Update], object]) -> None:
        for update in self._watch:
            try:
                callback(update)
            except Exception:  # The next update must still be delivered.
                _log.exception("a change callback has failed at revision %d", update.revision)
