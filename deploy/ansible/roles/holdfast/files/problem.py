"""How the role's scripts refuse to continue."""

from typing import Any

Json = dict[str, Any]


class Problem(Exception):
    """Its text tells the operator what to do."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Problem(message)
