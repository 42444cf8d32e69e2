"""Prints the files of a kind whose names match a regular expression, for `./dev lint`.

files.py KIND PATTERN

all            Every file.
newer          The files that are newer than the linters.
newer-changed  Those of them that have changed since lint last passed.
affected       The files that have changed since then, and those that include one of them.
"""

import os
import re
import sys
from collections import defaultdict

from ci.checkout import PASSED, Checkout

BEFORE_LINTERS = "b6d1670"


def newer_files(checkout: Checkout, commit: str) -> set[str]:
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


def changed_files(checkout: Checkout) -> set[str]:
    commit = checkout.passed().get("lint", "")
    if not checkout.has_commit(commit):
        sys.exit(f"{PASSED} names no commit of this clone for lint. After a rebase, restore an "
                 "earlier version of that line. In a shallow clone, run `git fetch --unshallow`.")
    return set(checkout.changed_since(commit))


def with_includers(checkout: Checkout, changed: set[str]) -> set[str]:
    files = checkout.files()
    includers = defaultdict(set)
    for name in (name for name in files if name.endswith((".cc", ".h", ".proto"))):
        text = (checkout.root / name).read_text("utf-8")
        for included in re.findall(r'^(?:#include|import) "(.*?)"', text, re.MULTILINE):
            included = re.sub(r"(\.grpc)?\.pb\.h$", ".proto", included)
            for directory in ("", "api", "client/include", os.path.dirname(name)):
                includers[os.path.normpath(os.path.join(directory, included))].add(name)
    found: set[str] = set()
    while changed:
        found |= changed
        changed = {name for included in changed for name in includers[included]} - found
    return found & files


def choose(checkout: Checkout, kind: str, before_linters: str = BEFORE_LINTERS) -> set[str]:
    if kind == "all":
        return checkout.files()
    if kind == "newer":
        return newer_files(checkout, before_linters)
    if kind == "newer-changed":
        return newer_files(checkout, before_linters) & changed_files(checkout)
    if kind == "affected":
        return with_includers(checkout, changed_files(checkout))
    sys.exit(__doc__)


if __name__ == "__main__":
    for chosen in sorted(filter(re.compile(sys.argv[2]).search, choose(Checkout(), sys.argv[1]))):
        print(chosen)
