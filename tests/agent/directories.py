"""What the tests of the agent's directories of files share."""

import contextlib
import itertools
import os
import unittest
from pathlib import Path

from agent.agents import run
from agent.calls import Client, put_op

OWN_PATHS = "..holdfast"
UNSHARE = ["unshare", "--map-root-user", "--mount"]

needs_mounts = unittest.skipIf(run(*UNSHARE, "true").returncode != 0,
                               "this user may not create a mount namespace")


def scan(directory: Path) -> dict[str, str]:
    """Returns each file and link below `directory`, even a hidden one, but the agent's list."""
    found = {}
    for parent, directories, files in os.walk(directory):
        for path in (Path(parent, name) for name in itertools.chain(directories, files)):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError, NotADirectoryError):
                text = f"-> {path.readlink()}" if path.is_symlink() else path.read_text()
                found[str(path.relative_to(directory))] = text
    found.pop(OWN_PATHS, None)
    return found


def change_files(store: Client, before: dict[str, str], after: dict[str, str]) -> int:
    """Changes the keys below /config/ in one revision, and returns that."""
    deletions = [{"request_delete_range": {"key": f"/config/{path}".encode()}}
                 for path in before.keys() - after.keys()]
    puts = [put_op(f"/config/{path}", text) for path, text in after.items()]
    return store.ask("Txn", success=deletions + puts).revision
