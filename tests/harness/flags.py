"""Builds command lines from defaults and a test's own flags.

The programs refuse a flag that is given twice, so a default has to be left out.
"""

from collections.abc import Iterable


def name_of(word) -> str:
    return str(word).partition("=")[0]


def with_defaults(defaults: Iterable[str], words: Iterable) -> list:
    """Returns `words` after those `defaults`, each a `--name=value`, that they do not give."""
    words = list(words)
    given = {name_of(word) for word in words}
    return [flag for flag in defaults if name_of(flag) not in given] + words


def last_of_each(words: Iterable) -> list:
    """Returns a server's flags without those that a later one of the same name replaces."""
    flags: dict[str, list] = {}
    current: list = []
    for word in words:
        if str(word).startswith("--") or not flags:
            current = flags[name_of(word)] = []
        current.append(word)
    return [word for flag in flags.values() for word in flag]
