"""This process's copy of one prefix."""

import contextlib
import re
import time
from ctypes import byref
from typing import Any, Callable, Optional

from ._arguments import _bytes, _Data, _ms, _seconds, _string, _whole
from ._native import _lib, _Status, _text
from ._results import Error, Freshness, Read, _call, _made_here, _Owner, _read
from ._session import _Opened, _Session

# A wait is made of such pieces, between which signals are handled.
_WAIT_SECONDS = 0.1


class Mirror(_Owner):
    """This process's copy of one prefix. It keeps its client open."""

    def __init__(self, session: _Session, key: bytes) -> None:
        self._session, self._key = _made_here(self, session, _Session), _bytes(key)

    def get(self, key: _Data) -> Read:
        return self._read(_lib.hf_mirror_get, _bytes(key))

    def scan(self, prefix: _Data) -> Read:
        return self._read(_lib.hf_mirror_scan, _bytes(prefix, "prefix"))

    def wait_fresh(self, max_age: float, timeout: float) -> None:
        self._wait(_lib.hf_mirror_wait_fresh, _ms(max_age, "max_age"), timeout)

    def wait_for(self, token: str, timeout: float) -> None:
        self._wait(_lib.hf_mirror_wait_for, _string(token, "token"), timeout)

    def mark_good(self, revision: int) -> None:
        self._tell(_lib.hf_mirror_mark_good, _whole(revision, "revision"))

    def mark_accepted(self, revision: int) -> None:
        self._tell(_lib.hf_mirror_mark_accepted, _whole(revision, "revision"))

    def mark_bad(self, why: str) -> None:
        """The data that is served now harms this service: halts or reverts its rollout, and goes
        back to the last good data."""
        self._tell(_lib.hf_mirror_mark_bad, _string(why, "why", errors="replace"))

    def report_health(self, failure: Optional[str] = None) -> None:
        """Says whether the service could put the newest data to use. A failure halts a trial, and
        reverts a commit if it follows a success."""
        why = None if failure is None else _string(failure, "failure", errors="replace")
        self._tell(_lib.hf_mirror_report_health, why)

    def heartbeat(self, next_within: Optional[float]) -> None:
        """The service is making progress, and will call this again within so many seconds. If it
        does not, it hangs, and no change passes its trial here. None ends the heartbeats."""
        if next_within is not None and not 0 < _seconds(next_within, "next_within") < 1e9:
            raise ValueError("next_within must be a positive number of seconds, or None")
        within_ms = 0 if next_within is None else _ms(next_within, "next_within")
        opened = self._session.current()
        _lib.hf_mirror_heartbeat(self._in(opened), within_ms)

    def status(self) -> dict[str, Any]:
        opened, c = self._session.current(), _Status()
        mirror = self._in(opened)
        _lib.hf_mirror_get_status(mirror, byref(c))
        status = {field[0]: getattr(c, field[0]) for field in _Status._fields_[1:]}
        status["fresh"] = Freshness(c.fresh)
        status["link"] = "stale" if opened.is_retired else _lib.hf_link_name(c.link).decode()
        status["refused_why"] = _text(_lib.hf_mirror_refused_why(mirror))
        status["denied_why"] = _text(_lib.hf_mirror_denied_why(mirror))
        status["forgotten"] = bool(_lib.hf_mirror_forgotten(mirror))
        status["trial"] = _lib.hf_mirror_trial(mirror)
        return status

    def _in(self, opened: _Opened) -> int:
        """The pointer is valid for as long as the caller holds `opened`."""
        return int(_lib.hf_mirror_of(opened.handle, self._key))

    def _read(self, function: Callable[..., int], key: object) -> Read:
        opened = self._session.current()
        return _read(function, self._in(opened), key)

    def _tell(self, function: Callable[..., None], what: object) -> None:
        if not (opened := self._session.current()).is_retired:
            return function(self._in(opened), what)
        with contextlib.suppress(Error):  # Without a running client, nobody could be told.
            self._session.call_here(lambda running: function(self._in(running), what))

    def _wait(self, function: Callable[..., int], what: object, timeout: float) -> None:
        end = time.monotonic() + _seconds(timeout, "timeout")
        while True:
            left = end - time.monotonic()
            opened = self._session.current()
            try:
                return _call(function, self._in(opened), what, _ms(min(left, _WAIT_SECONDS), ""))
            except Error as error:
                if error.code != "DEADLINE_EXCEEDED":
                    raise
                if left <= _WAIT_SECONDS:
                    error.args = (re.sub(r"within \S+;", f"within {timeout}s;", str(error)),)
                    raise
