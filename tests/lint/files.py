"""Prints the files that are newer than the linters and whose names match a regular expression.

files.py PATTERN
"""

import re
import sys

from ci.checkout import Checkout

BEFORE_LINTERS = "b6d1670"


def newer_files(checkout: Checkout, commit: str = BEFORE_LINTERS) -> set[str]:
    """Leaves out the files of the commit, and those that were moved or split from one of them."""
    checkout.require_commit(commit)
    older = set(checkout.git("ls-tree", "-r", "--name-only", commit).splitlines())
    options = ("-C", "-l0", "--name-status", "--diff-filter=ACR")
    log = checkout.git("log", "--reverse", "--topo-order", "--format=", *options, f"{commit}..")
    for line in filter(None, (log + checkout.git("diff", *options, "HEAD")).splitlines()):
        _, *origin, name = line.split("\t")
        if older.intersection(origin):
            older.add(name)
        else:
            older.discard(name)
    return checkout.files() - older


if __name__ == "__main__":
    for chosen in sorted(filter(re.compile(sys.argv[1]).search, newer_files(Checkout()))):
        print(chosen)
