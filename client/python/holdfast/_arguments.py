"""Checks the arguments of calls. ctypes itself would take a number for a pointer or a size, and
would cut off a number that is too large."""

import ctypes
import inspect
import math
import numbers
import operator
from ctypes import c_char_p, c_void_p
from typing import Any, NoReturn, Optional, TypeVar, Union

from ._native import ANY_AGE, _Bytes

_Data = Union[str, bytes, bytearray, memoryview]
_Item = TypeVar("_Item")

# A longer time is cut to this century, because the library adds times to its clock.
_MS_MAX = 100 * 366 * 24 * 3600 * 1000


def _wrong_type(name: str, wanted: str, given: object) -> NoReturn:
    """Without the value, which may be a secret."""
    raise TypeError(f"{name} must be {wanted}, not {type(given).__name__}")


def _binary(text: Any, name: str, errors: str = "strict") -> bytes:
    if isinstance(text, str):
        return text.encode() if errors == "strict" else str.encode(text, errors=errors)
    if isinstance(text, bytes) or hasattr(type(text), "__bytes__"):
        return bytes(text)
    if isinstance(text, numbers.Number):  # NumPy's numbers are buffers too.
        _wrong_type(name, "str or bytes", text)
    try:
        return memoryview(text).tobytes()
    except TypeError:
        pass
    _wrong_type(name, "str or bytes", text)


def _bytes(text: _Data, name: str = "key") -> _Bytes:
    data = text if type(text) is bytes else _binary(text, name)
    c = _Bytes(ctypes.cast(c_char_p(data), c_void_p), len(data))
    c.keep = data  # until the call has returned
    return c


def _secret(text: _Data, name: str) -> _Bytes:
    """The error for half a surrogate pair, which a request's JSON may have, would hold the text."""
    return _bytes(_binary(text, name, errors="surrogatepass"))


def _string(text: object, name: str, errors: str = "strict") -> bytes:
    if not isinstance(text, str):
        _wrong_type(name, "a str", text)
    if "\0" in text and errors == "strict":
        raise ValueError(f"{name} cannot have a zero byte")
    return text.replace("\0", "?").encode(errors=errors)


def _reason(why: Optional[str]) -> bytes:
    return b"" if why is None else _string(why, "why")


def _whole(number: Any, name: str, least: int = 0, most: int = 2**64 - 1) -> int:
    if not hasattr(type(number), "__index__"):
        _wrong_type(name, "an int", number)
    if not least <= (whole := operator.index(number)) <= most:
        raise ValueError(f"{name} is out of range: it must be from {least} to {most}")
    return whole


def _seconds(seconds: Any, name: str) -> float:
    if not isinstance(seconds, numbers.Number) or isinstance(seconds, complex):
        _wrong_type(name, "a number of seconds", seconds)
    number: Any = seconds
    if number != number:
        raise ValueError(f"{name} is not a number")
    return math.inf if number >= ANY_AGE else float(max(number, 0))


def _ms(seconds: float, name: str) -> int:
    number = _seconds(seconds, name)
    # Zero would select the default.
    return ANY_AGE if number == math.inf else min(max(round(number * 1000), number > 0), _MS_MAX)


def _ttl_and_expiry(ttl: Optional[float], expires: Optional[int]) -> tuple[int, int]:
    # In C, zero means that the key never expires, and a larger number would wrap around.
    for name, number in [("ttl", ttl), ("expires", expires)]:
        if number is not None and not 0 < _seconds(number, name) < 2 ** 50:
            raise ValueError(f"{name} is {number}, but must be a positive number of seconds")
    return 0 if ttl is None else max(1, round(ttl * 1000)), 0 if expires is None else int(expires)


def _flag(value: object, name: str) -> bool:
    """The text "false" would be true."""
    if isinstance(value, (str, bytes)):
        _wrong_type(name, "a bool", value)
    return bool(value)


def _list_of(kind: type[_Item], items: Any, name: str) -> list[_Item]:
    if isinstance(items, (str, bytes)) or not hasattr(items, "__iter__"):
        _wrong_type(name, f"a list of {kind.__name__}", items)
    all_items = list(items)
    for item in all_items:
        if not isinstance(item, kind):
            _wrong_type(f"each item of {name}", kind.__name__, item)
    return all_items


def _check_function(function: object, name: str) -> None:
    """A call of a coroutine function or a generator would succeed without running its body."""
    if not callable(function):
        _wrong_type(name, "a function", function)
    if (inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function)
            or inspect.isasyncgenfunction(function)):
        raise TypeError(f"{name} must be an ordinary function, without async or yield; a coroutine "
                        "can use `async for update in client.watch(prefix)`")
