"""The keys and values that a validator gets."""

import ctypes
from collections.abc import ItemsView, KeysView, ValuesView
from ctypes import byref, c_size_t, c_void_p
from itertools import accumulate, chain
from typing import Any, Callable, Iterator, Optional

from ._arguments import _bytes
from ._native import _Entry, _lib, _Owned

# Up to so many keys are copied into an ordinary dict, which takes about 20 ms.
COPIED_KEYS_MAX = 50_000
_PAGE_KEYS = 4096


def _pages(snapshot: _Owned, with_values: bool) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """The keys and the values, in key order."""
    sizes, start = (c_size_t * (2 * _PAGE_KEYS))(), b""
    while True:
        pointer = c_void_p()
        count = _lib.hf_snapshot_page(snapshot, _bytes(start), with_values, _PAGE_KEYS, sizes,
                                      byref(pointer))
        ends = list(accumulate(sizes[:2 * count], initial=0))
        page = ctypes.string_at(pointer, ends[-1])
        _lib.hf_string_free(pointer)
        if count == 0:
            return
        texts = [page[begin:end] for begin, end in zip(ends, ends[1:])]
        yield texts[::2], texts[1::2]
        start = texts[-2] + b"\0"


def _items(snapshot: _Owned) -> Iterator[tuple[bytes, bytes]]:
    return chain.from_iterable(zip(*page) for page in _pages(snapshot, with_values=True))


class _Items(ItemsView[bytes, bytes]):
    _mapping: "_LazyRecords"

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        snapshot = self._mapping._snapshot
        return iter(dict.items(self._mapping)) if snapshot is None else _items(snapshot)


class _Values(ValuesView[bytes]):
    _mapping: "_LazyRecords"

    def __iter__(self) -> Iterator[bytes]:
        return (value for _, value in _Items(self._mapping))


class _LazyRecords(dict[bytes, bytes]):
    """Lookups and loops read the mirror. Any other method of dict makes the copy first."""

    def __init__(self, snapshot: _Owned) -> None:
        # Code in C may take a dict without items for empty, without asking its methods.
        super().__init__([next(_items(snapshot))])
        self._snapshot: Optional[_Owned] = snapshot  # None once it is copied.

    def _copy(self) -> None:
        if self._snapshot is not None:
            super().update(_items(self._snapshot))
            self._snapshot = None

    def get(self, key: Any, default: Any = None) -> Any:
        if (snapshot := self._snapshot) is None:
            return super().get(key, default)
        entry = _Entry()
        if isinstance(key, bytes) and _lib.hf_snapshot_find(snapshot, _bytes(key), byref(entry)):
            return entry.value.get()
        return default

    def __getitem__(self, key: bytes) -> Any:
        if (value := self.get(key, self)) is self:
            raise KeyError(key)
        return value

    def __contains__(self, key: object) -> bool:
        return self.get(key, self) is not self

    def __len__(self) -> int:
        snapshot = self._snapshot
        return super().__len__() if snapshot is None else int(_lib.hf_snapshot_size(snapshot))

    def __iter__(self) -> Iterator[bytes]:
        if self._snapshot is None:
            return super().__iter__()
        return chain.from_iterable(keys for keys, _ in _pages(self._snapshot, with_values=False))

    def keys(self) -> Any:
        return KeysView(self)

    def items(self) -> Any:
        return _Items(self)

    def values(self) -> Any:
        return _Values(self)

    def __reduce__(self) -> tuple[object, ...]:
        return dict, (list(self.items()),)


def _after_copy(method: Callable[..., object]) -> Callable[..., object]:
    def call(*arguments: object, **named: object) -> object:
        for argument in arguments:
            if isinstance(argument, _LazyRecords):
                argument._copy()
        return method(*arguments, **named)

    return call


for _name in ("__delitem__ __eq__ __ior__ __ne__ __or__ __repr__ __reversed__ __ror__ __setitem__ "
              "clear copy pop popitem setdefault update").split():
    setattr(_LazyRecords, _name, _after_copy(getattr(dict, _name)))


def _records(pointer: int) -> dict[bytes, bytes]:
    snapshot = _Owned(_lib.hf_snapshot_share(pointer), _lib.hf_snapshot_free)
    if _lib.hf_snapshot_size(snapshot) > COPIED_KEYS_MAX:
        return _LazyRecords(snapshot)
    return dict(_items(snapshot))
