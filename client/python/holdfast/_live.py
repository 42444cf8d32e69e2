"""One key of a mirror that stays parsed."""

import threading
from ctypes import byref, c_void_p
from typing import TYPE_CHECKING, Callable, Generic, Optional, TypeVar

from ._native import _CHECK_VALUE, _Bytes, _bytes, _Freshness, _lib, _say_why, _Why
from ._results import Freshness, _call, _Owner, _while_open
from ._watch import Subscription, Update

if TYPE_CHECKING:
    from . import Client

_Value = TypeVar("_Value")


class _Parsed(Generic[_Value]):
    """A value of the library's, which it keeps, and what was made of it. So the address of its
    bytes tells whether the library still has the same one."""

    def __init__(self, handle: int, value: _Value) -> None:
        self._free, self._handle, self.value = _lib.hf_value_free, handle, value
        self.address = _lib.hf_value_bytes(handle).data

    def __del__(self) -> None:
        self._free(self._handle)


class Live(_Owner, Generic[_Value]):
    """Made by Client.live(). Reading it costs no parse and no copy."""

    def __init__(self, client: "Client", key: bytes, parse: Callable[[bytes], _Value]) -> None:
        self._client, self._key, self._parse = client, key, parse
        self._handle, self._lock = c_void_p(), threading.Lock()
        self._current: Optional[_Parsed[_Value]] = None
        # What the check has parsed last. The callback must not keep this object or its client.
        checked = self._checked = dict[bytes, _Value]()

        def check(_: object, value: _Bytes, why: _Why, why_size: int) -> int:
            try:
                data = value.get()
                parsed = parse(data)
            except Exception as refusal:  # Whatever it is, the value must not be served.
                return _say_why(refusal, why, why_size)
            checked.clear()
            checked[data] = parsed
            return 0

        self._open(_CHECK_VALUE(check))

    @_while_open
    def _open(self, check: object) -> None:
        opened = self._client._opened
        assert opened is not None
        opened.callbacks.append(check)
        _call(_lib.hf_live_open, self._client._handle, _bytes(self._key), check, None,
              byref(self._handle))
        opened.lives.append(self._handle)

    @property
    def value(self) -> _Value:
        """The newest valid value, whatever its age, and even if the key has been deleted since.
        All readers get the same object, so do not change it."""
        return self._newest()

    @_while_open
    def get(self) -> _Value:
        """The same, but it raises Error if the policy forbids that age, or the key is gone."""
        handle = c_void_p()
        _call(_lib.hf_live_get, self._handle, byref(handle))
        return self._parsed(handle.value or 0)

    @_while_open
    def freshness(self) -> Freshness:
        fresh: _Freshness = _lib.hf_live_freshness(self._handle)
        return Freshness(fresh)

    def on_change(self, callback: Callable[[_Value], object]) -> Subscription:
        """Calls it with the value now, and with each new one, as Client.on_change() does."""
        def tell(update: Update) -> None:
            if any(one.key == self._key and one.after is not None for one in update.changes):
                callback(self.value)

        return self._client.on_change(self._key, tell)

    @_while_open
    def _newest(self) -> _Value:
        return self._parsed(_lib.hf_live_value(self._handle))

    def _parsed(self, handle: int) -> _Value:
        given: _Bytes = _lib.hf_value_bytes(handle)
        with self._lock:
            if self._current is not None and self._current.address == given.data:
                _lib.hf_value_free(handle)
                return self._current.value
            data = given.get()
            try:
                value = self._checked[data]
            except KeyError:  # A later value has been checked meanwhile.
                value = self._parse(data)
            self._current = _Parsed(handle, value)
            return value
