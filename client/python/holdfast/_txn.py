"""Transactions: compare, and then run one of two lists of operations, all in one revision."""

import dataclasses
from ctypes import byref, c_uint64, c_void_p
from typing import Literal, Optional, Sequence, Union

from ._native import (_bytes, _Compare, _Data, _lib, _ms, _Op, _OpResult, _reason, _ttl_and_expiry,
                      _Txn, _WriteResult)
from ._results import Read, Written, _call

_Relation = Literal["==", "!=", ">", "<"]
_RELATIONS = ("==", "!=", ">", "<")


class Compare:
    """One condition on one key. A key that does not exist has version and revisions 0, and every
    compare of its value is false."""

    def __init__(self, target: int, key: _Data, relation: _Relation,
                 other: Union[_Data, int]) -> None:
        if relation not in _RELATIONS:
            raise ValueError(f"the relation {relation!r} is not one of {', '.join(_RELATIONS)}")
        if isinstance(other, int) == (target == 0):
            raise TypeError("compare a value with str or bytes, and anything else with an int")
        number, value = (other, b"") if isinstance(other, int) else (0, other)
        if not -2 ** 63 <= number < 2 ** 63:
            raise ValueError(f"{number} is out of range")
        self._kept = _bytes(key), _bytes(value)
        self._c = _Compare(target, _RELATIONS.index(relation), *self._kept, number)

    @classmethod
    def value(cls, key: _Data, relation: _Relation, value: _Data) -> "Compare":
        return cls(0, key, relation, value)

    @classmethod
    def version(cls, key: _Data, relation: _Relation, version: int) -> "Compare":
        return cls(1, key, relation, version)

    @classmethod
    def create_revision(cls, key: _Data, relation: _Relation, revision: int) -> "Compare":
        return cls(2, key, relation, revision)

    @classmethod
    def mod_revision(cls, key: _Data, relation: _Relation, revision: int) -> "Compare":
        return cls(3, key, relation, revision)

    @classmethod
    def lease(cls, key: _Data, relation: _Relation, lease: int) -> "Compare":
        return cls(4, key, relation, lease)


class Op:
    """One operation of a transaction. A read sees the writes that come before it."""

    def __init__(self, kind: int, key: _Data, value: _Data = b"", ttl: Optional[float] = None,
                 expires: Optional[int] = None, metadata: _Data = b"") -> None:
        self._kept = _bytes(key), _bytes(value), _bytes(metadata)
        self._c = _Op(kind, *self._kept, *_ttl_and_expiry(ttl, expires))

    @classmethod
    def put(cls, key: _Data, value: _Data, *, ttl: Optional[float] = None,
            expires: Optional[int] = None, metadata: _Data = b"") -> "Op":
        return cls(0, key, value, ttl, expires, metadata)

    @classmethod
    def delete(cls, key: _Data) -> "Op":
        return cls(1, key)

    @classmethod
    def delete_prefix(cls, prefix: _Data) -> "Op":
        return cls(2, prefix)

    @classmethod
    def get(cls, key: _Data) -> "Op":
        return cls(3, key)

    @classmethod
    def scan(cls, prefix: _Data) -> "Op":
        """It reads the first 10,000 keys. OpResult.more says whether there are others."""
        return cls(4, prefix)


@dataclasses.dataclass(frozen=True)
class OpResult:
    read: Read  # It has no entries unless the operation is a get or a scan.
    deleted: int
    more: bool


class TxnResult(Written):
    """`applied` says whether the compares held. `results` has an item for each operation that
    ran."""

    results: list[OpResult]
    rollout: int  # Not 0: a staged prefix has made the write a proposal, with this id.


def _commit(client: c_void_p, compares: Sequence[Compare], then: Sequence[Op],
            otherwise: Sequence[Op], why: str, deadline: float) -> TxnResult:
    # The arrays point into these, whatever kind of sequence the caller has given.
    compares, then, otherwise = list(compares), list(then), list(otherwise)
    txn = _Txn((_Compare * len(compares))(*(one._c for one in compares)), len(compares),
               (_Op * len(then))(*(one._c for one in then)), len(then),
               (_Op * len(otherwise))(*(one._c for one in otherwise)), len(otherwise),
               _reason(why), _ms(deadline))
    written, rollout = _WriteResult(), c_uint64()
    of_ops = (_OpResult * max(len(then), len(otherwise)))()
    _call(_lib.hf_commit, client, byref(txn), byref(written), of_ops, byref(rollout))
    result = TxnResult(written)
    result.rollout, result.results = rollout.value, []
    for one in of_ops[:len(then if result.applied else otherwise)]:
        read = Read(c_void_p(one.read))
        result.results.append(OpResult(read, one.deleted, one.count > len(read.entries)))
    return result
