"""What calls return and raise, and how long the library's objects live."""

import atexit
import functools
import json
import math
import sys
import weakref
from ctypes import byref, c_void_p
from typing import Any, Callable, Optional, TypeVar, cast, overload

from ._native import _UNKNOWN_AGE, _Attributes, _Entry, _Freshness, _lib, _WriteResult

_Typed = TypeVar("_Typed")
_BOOLEANS = {"true": True, "yes": True, "on": True, "1": True,
             "false": False, "no": False, "off": False, "0": False}


class _Owner:
    """Frees something of the library's, which a copy would free again."""

    def __reduce__(self) -> str:
        raise TypeError(f"holdfast.{type(self).__name__} cannot be copied or pickled")


class _Opened:
    """Closes a client when close(), and every call under way, has let go of this. No lock, which
    a fork could inherit."""

    def __init__(self, handle: c_void_p) -> None:
        self._close = functools.partial(_lib.hf_close, handle)
        self._close_after_error = functools.partial(_lib.hf_close_after_error, handle)
        self.failed = False  # The program ends with an exception.
        self._free_live = _lib.hf_live_free
        self.lives: list[c_void_p] = []  # They must be freed before the client.
        self.callbacks: list[object] = []  # The library may call these until it is closed.
        _open_clients.add(self)

    def __del__(self) -> None:
        for live in self.lives:
            self._free_live(live)
        (self._close_after_error if self.failed else self._close)()


_open_clients: "weakref.WeakSet[_Opened]" = weakref.WeakSet()


def _has_failed() -> bool:
    """At exit: whether an uncaught exception has ended the program."""
    return isinstance(getattr(sys, "last_value", None), Exception)


@atexit.register
def _note_uncaught_exception() -> None:
    for opened in _open_clients:
        opened.failed |= _has_failed()


_Method = TypeVar("_Method", bound=Callable[..., object])


def _while_open(method: _Method) -> _Method:
    @functools.wraps(method)
    def guarded(self: Any, *arguments: object, **named: object) -> object:
        opened = getattr(self, "_client", self)._opened
        if opened is None:
            raise ValueError("the client is closed")
        try:
            return method(self, *arguments, **named)
        finally:
            del opened  # a traceback must not keep the client open

    return cast(_Method, guarded)


class Error(Exception):
    """code: "UNAVAILABLE" and so on (holdfast/holdfast.h); str(): what happened and what to do."""

    code: str
    maybe_committed: bool
    retry_after: Optional[float]  # seconds

    def __init__(self, handle: c_void_p) -> None:
        super().__init__(_lib.hf_error_text(handle).decode(errors="replace"))
        self._handle = handle
        self.code = _lib.hf_code_name(_lib.hf_error_code(handle)).decode()
        self.maybe_committed = bool(_lib.hf_error_maybe_committed(handle))
        after = _lib.hf_error_retry_after_ms(handle)
        self.retry_after = None if after < 0 else after / 1000

    def best_available(self) -> Optional["Freshness"]:
        """The Freshness that a looser bound would have been given, or None."""
        fresh = _Freshness()
        if not _lib.hf_error_best_available(self._handle, byref(fresh)):
            return None
        return Freshness(fresh)

    def __del__(self) -> None:
        _lib.hf_error_free(self._handle)


class Freshness:
    """How old something is at most: max_age in seconds (None: unknown), proof, source, grade."""

    max_age: Optional[float]
    revision: int
    proof: str
    source: str
    grade: str
    superseded: bool

    def __init__(self, c: _Freshness) -> None:
        self.max_age = None if c.max_age_ns == _UNKNOWN_AGE else c.max_age_ns / 1e9
        self.revision = c.revision
        self.proof = _lib.hf_proof_name(c.proof).decode()
        self.source = _lib.hf_source_name(c.source).decode()
        self.grade = _lib.hf_grade_name(c.grade).decode()
        self.superseded = bool(c.superseded)

    def __repr__(self) -> str:
        age = "unknown" if self.max_age is None else f"{self.max_age:.3f}s"
        return f"<age {age}, {self.proof}, from {self.source}, revision {self.revision}>"


class Entry:
    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int
    expires: int  # in Unix seconds; 0: never
    metadata: bytes

    def __init__(self, c: _Entry, attributes: Optional[_Attributes] = None) -> None:
        attributes = attributes or _Attributes()
        self.expires, self.metadata = attributes.expires, attributes.metadata.get()
        self.key, self.value = c.key.get(), c.value.get()
        self.create_revision, self.mod_revision = c.create_revision, c.mod_revision
        self.version, self.lease = c.version, c.lease


class Read(_Owner):
    """The records that a read found. freshness() is as of its call: it grows meanwhile."""

    entries: list[Entry]
    trial: bool  # It includes a proposed change that the mirror is trying.

    def __init__(self, handle: c_void_p) -> None:
        self._handle = handle
        self.trial = bool(_lib.hf_read_is_trial(handle))
        size = _lib.hf_read_size(handle)
        self.entries = [Entry(_lib.hf_read_entry(handle, i), _lib.hf_read_attributes(handle, i))
                        for i in range(size)]

    @property
    def value(self) -> Optional[bytes]:
        """Of a get: the value, or None if the key does not exist."""
        return self.entries[0].value if self.entries else None

    @overload
    def as_str(self) -> Optional[str]: ...
    @overload
    def as_str(self, default: str) -> str: ...

    def as_str(self, default: Optional[str] = None) -> Optional[str]:
        """These five give `default` if the key does not exist, and raise ValueError if its value
        is not of the type. All ignore a byte order mark, and the others also surrounding blanks."""
        return self._typed(str, "UTF-8 text", default)

    @overload
    def as_int(self) -> Optional[int]: ...
    @overload
    def as_int(self, default: int) -> int: ...

    def as_int(self, default: Optional[int] = None) -> Optional[int]:
        return self._typed(int, "a whole number", default)

    @overload
    def as_float(self) -> Optional[float]: ...
    @overload
    def as_float(self, default: float) -> float: ...

    def as_float(self, default: Optional[float] = None) -> Optional[float]:
        return self._typed(_finite, "a finite number", default)

    @overload
    def as_bool(self) -> Optional[bool]: ...
    @overload
    def as_bool(self, default: bool) -> bool: ...

    def as_bool(self, default: Optional[bool] = None) -> Optional[bool]:
        """It reads true, yes, on and 1, or false, no, off and 0, in any case."""
        return self._typed(_boolean, "true or false", default)

    def as_json(self, default: Any = None) -> Any:
        return self._typed(json.loads, "JSON", default)

    def freshness(self) -> Freshness:
        return Freshness(_lib.hf_read_freshness(self._handle))

    def _typed(self, parse: Callable[[str], _Typed], what: str,
               default: Optional[_Typed]) -> Optional[_Typed]:
        if not self.entries:
            return default
        try:
            return parse(self.entries[0].value.decode("utf-8-sig"))
        except (ValueError, KeyError, RecursionError):
            # Without the value, which may be a secret.
            key = self.entries[0].key.decode(errors="replace")
            raise ValueError(f"the value of {key!r} is not {what}") from None

    def __del__(self) -> None:
        _lib.hf_read_free(self._handle)


class Written:
    """What a write did; token goes to read options of this process or another."""

    revision: int
    deleted: int
    attempts: int
    applied: bool
    deduplicated: bool
    token: str

    def __init__(self, c: _WriteResult) -> None:
        self.revision, self.deleted, self.attempts = c.revision, c.deleted, c.attempts
        self.applied, self.deduplicated = bool(c.applied), bool(c.deduplicated)
        self.token = c.token.decode()


def _call(function: Callable[..., int], *arguments: object) -> None:
    error = c_void_p()
    if function(*arguments, byref(error)) != 0:
        raise Error(error)


def _read(function: Callable[..., int], *arguments: object) -> Read:
    read = c_void_p()
    _call(function, *arguments, byref(read))
    return Read(read)


def _write(function: Callable[..., int], *arguments: object) -> Written:
    result = _WriteResult()
    _call(function, *arguments, byref(result))
    return Written(result)


def _boolean(text: str) -> bool:
    return _BOOLEANS[text.strip().lower()]


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(text)
    return number
