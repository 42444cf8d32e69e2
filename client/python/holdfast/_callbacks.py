"""The program's functions that the library calls: validators, parsers and observers.

The library may still be running one that has overrun its time when the client is closed. So it gets
pointers only to the functions of this module, which last, and a number for the program's function.
"""

import ctypes
import inspect
import itertools
import logging
import sys
import weakref
from typing import Any, Callable, Mapping, Optional

from ._arguments import _binary, _bytes, _check_function, _Data, _wrong_type
from ._native import (_CHECK_VALUE, _ON_REJECTED, _ON_STATE, _VALIDATE, _Bytes, _lib, _Observer,
                      _OpenOptions, _Validator)
from ._records import _records
from ._threads import _real

_OnState = Callable[[str, str, str, str], object]
_OnRejected = Callable[[str, int, str], object]
_Check = Callable[[dict[bytes, bytes]], object]

_log = logging.getLogger("holdfast")
_numbers = itertools.count(1)
_by_number: "weakref.WeakValueDictionary[int, _Callback]" = weakref.WeakValueDictionary()
# The threads that are in a callback. They cannot wait for the library.
_calling_threads: set[int] = set()


class _Callback:
    """The library can call the function for as long as this exists."""

    def __init__(self, function: Callable[..., object]) -> None:
        self.function, self.number = function, next(_numbers)
        _by_number[self.number] = self
        _check_uwsgi_threads()


_has_warned_of_uwsgi = False


def _check_uwsgi_threads() -> None:
    global _has_warned_of_uwsgi
    uwsgi = sys.modules.get("uwsgi")
    if not getattr(uwsgi, "has_threads", True) and not _has_warned_of_uwsgi:
        _has_warned_of_uwsgi = True
        _log.warning("holdfast: uWSGI runs without threads, so validators, parsers and callbacks "
                     "cannot run between requests, and updates are delayed or rejected: add "
                     "--enable-threads")


def _run(number: int, *arguments: object) -> None:
    thread = _real.get_ident()
    is_outermost = thread not in _calling_threads
    _calling_threads.add(thread)
    try:
        _by_number[number].function(*arguments)
    finally:
        if is_outermost:
            _calling_threads.discard(thread)


def _judge(number: int, argument: Callable[[], object], why: int, why_size: int) -> int:
    try:
        _run(number, argument())
        return 0
    except BaseException as refusal:  # Whatever it is, even SystemExit, the data is not served.
        try:
            text = str(refusal) if isinstance(refusal, Exception) else repr(refusal)
        except BaseException:
            text = ""
        said = (text or type(refusal).__name__).encode(errors="replace")[:why_size - 1]
        ctypes.memmove(why, said + b"\0", len(said) + 1)
        return 1


def _check_ran(result: object) -> None:
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        getattr(result, "close", lambda: None)()
        raise TypeError(f"it has returned a {type(result).__name__}, so its work was not done")
    if isinstance(result, BaseException):
        raise result


def _validate(number: int, before: int, after: int, why: int, why_size: int) -> int:
    return _judge(number, lambda: after, why, why_size)


def _check_value(number: int, value: _Bytes, why: int, why_size: int) -> int:
    return _judge(number, value.get, why, why_size)


def _observe(number: int, name: str, prefix: _Bytes, *arguments: object) -> None:
    try:
        if number in _by_number:
            _run(number, name, prefix.get().decode(errors="replace"), *arguments)
    except BaseException:
        _log.exception("%s has failed", name)


def _on_state(number: int, change: Any) -> None:
    c = change.contents
    _observe(number, "on_state", c.prefix, _lib.hf_link_name(c.from_).decode(),
             _lib.hf_link_name(c.to).decode(), c.why.decode(errors="replace"))


def _on_rejected(number: int, rejection: Any) -> None:
    c = rejection.contents
    _observe(number, "on_rejected", c.prefix, c.revision, c.why.decode(errors="replace"))


_VALIDATE_POINTER, _CHECK_VALUE_POINTER = _VALIDATE(_validate), _CHECK_VALUE(_check_value)
_OBSERVER_POINTERS = {"on_state": _ON_STATE(_on_state), "on_rejected": _ON_REJECTED(_on_rejected)}


def _validator(check: _Check) -> _Callback:
    def validate(snapshot: int) -> None:
        result = check(_records(snapshot))
        _check_ran(result)
        if result is False:
            raise ValueError("the validator has returned False")

    _check_function(check, "a validator")
    return _Callback(validate)


class _Options:
    """The hf_open_options of a client, and all that they point to."""

    def __init__(self, on_state: Optional[_OnState], on_rejected: Optional[_OnRejected],
                 validators: Optional[Mapping[_Data, _Check]]) -> None:
        self._c_observer = None
        observers: dict[str, Any] = {"on_state": on_state, "on_rejected": on_rejected}
        observers = {name: one for name, one in observers.items() if one is not None}
        for name, one in observers.items():
            _check_function(one, name)
        self.observes = bool(observers)
        if observers:
            self._observer = _Callback(lambda name, *told: observers[name](*told))
            self._c_observer = ctypes.pointer(_Observer(
                self._observer.number, **{name: _OBSERVER_POINTERS[name] for name in observers}))
        if validators is not None and not hasattr(validators, "items"):
            _wrong_type("validators", "a dict from prefixes to functions", validators)
        self._validators = [(_binary(prefix, "the prefix of a validator"), _validator(check))
                            for prefix, check in (validators or {}).items()]

    def for_c(self, more: list[tuple[bytes, _Callback]]) -> _OpenOptions:
        """`more` are further validators, which get the snapshot itself."""
        validators = [_Validator(_bytes(prefix), _VALIDATE_POINTER, one.number)
                      for prefix, one in self._validators + more]
        return _OpenOptions(self._c_observer, (_Validator * len(validators))(*validators),
                            len(validators))
